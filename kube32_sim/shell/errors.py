"""The ways in which a command can end without an exit code."""

from kube32_sim.shell.redaction import redact
from kube32_sim.shell.text import to_unicode

_MAX_EXCERPT = 80
_MAX_CHECKED = 1000  # This bounds the work of redacting a large value.


class NotSimulated(Exception):  # noqa: N818
    """The command needs something that is unsupported or unknown, or exceeds a limit.

    The message is a clause that can follow "because", such as `the program "psql" is not simulated`. Any part that a
    script can choose must go through `quote` or `redact`.
    """


class StartError(Exception):
    """The command's program certainly cannot be executed. The message is worded like runc's."""


def quote(text: str, *, source: str = "") -> str:
    """Return the start of a script's text in quotes, for use in a message. See `redact` for what is hidden."""
    text = redact(text[:_MAX_CHECKED], source=source)
    excerpt = to_unicode(text[:_MAX_EXCERPT]).replace("\n", "\\n")
    return f'"{excerpt}..."' if len(text) > _MAX_EXCERPT else f'"{excerpt}"'


class UnknownFailure(int):
    """An exit code that is not 0, but whose value depends on the image. Only conditions can use it."""

    def __new__(cls) -> UnknownFailure:
        return super().__new__(cls, 1)

    def __and__(self, mask: int) -> UnknownFailure:
        return self

    def __str__(self) -> str:
        raise self.create_error()

    def create_error(self) -> NotSimulated:
        return NotSimulated("it needs the exit code of a failure, which depends on the image's unknown programs")


def unsupported(what: str) -> NotSimulated:
    return NotSimulated(f"{what} is not simulated")
