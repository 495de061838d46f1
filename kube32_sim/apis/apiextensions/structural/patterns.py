"""Match regular expressions in linear time with RE2, and report syntax errors as Go does.

Go's regexp package and RE2 share one syntax. Compiled patterns are cached. Only a few large programs stay in the
cache; the others are recompiled on demand.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Protocol

# What Go says of the regular expressions it refuses, made of RE2's errors and of the few differences between the two.
# The words, limits and offending texts are those of Go's package regexp/syntax.

TOO_LARGE = "expression too large"
_REPEAT_COUNT = "invalid repeat count"
_NAMED_CAPTURE = "invalid named capture"
_NESTED_REPETITION = "invalid nested repetition operator"
_REPETITION_ARGUMENT = "missing argument to repetition operator"

_CODES = {
    "bad repetition operator": _NESTED_REPETITION,
    "invalid named capture group": _NAMED_CAPTURE,
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid repetition size": _REPEAT_COUNT,
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "no argument for repetition operator": _REPETITION_ARGUMENT,
    "trailing \\": "trailing backslash at end of expression",
    "unexpected error": "regexp/syntax: internal error",
}
"""RE2's codes that Go words in another way; of the others it has the same."""
_LOOKBEHIND = ("(?<=", "(?<!")

_MAX_REPEATS = 1000
_MAX_DEPTH = 1000
_MAX_WEIGHT = (128 << 20) // 40
"""Go's bound: 128 MB of instructions."""
_CLASS_WEIGHT = 1500
"""Instructions for a class of Unicode's, some."""
_CLASSES = re.compile(r"\\[pP]")
_COUNTS = re.compile(r"\b([0-9]{1,4}),?\}")

_LAST_COUNT = re.compile(r"(\{([0-9]+)(?:,([0-9]*))?\})\??\Z")
_TOKEN_RE = re.compile(
    r"\\Q(?:(?!\\E).)*+(?:\\E)?|\\."
    r"|\[\^?\]?(?:\[:\^?\w++:\]|\\.|[^\]\\])*+\]"
    r"|\{[0-9]{9,}+(?:,[0-9]*+)?\}|\{[0-9]++,[0-9]{9,}+\}"
    r"|\(\?[imsU-]++\)|\(\?P?<[^>]*+>|\(\??|\)",
    re.DOTALL,
)
"""What Go may refuse and RE2 does not, and what it cannot be in."""


class PatternError(ValueError):
    """A pattern that Go refuses; the message is Go's: error parsing regexp: ….."""

    def __init__(self, code: str, expression: str) -> None:
        super().__init__(f"error parsing regexp: {code}: `{expression}`")
        self.code = code


def translate_re2_error(message: str, pattern: str) -> PatternError:
    """RE2's error, as Go words it."""
    if message.startswith("pattern too large"):
        return PatternError(TOO_LARGE, pattern)
    code, _, text = message.partition(": ")
    code = _CODES.get(code, code)
    if code in (_NESTED_REPETITION, _REPETITION_ARGUMENT, _REPEAT_COUNT):
        count = _LAST_COUNT.search(text)
        if count is not None and _is_invalid_repeat(int(count[2]), int(count[3] or count[2])):
            return PatternError(_REPEAT_COUNT, count[1])  # Go looks at counts first
    if text in _LOOKBEHIND:
        return PatternError(_NAMED_CAPTURE, _group_name_prefix(pattern[pattern.index(text) :]))
    return PatternError(code, text)


def find_go_only_error(pattern: str) -> PatternError | None:
    """Why Go refuses a pattern that RE2 takes."""
    captures: list[bool] = []
    """For each open group, whether it captures."""
    for found in _TOKEN_RE.finditer(pattern):
        piece = found[0]
        if piece == r"\C":
            return PatternError("invalid escape sequence", piece)
        if piece[0] == "{":
            return PatternError(_REPEAT_COUNT, piece)
        if piece[-1] == ">" and not piece.isascii():
            return PatternError(_NAMED_CAPTURE, piece)
        if piece in ("(", "(?") or piece[-1] == ">":
            captures.append(piece != "(?")
        elif piece == ")" and captures:
            captures.pop()
        if len(captures) >= _MAX_DEPTH and sum(captures) >= _MAX_DEPTH:
            return PatternError("expression nests too deeply", pattern)
    return None


def check_limits(pattern: str) -> None:
    """Raises PatternError for what would take much memory or time before RE2 finds it too large."""
    classes = sum(1 for _ in _CLASSES.finditer(pattern))
    repeats = sum(int(found[1]) for found in _COUNTS.finditer(pattern))
    if len(pattern) + classes * _CLASS_WEIGHT + repeats > _MAX_WEIGHT:
        raise PatternError(TOO_LARGE, pattern)


def _is_invalid_repeat(minimum: int, maximum: int) -> bool:
    return minimum > _MAX_REPEATS or maximum > _MAX_REPEATS or minimum > maximum


def _group_name_prefix(text: str) -> str:
    """Up to the end of what may be the name of a group."""
    head, angle, _ = text.partition(">")
    return head + angle


__all__ = ["PatternError", "compile_matcher", "find_all"]

_SMALL_MEMORY_LIMIT, _LARGE_MEMORY_LIMIT = 1 << 20, 1 << 26
"""Bytes for a program and what it remembers of texts; Go allows twice the larger."""
_SURROGATE = re.compile("[\ud800-\udfff]")


class _Match(Protocol):
    def start(self) -> int: ...
    def end(self) -> int: ...
    def group(self) -> str: ...


class _Program(Protocol):
    def search(self, text: bytes) -> _Match | None: ...
    def finditer(self, text: str) -> Iterator[_Match]: ...


@lru_cache(maxsize=4096)
def compile_matcher(pattern: str) -> Callable[[str], bool]:
    """What tells whether a text matches somewhere; raises PatternError with Go's words."""
    program = _compile_small(pattern)
    if program is not None:
        return partial(_matches, program)
    _compile_large(pattern)
    return lambda text: _matches(_compile_large(pattern), text)


def find_all(pattern: str, text: str, maximum: int = -1) -> list[str]:
    """The matches from left to right, at most so many where it is not negative; raises PatternError with Go's words.

    As in Go, nothing is found where a match has just ended.
    """
    program = _compile_small(pattern) or _compile_large(pattern)
    found: list[str] = []
    end = -1
    for match in program.finditer(_replace_surrogates(text)):
        if len(found) == maximum:
            break
        if not match.start() == match.end() == end:
            found.append(match.group())
        end = match.end()
    return found


def _matches(program: _Program, text: str) -> bool:
    return program.search(_replace_surrogates(text).encode()) is not None


def _replace_surrogates(text: str) -> str:
    """With U+FFFD for halves of characters, as Go decodes them."""
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


@lru_cache(maxsize=4096)
def _compile_small(pattern: str) -> _Program | None:
    """None: the program is large."""
    return _compile(pattern, _SMALL_MEMORY_LIMIT)


@lru_cache(maxsize=16)
def _compile_large(pattern: str) -> _Program:
    program = _compile(pattern, _LARGE_MEMORY_LIMIT)
    if program is None:
        raise PatternError(TOO_LARGE, pattern)
    return program


def _compile(pattern: str, maximum: int) -> _Program | None:
    """None: it takes more bytes than `maximum`."""
    import re2  # which only those pay for who have patterns

    pattern = _replace_surrogates(pattern)
    check_limits(pattern)
    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, maximum
    try:
        program: _Program = re2.compile(pattern.encode(), options)
    except re2.error as error:
        refused: PatternError | None = translate_re2_error(error.args[0].decode(), pattern)
    else:
        refused = find_go_only_error(pattern)
    re2.purge()  # its own cache keeps large programs too
    if refused is None:
        return program
    if refused.code == TOO_LARGE:
        return None
    raise refused
