"""Format benchmark results as a table or as JSON."""

from collections.abc import Sequence
from dataclasses import asdict

import orjson

from benchmarks.measurement import Measurement

HEADERS = ("benchmark", "measured", "goal", "", "baseline", "ratio", "notes")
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


def format_cells(measurement: Measurement) -> tuple[str, ...]:
    sign = "" if measurement.goal is None else ("≥ " if measurement.higher_is_better else "≤ ")
    ratio = "" if measurement.ratio is None else f"{measurement.ratio:.1f}"
    return (
        measurement.title,
        format_value(measurement.value, measurement.unit),
        sign + format_value(measurement.goal, measurement.unit),
        MARKS[measurement.is_goal_met],
        format_value(measurement.baseline, measurement.unit),
        ratio,
        measurement.note,
    )


def format_header(headers: Sequence[str], widths: Sequence[int]) -> str:
    line = format_row(headers, widths)
    return f"{line}\n{format_row(['-' * width for width in widths], widths)}"


def format_row(texts: Sequence[str], widths: Sequence[int]) -> str:
    return "| " + " | ".join(text.ljust(width) for text, width in zip(texts, widths, strict=True)) + " |"


def format_table(measurements: Sequence[Measurement]) -> str:
    """Format the results as a Markdown table."""
    rows = [format_cells(measurement) for measurement in measurements]
    widths = [max(map(len, column)) for column in zip(HEADERS, *rows, strict=True)]
    return "\n".join([format_header(HEADERS, widths), *(format_row(texts, widths) for texts in rows)])


def to_json(measurements: Sequence[Measurement]) -> bytes:
    records = [
        {**asdict(measurement), "goal_met": measurement.is_goal_met, "ratio": measurement.ratio}
        for measurement in measurements
    ]
    return orjson.dumps(records, option=orjson.OPT_INDENT_2)
