"""Keep the values of Secrets out of the shell's messages, which become Events that more users may read.

Searching a message for a value would miss its parts and encodings. Instead, once a container can read a Secret, its
messages repeat only text that is public anyway, such as that of its manifest.
"""

import re
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from functools import cached_property

_HIDDEN = "***"
# Quotes, backslashes and spaces are no tokens, because the shell removes them from a script's words.
_TOKEN = re.compile(r"""\w+|[^\w\s"'\\]""", re.ASCII)
# A text is cut only after these separators. Elsewhere, a Secret's first letters could match the script by chance.
_PIECE = re.compile(r"[^\s/=]*[\s/=]", re.ASCII)
_MAX_KEPT = 80


class PublicText:
    """The texts that a session's messages may repeat. `read` is called only if a message needs them."""

    def __init__(self, read: Callable[[], Iterable[str]]) -> None:
        self._read = read

    @cached_property
    def _tokens(self) -> str:
        return "\n".join(map(_join_tokens, self._read()))

    def __contains__(self, text: str) -> bool:
        # The shell makes relative paths absolute, so a leading slash need not be in the script.
        return _join_tokens(text.removeprefix("/")) in self._tokens


def _join_tokens(text: str) -> str:
    return " ".join(["", *_TOKEN.findall(text), ""])


PUBLIC_TEXT: ContextVar[PublicText | None] = ContextVar("public text", default=None)
"""Set while a session runs in a container that can read a Secret."""


def redact(text: str, *, source: str = "") -> str:
    """Return text from a script for use in a message. If it may be secret, only its public start is kept.

    For `password=$PW`, the result is `password=***`. `source` is a longer text from which `text` was cut.
    """
    public = PUBLIC_TEXT.get()
    if public is None or (source or text) in public:
        return text
    kept = ""
    for piece in _PIECE.findall(text[:_MAX_KEPT]):
        if kept + piece not in public:
            break
        kept += piece
    return kept + _HIDDEN
