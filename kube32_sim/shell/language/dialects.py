"""Decide what to do where shells differ."""

from typing import NamedTuple

from kube32_sim.shell.errors import NotSimulated, UnknownFailure, unsupported
from kube32_sim.shell.system.assumptions import Assumptions
from kube32_sim.shell.system.image import Dialect


class Dialects(NamedTuple):
    """The shells that a script might be running in: one, or all three if the image's `sh` is unknown."""

    possible: tuple[Dialect, ...]
    assumptions: Assumptions

    @property
    def is_bash(self) -> bool:
        return self.possible == ("bash",)

    def allow_extension(self, feature: str) -> bool:
        """Return whether to accept a feature that ash and Bash share, and that is an error in dash.

        An unknown `sh` is assumed to have the features that its script uses, and that assumption is recorded.
        """
        if len(self.possible) > 1:
            self.assumptions.add("shell", f"the image's sh has `{feature}`")
        return self.possible != ("dash",)

    def choose[T](self, what: str, *, ash: T, dash: T, bash: T) -> T:
        """Return the value for the dialect. Raise NotSimulated, naming `what`, if the possible dialects disagree."""
        values = {"ash": ash, "dash": dash, "bash": bash}
        chosen = values[self.possible[0]]
        if any(values[dialect] != chosen for dialect in self.possible):
            raise _depends_on_shell(what)
        return chosen

    def choose_failure(self, *, ash: int, dash: int, bash: int) -> int:
        """Return the exit code of a failure for the dialect."""
        return UnknownFailure() if len(self.possible) > 1 else self.choose("", ash=ash, dash=dash, bash=bash)

    def require(self, what: str, *supported: Dialect) -> None:
        """Raise NotSimulated unless the dialect is certainly one of `supported`."""
        if len(self.possible) > 1:
            raise _depends_on_shell(what)
        if self.possible[0] not in supported:
            raise unsupported(f"{what} in {self.possible[0]}")


def _depends_on_shell(what: str) -> NotSimulated:
    return NotSimulated(f"{what} depends on the image's sh, which is unknown")
