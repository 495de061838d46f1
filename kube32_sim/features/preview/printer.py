"""The answer of a preview as text: a table, a table with every node's verdict, JSON or YAML.

Knows the records of `placements` and nothing of how they were made.  Names and messages come from outside: in tables
what does not print is escaped, in JSON and YAML whatever is not ASCII.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import escape_unprintable, format_table
from kube32_sim.features.preview.placements import NodeResult, Placement

NONE = "<none>"
PENDING = "<pending>"
ASSIGNED = "Successfully assigned "
"""How the message of a placed pod begins where it tells no more than the columns beside it."""

MAX_NAMES = 3
"""How many nodes or pods a message names before it counts the others."""

Row = Sequence[str]


def render(placements: Sequence[Placement], profile: str, output: str) -> str:
    """What the command prints, ending with one newline.

    output: a key of `OUTPUTS`.  `json` and `yaml` are one SchedulingPreview object; tables have a row a pod, in the
    order given, and no trailing blanks.
    """
    return OUTPUTS[output](placements, profile) + "\n"


def _table(placements: Sequence[Placement], profile: str) -> str:
    """A row a pod, with a column of namespaces where there are several."""
    rows = [("NAMESPACE", "POD", "NODE", "SCORE", "MESSAGE")]
    for placement in placements:
        pod = placement.pod
        rows.append((pod.namespace, pod.name, placement.node or NONE, _or_none(placement.score), _note(placement)))
    several = len({placement.pod.namespace for placement in placements}) > 1
    return "\n".join(format_table(rows if several else [row[1:] for row in rows]))


def _wide(placements: Sequence[Placement], profile: str) -> str:
    """The table, then a block a pod: every node's verdict and what becomes of the victims."""
    return "\n\n".join([_table(placements, profile), *filter(None, map(_block, placements))])


def _json(placements: Sequence[Placement], profile: str) -> str:
    return json.dumps(document(placements, profile), indent=4)


def _yaml(placements: Sequence[Placement], profile: str) -> str:
    return yaml_text(document(placements, profile))


def yaml_text(document: JsonObject) -> str:
    """Block style, keys in their order; lines are not folded.  Without a newline at the end."""
    import yaml

    dumper: Any = type("Dumper", (getattr(yaml, "CSafeDumper", yaml.SafeDumper),), {})
    dumper.add_representer(str, _yaml_string)
    dumper.ignore_aliases = lambda self, data: True
    text = yaml.dump(document, Dumper=dumper, sort_keys=False, default_flow_style=False, width=2**31 - 1)
    return str(text).removesuffix("\n")


OUTPUTS: Mapping[str, Callable[[Sequence[Placement], str], str]] = MappingProxyType(
    {"table": _table, "wide": _wide, "json": _json, "yaml": _yaml}
)
"""The forms of an answer by the name that `-o` gives them."""


def _note(placement: Placement) -> str:
    """Why a pod is on no node, or what is worth knowing about the node it is on; "" where nothing is."""
    if not placement.node:
        return placement.message
    notes = [] if placement.message.startswith(ASSIGNED) else [placement.message]
    if placement.tied:
        others = [name for name in placement.tied if name != placement.node]
        notes.append(f"tied with {_format_names(others)}, first by name")
    if placement.victims:
        fates = [f"{victim.pod} ({f'to {victim.node}' if victim.node else 'pending'})" for victim in placement.victims]
        notes.append(f"evicts {len(fates)}: {_format_names(fates)}")
    return "; ".join(filter(None, [*notes, placement.note]))


def _format_names(names: Sequence[str]) -> str:
    """All names, or the first few and a count; the last few are named where the count would only stand for one."""
    if len(names) <= MAX_NAMES + 1:
        return ", ".join(names)
    return f"{', '.join(names[:MAX_NAMES])} and {len(names) - MAX_NAMES} more"


def _block(placement: Placement) -> str:
    """A title, the verdicts with the chosen node marked by a star, the victims; "" where there are neither."""
    if not placement.node_results and not placement.victims:
        return ""
    pod = placement.pod
    owner = f" ({pod.owner})" if pod.owner else ""
    fate = "" if placement.node or not placement.note else f" ({placement.note})"
    lines = [escape_unprintable(f"{pod.namespace}/{pod.name}{owner}: {placement.node or 'no node'}{fate}")]
    if placement.node_results:
        marks = [" ", *("*" if result.node == placement.node else " " for result in placement.node_results)]
        lines += [f"{mark} {line}" for mark, line in zip(marks, format_table(_result_rows(placement)), strict=True)]
    if placement.omitted:
        lines.append(f"  and {placement.omitted} more node{'' if placement.omitted == 1 else 's'}")
    if placement.victims:
        rows = [("EVICTED", "PRIORITY", "NODE")]
        rows += [(victim.pod, str(victim.priority), victim.node or PENDING) for victim in placement.victims]
        lines += [f"  {line}" for line in format_table(rows)]
    return "\n".join(lines)


def _result_rows(placement: Placement) -> list[Row]:
    """Headings and a row a node.  Percentages have a column only where some node has them."""
    resources = list(dict.fromkeys(name for result in placement.node_results for name, _ in result.percentages))
    rows: list[Row] = [("NODE", "SCORE", *(f"{name.upper()}%" for name in resources), "REASON")]
    for result in placement.node_results:
        percentages = dict(result.percentages)
        numbers = [result.score, *map(percentages.get, resources)]
        texts = ["-" if number is None else str(number) for number in numbers]
        rows.append((result.node, *texts, _reason(result, placement)))
    return rows


def _reason(result: NodeResult, placement: Placement) -> str:
    """The failing filter and its detail, and what else decided: the name among equals, evictions."""
    reasons = [": ".join(filter(None, (result.reason, result.detail)))]
    chosen = result.node == placement.node
    if result.node in placement.tied:
        reasons.append(f"first by name of {len(placement.tied)} tied" if chosen else "tied")
    if chosen and placement.note:
        reasons.append(placement.note)
    if chosen and placement.victims:
        reasons.append(f"fits after evicting {len(placement.victims)}")
    return "; ".join(filter(None, reasons))


def _or_none(score: int | None) -> str:
    return NONE if score is None else str(score)


def document(placements: Sequence[Placement], profile: str) -> JsonObject:
    """The SchedulingPreview object; equal parts of it are the same objects: never change it."""
    objects = _ResultObjectCache()
    return {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "SchedulingPreview",
        "spec": {"profile": profile},
        "status": {"placements": [_placement_object(placement, objects) for placement in placements]},
    }


class _ResultObjectCache(dict[int, JsonObject]):
    """By the verdict's identity: pods that are alike share most of them."""

    def of(self, result: NodeResult) -> JsonObject:
        found = self.get(id(result))
        if found is None:
            found = self[id(result)] = _result_object(result)
        return found


def _placement_object(placement: Placement, objects: _ResultObjectCache) -> JsonObject:
    """What is not known or does not apply is left out, but for node and score: they are null."""
    pod = placement.pod
    found: JsonObject = {"pod": pod.name, "namespace": pod.namespace}
    if pod.owner:
        found["owner"] = pod.owner
    found |= {"node": placement.node or None, "score": placement.score, "message": placement.message}
    if placement.note:
        found["note"] = placement.note
    if placement.tied:
        found["tieBreak"] = list(placement.tied)
    if placement.victims:
        found["victims"] = [
            {"pod": victim.pod, "priority": victim.priority, "node": victim.node or None}
            | ({} if victim.node else {"phase": "Pending"})
            for victim in placement.victims
        ]
    if placement.node_results:
        found["nodes"] = list(map(objects.of, placement.node_results))
    if placement.omitted:
        found["nodesOmitted"] = placement.omitted
    return found


def _result_object(result: NodeResult) -> JsonObject:
    found: JsonObject = {
        "name": result.node,
        "feasible": result.feasible,
        "reason": result.reason,
        "score": result.score,
    }
    if result.feasible:
        found["percentages"] = dict(result.percentages)
    if result.detail:
        found["detail"] = result.detail
    return found


# Readers of YAML disagree about what is a number or a boolean: these are strings to ours and not to others.
_AMBIGUOUS = re.compile(r"[-+]?[.0-9][-+.:\w]*|[yYnN]")


def _yaml_string(dumper: Any, text: str) -> Any:
    """A scalar that every reader takes for a string; halves of surrogate pairs, which YAML cannot hold, are spelt."""
    whole = text.encode(errors="backslashreplace").decode()
    style = "'" if _AMBIGUOUS.fullmatch(whole) else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", whole, style=style)
