"""Match regular expressions in linear time with RE2, and report syntax errors as Go does.

Go's regexp package and RE2 share one syntax. Compiled patterns are cached. Only a few large programs stay in the
cache; the others are recompiled on demand. RE2 holds the GIL while it compiles, so a pattern that would take more
than half a second is rejected, even if Go accepts it.
"""

import re
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any

from kube32_sim.apimachinery.serializer.jsontext import SURROGATE
from kube32_sim.apimachinery.util.offload import MAX_INLINE_WORK, report_work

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

# These limits are the simulator's own. A pattern that reaches both and `_LARGE_MEMORY_LIMIT` compiles in half a second.
MAX_LENGTH = 25_000
MAX_BRANCHES = 6_000
_EXCERPT_LENGTH = 60

_MAX_REPEATS = 1000
_MAX_DEPTH = 1000
_MAX_WEIGHT = (128 << 20) // 40  # Go's limit: 128 MB of instructions
_CLASS_WEIGHT = 1500  # approximate number of instructions for a Unicode class
_CLASSES = re.compile(r"\\[pP]")
_COUNTS = re.compile(r"\b([0-9]{1,4}),?\}")

_LAST_COUNT = re.compile(r"(\{([0-9]+)(?:,([0-9]*))?\})\??\Z")
_TOKEN_RE = re.compile(
    r"\\Q(?>(?:(?!\\E).)*)(?:\\E)?|\\."
    r"|\[\^?\]?(?>(?:\[:\^?\w++:\]|\\.|[^\]\\])*)\]"
    r"|\{[0-9]{9,}+(?:,[0-9]*+)?\}|\{[0-9]++,[0-9]{9,}+\}"
    r"|\(\?[imsU-]++\)|\(\?P?<[^>]*+>|\(\??|\)",
    re.DOTALL,
)
"""Matches constructs that only Go may reject, and skips quoted text, escapes and character classes."""

_BRANCH_TOKEN_RE = re.compile(
    r"(?P<flags>(?>(?:\(\?[imsU-]*+\)|\\Q\\E)+))|\\Q(?>(?:(?!\\E).)*)(?:\\E)?|\\[pPx]\{[^{}]*+\}|\\."
    r"|\[\^?\]?(?>(?:\[:\^?\w++:\]|\\.|[^\]\\])*)\]?"
    r"|\{(?P<minimum>[0-9]{1,4})(?:,(?P<maximum>[0-9]{0,4}))?\}"
    r"|\(\??|\w++|.",
    re.DOTALL,
)
"""Splits a pattern into operators and operands. A repeat count after `flags` applies to the operand before them."""


class PatternError(ValueError):
    """An invalid regular expression. The message matches Go."""

    def __init__(self, code: str, expression: str) -> None:
        super().__init__(f"error parsing regexp: {code}: `{expression}`")
        self.code = code


class PatternLimitError(PatternError):
    """A regular expression that Go may accept, but that exceeds one of the simulator's limits."""

    def __init__(self, limit: str, pattern: str) -> None:
        # A long response loses its middle, which is where the limit would be if the whole pattern followed it.
        excerpt = pattern if len(pattern) <= _EXCERPT_LENGTH else f"{pattern[:_EXCERPT_LENGTH]}..."
        super().__init__(f"{TOO_LARGE} to compile quickly (kube32-sim allows {limit}; simplify it)", excerpt)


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


def _estimate_length(pattern: str) -> int:
    """Return the approximate length of a pattern with its repeat counts written out."""
    return len(pattern) + sum(int(match[1]) for match in _COUNTS.finditer(pattern))


def _check_limits(pattern: str) -> None:
    """Raise `PatternError` for an oversized pattern, before RE2 spends time and memory on it."""
    if _estimate_length(pattern) + _CLASS_WEIGHT * sum(1 for _ in _CLASSES.finditer(pattern)) > _MAX_WEIGHT:
        raise PatternError(TOO_LARGE, pattern)
    if len(pattern) > MAX_LENGTH:
        raise PatternLimitError(f"{MAX_LENGTH:,} characters", pattern)
    if _count_branches(pattern) > MAX_BRANCHES:
        raise PatternLimitError(f"{MAX_BRANCHES:,} alternatives and optional repetitions", pattern)


def _count_branches(pattern: str) -> int:
    """Count the alternatives and optional repetitions of a pattern with its repeat counts written out.

    RE2's compile time can be quadratic in this number. Invalid syntax is ignored, because RE2 reports it.
    """
    groups = [0]  # the branches so far in each open group
    operand = 0  # the branches in the group that has just been closed, to which a repeat count would apply
    for match in _BRANCH_TOKEN_RE.finditer(pattern):
        token = match[0]
        closed = 0
        if token in ("(", "(?"):
            groups.append(0)
        elif token == ")" and len(groups) > 1:
            closed = groups.pop()
            groups[-1] += closed
        elif token in ("|", "?", "*", "+"):
            groups[-1] += 1
            closed = 0 if token == "|" else operand + 1
        elif match["minimum"]:
            minimum = int(match["minimum"])
            maximum = int(match["maximum"] or minimum)
            if not _is_invalid_repeat(minimum, maximum):
                added = (maximum - minimum) + operand * max(maximum - 1, 0)
                groups[-1] += added
                closed = operand + added
        elif match["flags"]:
            closed = operand
        operand = closed
    return sum(groups)


def _is_invalid_repeat(minimum: int, maximum: int) -> bool:
    return minimum > _MAX_REPEATS or maximum > _MAX_REPEATS or minimum > maximum


def _get_group_name_prefix(text: str) -> str:
    """Return `text` up to and including its first `>`, which would end a group name, or all of it if it has none."""
    head, angle, _ = text.partition(">")
    return head + angle


_SMALL_MEMORY_LIMIT = 1 << 20  # bytes per program
_LARGE_MEMORY_LIMIT = 8 << 20  # enough for 256 repetitions of a large Unicode class, as in AWS's tag patterns
_MAX_SMALL_LENGTH = 4096  # RE2's compile time can be quadratic in the length, even within the memory limit.

_Span = tuple[int, int]  # the start and end offsets of a match
_Program = Callable[[bytes], Iterator[_Span]]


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
    data = _encode(text)
    previous_end = -1
    for start, end in program(data):
        inside_character = start < len(data) and data[start] & 0xC0 == 0x80
        if not (start == end == previous_end or inside_character):
            yield data[start:end].decode()
        previous_end = end


def _matches(program: _Program, text: str) -> bool:
    return next(program(_encode(text)), None) is not None


def _encode(text: str) -> bytes:
    """Encode text for RE2's wrapper, which is much slower on `str`. As in Go, lone surrogates become U+FFFD."""
    return (text if text.isascii() else SURROGATE.sub("\ufffd", text)).encode()


@lru_cache(maxsize=4096)
def _compile_small_pattern(pattern: str) -> _Program | None:
    """Compile a pattern that is cheap to keep, or return None if it is too large for that."""
    if _estimate_length(pattern) > _MAX_SMALL_LENGTH:
        return None
    _check_limits(pattern)
    compiled, message = _compile(pattern, _SMALL_MEMORY_LIMIT)
    error = translate_re2_error(message, pattern) if message else find_go_only_error(pattern)
    if error is None:
        report_work(100 + compiled.programsize)
        return partial(_iter_spans, compiled, compiled.programsize)
    if error.code == TOO_LARGE:
        return None
    raise error


def _iter_spans(compiled: Any, instructions: int, text: bytes) -> Iterator[_Span]:
    work = 5 + instructions * len(text) // 100  # Each search may run every instruction on every byte.
    report_work(work)
    for match in compiled.finditer(text):
        yield match.span()
        report_work(work)


@lru_cache(maxsize=32)
def _compile_large_pattern(pattern: str) -> _Program:
    _check_limits(pattern)
    report_work(MAX_INLINE_WORK + 1)  # In a worker thread, the event loop can run between two such patterns.
    compiled, message = _compile(pattern, _LARGE_MEMORY_LIMIT)
    error = translate_re2_error(message, pattern) if message else find_go_only_error(pattern)
    if error is None:
        return partial(_iter_spans, compiled, compiled.programsize)
    if error.code == TOO_LARGE:
        raise PatternLimitError(f"{_LARGE_MEMORY_LIMIT >> 20} MiB for the compiled program", pattern)
    raise error


def _compile(pattern: str, max_memory: int) -> tuple[Any, str]:
    """Return the compiled pattern and "", or None and RE2's error message."""
    import re2

    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.max_mem = max_memory
    try:
        return re2.compile(_encode(pattern), options), ""
    except re2.error as error:
        return None, error.args[0].decode()
    finally:
        re2.purge()  # This module has its own caches.
