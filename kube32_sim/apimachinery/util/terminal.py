"""What a command says to whoever called it: lines that stay lines, and command no terminal."""

from __future__ import annotations

import sys
import unicodedata
from collections.abc import Sequence


def escape_unprintable(text: str) -> str:
    """Text that stays on its line and commands no terminal: `\\n`, `\\x1b`, `\\u202e` for what does not print."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)


def print_stderr(line: str) -> None:
    """Say something on stderr, if there is one: names in it may come from anywhere."""
    if sys.stderr is not None:
        print(escape_unprintable(line), file=sys.stderr)


def pluralize(number: int, what: str) -> str:
    """`1 pod`, `2 pods`: of what has an ordinary plural."""
    return f"{number} {what}" if number == 1 else f"{number} {what}s"


def format_table(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line per row in kubectl's layout, with unprintable characters escaped."""
    cells = [[escape_unprintable(cell) for cell in row] for row in rows]
    widths = [max(map(_display_width, column)) for column in zip(*cells, strict=True)]
    return [
        "".join(
            cell + " " * (width - _display_width(cell) + 3) for cell, width in zip(row, widths, strict=True)
        ).rstrip()
        for row in cells
    ]


def _display_width(text: str) -> int:
    """Return the display width: wide characters take two columns and combining characters none."""
    if text.isascii():
        return len(text)
    marks = ("Mn", "Me")
    return sum(
        0 if unicodedata.category(c) in marks else 2 if unicodedata.east_asian_width(c) in ("W", "F") else 1
        for c in text
    )
