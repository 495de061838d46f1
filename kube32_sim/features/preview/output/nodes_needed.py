"""Format the answer of --nodes-needed as text, JSON or YAML."""

from collections.abc import Iterator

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
from kube32_sim.features.preview.questions.nodes_needed.answer import NodesNeeded
from kube32_sim.features.preview.questions.nodes_needed.assessment import Assessment
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, DeletePods


def render_nodes_needed(profile: str, result: NodesNeeded) -> tuple[str, JsonObject]:
    """Return the answer as text and as a CapacityPreview object."""
    plan = result.nodes_first
    has_survival = result.survival is not None
    needed = {"fits": result.is_enough, **_serialize_plan(plan, has_survival=has_survival)}
    needed["unplaced"] = list(plan.unplaced)
    lines = [escape_unprintable(" ".join(_iter_summary(result)))]
    if plan.total or "move" in needed:
        lines += _format_steps(plan)
    if other := result.nodes_last:
        needed["afterManifests"] = _serialize_plan(other, has_survival=has_survival)
        lines += ["", f"In another order, it takes only {pluralize(other.total, 'more node')}.", *_format_steps(other)]
    status: JsonObject = {"nodesNeeded": needed}
    if result.survival:
        status["survival"] = serialize_analysis(result.survival, None)
    return render_status(profile, status, lines)


def _serialize_plan(assessment: Assessment, *, has_survival: bool) -> JsonObject:
    nodes = [
        {"like": template.name, "count": count, "daemonSetPods": daemon_pods}
        | ({"zone": template.zone} if template.zone or has_survival else {})
        for template, count, daemon_pods in assessment.additions
    ]
    obj: JsonObject = {"total": assessment.total, "nodes": nodes, "steps": serialize_steps(assessment.plan)}
    if keys := [key for step in assessment.plan if isinstance(step, DeletePods) for key in step.keys]:
        obj["move"] = keys
    return obj


def _format_steps(assessment: Assessment) -> list[str]:
    steps: list[list[str]] = []
    for step in assessment.plan:
        match step:
            case AddNodes(nodes) if nodes:
                steps.append(["add these nodes:", *(f"  {line}" for line in _format_additions(assessment))])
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


def _format_additions(assessment: Assessment) -> list[str]:
    has_zones = any(addition.template.zone for addition in assessment.additions)
    rows: list[Row] = [("TYPE", "LIKE NODE", *(["ZONE"] if has_zones else []), "ADD", "DAEMONSET PODS")]
    for template, count, daemon_pods in assessment.additions:
        zone = [template.zone or NONE] if has_zones else []
        rows.append((template.type_name or NONE, template.name, *zone, str(count), str(daemon_pods)))
    return format_table(rows)


def _iter_summary(result: NodesNeeded) -> Iterator[str]:
    survival = result.survival
    total = result.nodes_first.total
    unplaced = result.nodes_first.unplaced
    more_nodes = pluralize(total, "more node")
    if survival and survival.loses_control_plane:
        yield "No number of nodes helps."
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
        yield f"No number of nodes like the existing ones lets the cluster survive {describe_loss(survival)}."
        prefix = f"Even with {more_nodes}, the worst case is" if total else "The worst case is"
        yield f"{prefix} {describe_failure(survival.worst, survival)}."
        return
    outcome = f"The cluster survives {describe_loss(survival)}" if survival else "All pods fit"
    yield f"{outcome} with {more_nodes}." if total else f"{outcome}: no more nodes are needed."
    if total > 1 and result.must_arrive_together:
        yield "Add them at the same time, so that pending pods leave room for DaemonSet pods on each."
