"""Format the answer of --nodes-needed as text, JSON or YAML."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_names, format_table, pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.output.capacity import (
    describe_failure,
    describe_loss,
    format_control_plane_loss,
    render_status,
    serialize_analysis,
)
from kube32_sim.features.preview.output.placements import NONE, Row
from kube32_sim.features.preview.output.steps import serialize_steps
from kube32_sim.features.preview.questions.nodes_needed.answer import Need, NodesNeeded
from kube32_sim.features.preview.questions.nodes_needed.assessment import Assessment
from kube32_sim.features.preview.questions.nodes_needed.node_settings import find_needed_labels
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, DeletePods
from kube32_sim.features.preview.results import Placement


def render_nodes_needed(profile: str, result: NodesNeeded) -> tuple[str, JsonObject]:
    """Return the answer as text and as a CapacityPreview object."""
    plan = result.nodes_first
    needed = {"fits": result.is_enough, **_serialize_plan(plan, result)}
    needed["unplaced"] = list(plan.unplaced)
    summary = " ".join(_iter_summary(result))
    lines = [escape_unprintable(summary if result.is_enough else f"No. {summary}")]
    if result.need:
        needed["without"] = _serialize_need(result.need, result)
        lines += map(escape_unprintable, _format_need(result.need, result))
    if plan.total or "move" in needed:
        lines += _format_steps(plan, result) if result.is_enough else _format_partial_help(plan, result)
    if other := result.nodes_last:
        needed["afterManifests"] = _serialize_plan(other, result)
        lines += ["", f"In another order, it takes only {pluralize(other.total, 'more node')}."]
        lines += _format_steps(other, result)
    status: JsonObject = {"nodesNeeded": needed}
    if result.survival:
        status["survival"] = serialize_analysis(result.survival, None)
    return render_status(profile, status, lines)


def _serialize_plan(assessment: Assessment, result: NodesNeeded) -> JsonObject:
    nodes = []
    for template, count, daemon_pods in assessment.additions:
        item: JsonObject = {"like": template.name, "count": count, "daemonSetPods": daemon_pods}
        if template.zone or result.survival:
            item["zone"] = template.zone
        if labels := find_needed_labels(template, result.selected_labels):
            item["labels"] = labels
        if template.taints:
            item["taints"] = template.taints
        nodes.append(item)
    obj: JsonObject = {"total": assessment.total, "nodes": nodes, "steps": serialize_steps(assessment.plan)}
    if keys := [key for step in assessment.plan if isinstance(step, DeletePods) for key in step.keys]:
        obj["move"] = keys
    return obj


def _serialize_need(need: Need, result: NodesNeeded) -> JsonObject:
    pods = need.failure.stranded if need.failure else [item.pod.key for item in need.pods]
    return {"pods": list(pods), "reason": _describe_need(need, result)}


def _describe_need(need: Need, result: NodesNeeded) -> str:
    if need.failure and result.survival:
        return f"the cluster would not survive the loss of {describe_failure(need.failure, result.survival)}"
    if need.race:
        return need.race
    if not need.pods:
        return "pods that are preempted would be lost"
    example = _choose_example(need.pods, result)
    others = f" and {pluralize(len(need.pods) - 1, 'other pod')}" if len(need.pods) > 1 else ""
    return f"{example.pod.key}{others} would not run: {(example.note or example.message).removesuffix('.')}"


def _choose_example(pods: Sequence[Placement], result: NodesNeeded) -> Placement:
    """Return a pod that the new nodes help, if there is one."""
    return min(pods, key=lambda item: item.pod.key in result.nodes_first.unplaced)


def _format_need(need: Need, result: NodesNeeded) -> Iterator[str]:
    yield f"Without new nodes, {_describe_need(need, result)}."
    if need.pods:
        pod = _choose_example(need.pods, result).pod
        has_manifests = any(isinstance(step, ApplyManifests) and step.manifests for step in result.nodes_first.plan)
        hint = ", without -f" if has_manifests and pod.key in need.existing_pods else ""
        yield f"For other remedies, ask --explain {pod.key}{hint}."


def _format_partial_help(assessment: Assessment, result: NodesNeeded) -> list[str]:
    blank, first, *rest = _format_steps(assessment, result)
    return [blank, f"To get that far, which is not enough, {first[0].lower()}{first[1:]}", *rest]


def _format_steps(assessment: Assessment, result: NodesNeeded) -> list[str]:
    steps: list[list[str]] = []
    for step in assessment.plan:
        match step:
            case AddNodes(nodes) if nodes:
                steps.append(["add these nodes:", *(f"  {line}" for line in _format_additions(assessment, result))])
            case DeletePods(keys) if keys:
                text = (
                    "delete these pods, which got no room on their boards and never move by themselves. "
                    "Create those without a controller again."
                )
                # The user must delete every one of these pods, so the list is not abbreviated.
                steps.append([text, *(f"  {escape_unprintable(key)}" for key in keys)])
            case ApplyManifests(manifests) if manifests:
                steps.append(["apply the manifests."])
    lines = [""]
    for index, (text, *details) in enumerate(steps):
        lines += [f"Then {text}" if index else text[0].upper() + text[1:], *details]
    return lines


def _format_additions(assessment: Assessment, result: NodesNeeded) -> list[str]:
    rows: list[Row] = [("TYPE", "LIKE NODE", "ZONE", "ADD", "DAEMONSET PODS", "LABELS", "TAINTS")]
    for template, count, daemon_pods in assessment.additions:
        labels = (f"{key}={value}" for key, value in find_needed_labels(template, result.selected_labels).items())
        taints = map(_format_taint, template.taints)
        cells = (template.type_name, template.name, template.zone, str(count), str(daemon_pods))
        rows.append([cell or NONE for cell in (*cells, ",".join(labels), ",".join(taints))])
    optional = ("ZONE", "LABELS", "TAINTS")
    columns = zip(*rows, strict=True)
    shown = (column for column in columns if column[0] not in optional or set(column[1:]) != {NONE})
    return format_table(list(zip(*shown, strict=True)))


def _format_taint(taint: JsonObject) -> str:
    value = f"={taint['value']}" if taint.get("value") else ""
    return f"{taint['key']}{value}:{taint.get('effect')}"


def _iter_summary(result: NodesNeeded) -> Iterator[str]:
    survival = result.survival
    total = result.nodes_first.total
    unplaced = result.nodes_first.unplaced
    more_nodes = pluralize(total, "more node")
    if survival and survival.loses_control_plane:
        yield "More nodes do not help."
        yield from format_control_plane_loss(survival)
        return
    if result.unhelped:
        yield f"More nodes like the existing ones would not help these pods: {format_names(result.unhelped)}."
    if others := [key for key in unplaced if key not in result.unhelped]:
        yield f"These pods would not run, for the reasons below: {format_names(others)}."
    if unplaced:
        if total and not survival:
            yield f"All other pods fit with {more_nodes}."
        return
    if survival and survival.worst and not survival.is_survivable:
        yield f"Nodes like the existing ones do not let the cluster survive {describe_loss(survival)}."
        prefix = f"Even with {more_nodes}, the worst case is" if total else "The worst case is"
        yield f"{prefix} {describe_failure(survival.worst, survival)}."
        return
    outcome = f"The cluster survives {describe_loss(survival)}" if survival else "All pods fit"
    yield f"{outcome} with {more_nodes}." if total else f"{outcome}: no more nodes are needed."
    if total > 1 and result.must_arrive_together:
        yield "Add them at the same time, so that pending pods leave room for DaemonSet pods on each."
