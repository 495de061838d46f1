"""Format warnings: all of them for `-o wide`, JSON and YAML, and a few short lines for the default output."""

import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain, zip_longest

from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.features.preview.warnings import Kind, PreviewWarning, Severity, Verdict

MAX_NAMES = 3  # names listed in a message before "and N more"
MAX_WARNING_LINES = 4  # not counting the reasons, the server's warnings and the closing line
_MAX_POOLED_NAMES = 20  # enough to name every kind of a large chart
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

    The reasons and the server's warnings come first, then at most `MAX_WARNING_LINES` for the kinds of warning that
    could reverse the `verdict`. A closing line gives the topics of all other kinds.
    """
    lines: list[str] = []
    shown: list[list[PreviewWarning]] = []
    rest = []
    for group in _group_by_kind(warnings):
        severity = group[0].kind.value.severity
        if severity is Severity.REASON and verdict == "no":
            lines += (f"Reason: {text}" for text in _summarize_kind(group, _MAX_REASONS))
        elif severity is Severity.SERVER:
            lines += (f"Warning: {text}" for text in _pool_server_warnings(group))
        elif severity in _RELEVANT[verdict] and len(shown) < MAX_WARNING_LINES:
            shown.append(group)
        else:
            rest.append(group)
    # Each kind gets one line, and the most serious kinds also get the lines that are left over.
    spare = MAX_WARNING_LINES - len(shown)
    for group in shown:
        texts = _summarize_kind(group, 1 + spare)
        spare -= len(texts) - 1
        lines += (f"Warning: {text}" for text in texts)
    if len(rest) == 1:
        lines.append(f"Note: {_summarize_kind(rest[0])[0]}")
    elif rest:
        topics = [
            f"{group[0].kind.value.topic} ({format_names(_list_objects(group), 1)})" for group in rest[:MAX_NAMES]
        ]
        topics += (group[0].kind.value.topic for group in rest[MAX_NAMES:])
        lines.append(f"Note: -o wide also shows warnings about {', '.join(topics[:-1])} and {topics[-1]}")
    return lines


def _pool_server_warnings(warnings: Sequence[PreviewWarning]) -> list[str]:
    """Return the texts of the server's warnings. Those that differ only in names share a text, which lists the names.

    A server sends only text, so a name is a word with a capital, digit, dot or slash, or one that names the resource.
    """
    groups: dict[tuple[str, ...], dict[tuple[str, ...], list[str]]] = defaultdict(lambda: defaultdict(list))
    for warning in warnings:
        resource = warning.objects[0].partition("/")[0].lower().removesuffix("y")
        words = tuple(re.split(r"([,:;]? )", warning.get_field("text")))
        shape = tuple("" if word.startswith(resource) or re.search(r"[A-Z\d./]", word) else word for word in words)
        groups[shape][words] += warning.objects
    texts = []
    for objects_by_text in groups.values():
        pooled = (
            format_names(dict.fromkeys(column), _MAX_POOLED_NAMES) for column in zip(*objects_by_text, strict=True)
        )
        # Name the first object of each text before the others, because the list may be cut short.
        names = dict.fromkeys(filter(None, chain.from_iterable(zip_longest(*objects_by_text.values()))))
        limit = min(max(MAX_NAMES, len(objects_by_text)), _MAX_POOLED_NAMES)
        texts.append(Kind.SERVER.value.text.format(objects=format_names(names, limit), text="".join(pooled)))
    return texts


def _group_by_kind(warnings: Iterable[PreviewWarning]) -> list[list[PreviewWarning]]:
    groups = defaultdict(list)
    for warning in warnings:
        groups[warning.kind].append(warning)
    return [groups[kind] for kind in Kind if kind in groups]


def _summarize_kind(warnings: Sequence[PreviewWarning], max_lines: int = 1) -> list[str]:
    texts = _format_kind(warnings, wide=False)
    if len(texts) > max_lines:
        texts[max_lines - 1] += f" (-o wide shows {len(texts) - max_lines} more like this)"
    return texts[:max_lines]


def _format_kind(warnings: Sequence[PreviewWarning], *, wide: bool) -> list[str]:
    """Return the texts of warnings of one kind. Those that differ only in their objects share a text."""
    definition = warnings[0].kind.value
    limit = sys.maxsize if wide else MAX_NAMES
    groups = defaultdict(list)
    for warning in warnings:
        groups[() if definition.pooled else warning.fields].append(warning)
    texts = []
    for group in groups.values():
        fields = dict(group[0].fields)
        if definition.pooled:
            values = dict.fromkeys(warning.get_field(definition.pooled) for warning in group)
            fields[definition.pooled] = format_names(values, limit if wide else 1)
        names = _list_objects(group, with_causes=wide)
        words = _SINGULAR if len(names) == 1 else _PLURAL
        texts.append(definition.text.format(objects=format_names(names, limit), **fields, **words))
    return texts


def _list_objects(warnings: Iterable[PreviewWarning], *, with_causes: bool = False) -> list[str]:
    names = dict.fromkeys(
        f"{name} after losing {format_names(warning.lost_nodes, 1)}" if with_causes and warning.lost_nodes else name
        for warning in warnings
        for name in warning.objects
    )
    # The list may be cut short, so start with the components that the whole cluster depends on.
    return sorted(names, key=lambda name: ("DNS" not in name, "kube-system/" not in name))
