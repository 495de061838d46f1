"""Format benchmark results as a table or as JSON."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

import orjson

from benchmarks.measuring import Figure

HEADERS = ("what", "measured", "goal", "", "bound", "ratio", "real", "seen")
MARKS = {True: "met", False: "MISSED", None: ""}


def format_value(value: float | None, unit: str) -> str:
    """Format a value with its unit, using more decimals for smaller values."""
    if value is None:
        return ""
    if abs(value) >= 1000 or abs(value) >= 100 or value == int(value):
        digits = 0
    elif abs(value) >= 10:
        digits = 1
    else:
        digits = 2 if abs(value) >= 1 else 3
    gap = "" if unit.startswith("/") else " "
    return f"{value:,.{digits}f}{gap}{unit}"


def format_cells(figure: Figure) -> tuple[str, ...]:
    sign = "" if figure.goal is None else ("≥ " if figure.more_is_better else "≤ ")
    ratio = "" if figure.ratio is None else f"{figure.ratio:.1f}"
    return (
        figure.what,
        format_value(figure.value, figure.unit),
        sign + format_value(figure.goal, figure.unit),
        MARKS[figure.met],
        format_value(figure.bound, figure.unit),
        ratio,
        figure.real,
        figure.note,
    )


def format_header(widths: Sequence[int]) -> str:
    line = format_row(HEADERS, widths)
    return f"{line}\n{format_row(['-' * width for width in widths], widths)}"


def format_row(texts: Sequence[str], widths: Sequence[int]) -> str:
    return "| " + " | ".join(text.ljust(width) for text, width in zip(texts, widths, strict=True)) + " |"


def table(figures: Sequence[Figure]) -> str:
    """Format the results as a Markdown table."""
    rows = [format_cells(figure) for figure in figures]
    widths = [max(map(len, column)) for column in zip(HEADERS, *rows, strict=True)]
    return "\n".join([format_header(widths), *(format_row(texts, widths) for texts in rows)])


def to_json(figures: Sequence[Figure]) -> bytes:
    records = [{**asdict(figure), "met": figure.met, "ratio": figure.ratio} for figure in figures]
    return orjson.dumps(records, option=orjson.OPT_INDENT_2)
