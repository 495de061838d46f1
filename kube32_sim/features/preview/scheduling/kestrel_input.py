"""Translate a cluster for Kestrel, and reject or warn about everything that Kestrel does not model."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from kube32_sim.apimachinery.leniency import UNKNOWN_SUFFIX_MSG
from kube32_sim.apimachinery.meta import get_conditions, get_name, get_revision
from kube32_sim.apimachinery.output.terminal import format_names, format_noun_and_names
from kube32_sim.apimachinery.quantity import QuantityError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, list_constant_resources, reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client.input_problems import InputProblem
from kube32_sim.features.preview.results import CandidatePod, Placement, PreviewError
from kube32_sim.features.preview.scheduling.boards import is_running
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kestrel.models import NODE, ZONE, Node
from kube32_sim.options import KubeletRules
from kube32_sim.scheduler.cache import (
    HOSTNAME_LABEL,
    UNCOUNTABLE_REASON,
    ZONE_LABEL,
    BoardHardware,
    NodeInfo,
    ResourceModel,
    SchedulerCache,
    get_effective_spec,
)
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.scheduler.kestrel.model import with_peripherals
from kube32_sim.scheduler.kestrel.refusals import ZONE_REMEDY, needs_linux
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.held_resources import FITTED_RESOURCES
from kube32_sim.scheduler.kestrel.translation.objects import (
    PodTranslation,
    get_binding_sort_key,
    list_soft_taints,
    translate_node,
    translate_pod,
)
from kube32_sim.scheduler.kestrel.translation.resources import RESOURCES, get_pod_limit
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem

_VOLUME_PATTERN = re.compile(r"spec\.volumes\[(\d+)\]")


@dataclass(frozen=True, slots=True)
class TranslatedPod:
    """A pod and its Kestrel translation. The other fields locate the pod in its manifest for messages."""

    source: str
    obj: JsonObject
    translation: PodTranslation
    template_path: str = ""
    volume_paths: Sequence[str] = ()


def load_kestrel(state: ClusterState, candidates: Sequence[CandidatePod]) -> DryRunScheduler:
    """Load a state into Kestrel for placing the `candidates`.

    Raises:
        PreviewError: Kestrel does not support a node or pod. The message has one line per problem.
    """
    _reject_unknown_suffixes(state)
    algorithm = KestrelAlgorithm(state.firmware, strict=state.is_strict)
    translate = partial(translate_pod, overhead=algorithm.overhead)
    translated_nodes = [translate_node(node) for node in state.nodes]
    new = [_translate_candidate(pod, translate(pod.obj)) for pod in candidates]
    bound_objects = (
        _with_priority(pod, state) for pod in sorted(filter(_is_bound, state.pods), key=get_binding_sort_key)
    )
    bound = [TranslatedPod(_describe_bound_pod(pod), pod, translate(pod)) for pod in bound_objects]
    boards = {get_name(node): node for node in state.nodes if reports_free_resources(node)}
    nodes = {node.name: node for node, _ in translated_nodes}
    users = _find_pod_per_topology(new, bound)
    lines = [
        InputProblem(f"node {node.name}", str(problem)) for node, problems in translated_nodes for problem in problems
    ]
    lines += [
        _locate_problem(pod, problem, problem.remedy)
        for pod in new
        for problem in _validate_candidate(pod, nodes, boards)
    ]
    distinct_pods = {pod.translation.spec.labels: pod.obj for pod in new}.values()
    lines += [_locate_problem(pod, problem) for pod in bound for problem in _validate_bound_pod(pod, distinct_pods)]
    lines += [InputProblem("", text) for text in _validate_topology(state.nodes, users)]
    if lines:
        raise PreviewError(*dict.fromkeys(lines))
    reported = _group_reported_pods(boards, bound)
    _credit_reported_pods(nodes, boards, reported)
    hardware = _read_idle_hardware(algorithm.model, boards, reported)
    warnings = Warnings()
    _check_nodes(state.nodes, nodes.values(), NODE in users, warnings)
    for pod in new:
        for note in pod.translation.notes:
            warnings.add(Kind.INVALID_FIELD, pod.source, problem=note)
    _check_bound_pods(bound, nodes, warnings)
    for node in nodes.values():
        algorithm.cache.set_node(NodeInfo(node, hardware=hardware.get(node.name)))
    existing = list(_assume_bound_pods(algorithm.cache, bound, state.nodes))
    rules = KubeletRules(loads_modules=state.is_strict, firmware=state.firmware)
    return DryRunScheduler(algorithm, warnings, lambda: existing, boards, rules=rules)


def _reject_unknown_suffixes(state: ClusterState) -> None:
    """Refuse a node's quantity that was decoded as 0. Kestrel would treat the node as having none of the resource."""
    invalid = (
        f"{item.objects[0]}: {item.get_field('problem')}" for item in state.warnings if item.kind is Kind.INVALID_FIELD
    )
    if unreadable := [text for text in invalid if text.endswith(UNKNOWN_SUFFIX_MSG) and " (Node " in text]:
        raise PreviewError(*unreadable)


def _check_bound_pods(bound: Sequence[TranslatedPod], nodes: dict[str, Node], warnings: Warnings) -> None:
    """Warn about the pods that Kestrel cannot count, and make their `nodes` unschedulable."""
    warnings.add(
        Kind.INVALID_FIELD,
        (pod.source for pod in bound if pod.obj["spec"]["nodeName"] not in nodes),
        problem="the pod is ignored because its node does not exist",
    )
    for pod in bound:
        for problem in pod.translation.accounting_problems:
            if host := nodes.get(pod.obj["spec"]["nodeName"]):
                warnings.add(
                    Kind.INVALID_OBJECT,
                    host.name,
                    problem=str(_locate_problem(pod, problem)),
                    consequence="the node is excluded",
                )
                reason = UNCOUNTABLE_REASON.format(f"{format_namespaced_name(pod.obj)}: {problem.field}")
                nodes[host.name] = replace(host, unschedulable_reason=host.unschedulable_reason or reason)


def _group_reported_pods(
    boards: Mapping[str, JsonObject], bound: Iterable[TranslatedPod]
) -> dict[str, list[TranslatedPod]]:
    """Return the pods that each board has already subtracted from its report."""
    reported: dict[str, list[TranslatedPod]] = {}
    for pod in bound:
        name = pod.obj["spec"]["nodeName"]
        if name not in boards or not is_running(pod.obj):
            continue
        if has_simulated_kubelet(boards[name]) or get_revision(pod.obj) <= get_revision(boards[name]):
            reported.setdefault(name, []).append(pod)
    return reported


def _read_idle_hardware(
    model: ResourceModel, boards: Mapping[str, JsonObject], reported: Mapping[str, Sequence[TranslatedPod]]
) -> dict[str, BoardHardware]:
    """Return what each board would report without its pods, because the dry run subtracts those itself."""
    if model.read_hardware is None:
        return {}
    from kube32_sim.kubelet.takeover.wiring import release_peripherals

    hardware = {name: model.read_hardware(node) for name, node in boards.items()}
    for name, pods in reported.items():
        if inventory := release_peripherals(boards[name], [pod.obj for pod in pods]):
            hardware[name] = hardware[name]._replace(inventory=inventory)
    return hardware


def _credit_reported_pods(
    nodes: dict[str, Node], boards: Mapping[str, JsonObject], reported: Mapping[str, Sequence[TranslatedPod]]
) -> None:
    """Add to `nodes` the requests that the boards have already subtracted, as a running scheduler's cache does."""
    for name, pods in reported.items():
        usage = [pod.translation.usage for pod in pods]
        constant = list_constant_resources(boards[name])
        columns = zip(FITTED_RESOURCES, nodes[name].free, *usage, strict=True)
        total = tuple(free if resource in constant else free + sum(used) for resource, free, *used in columns)
        nodes[name] = replace(nodes[name], capacity=total, free=total)


def check_pod_limits(nodes: Iterable[JsonObject], cache: SchedulerCache, warnings: Warnings) -> None:
    """Warn about the nodes that have more pods in the cache than they allow. Only kube-scheduler prevents that."""
    for node in nodes:
        name = node["metadata"]["name"]
        with suppress(QuantityError):
            limit = get_pod_limit(node)
            if limit is not None and len(cache.bindings.get_pods_on_node(name)) > limit:
                warnings.add(Kind.POD_LIMIT_EXCEEDED, name, limit=limit, profile=cache.model.policy.name)


class _EvictionRank(NamedTuple):
    """What a pod's object shows of its turn as a victim. Kestrel evicts the lowest priority, and then the newest."""

    node: str
    priority: int | None
    binding_second: str


def _get_eviction_rank(pod: JsonObject) -> _EvictionRank:
    binding_second, _revision, _name = get_binding_sort_key(pod)
    return _EvictionRank(pod["spec"]["nodeName"], pod["spec"].get("priority"), binding_second)


def check_victim_order(state: ClusterState, placements: Iterable[Placement], warnings: Warnings) -> None:
    """Warn about the pods that the real scheduler may evict instead of a victim, because they have the same rank.

    Of two pods that were bound in the same second, only the running scheduler knows which is the newer.
    """
    victims = {victim.pod for placement in placements for victim in placement.victims}
    if not victims:
        return
    # A pod without a revision is not from a running cluster.
    pods = (pod for pod in state.pods if _is_bound(pod) and get_revision(pod))
    ranks = {format_namespaced_name(pod): _get_eviction_rank(pod) for pod in pods}
    victim_ranks = {rank for name, rank in ranks.items() if name in victims}
    tied = [name for name, rank in ranks.items() if rank in victim_ranks and name not in victims]
    warnings.add(Kind.VICTIM_ORDER, tied)


def _translate_candidate(pod: CandidatePod, translation: PodTranslation) -> TranslatedPod:
    template = "spec.template" if pod.owner else ""
    return TranslatedPod(
        pod.source or f"pod {format_namespaced_name(pod.obj)}",
        pod.obj,
        translation,
        template,
        pod.volume_paths,
    )


def _with_priority(pod: JsonObject, state: ClusterState) -> JsonObject:
    """Resolve `priorityClassName` for a pod without `spec.priority`, as may occur in a file."""
    spec = pod["spec"]
    if spec.get("priority") is not None or not spec.get("priorityClassName"):
        return pod
    values = {obj["metadata"]["name"]: obj.get("value", 0) for obj in state.objects.get("PriorityClass", ())}
    value = values.get(spec["priorityClassName"])
    return pod if value is None else {**pod, "spec": {**spec, "priority": value}}


def _is_bound(pod: JsonObject) -> bool:
    return bool(pod["spec"].get("nodeName")) and not is_finished(pod)


def _describe_bound_pod(pod: JsonObject) -> str:
    return f"pod {format_namespaced_name(pod)} on node {pod['spec']['nodeName']}"


def _locate_problem(pod: TranslatedPod, problem: FieldProblem, remedy: str | None = None) -> InputProblem:
    message = f"{problem.reason}; {remedy}" if remedy else problem.reason
    return InputProblem(pod.source, message, _map_to_manifest_path(pod, problem.field))


def _map_to_manifest_path(pod: TranslatedPod, field: str) -> str:
    """Map a field path in a pod to the path in the manifest that produced the pod."""
    volume = _VOLUME_PATTERN.match(field)
    if volume and int(volume[1]) < len(pod.volume_paths):
        origin = pod.volume_paths[int(volume[1])]
        return origin if "volumeClaimTemplates" in origin else origin + field[volume.end() :]
    return f"{pod.template_path}.{field}" if pod.template_path else field


def _find_nodes_without_label(nodes: Iterable[JsonObject], label: str) -> list[str]:
    return [node["metadata"]["name"] for node in nodes if label not in (node["metadata"].get("labels") or {})]


def _validate_candidate(
    pod: TranslatedPod, nodes: Mapping[str, Node], boards: Collection[str]
) -> Iterator[FieldProblem]:
    translation = pod.translation
    yield from translation.problems
    if translation.linux_problems and needs_linux(translation.spec.request, nodes.values(), boards.__contains__):
        yield from translation.linux_problems


def _validate_bound_pod(pod: TranslatedPod, new: Collection[JsonObject]) -> Iterator[FieldProblem]:
    """Yield the problems in a bound pod's unsupported anti-affinity terms that may match a new pod."""
    for term in pod.translation.unsupported_terms:
        if any(term.may_select(obj) for obj in new):
            yield from term.problems


def _find_pod_per_topology(new: Iterable[TranslatedPod], bound: Iterable[TranslatedPod]) -> dict[str, str]:
    """Map each topology that affects placement to the description of one pod whose affinity terms use it."""
    users: dict[str, str] = {}
    for pod in new:
        for topology in pod.translation.topology_fields:
            users.setdefault(topology, pod.source)
    for pod in bound:
        if any(term.topology == NODE for term in pod.translation.spec.anti_terms):
            users.setdefault(NODE, pod.source)
    return users


def _validate_topology(nodes: Sequence[JsonObject], users: Mapping[str, str]) -> Iterator[str]:
    """Yield an error if affinity terms rely on zone labels that are missing or hostnames that are duplicated."""
    zoneless = _find_nodes_without_label(nodes, ZONE_LABEL)
    if ZONE in users and zoneless:
        location = format_noun_and_names("node", zoneless)
        yield f"no label {ZONE_LABEL} on {location}, but {users[ZONE]} has zone affinity terms; {ZONE_REMEDY}"
    if NODE in users:
        for label, names in _group_by_hostname(nodes).items():
            if len(names) > 1:
                location = f"on nodes {format_names(names)}"
                yield f"duplicate label {HOSTNAME_LABEL}={label} {location}: {users[NODE]} has hostname affinity terms"


def _group_by_hostname(nodes: Iterable[JsonObject]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for node in nodes:
        name = node["metadata"]["name"]
        groups.setdefault((node["metadata"].get("labels") or {}).get(HOSTNAME_LABEL, name), []).append(name)
    return groups


def _assume_bound_pods(
    cache: SchedulerCache, bound: Iterable[TranslatedPod], objects: Sequence[JsonObject]
) -> Iterator[BoundPod]:
    zoneless = dict.fromkeys(_find_nodes_without_label(objects, ZONE_LABEL))
    has_linux_nodes = not all(map(reports_free_resources, objects))
    for pod in bound:
        node = cache.table.nodes.get(pod.obj["spec"]["nodeName"])
        if node is None:
            continue
        ignored_constraints = [*pod.translation.placement_problems, *pod.translation.notes]
        if has_linux_nodes:
            ignored_constraints += pod.translation.linux_problems
        if zoneless and ZONE in pod.translation.topology_fields:
            ignored_constraints.append(
                FieldProblem(
                    "spec.affinity", f"has zone terms, but no zone is set on {format_noun_and_names('node', zoneless)}"
                )
            )
        spec = with_peripherals(pod.translation.spec, pod.obj) if cache.model.read_hardware else pod.translation.spec
        entry = cache.new_pod(get_effective_spec(spec, node))
        cache.assume(entry, node.name)
        yield BoundPod(pod.obj, node.name, entry, tuple(ignored_constraints))


def _check_nodes(
    objects: Sequence[JsonObject], nodes: Collection[Node], uses_hostnames: bool, warnings: Warnings
) -> None:
    for obj in objects:
        for key, value, effect in list_soft_taints(obj):
            taint = f"{key}={value}:{effect}" if value else f"{key}:{effect}"
            warnings.add(Kind.KESTREL_IGNORES, obj["metadata"]["name"], constraint=f"the soft taint {taint}")
    for index, resource in enumerate(RESOURCES):
        warnings.add(Kind.NO_ALLOCATABLE, (node.name for node in nodes if node.free[index] <= 0), resource=resource)
    warnings.add(
        Kind.KESTREL_IGNORES,
        (obj["metadata"]["name"] for obj in objects if not _is_ready_or_tainted(obj)),
        constraint="that the node is not Ready, because it checks only taints",
    )
    if uses_hostnames:
        warnings.add(
            Kind.NODE_FIELD_MISSING,
            _find_nodes_without_label(objects, HOSTNAME_LABEL),
            field=f"label {HOSTNAME_LABEL}",
            default="the node name",
        )


def _is_ready_or_tainted(node: JsonObject) -> bool:
    """Return whether a node is Ready, has no Ready condition, or has a `node.kubernetes.io/` taint."""
    ready = [condition.get("status") for condition in get_conditions(node) if condition.get("type") == "Ready"]
    taints = (node.get("spec") or {}).get("taints") or ()
    return ready in ([], ["True"]) or any(taint.get("key", "").startswith("node.kubernetes.io/") for taint in taints)
