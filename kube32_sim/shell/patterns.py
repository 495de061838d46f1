"""Match shell patterns such as `*.txt` in linear time. A backslash makes the next character literal."""

import string
from collections.abc import Iterator
from functools import lru_cache

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import WHITESPACE

CLASSES = {
    "alnum": string.digits + string.ascii_uppercase + string.ascii_lowercase,
    "alpha": string.ascii_uppercase + string.ascii_lowercase,
    "blank": "\t ",
    "cntrl": "".join(map(chr, (*range(32), 127))),
    "digit": string.digits,
    "lower": string.ascii_lowercase,
    "print": "".join(map(chr, range(32, 127))),
    "punct": string.punctuation,
    "space": "".join(sorted(WHITESPACE)),
    "upper": string.ascii_uppercase,
    "xdigit": "0123456789ABCDEFabcdef",
}
"""The character classes, each in ascending order."""

MAX_PATTERN_BYTES = 1024
_CHARACTERS_PER_STEP = 32
_ESCAPES = {ord(character): "\\" + character for character in "\\*?[]-!^"}

_Element = tuple[str, bool] | None
"""The characters that one position accepts and whether that set is negated, or None for `*`."""


def escape(text: str) -> str:
    return text.translate(_ESCAPES)


def has_wildcards(text: str) -> bool:
    """Return whether text has a character that could make it a pattern."""
    return "*" in text or "?" in text or ("[" in text and "]" in text)


class Pattern:
    """A compiled pattern.

    Attributes:
        literal: The only text that matches, if the pattern has no wildcards.
    """

    def __init__(self, text: str, meter: Meter) -> None:
        self._meter = meter
        self._elements: tuple[_Element, ...] = ()
        # For each direction of matching, this caches the results of `_build_mask` by character.
        self._masks: dict[bool, dict[str, int]] = {False: {}, True: {}}
        self.literal: str | None = text
        if has_wildcards(text) or "\\" in text:
            if len(text) > MAX_PATTERN_BYTES:
                raise exceeded(f"{MAX_PATTERN_BYTES} bytes for a pattern")
            meter.charge(len(text) // 4)
            self._elements, self.literal = _parse(text)

    def matches(self, text: str) -> bool:
        if self.literal is not None:
            return text == self.literal
        return self._elements == (None,) or len(text) in self.match_lengths(text)

    def match_lengths(self, text: str, start: int = 0, *, from_end: bool = False) -> Iterator[int]:
        """Yield the length of each match that begins at `start`, or that ends with the text, shortest first."""
        if self.literal is not None:
            if text.endswith(self.literal) if from_end else text.startswith(self.literal, start):
                yield len(self.literal)
            return
        elements = self._elements[::-1] if from_end else self._elements
        self._meter.charge(1 + len(elements) // _CHARACTERS_PER_STEP)
        # Bit N of `states` is set if the first N elements match the text so far.
        stars = sum(1 << position for position, element in enumerate(elements) if element is None)
        masks = self._masks[from_end]
        states = 1
        for length in range(len(text) - start + 1):
            states |= (states & stars) << 1
            if states >> len(elements):
                yield length
            if not states or start + length == len(text):
                return
            if length % _CHARACTERS_PER_STEP == _CHARACTERS_PER_STEP - 1:
                self._meter.charge(1)
            character = text[-1 - length] if from_end else text[start + length]
            if character not in masks:
                self._meter.charge(len(elements) // _CHARACTERS_PER_STEP)
                masks[character] = _build_mask(elements, character)
            states = (states & masks[character]) << 1 | states & stars


def _build_mask(elements: tuple[_Element, ...], character: str) -> int:
    mask = 0
    for position, element in enumerate(elements):
        if element is not None:
            characters, is_negated = element
            if not character.isascii() and (is_negated or len(characters) > 1):
                raise unsupported("matching a wildcard with non-ASCII text, which depends on the locale,")
            mask |= ((character in characters) != is_negated) << position
    return mask


@lru_cache(maxsize=128)
def _parse(text: str) -> tuple[tuple[_Element, ...], str | None]:
    elements: list[_Element] = []
    literal: str | None = ""
    position = 0
    while position < len(text):
        character = text[position]
        position += 1
        if character == "*":
            elements.extend([] if elements[-1:] == [None] else [None])
        elif character == "?":
            elements.append(("", True))
        elif character == "[" and (bracket := _parse_bracket(text, position)):
            element, position = bracket
            elements.append(element)
        else:
            if character == "\\":
                if position == len(text):
                    raise unsupported("a pattern that ends with a backslash")
                character = text[position]
                position += 1
            elements.append((character, False))
            literal = None if literal is None else literal + character
            continue
        literal = None
    return tuple(elements), literal


def _parse_bracket(text: str, position: int) -> tuple[_Element, int] | None:
    """Parse what follows `[`. Return the element and its end, or None if the bracket is not closed."""
    if "]" not in text[position:]:
        return None
    is_negated = text.startswith("!", position)
    start = position = position + is_negated
    characters = ""
    while position < len(text):
        if text[position] == "]" and position > start:
            if text[start] == "^" or not characters.isascii():
                break
            return ("".join(dict.fromkeys(characters)), is_negated), position + 1
        if text.startswith(("[:", "[.", "[="), position):
            name = text[position + 2 :].partition(":]")[0]
            if name not in CLASSES:
                break
            characters += CLASSES[name]
            position += len(name) + len("[::]")
            continue
        position += text[position] == "\\"
        first = last = text[position : position + 1]
        position += 1
        if text.startswith("-", position) and text[position + 1 : position + 2] not in ("", "]"):
            last = text[position + 1]
            position += 2
            if last in "\\[" or last < first:
                break
        characters += "".join(map(chr, range(ord(first), ord(last) + 1))) if first else ""
    else:
        return None
    raise unsupported(f"the pattern {quote(text)}")
