"""Format placements as a table, a wide table with per-node results, JSON or YAML.

Names and messages are untrusted. Tables escape unprintable characters, and JSON and YAML escape all non-ASCII.
"""

import json
from collections.abc import Callable, Sequence
from functools import cache

from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_names, format_table, pluralize
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.output.warnings import MAX_NAMES, format_warnings
from kube32_sim.features.preview.results import NodeResult, Placement, Prediction, WorkloadOutcome

NONE = "<none>"

Row = Sequence[str]


def render(prediction: Prediction, profile: str, output: str) -> str:
    """Render a preview as `table`, `wide`, `json` or `yaml`, with a trailing newline."""
    if output in ("json", "yaml"):
        return render_document(build_document(prediction, profile), output)
    placements = prediction.placements
    lines = [f"{outcome.name}: {_describe_outcome(outcome)}" for outcome in prediction.outcomes]
    lines += (f"{cron_job.display_name}: a run would be placed and start" for cron_job in prediction.passed_runs)
    blocks = [_format_summary(placements)] if placements or not lines else []
    if output == "wide":
        blocks += map(_format_details, placements)
    blocks.append("\n".join(map(escape_unprintable, lines)))
    return "\n\n".join(filter(None, blocks)) + "\n"


def render_document(document: JsonObject, output: str) -> str:
    """Render a document as `json` or `yaml`, with a trailing newline."""
    return json.dumps(document, indent=4) + "\n" if output == "json" else yamltext.dumps(document)


def _describe_outcome(outcome: WorkloadOutcome) -> str:
    text = f"{len(outcome.kept)} kept, {outcome.placed} placed, {len(outcome.deleted)} deleted"
    if outcome.deleted:
        text += f" ({abbreviate_names([pod['metadata']['name'] for pod in outcome.deleted])})"
    return f"{text}; the rollout is stuck" if outcome.stuck else text


def _serialize_outcome(outcome: WorkloadOutcome) -> JsonObject:
    return {
        "name": outcome.name,
        "namespace": outcome.namespace,
        "kept": [pod["metadata"]["name"] for pod in outcome.kept],
        "deleted": [pod["metadata"]["name"] for pod in outcome.deleted],
        "stuck": outcome.stuck,
        "message": _describe_outcome(outcome),
    }


def _format_summary(placements: Sequence[Placement]) -> str:
    """Format one row per pod. The namespace column appears only if the pods span several namespaces."""
    rows = [("NAMESPACE", "POD", "NODE", "SCORE", "MESSAGE")]
    for placement in placements:
        pod = placement.pod
        score = NONE if placement.score is None else str(placement.score)
        rows.append((pod.namespace, pod.name, placement.node or NONE, score, _format_message(placement)))
    show_namespace = len({placement.pod.namespace for placement in placements}) > 1
    return "\n".join(format_table(rows if show_namespace else [row[1:] for row in rows]))


def _format_message(placement: Placement) -> str:
    """Return the MESSAGE column: why the pod has no node, and any ties, evictions and notes."""
    if not placement.node and not placement.victims:
        return placement.message
    notes = [placement.message.removesuffix(".")] if placement.message_gives_reason or not placement.node else []
    if placement.tied:
        others = [name for name in placement.tied if name != placement.node]
        notes.append(f"tied with {abbreviate_names(others)}, first by name")
    for pending_pod in dict.fromkeys(victim.evicted_for for victim in placement.victims):
        victims = [
            f"{victim.pod} ({f'to {victim.node}' if victim.node else victim.phase.lower()})"
            for victim in placement.victims
            if victim.evicted_for == pending_pod
        ]
        subject = f"the pending pod {pending_pod} " if pending_pod else ""
        notes.append(f"{subject}evicts {len(victims)}: {abbreviate_names(victims)}")
    if placement.node:  # Otherwise, the message has already said what the note does.
        notes.append(placement.note)
    return "; ".join(filter(None, notes))


def abbreviate_names(names: Sequence[str]) -> str:
    """Join names with commas. If there are more than four, list the first three and add "and N more"."""
    return format_names(names, MAX_NAMES + 1 if len(names) == MAX_NAMES + 1 else MAX_NAMES)


def _format_details(placement: Placement) -> str:
    """Format a pod's node results and victims, marking the selected node with `*`.

    Return "" if the placement has neither node results nor victims.
    """
    if not placement.node_results and not placement.victims:
        return ""
    pod = placement.pod
    owner = f" ({pod.owner})" if pod.owner else ""
    note = "" if placement.node or not placement.note else f" ({placement.note})"
    lines = [escape_unprintable(f"{pod.namespace}/{pod.name}{owner}: {placement.node or 'no node'}{note}")]
    if placement.node_results:
        marks = [" ", *("*" if result.node == placement.node else " " for result in placement.node_results)]
        lines += [
            f"{mark} {line}" for mark, line in zip(marks, format_table(_build_result_rows(placement)), strict=True)
        ]
    if placement.omitted:
        lines.append(f"  and {pluralize(placement.omitted, 'more node')}")
    if placement.victims:
        rows = [("EVICTED", "PRIORITY", "NODE")]
        rows += [
            (victim.pod, str(victim.priority), victim.node or f"<{victim.phase.lower()}>")
            for victim in placement.victims
        ]
        lines += [f"  {line}" for line in format_table(rows)]
    return "\n".join(lines)


def _build_result_rows(placement: Placement) -> list[Row]:
    """Return the header and one row per node, with a column for each scored resource and plugin."""
    resources = list(dict.fromkeys(name for result in placement.node_results for name, _ in result.percentages))
    plugins = list(dict.fromkeys(name for result in placement.node_results for name, _ in result.plugins))
    rows: list[Row] = [("NODE", "SCORE", *plugins, *(f"{name.upper()}%" for name in resources), "REASON")]
    for result in placement.node_results:
        percentages = dict(result.percentages)
        numbers = [result.score, *map(dict(result.plugins).get, plugins), *map(percentages.get, resources)]
        texts = ["-" if number is None else str(number) for number in numbers]
        rows.append((result.node, *texts, _format_reason(result, placement)))
    return rows


def _format_reason(result: NodeResult, placement: Placement) -> str:
    """Return the REASON column: the failing filter, a tie-break or evictions."""
    reasons = [": ".join(filter(None, (result.reason, result.detail)))]
    chosen = result.node == placement.node
    if result.node in placement.tied:
        reasons.append(f"first by name of {len(placement.tied)} tied" if chosen else "tied")
    if chosen and placement.note:
        reasons.append(placement.note)
    evicted = sum(victim.is_direct for victim in placement.victims)
    if chosen and evicted:
        reasons.append(f"fits after evicting {pluralize(evicted, 'pod')}")
    return "; ".join(filter(None, reasons))


def build_document(prediction: Prediction, profile: str) -> JsonObject:
    """Build the SchedulingPreview object. Do not modify it, because equal node results share one dict."""
    serialize_result = cache(_serialize_node_result)
    status: JsonObject = {
        "placements": [_serialize_placement(placement, serialize_result) for placement in prediction.placements]
    }
    if problems := prediction.list_all_problems():
        status["problems"] = problems
    if prediction.outcomes:
        status["workloads"] = list(map(_serialize_outcome, prediction.outcomes))
    if prediction.passed_runs:
        status["cronJobs"] = [f"{cron_job.namespace}/{cron_job.name}" for cron_job in prediction.passed_runs]
    if warnings := [*map(str, prediction.rejections), *prediction.failures, *format_warnings(prediction.warnings)]:
        status["warnings"] = list(dict.fromkeys(warnings))
    return {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "SchedulingPreview",
        "spec": {"profile": profile},
        "status": status,
    }


def _serialize_placement(placement: Placement, serialize_result: Callable[[NodeResult], JsonObject]) -> JsonObject:
    """Serialize a placement. Empty optional fields are omitted, but `node` and `score` become null."""
    pod = placement.pod
    obj: JsonObject = {"pod": pod.name, "namespace": pod.namespace}
    if pod.owner:
        obj["owner"] = pod.owner
    obj |= {"node": placement.node or None, "score": placement.score, "message": placement.message}
    obj["result"] = placement.result
    if placement.note:
        obj["note"] = placement.note
    if placement.tied:
        obj["tieBreak"] = list(placement.tied)
    if placement.victims:
        obj["victims"] = [
            {"pod": victim.pod, "priority": victim.priority, "node": victim.node or None}
            | ({} if victim.node else {"phase": victim.phase})
            for victim in placement.victims
        ]
    if placement.node_results:
        obj["nodes"] = list(map(serialize_result, placement.node_results))
    if placement.omitted:
        obj["nodesOmitted"] = placement.omitted
    return obj


def _serialize_node_result(result: NodeResult) -> JsonObject:
    node, reason, score, percentages, detail, plugins = result
    obj: JsonObject = {"name": node, "feasible": not reason, "reason": reason, "score": score}
    if not reason:
        obj["percentages"] = dict(percentages)
    if plugins:
        obj["plugins"] = dict(plugins)
    if detail:
        obj["detail"] = detail
    return obj
