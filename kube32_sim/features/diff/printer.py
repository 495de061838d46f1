"""Format a comparison as a summary followed by tables."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import escape_unprintable, format_table
from kube32_sim.features.diff.comparison import REPLACED, Comparison, KindDiff

NONE = "<none>"
Row = Sequence[str]


def format_comparison(comparison: Comparison, *, wide: bool) -> Iterator[str]:
    """Yield the lines of the `diff` report. With `wide`, also list each object and its changed fields."""
    yield f"{_format_elapsed(comparison)}{_format_summary(comparison)}"
    if comparison.is_equal:
        return
    if disruptions := _format_disruptions(comparison):
        yield f"disruptions: {disruptions}"
    if comparison.nodes:
        changes = [
            (node.name, node.before, node.after, node.fault or NONE, comparison.format_offset(node.at) or "-")
            for node in comparison.nodes
        ]
        yield from _format_table_lines(("NODE", "BEFORE", "AFTER", "FAULT", "AT"), changes)
    if comparison.pods:
        yield from _format_table_lines(
            ("POD", "CHANGE", "BEFORE", "AFTER", "RESTARTS", "AT"), [*_build_pod_rows(comparison)]
        )
    if any(comparison.events):
        first, second = comparison.events
        events = [(reason, str(first[reason]), str(second[reason])) for reason in sorted({*first, *second})]
        yield from _format_table_lines(("EVENTS", "FIRST", "SECOND"), events)
    if comparison.kinds:
        rows = [_build_count_row(title, kind) for title, kind in comparison.kinds.items()]
        yield from _format_table_lines(("OBJECTS", "ADDED", "CHANGED", "REMOVED"), rows)
    if wide and comparison.kinds:
        yield ""
        for title, kind in comparison.kinds.items():
            yield from (escape_unprintable(line) for line in _format_object_lines(title, kind))


def _format_elapsed(comparison: Comparison) -> str:
    return f"after {format_duration(round(comparison.elapsed, 3))}: " if comparison.elapsed is not None else ""


def _format_summary(comparison: Comparison) -> str:
    if comparison.is_equal:
        return "no differences"
    counts = comparison.build_summary()
    extra = [f"{counts[change]} {change}" for change in ("new", REPLACED) if counts[change]]
    moved = counts["moved"]
    pending = counts["pending"]
    lost = counts["lost"]
    return ", ".join([f"{moved} pod{'' if moved == 1 else 's'} moved", f"{pending} pending", f"{lost} lost", *extra])


def _format_disruptions(comparison: Comparison) -> str:
    counts = comparison.build_summary()
    return ", ".join(f"{counts[name]} {name}" for name in ("evicted", "killed", "restarts") if counts[name])


def _build_pod_rows(comparison: Comparison) -> Iterator[Row]:
    for pod in comparison.pods:
        name = pod.pod or pod.became
        if pod.pod and pod.became and pod.pod != pod.became:
            name = f"{pod.pod} -> {pod.became.rpartition('/')[2]}"
        yield (
            name,
            pod.what,
            pod.before or NONE,
            pod.after or NONE,
            str(pod.restarts),
            comparison.format_offset(pod.at) or "-",
        )


def _build_count_row(title: str, kind: KindDiff) -> Row:
    return title, str(len(kind.added)), str(len(kind.changed)), str(len(kind.removed))


def _format_object_lines(title: str, kind: KindDiff) -> Iterator[str]:
    for name in kind.added:
        yield f"+ {title} {name}"
    for name in kind.removed:
        yield f"- {title} {name}"
    for name, fields in kind.changed.items():
        yield f"~ {title} {name}: {', '.join(fields)}"


def _format_table_lines(header: Row, rows: Sequence[Row]) -> Iterator[str]:
    yield ""
    yield from format_table([header, *rows])
