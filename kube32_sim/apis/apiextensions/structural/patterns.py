"""Match regular expressions in linear time with RE2, and report syntax errors as Go does.

Go's regexp package and RE2 share one syntax. Compiled patterns are cached. Only a few large programs stay in the
cache; the others are recompiled on demand.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Protocol

from kube32_sim.apimachinery.util.memoize import memoize_short_strings

# Error messages and limits follow Go's regexp/syntax package.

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
"""RE2 error codes that Go words differently."""
_LOOKBEHIND = ("(?<=", "(?<!")

_MAX_REPEATS = 1000
_MAX_DEPTH = 1000
_MAX_WEIGHT = (128 << 20) // 40  # Go's limit: 128 MB of instructions
_CLASS_WEIGHT = 1500  # approximate number of instructions for a Unicode class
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
"""Matches constructs that only Go may reject, and skips quoted text, escapes and character classes."""


class PatternError(ValueError):
    """An invalid regular expression. The message matches Go."""

    def __init__(self, code: str, expression: str) -> None:
        super().__init__(f"error parsing regexp: {code}: `{expression}`")
        self.code = code


def translate_re2_error(message: str, pattern: str) -> PatternError:
    """Convert an RE2 error message to the equivalent Go error."""
    if message.startswith("pattern too large"):
        return PatternError(TOO_LARGE, pattern)
    code, _, text = message.partition(": ")
    code = _CODES.get(code, code)
    if code in (_NESTED_REPETITION, _REPETITION_ARGUMENT, _REPEAT_COUNT):
        count = _LAST_COUNT.search(text)
        if count is not None and _is_invalid_repeat(int(count[2]), int(count[3] or count[2])):
            return PatternError(_REPEAT_COUNT, count[1])  # Go checks repeat counts first
    if text in _LOOKBEHIND:
        return PatternError(_NAMED_CAPTURE, _get_group_name_prefix(pattern[pattern.index(text) :]))
    return PatternError(code, text)


def find_go_only_error(pattern: str) -> PatternError | None:
    """Return the error that Go reports for a pattern that RE2 accepts, if any."""
    captures: list[bool] = []  # for each open group, whether it captures
    for match in _TOKEN_RE.finditer(pattern):
        token = match[0]
        if token == r"\C":
            return PatternError("invalid escape sequence", token)
        if token[0] == "{":
            return PatternError(_REPEAT_COUNT, token)
        if token[-1] == ">" and not token.isascii():
            return PatternError(_NAMED_CAPTURE, token)
        if token in ("(", "(?") or token[-1] == ">":
            captures.append(token != "(?")
        elif token == ")" and captures:
            captures.pop()
        if len(captures) >= _MAX_DEPTH and sum(captures) >= _MAX_DEPTH:
            return PatternError("expression nests too deeply", pattern)
    return None


@memoize_short_strings
def estimate_program_size(pattern: str) -> int:
    """Return the approximate number of instructions in a compiled pattern."""
    classes = sum(1 for _ in _CLASSES.finditer(pattern))
    repeats = sum(int(match[1]) for match in _COUNTS.finditer(pattern))
    return len(pattern) + classes * _CLASS_WEIGHT + repeats


def check_limits(pattern: str) -> None:
    """Raise `PatternError` for an oversized pattern, before RE2 spends time and memory on it."""
    if estimate_program_size(pattern) > _MAX_WEIGHT:
        raise PatternError(TOO_LARGE, pattern)


def _is_invalid_repeat(minimum: int, maximum: int) -> bool:
    return minimum > _MAX_REPEATS or maximum > _MAX_REPEATS or minimum > maximum


def _get_group_name_prefix(text: str) -> str:
    """Return `text` up to and including its first `>`, which would end a group name, or all of it if it has none."""
    head, angle, _ = text.partition(">")
    return head + angle


_SMALL_MEMORY_LIMIT, _LARGE_MEMORY_LIMIT = 1 << 20, 1 << 26  # bytes per program; Go allows 128 MB
_SURROGATE = re.compile("[\ud800-\udfff]")


class _Match(Protocol):
    def span(self) -> tuple[int, int]: ...


class _Program(Protocol):
    def search(self, text: bytes) -> _Match | None: ...
    def finditer(self, text: bytes) -> Iterator[_Match]: ...


@lru_cache(maxsize=4096)
def compile_matcher(pattern: str) -> Callable[[str], bool]:
    """Return a predicate that searches a string for `pattern`. Raise `PatternError` if it is invalid."""
    program = _compile_small_pattern(pattern)
    if program is not None:
        return partial(_matches, program)
    _compile_large_pattern(pattern)
    return lambda text: _matches(_compile_large_pattern(pattern), text)


def find_all(pattern: str, text: str) -> Iterator[str]:
    """Yield the successive matches of a pattern. Raise `PatternError` for an invalid pattern.

    As in Go, an empty match directly after the previous match is ignored.
    """
    program = _compile_small_pattern(pattern) or _compile_large_pattern(pattern)
    data, previous_end = _replace_surrogates(text).encode(), -1  # RE2's wrapper is much slower on `str`.
    for match in program.finditer(data):
        start, end = match.span()
        inside_character = start < len(data) and data[start] & 0xC0 == 0x80
        if not (start == end == previous_end or inside_character):
            yield data[start:end].decode()
        previous_end = end


def _matches(program: _Program, text: str) -> bool:
    return program.search(_replace_surrogates(text).encode()) is not None


def _replace_surrogates(text: str) -> str:
    """Replace lone surrogates with U+FFFD, as Go does when decoding."""
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


@lru_cache(maxsize=4096)
def _compile_small_pattern(pattern: str) -> _Program | None:
    return _compile(pattern, _SMALL_MEMORY_LIMIT)


@lru_cache(maxsize=16)
def _compile_large_pattern(pattern: str) -> _Program:
    program = _compile(pattern, _LARGE_MEMORY_LIMIT)
    if program is None:
        raise PatternError(TOO_LARGE, pattern)
    return program


def _compile(pattern: str, max_memory: int) -> _Program | None:
    """Compile a pattern, or return None if it needs more than `max_memory` bytes."""
    import re2  # imported lazily, because many clusters use no patterns

    pattern = _replace_surrogates(pattern)
    check_limits(pattern)
    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, max_memory
    try:
        program: _Program = re2.compile(pattern.encode(), options)
    except re2.error as error:
        pattern_error: PatternError | None = translate_re2_error(error.args[0].decode(), pattern)
    else:
        pattern_error = find_go_only_error(pattern)
    re2.purge()  # re2's own cache would retain large programs
    if pattern_error is None:
        return program
    if pattern_error.code == TOO_LARGE:
        return None
    raise pattern_error
