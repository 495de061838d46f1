"""Format the answers of --how-many, --survive and --drain as tables, JSON or YAML."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.output.terminal import (
    escape_unprintable,
    format_names,
    format_noun_and_names,
    format_table,
    pluralize,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.output.placements import NONE, Row
from kube32_sim.features.preview.questions.drain import DrainResult
from kube32_sim.features.preview.questions.how_many.capacity import MAX_PODS, CapacityEstimate, ResourceUsage
from kube32_sim.features.preview.questions.survive import NODE, DomainFailure, FailureAnalysis
from kube32_sim.features.why.amounts import format_quantity


def render(
    profile: str, capacity: CapacityEstimate | None, analysis: FailureAnalysis | None, *, wide: bool
) -> tuple[str, JsonObject]:
    """Return a capacity estimate, a node failure analysis or both, as text and as a CapacityPreview object."""
    blocks = [] if capacity is None else list(_format_capacity_sections(capacity, analysis, wide=wide))
    if analysis is not None:
        blocks += _format_failure_sections(analysis, capacity, wide=wide)
    return "\n\n".join("\n".join(block) for block in blocks if block), build_document(profile, capacity, analysis)


def render_drain(profile: str, drain: DrainResult) -> tuple[str, JsonObject]:
    """Render the result of `--drain` like `render`."""
    status = {
        "nodes": list(drain.nodes),
        "completes": drain.completes,
        "evicted": list(drain.evicted),
        "blocked": [
            {"pod": item.pod, "node": item.node, "podDisruptionBudget": item.budget or None, "message": item.message}
            for item in drain.blocked
        ],
        "stranded": list(drain.stranded),
    }
    subject = f"drain of {format_noun_and_names('node', drain.nodes)}"
    evicted = f"{pluralize(len(drain.evicted), 'pod')} would be evicted"
    stranded = f"{pluralize(len(drain.stranded), 'pod')} would not run elsewhere: {format_names(drain.stranded)}."
    if not drain.completes:
        lines = [f"No. The {subject} does not finish: {evicted}.", *([stranded] if drain.stranded else [])]
    elif drain.stranded:
        lines = [f"No. {stranded}", f"The {subject} would finish nevertheless: {evicted}."]
    else:
        lines = [f"The {subject} finishes: {evicted}."]
    lines = list(map(escape_unprintable, lines))
    if drain.blocked:
        rows = [(item.pod, item.node, item.message) for item in drain.blocked]
        lines += ["", *format_table([("POD", "NODE", "BLOCKED BY"), *rows])]
    return render_status(profile, {"drain": status}, lines)


def render_status(profile: str, status: JsonObject, lines: Sequence[str]) -> tuple[str, JsonObject]:
    return "\n".join(lines), {**build_document(profile, None, None), "status": status}


def _format_capacity_sections(
    capacity: CapacityEstimate, analysis: FailureAnalysis | None, *, wide: bool
) -> Iterator[list[str]]:
    yield [
        *format_table([*_build_template_rows(capacity, analysis)]),
        *map(escape_unprintable, _format_limiting_factor(capacity, has_failures=analysis is not None)),
    ]
    yield format_table([*_build_usage_rows(capacity)])
    if wide:
        if capacity.stop_reason is not None and capacity.stop_reason.reasons:
            reasons = capacity.stop_reason.reasons.items()
            yield format_table([("REASON", "NODES"), *((reason, str(count)) for reason, count in reasons)])
        yield format_table([*_build_node_rows(capacity)])


def _build_template_rows(capacity: CapacityEstimate, analysis: FailureAnalysis | None) -> Iterator[Row]:
    mix = capacity.requested is not None
    header = ["TEMPLATE", *(["REQUESTED", "FIT", "RATIO", "MAX AT RATIO"] if mix else ["MORE"])]
    if analysis is not None:
        header.append("SURVIVE")
    yield header
    for index, template in enumerate(capacity.templates):
        row = [template.name]
        if capacity.requested is not None:
            row += [
                str(number) for number in (capacity.requested[index], capacity.fits[index], capacity.per_round[index])
            ]
        row.append("no limit" if capacity.additional_pods is None else str(capacity.additional_pods[index]))
        if analysis is not None:
            number = NONE if analysis.rounds is None else str(analysis.rounds * capacity.per_round[index])
            row.append("no limit" if analysis.unbounded else number)
        yield row


def _format_limiting_factor(capacity: CapacityEstimate, *, has_failures: bool) -> Iterator[str]:
    if capacity.stop_reason is None:
        consumes_nothing = all(usage.free_before == usage.free_after for usage in capacity.usage)
        reason = (
            f"these pods use no resource that the {capacity.profile} profile tracks"
            if consumes_nothing
            else "all pods fit"
        )
        yield f"No limit found: {reason} ({capacity.tried} tried; the search stops at {MAX_PODS} pods)."
        return
    factor, nodes = capacity.stop_reason.limiting_factor
    mix = len(capacity.templates) > 1
    suffix = f" for {capacity.stop_reason.template}" if mix else ""
    if has_failures:  # What limits the pods that survive a failure can be something else.
        suffix += " without a failure"
    if capacity.stop_reason.rejection:
        yield f"Limiting factor{suffix}: {factor}."
    elif capacity.stop_reason.shortages:
        shortages = [
            f"{resource} on {pluralize(count, 'node')}" for resource, count in capacity.stop_reason.shortages.items()
        ]
        yield f"Limiting factor{suffix}: insufficient {', '.join(shortages)}."
    else:
        yield f"Limiting factor{suffix}: {factor} ({pluralize(nodes, 'node')})."


def _build_usage_rows(capacity: CapacityEstimate) -> Iterator[Row]:
    yield "RESOURCE", "CAPACITY", "FREE NOW", "FREE AFTER", "USED"
    for usage in capacity.usage:
        if usage.resource in _select_relevant_resources(capacity):
            amounts = (usage.capacity, usage.free_before, usage.free_after)
            yield (
                usage.resource,
                *(format_quantity(usage.resource, amount) for amount in amounts),
                f"{_compute_used_percent(usage)}%",
            )


def _select_relevant_resources(capacity: CapacityEstimate) -> list[str]:
    """Return the resources that the new pods consume, or all available resources if they consume none."""
    available = [usage for usage in capacity.usage if usage.capacity]
    return [usage.resource for usage in available if usage.free_before != usage.free_after] or [
        usage.resource for usage in available
    ]


def _compute_used_percent(usage: ResourceUsage) -> int:
    return 100 * (usage.capacity - usage.free_after) // usage.capacity if usage.capacity else 0


def _build_node_rows(capacity: CapacityEstimate) -> Iterator[Row]:
    resources = _select_relevant_resources(capacity)
    yield (
        "NODE",
        *(template.name.upper() for template in capacity.templates),
        *(f"{resource.upper()}%" for resource in resources),
    )
    zeros = (0,) * len(capacity.templates)
    for name, usages in capacity.by_node.items():
        used = [
            str(_compute_used_percent(usage)) if usage.capacity else "-"
            for usage in usages
            if usage.resource in resources
        ]
        yield name, *map(str, capacity.nodes.get(name, zeros)), *used


def _format_failure_sections(
    analysis: FailureAnalysis, capacity: CapacityEstimate | None, *, wide: bool
) -> Iterator[list[str]]:
    first, *others = map(escape_unprintable, _format_failure_summary(analysis, capacity))
    yield [first if analysis.is_survivable or capacity else f"No. {first}", *others]
    if wide:
        rows: list[Row] = [(analysis.domain_type.upper(), "DISPLACED", "STRANDED", "PODS THAT WOULD NOT RUN")]
        for failure in analysis.failures:
            stranded = format_names(failure.stranded) or NONE
            rows.append((failure.domain, str(failure.moved), str(len(failure.stranded)), stranded))
        yield format_table(rows)


def _format_failure_summary(analysis: FailureAnalysis, capacity: CapacityEstimate | None) -> Iterator[str]:
    if analysis.unplaced:
        yield f"These pods would not run even without a failure: {format_names(analysis.unplaced)}."
    added = ""
    if analysis.unbounded:
        added = " with any number of additional pods"
    elif capacity is not None and analysis.rounds is not None:
        added = f" with {pluralize(analysis.rounds * sum(capacity.per_round), 'pod')} added"
    if analysis.is_survivable:
        yield f"The cluster survives {describe_loss(analysis)}{added}: all pods fit on the other nodes."
    else:
        yield from format_control_plane_loss(analysis)
        others = [failure for failure in analysis.failures if not failure.control_plane]
        failed = sum(bool(failure.stranded) for failure in others)
        kind = f"other {analysis.domain_type}" if analysis.loses_control_plane else analysis.domain_type
        caveat = ", even without new pods" if capacity is not None else ""
        yield f"{failed} of {len(others)} {kind} failures would strand pods{caveat}."
    if analysis.worst is not None and not analysis.worst.control_plane:
        needs_more_pods = analysis.is_survivable and bool(analysis.worst.stranded)
        prefix = "With more pods, the worst case is" if needs_more_pods else "The worst case is"
        yield f"{prefix} {describe_failure(analysis.worst, analysis)}."


def describe_loss(analysis: FailureAnalysis) -> str:
    if not analysis.is_workers_only:
        return f"the loss of any {analysis.domain_type}"
    return "the loss of any worker node" if analysis.domain_type == NODE else "the loss of the workers of any zone"


def format_control_plane_loss(analysis: FailureAnalysis) -> Iterator[str]:
    if fatal := [failure for failure in analysis.failures if failure.control_plane]:
        domains = format_noun_and_names(analysis.domain_type, [failure.domain for failure in fatal])
        hosts = format_names([node for failure in fatal for node in failure.control_plane])
        need = "it" if analysis.domain_type == NODE and len(fatal) == 1 else hosts
        yield f"The cluster does not survive the loss of {domains}, because the control plane needs {need}."
        yield "To fail only the other nodes, add --workers-only."


def describe_failure(failure: DomainFailure, analysis: FailureAnalysis) -> str:
    pods = pluralize(failure.moved, "pod")
    if own := [key for key in failure.stranded if key not in failure.preempted]:
        outcome = f"{len(own)} of its {pods} would not run elsewhere ({format_names(own)})"
        if failure.stops_evictions:
            outcome += ", because Kubernetes would stop evicting pods from the failed nodes"
    else:
        outcome = f"{pods} would move"
    if victims := failure.preempted:
        outcome += f", and {pluralize(len(victims), 'preempted pod')} would not run again ({format_names(victims)})"
    return f"{analysis.domain_type} {failure.domain}: {outcome}"


def build_document(profile: str, capacity: CapacityEstimate | None, analysis: FailureAnalysis | None) -> JsonObject:
    """Build the CapacityPreview object. Amounts are Kubernetes quantities."""
    status: JsonObject = {}
    if capacity is not None:
        status["capacity"] = _serialize_capacity(capacity)
    if analysis is not None:
        status["survival"] = serialize_analysis(analysis, capacity)
    spec = {"profile": profile}
    return {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "CapacityPreview", "spec": spec, "status": status}


def _serialize_capacity(capacity: CapacityEstimate) -> JsonObject:
    obj: JsonObject = {"bounded": capacity.rounds is not None, "rounds": capacity.rounds, "templates": []}
    for index, template in enumerate(capacity.templates):
        entry: JsonObject = {"name": template.name, "namespace": template.pod.namespace}
        if capacity.requested is not None:
            entry |= {"wanted": capacity.requested[index], "fit": capacity.fits[index]}
        entry |= {
            "perRound": capacity.per_round[index],
            "more": None if capacity.additional_pods is None else capacity.additional_pods[index],
        }
        obj["templates"].append(entry)
    if capacity.stop_reason is not None:
        factor, nodes = capacity.stop_reason.limiting_factor
        stop: JsonObject = {"template": capacity.stop_reason.template, "first": factor, "nodes": nodes}
        if capacity.stop_reason.rejection:
            stop["refusal"] = capacity.stop_reason.rejection
        stop |= {"lacking": dict(capacity.stop_reason.shortages), "reasons": dict(capacity.stop_reason.reasons)}
        obj["stop"] = stop
    obj["usage"] = list(map(_serialize_usage, capacity.usage))
    names = [template.name for template in capacity.templates]
    zeros = (0,) * len(names)
    obj["nodes"] = [
        {
            "name": name,
            "pods": dict(zip(names, capacity.nodes.get(name, zeros), strict=True)),
            "usage": [_serialize_usage(usage) for usage in usages if usage.capacity],
        }
        for name, usages in capacity.by_node.items()
    ]
    return obj


def _serialize_usage(usage: ResourceUsage) -> JsonObject:
    amounts = {"capacity": usage.capacity, "freeNow": usage.free_before, "freeThen": usage.free_after}
    texts = {name: format_quantity(usage.resource, amount) for name, amount in amounts.items()}
    return {"resource": usage.resource, **texts, "usedPercent": _compute_used_percent(usage)}


def serialize_analysis(analysis: FailureAnalysis, capacity: CapacityEstimate | None) -> JsonObject:
    obj: JsonObject = {"of": analysis.domain_type, "survives": analysis.is_survivable}
    if capacity is not None:
        rounds = None if analysis.unbounded else analysis.rounds
        obj |= {"bounded": not analysis.unbounded, "rounds": rounds}
        obj["templates"] = [
            {"name": template.name, "more": None if rounds is None else rounds * per_round}
            for template, per_round in zip(capacity.templates, capacity.per_round, strict=True)
        ]
    if analysis.unplaced:
        obj["unplaced"] = list(analysis.unplaced)
    obj["worst"] = None if analysis.worst is None else _serialize_failure(analysis.worst)
    obj["losses"] = list(map(_serialize_failure, analysis.failures))
    return obj


def _serialize_failure(failure: DomainFailure) -> JsonObject:
    return {
        "name": failure.domain,
        "nodes": list(failure.nodes),
        "moved": failure.moved,
        "stranded": list(failure.stranded),
        **({"evictionsStop": True} if failure.stops_evictions else {}),
        **({"controlPlane": list(failure.control_plane)} if failure.control_plane else {}),
    }
