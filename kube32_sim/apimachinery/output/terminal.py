"""Format command output, escaping characters that could control the terminal."""

import sys
from collections.abc import Collection, Iterable, Sequence
from difflib import get_close_matches

MAX_COMPARED_NAMES = 2000  # Fuzzy matching is slow.


def escape_unprintable(text: str) -> str:
    """Replace newlines, control codes and other unprintable characters with backslash escapes."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)


def print_stderr(line: str) -> None:
    """Print a line to stderr, escaped because it may contain untrusted names."""
    if sys.stderr is not None:
        print(escape_unprintable(line), file=sys.stderr)


def pluralize(number: int, noun: str) -> str:
    """Format a count with a regular noun, as in `1 pod` or `2 pods`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def format_names(names: Collection[str], limit: int = 5) -> str:
    """Join the first `limit` names with commas, and count the rest as in `a, b and 3 more`."""
    listed = ", ".join(list(names)[:limit])
    return f"{listed} and {len(names) - limit} more" if len(names) > limit else listed


def format_closest_names(wanted: str, names: Sequence[str], limit: int = 10) -> str:
    """Join names as `format_names` does. If some must be left out, keep those that are most like `wanted`."""
    closest = get_close_matches(wanted, names[:MAX_COMPARED_NAMES], limit, cutoff=0)
    return format_names(sorted(names, key=lambda name: name not in closest), limit)


def format_noun_and_names(noun: str, names: Collection[str]) -> str:
    """Format names after a regular noun, as in `node a` or `nodes a, b`."""
    return f"{noun}{'' if len(names) == 1 else 's'} {format_names(names)}"


def format_table(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line per row in kubectl's layout, with unprintable characters escaped."""
    from rich.cells import cell_len

    cells = [[escape_unprintable(cell) for cell in row] for row in rows]
    widths = [max(map(cell_len, column)) for column in zip(*cells, strict=True)]
    return [
        "".join(cell + " " * (width - cell_len(cell) + 3) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in cells
    ]


def suggest(word: str, choices: Iterable[str]) -> str:
    """Return a clause such as `; did you mean "serve"?` for the choice that `word` resembles, or ""."""
    by_lowercase = {choice.lower(): choice for choice in choices}
    matches = get_close_matches(word[:100].lower(), by_lowercase, n=1)
    return f'; did you mean "{by_lowercase[matches[0]]}"?' if matches else ""
