"""Convert Nodes and Pods to Kestrel's model."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.meta import get_nested, get_revision
from kube32_sim.apimachinery.quantity import QuantityError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.pod.requests import compute_effective_pod_requests
from kube32_sim.apis.kube32.memory import Overhead
from kube32_sim.apis.sim.annotations import get_preemption
from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR
from kube32_sim.kestrel.models import Amounts, Node, NodeRule, PodSpec, Request, Taint, Toleration, build_request
from kube32_sim.kestrel.specs import TAINT_EFFECTS
from kube32_sim.scheduler.cache import ZONE_LABEL, PodRequirements
from kube32_sim.scheduler.kestrel.translation.affinity import (
    ParsedTerm,
    build_pod_labels,
    format_namespaced_name,
    parse_required_terms,
)
from kube32_sim.scheduler.kestrel.translation.held_resources import (
    FILTERED_RESOURCES,
    HeldAmounts,
    count_node_amounts,
    count_pod_amounts,
)
from kube32_sim.scheduler.kestrel.translation.resources import (
    RESOURCES,
    compute_effective_requests,
    find_quantity_error,
    get_node_allocatable,
    get_node_quantities,
    iter_requests,
)
from kube32_sim.scheduler.kestrel.translation.unsupported import (
    FieldProblem,
    build_unsupported_problem,
    check_board_only_fields,
    check_creation_fields,
    check_pod_spec,
    find_pinned_node,
)
from kube32_sim.scheduler.kube32.model import compute_pod_request, get_container_memory, read_node
from kube32_sim.scheduler.kubernetes.constraints import CORDON, parse_node_selector, parse_node_term, parse_tolerations

PREFER_NO_SCHEDULE = "PreferNoSchedule"
NO_TIMESTAMP = "~"  # sorts after every timestamp, so a pod without one counts as the newest
BOARD = "node:board"  # the pseudo-label of every board; real label keys have no colon
_BOARD_TERM = parse_node_term({"matchExpressions": [{"key": BOARD, "operator": "Exists"}]})


def translate_node(node: JsonObject) -> tuple[Node, list[FieldProblem]]:
    """Convert a node to Kestrel's model, and return it with its validation problems.

    Allocatable resources serve as the capacity. A node without a zone label gets a zone of its own, and
    PreferNoSchedule taints are dropped. The returned problems mention neither the missing label nor the dropped taints.
    """
    name = node["metadata"]["name"]
    labels = node["metadata"].get("labels") or {}
    if reports_free_resources(node):
        labels = {**labels, BOARD: ""}
    zone = labels.get(ZONE_LABEL, f"/{name}")  # cannot collide: label values contain no slash
    taints = _parse_taints(node)
    problems = list(_validate_node(node))
    amounts = (0, 0) if problems else get_node_allocatable(node)
    board = read_node(node)
    amounts += board.free[1:]
    amounts += count_node_amounts(node, free=amounts, capacity=board.capacity)
    hard_taints = tuple(taint for taint in taints if taint.effect in TAINT_EFFECTS)
    if (node.get("spec") or {}).get("unschedulable") and CORDON not in hard_taints:
        hard_taints = (CORDON, *hard_taints)
    return Node(name, zone, labels, hard_taints, amounts, amounts), problems


def _validate_node(node: JsonObject) -> Iterator[FieldProblem]:
    for resource, amount in get_node_quantities(node).items():
        if resource in (*RESOURCES, "pods") and (reason := find_quantity_error(amount)):
            yield FieldProblem(f"status.allocatable[{resource}]", reason)
    for index, taint in enumerate(_parse_taints(node)):
        if taint.effect not in (*TAINT_EFFECTS, PREFER_NO_SCHEDULE):
            yield FieldProblem(f"spec.taints[{index}].effect", f"{taint.effect!r} is not a valid taint effect")


def list_soft_taints(node: JsonObject) -> list[Taint]:
    return [taint for taint in _parse_taints(node) if taint.effect == PREFER_NO_SCHEDULE]


def _parse_taints(node: JsonObject) -> list[Taint]:
    taints = (node.get("spec") or {}).get("taints") or ()
    return [Taint(taint["key"], taint.get("value") or "", taint.get("effect") or "") for taint in taints]


@dataclass(frozen=True, slots=True, kw_only=True)
class PodTranslation(PodRequirements):
    """A pod's requirements, with the parts of the pod that `spec` cannot express.

    Attributes:
        problems: Everything for which Kestrel refuses the pod on every node, if it is a new pod.
        accounting_problems: Problems that make the pod's usage or priority unknown.
        placement_problems: Problems that matter only when the pod is scheduled.
        linux_problems: Problems that keep the pod off the nodes that are not boards.
        topology_fields: For each topology that the pod's terms use, the path of one such `topologyKey`.
        notes: Fields that Kestrel evaluates slightly differently from kube-scheduler.
    """

    problems: tuple[FieldProblem, ...]
    accounting_problems: tuple[FieldProblem, ...]
    placement_problems: tuple[FieldProblem, ...]
    linux_problems: tuple[FieldProblem, ...]
    topology_fields: Mapping[str, str]
    unsupported_terms: tuple[ParsedTerm, ...]
    notes: tuple[FieldProblem, ...]


def translate_pod(pod: JsonObject, overhead: Overhead = 0) -> PodTranslation:
    """Convert a pod to Kestrel's model.

    `overhead` is what boards add to a pod's charge, as `kube32_sim.apis.kube32.memory.select_overhead` returns it.
    """
    spec = pod["spec"]
    affinity = parse_required_terms(pod, "podAffinity")
    anti = parse_required_terms(pod, "podAntiAffinity")
    accounting_problems = list(_find_accounting_problems(pod))
    try:
        amounts = compute_effective_requests(pod)
    except QuantityError as error:
        amounts = (0, 0)
        accounting_problems += _find_invalid_quantities(spec) or [FieldProblem("status", str(error))]
    linux_problems = tuple(check_board_only_fields(spec))
    record = PodSpec(
        _translate_request(spec, amounts, linux_problems, overhead),
        spec.get("priority") or 0,
        build_pod_labels(pod),
        tuple(parsed.term for parsed in affinity if parsed.term is not None),
        tuple(parsed.term for parsed in anti if parsed.term is not None),
        spec.get("preemptionPolicy") != "Never",
    )
    placement_problems = list(check_pod_spec(spec))
    placement_problems += [problem for parsed in (*affinity, *anti) for problem in parsed.problems]
    return PodTranslation(
        record,
        _compute_usage(spec, record.request.amounts),
        uncountable_field=accounting_problems[0].field if accounting_problems else "",
        unsupported_terms=tuple(parsed for parsed in anti if parsed.term is None),
        problems=(*check_creation_fields(spec), *accounting_problems, *placement_problems),
        accounting_problems=tuple(accounting_problems),
        placement_problems=tuple(placement_problems),
        linux_problems=linux_problems,
        topology_fields={
            parsed.term.topology: f"{parsed.field}.topologyKey" for parsed in (*affinity, *anti) if parsed.term
        },
        notes=tuple(_iter_affinity_caveats(record)),
    )


def _compute_usage(spec: JsonObject, amounts: Amounts) -> Amounts:
    """Return the part of a pod's amounts that a board deducts. Its CPU and its total number of pins are constant."""
    memory = compute_effective_pod_requests(spec, get_container_memory).get("memory", 0)
    hardware = amounts[len(RESOURCES) : len(FILTERED_RESOURCES)]
    held = HeldAmounts(*amounts[len(FILTERED_RESOURCES) :])
    return 0, memory, *hardware, *held._replace(requested_pins=0, requested_memory=memory)


def get_binding_sort_key(pod: JsonObject) -> tuple[str, int, str]:
    """Return a sort key that orders bound pods by binding time, then by their last write, and then by name.

    A pod can wait on a board before it starts, so the earlier of its PodScheduled condition and its start counts.
    A pod with neither uses its creation time.
    Those times have whole seconds. Within one, the writes give the true order unless a pod has changed since its start.
    A pod that has been preempted keeps the key that it had on its first node.
    """
    if preemption := get_preemption(pod):
        return preemption.started, preemption.revision, format_namespaced_name(pod)
    status = pod.get("status") or {}
    conditions = status.get("conditions") or ()
    bound = (condition.get("lastTransitionTime") for condition in conditions if condition["type"] == "PodScheduled")
    times = (str(time) for time in (*bound, status.get("startTime")) if time)
    created = str(pod["metadata"].get("creationTimestamp") or NO_TIMESTAMP)
    return min(times, default=created), get_revision(pod), format_namespaced_name(pod)


def _translate_request(
    spec: JsonObject, amounts: tuple[int, ...], linux_problems: Sequence[FieldProblem], overhead: Overhead
) -> Request:
    selector = tuple(sorted((spec.get("nodeSelector") or {}).items()))
    tolerated = tuple(translate_tolerations(spec))
    board = compute_pod_request(spec)
    # kube32's amounts start with memory, which `amounts` already has. The CPU moves the others up by one position.
    hardware = (
        check._replace(resource_index=check.resource_index + 1) for check in board.checks if check.resource_index
    )
    checks = (*build_request(amounts).checks, *hardware)
    amounts += board.amounts[1:]
    amounts += count_pod_amounts(spec, amounts, overhead)
    pinned_node = find_pinned_node(spec)
    rules = []
    terms = parse_node_selector(get_nested(spec, f"affinity.nodeAffinity.{REQUIRED}"))
    # Checking a node's name is enough for a pinned pod, and spares each pod of a DaemonSet a pass over all nodes.
    if terms is not None and not pinned_node:
        rules.append(NodeRule(terms, REASON_NODE_SELECTOR))
    if linux_problems and not spec.get("nodeName"):  # A preview that moves a bound pod warns about these instead.
        rules.append(NodeRule((_BOARD_TERM,), f"node(s) were not boards ({linux_problems[0]})"))
    return Request(amounts, checks, selector, tolerated, pinned_node, tuple(rules))


def translate_tolerations(spec: JsonObject) -> Iterator[Toleration]:
    """Yield a pod's tolerations in Kestrel's model, skipping PreferNoSchedule, invalid and unsupported ones."""
    for toleration in parse_tolerations(spec):
        is_valid = toleration.operator == "Exists" or bool(toleration.key)
        if is_valid and toleration.effect != PREFER_NO_SCHEDULE:
            yield toleration


def _find_accounting_problems(pod: JsonObject) -> Iterator[FieldProblem]:
    spec = pod["spec"]
    if spec.get("resources"):
        yield build_unsupported_problem(
            "spec.resources", "counts only container requests", "set the requests in the containers instead"
        )
    if (pod.get("status") or {}).get("nodeAllocatableResourceClaimStatuses"):
        yield FieldProblem("status.nodeAllocatableResourceClaimStatuses", "Kestrel counts only container requests")
    if spec.get("priorityClassName") and spec.get("priority") is None:
        yield FieldProblem("spec.priorityClassName", f"unknown PriorityClass {spec['priorityClassName']!r}")


def _find_invalid_quantities(spec: JsonObject) -> list[FieldProblem]:
    return [
        FieldProblem(field, reason)
        for field, name, amount in iter_requests(spec)
        if name in RESOURCES and (reason := find_quantity_error(amount))
    ]


def _iter_affinity_caveats(spec: PodSpec) -> Iterator[FieldProblem]:
    if len({(term.match, term.test) for term in spec.affinity_terms}) > 1:
        yield FieldProblem(
            "spec.affinity.podAffinity",
            "Kestrel lets different pods satisfy each term, "
            "whereas kube-scheduler counts only pods that match all terms",
        )
