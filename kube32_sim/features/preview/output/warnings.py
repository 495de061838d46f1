"""Format warnings: all of them for `-o wide`, JSON and YAML, and a few short lines for the default output."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Literal

from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.features.preview.output.warning_texts import TEXTS
from kube32_sim.features.preview.warnings import SEVERITIES, PreviewWarning, Severity

Verdict = Literal["yes", "no", "number"]
"""The form of an answer. A number, such as that of `--how-many`, can be wrong in both directions."""

MAX_NAMES = 3  # names listed in a message before "and N more"
MAX_WARNING_LINES = 4  # not counting the reasons and the closing line
_MAX_REASONS = 5  # of each kind
_RELEVANT: dict[Verdict, set[Severity]] = {
    "yes": {Severity.REASON, Severity.HARM, Severity.UNCERTAIN, Severity.OPTIMISTIC, Severity.DELAY},
    "no": {Severity.HARM, Severity.UNCERTAIN, Severity.PESSIMISTIC},
    "number": {Severity.REASON, Severity.HARM, Severity.UNCERTAIN, Severity.OPTIMISTIC, Severity.PESSIMISTIC},
}
_SINGULAR = {"s": "", "is": "is", "was": "was", "its": "its"}
_PLURAL = {"s": "s", "is": "are", "was": "were", "its": "their"}


def format_warnings(warnings: Iterable[PreviewWarning]) -> list[str]:
    """Return the text of all warnings with all their objects, most serious first."""
    return [text for group in _group_by_kind(warnings) for text in _format_kind(group, wide=True)]


def summarize_warnings(warnings: Iterable[PreviewWarning], verdict: Verdict) -> list[str]:
    """Return the lines that follow an answer in the default output.

    The reasons come first, then one line for each kind of warning that could reverse the `verdict`. A closing line
    names all other kinds, including those beyond `MAX_WARNING_LINES`.
    """
    reasons: list[str] = []
    lines: list[str] = []
    rest = []
    for group in _group_by_kind(warnings):
        if group[0].severity is Severity.REASON and verdict == "no":
            reasons += (f"Reason: {text}" for text in _summarize_kind(group, _MAX_REASONS))
        elif group[0].severity is Severity.SERVER:
            reasons += (f"Warning: {text}" for text in _format_kind(group, wide=False))
        elif group[0].severity in _RELEVANT[verdict] and len(lines) < MAX_WARNING_LINES:
            lines.append(f"Warning: {_summarize_kind(group)[0]}")
        else:
            rest.append(group)
    if len(rest) == 1:
        lines.append(f"Note: {_summarize_kind(rest[0])[0]}")
    elif rest:
        kinds = [f"{group[0].kind} ({format_names(_list_objects(group), 1)})" for group in rest[:MAX_NAMES]]
        kinds += (group[0].kind for group in rest[MAX_NAMES:])
        lines.append(f"Note: -o wide also shows {', '.join(kinds)}")
    return [*reasons, *lines]


def _group_by_kind(warnings: Iterable[PreviewWarning]) -> list[list[PreviewWarning]]:
    groups = defaultdict(list)
    for warning in warnings:
        groups[warning.kind].append(warning)
    return [groups[kind] for kind in SEVERITIES if kind in groups]


def _summarize_kind(warnings: Sequence[PreviewWarning], max_lines: int = 1) -> list[str]:
    texts = _format_kind(warnings, wide=False)
    if len(texts) > max_lines:
        texts[max_lines - 1] += f" (-o wide shows {len(texts) - max_lines} more like this)"
    return texts[:max_lines]


def _format_kind(warnings: Sequence[PreviewWarning], *, wide: bool) -> list[str]:
    """Return the texts of warnings of one kind. Those that differ only in their objects share a text."""
    template = TEXTS[warnings[0].kind]
    limit = sys.maxsize if wide else MAX_NAMES
    groups = defaultdict(list)
    for warning in warnings:
        groups[() if "{details}" in template else warning.details].append(warning)
    details = format_names(dict.fromkeys(text for item in warnings for text in item.details), limit if wide else 1)
    texts = []
    for values, group in groups.items():
        names = _list_objects(group, with_causes=wide)
        words = _SINGULAR if len(names) == 1 else _PLURAL
        texts.append(template.format(*values, objects=format_names(names, limit), details=details, **words))
    return texts


def _list_objects(warnings: Iterable[PreviewWarning], *, with_causes: bool = False) -> list[str]:
    names = dict.fromkeys(
        f"{name} after losing {format_names(warning.lost_nodes, 1)}" if with_causes and warning.lost_nodes else name
        for warning in warnings
        for name in warning.objects
    )
    # The list may be cut short, so start with the components that the whole cluster depends on.
    return sorted(names, key=lambda name: "kube-system/" not in name)
