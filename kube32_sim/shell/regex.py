"""POSIX regular expressions for `grep`, `sed`, `expr` and `=~`, translated for RE2, which matches in linear time."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.patterns import CLASSES, MAX_PATTERN_BYTES
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import is_digits

_MAX_PROGRAM_MEMORY = 256 << 10
_MAX_REPEAT = 255
# In the worst case, RE2 runs each instruction of an expression for each byte of the text. This many executed
# instructions count as one step toward a script's limits.
_WORK_PER_STEP = 2048
# RE2 also copies the positions of all groups for each instruction. This many groups cost as much as the instruction.
_GROUPS_PER_WORK = 8
# These characters are operators after a backslash in a basic regular expression, and without one in an extended one.
_OPERATORS = "(){|+?"
_SHORTHANDS = {"s": r"[[:space:]]", "S": r"[^[:space:]]", "w": r"\w", "W": r"\W", "b": r"\b"}
_SPECIAL = ".[]\\*^$(){}|+?"


def escape(text: str) -> str:
    """Return an extended regular expression that matches `text` literally."""
    return text.translate({ord(character): "\\" + character for character in _SPECIAL})


class Regex:
    """A compiled expression. Invalid syntax and back-references raise NotSimulated."""

    def __init__(
        self, pattern: str, meter: Meter, *, is_extended: bool, ignores_case: bool = False, template: str = "{}"
    ) -> None:
        """Compile a pattern. `template` is an RE2 expression into which it is put, such as `^(?:{})$`."""
        if len(pattern) > MAX_PATTERN_BYTES:
            raise exceeded(f"{MAX_PATTERN_BYTES} bytes for a regular expression")
        self._meter = meter
        translated, self._depends_on_locale = _translate(pattern, is_extended)
        self._depends_on_locale |= ignores_case or "\\W" in template
        self._program = _compile(template.format(translated), ignores_case)
        self.groups: int = self._program.groups
        self._size: int = self._program.programsize
        meter.charge(1 + len(pattern) // 8 + self._size // 8)

    def search(self, text: str, start: int = 0) -> list[tuple[int, int]] | None:
        """Return the spans of the leftmost longest match and its groups. A group without a match has (-1, -1)."""
        if self._depends_on_locale and not text.isascii():
            raise unsupported("matching a character class with non-ASCII text, which depends on the locale,")
        weight = 1 + self.groups // _GROUPS_PER_WORK
        self._meter.charge(weight + weight * len(text) * self._size // _WORK_PER_STEP)
        match = self._program.search(text.encode("latin-1"), start)
        return None if match is None else [match.span(group) for group in range(self.groups + 1)]

    def find_all(self, text: str) -> Iterator[list[tuple[int, int]]]:
        """Yield successive matches, except for an empty one directly after another."""
        position = 0
        previous_end = -1
        while position <= len(text) and (spans := self.search(text, position)):
            start, end = spans[0]
            if not start == end == previous_end:
                yield spans
            previous_end = end
            position = end + (start == end)


@lru_cache(maxsize=64)
def _compile(expression: str, ignores_case: bool) -> Any:
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.longest_match = True
    options.dot_nl = True
    options.case_sensitive = not ignores_case
    options.log_errors = False
    options.max_mem = _MAX_PROGRAM_MEMORY
    try:
        return re2.compile(expression.encode("latin-1"), options)
    except re2.error:
        raise unsupported("a regular expression that is invalid or very large") from None
    finally:
        # Empty the library's own cache, which would keep programs alive after `lru_cache` has dropped them.
        re2.purge()


def _reject(pattern: str) -> NotSimulated:
    return unsupported(f"the regular expression {quote(pattern)}")


@lru_cache(maxsize=64)
def _translate(pattern: str, is_extended: bool) -> tuple[str, bool]:
    """Return an RE2 expression, and whether what it matches in non-ASCII text depends on the locale."""
    output: list[str] = []
    depends_on_locale = False
    can_repeat = False
    position = 0
    while position < len(pattern):
        is_escaped = pattern[position] == "\\"
        position += 1 + is_escaped
        character = pattern[position - 1 : position]
        if not character:
            raise _reject(pattern)
        is_operator = is_escaped != is_extended if character in _OPERATORS else not is_escaped and character == "*"
        at_start = not output or output[-1] in "(|"
        at_end = position == len(pattern) or pattern.startswith(("\\)", "\\|"), position)
        if is_operator and character in "()|":
            if at_start and character != "(":
                raise _reject(pattern)
            piece = character
        elif is_operator:
            if not can_repeat:
                raise _reject(pattern)
            piece, position = (
                _translate_count(pattern, position, is_extended) if character == "{" else (character, position)
            )
        elif is_escaped and character in _SHORTHANDS:
            piece = _SHORTHANDS[character]
            depends_on_locale = True
        elif is_escaped and (character.isalnum() or character in "<>`'"):
            raise _reject(pattern)
        elif not is_escaped and character == "[":
            piece, position = _translate_bracket(pattern, position)
            depends_on_locale |= "[:" in piece or (piece[1] == "^" and not pattern.startswith("*", position))
        elif not is_escaped and character == ".":
            piece = "."
            depends_on_locale |= not pattern.startswith("*", position)
        elif not is_escaped and character in "^$" and (is_extended or (at_start if character == "^" else at_end)):
            piece = character
        else:
            piece = f"\\x{ord(character):02x}"
        can_repeat = piece == ")" or not (is_operator or piece in ("^", "$", r"\b") or not character.isascii())
        output.append(piece)
    if output[-1:] == ["|"] or output.count("(") != output.count(")"):
        raise _reject(pattern)
    return "".join(output), depends_on_locale


def _translate_count(pattern: str, position: int, is_extended: bool) -> tuple[str, int]:
    counts, closer, _ = pattern[position:].partition("}" if is_extended else "\\}")
    minimum, _, maximum = counts.partition(",")
    if not closer or not all(is_digits(count) and int(count) <= _MAX_REPEAT for count in (minimum, maximum or "0")):
        raise _reject(pattern)
    if any(count != str(int(count)) for count in (minimum, maximum or "0")):
        raise _reject(pattern)
    return f"{{{counts}}}", position + len(counts) + len(closer)


def _translate_bracket(pattern: str, position: int) -> tuple[str, int]:
    output = "[^" if pattern.startswith("^", position) else "["
    start = position = position + len(output) - 1
    while position < len(pattern) and pattern[position].isascii():
        character = pattern[position]
        if character == "]" and position > start:
            if pattern[start] == pattern[position - 1] == ":" and position > start + 1:
                break  # GNU's grep and sed take `[:digit:]` for a misspelled `[[:digit:]]`, and BusyBox does not.
            return output + "]", position + 1
        if pattern.startswith(("[:", "[.", "[="), position):
            name = pattern[position + 2 :].partition(":]")[0]
            if name not in CLASSES or output.endswith("-"):
                break
            output += f"[:{name}:]"
            position += len(name) + len("[::]")
            continue
        is_range = character == "-" and position > start and not pattern.startswith("-]", position)
        if is_range and (output.endswith("]") or output[-5:-4] == "-"):
            break
        output += "-" if is_range else f"\\x{ord(character):02x}"
        position += 1
    raise _reject(pattern)
