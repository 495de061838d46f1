"""Format the changes that would make a pod fit as a table, JSON or YAML."""

import json
from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_table
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.output.placements import NONE, Row, abbreviate_names
from kube32_sim.features.preview.output.steps import serialize_steps
from kube32_sim.features.preview.questions.explain.explanation import Explanation
from kube32_sim.features.preview.questions.explain.trials import Suggestion
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests, ProposedChange
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name

_MAX_WIDTH = 40  # longer values are truncated in tables
_NOT_TRIED = "Not tried: lowering a request by more than 90%, and changing objects other than pods and nodes."


def render(explanation: Explanation, *, wide: bool) -> tuple[str, JsonObject]:
    """Return an explanation as text and as a PlacementExplanation object."""
    return "\n".join(_format_explanation(explanation, wide=wide)), build_document(explanation)


def _format_explanation(explanation: Explanation, *, wide: bool) -> list[str]:
    name = escape_unprintable(format_namespaced_name(explanation.placement.pod.obj))
    if explanation.fits:
        victims = [victim.pod for victim in explanation.placement.victims]
        evicts = f", evicting {abbreviate_names(victims)}" if victims else ""
        return [f"{name} fits on {explanation.placement.node}{evicts}.", *_format_headroom(explanation)]
    lines = [f"{name} does not fit: {escape_unprintable(explanation.placement.note or explanation.placement.message)}"]
    lines += [f"  {escape_unprintable(detail)}" for detail in explanation.details]
    if not explanation.is_created:
        fate = "would fail, and be removed" if explanation.placement.node else "would not be created"
        return [*lines, f"No changes were tried, because the pod {fate}."]
    if explanation.suggestions:
        return [*lines, "", *_format_changes(explanation.suggestions, wide=wide)]
    if explanation.pair:
        return [
            *lines,
            "No single change helps. The pod fits with both of these changes:",
            "",
            *_format_changes([explanation.pair], wide=wide),
        ]
    return [*lines, _NOT_TRIED, "No single change helps, and no pair of changes was found."]


def _format_headroom(explanation: Explanation) -> list[str]:
    if not explanation.limits:
        return []
    rows: list[Row] = [("RESOURCE", "REQUESTED", "FITS UP TO", "FIELD")]
    rows += [(limit.resource, limit.current, limit.maximum, limit.field) for limit in explanation.limits]
    return ["", *format_table(rows)]


def _format_changes(suggestions: Sequence[Suggestion], *, wide: bool) -> list[str]:
    rows: list[Row] = [("CHANGE", "FROM", "TO", "FITS ON", *(["OBJECT", "FIELD"] if wide else []))]
    for suggestion in suggestions:
        effect = _describe_effect(suggestion, wide=wide)
        for change in suggestion.changes:
            extra = [change.target, change.field or NONE] if wide else []
            rows.append((change.text, _format_value(change.before), _format_value(change.after), effect, *extra))
    lines = format_table(rows)
    if any(isinstance(step, ApplyManifests) for step in suggestions[0].plan):
        lines += ["", "Apply the manifests only after your changes."]
    return lines


def _describe_effect(suggestion: Suggestion, *, wide: bool) -> str:
    text = ", ".join(suggestion.nodes) if wide else abbreviate_names(suggestion.nodes)
    if len(suggestion.nodes) > 1 and not wide:
        text = f"{len(suggestion.nodes)} nodes: {text}"
    if suggestion.victims:
        text += f", evicting {abbreviate_names(suggestion.victims)}"
    if suggestion.still_pending:
        text += f"; helps {suggestion.helped} of {suggestion.helped + suggestion.still_pending} pending replicas"
    return text


def _format_value(value: Any) -> str:
    if value is None:
        return NONE
    text = value if isinstance(value, str) else json.dumps(value)
    return text if len(text) <= _MAX_WIDTH else f"{text[: _MAX_WIDTH - 1]}…"


def build_document(explanation: Explanation) -> JsonObject:
    """Build the PlacementExplanation object with the pod's placement and the suggested changes."""
    placement = explanation.placement
    status: JsonObject = {"fits": explanation.fits, "node": placement.node or None, "message": placement.message}
    if placement.note:
        status["note"] = placement.note
    if explanation.details:
        status["details"] = list(explanation.details)
    if placement.victims:
        status["victims"] = [victim.pod for victim in placement.victims]
    if explanation.fits:
        status["limits"] = [
            {"field": limit.field, "resource": limit.resource, "now": limit.current, "most": limit.maximum}
            for limit in explanation.limits
        ]
    else:
        status["changes"] = _serialize_changes(explanation.suggestions)
        status["pair"] = _serialize_changes([explanation.pair] if explanation.pair else [])
    pod = placement.pod
    spec = {"profile": explanation.profile, "pod": pod.name, "namespace": pod.namespace}
    return {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "PlacementExplanation", "spec": spec, "status": status}


def _serialize_changes(suggestions: Sequence[Suggestion]) -> list[JsonObject]:
    return [_serialize_change(change, suggestion) for suggestion in suggestions for change in suggestion.changes]


def _serialize_change(change: ProposedChange, suggestion: Suggestion) -> JsonObject:
    obj: JsonObject = {"kind": change.kind, "object": change.target}
    if change.field:
        obj["field"] = change.field
    obj |= {"from": change.before, "to": change.after, "nodes": list(suggestion.nodes), "text": change.text}
    obj["steps"] = serialize_steps(suggestion.plan)
    if change.moved_pod:
        obj["move"] = change.moved_pod
    if suggestion.victims:
        obj["victims"] = list(suggestion.victims)
    if suggestion.still_pending:
        obj |= {"helped": suggestion.helped, "stillPending": suggestion.still_pending}
    return obj
