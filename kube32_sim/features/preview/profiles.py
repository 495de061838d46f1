"""Validate a cluster state for a plugin set and load it into a simulation."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.features.preview.boards import KubeletAdmission, release_pods, revision_of
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError, format_names
from kube32_sim.features.preview.simulation import BoundPod, SchedulingSimulation
from kube32_sim.kestrel.models import NODE, ZONE, Node
from kube32_sim.scheduler import kestrel, kube32
from kube32_sim.scheduler.cache import (
    HOSTNAME_LABEL,
    ZONE_LABEL,
    NodeInfo,
    SchedulerCache,
    effective_spec,
    needs_scheduling,
    pod_key,
)
from kube32_sim.scheduler.framework import Framework
from kube32_sim.scheduler.kestrel import Translation, Translator, binding_order, soft_taints, validate_new_pod
from kube32_sim.scheduler.translation.affinity import namespaced_name
from kube32_sim.scheduler.translation.resources import RESOURCES, pod_limit
from kube32_sim.scheduler.translation.unsupported import Problem

_VOLUME = re.compile(r"spec\.volumes\[(\d+)\]")


@dataclass(frozen=True, slots=True)
class TranslatedPod:
    """A pod and what Kestrel makes of it.

    source: how messages call what it comes from.  template: where in that the pod is described, "" where it is the pod.
    volumes_from: where in that its volumes are, where they are not all in the template.
    """

    source: str
    obj: JsonObject
    read: Translation
    template: str = ""
    volumes_from: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class PreviewProfile:
    """Preview settings for a plugin set.

    Attributes:
        load: Builds a simulation from the state and the pods that will be placed.
        models_boards: Follow kube32's controllers, node reports and kubelet admission instead of upstream's behavior.
    """

    load: Callable[[ClusterState, Sequence[CandidatePod], Translator], SchedulingSimulation]
    models_boards: bool


def create_simulation(
    state: ClusterState, profile: str, wanted: Sequence[CandidatePod], translator: Translator | None = None
) -> SchedulingSimulation:
    """Load a state for placing the `wanted` pods. Pass `translator` to reuse translations between similar states.

    Raises:
        PreviewError: The plugin set does not support a node or pod. The message has one line per problem.
    """
    return PROFILES[profile].load(state, wanted, translator or Translator())


def _load_kube32(state: ClusterState, wanted: Sequence[CandidatePod], translator: Translator) -> SchedulingSimulation:
    state, framework = release_pods(state, state.replaced), Framework(kube32.PLUGINS)
    cache = framework.cache
    for node in state.nodes:
        cache.put_node(node, revision_of(node))
    for pod in state.pods:
        cache.put_pod(pod, revision_of(pod))

    def list_existing() -> Iterator[BoundPod]:
        for pod in sorted({pod_key(pod): pod for pod in state.pods}.values(), key=binding_order):
            if entry := cache.assigned_pod(pod_key(pod)):
                yield BoundPod(pod, pod["spec"]["nodeName"], entry)

    warnings = kube32_warnings(state.nodes, sorted(cache.waiting))
    return SchedulingSimulation(framework, KubeletAdmission.from_state(state), warnings, list_existing)


def _load_kestrel(state: ClusterState, wanted: Sequence[CandidatePod], translator: Translator) -> SchedulingSimulation:
    if not translator.releases_pods:
        state = release_pods(state, [*state.pods, *state.replaced])
    read = [translator.node(node) for node in state.nodes]
    new = [_translate_candidate(pod, translator) for pod in wanted]
    there = (_with_priority(pod, state) for pod in sorted(filter(_is_bound, state.pods), key=binding_order))
    bound = [TranslatedPod(_title(pod), pod, translator.pod(pod)) for pod in there]
    users = _topology_users(new, bound)
    lines = [f"node {node.name}: {problem}" for node, problems in read for problem in problems]
    lines += [_line(pod, problem, "; remove it") for pod in new for problem in validate_new_pod(pod.obj, pod.read)]
    kinds = {pod.read.spec.labels: pod.obj for pod in new}.values()
    lines += [_line(pod, problem) for pod in bound for problem in _validate_bound_pod(pod, kinds)]
    lines += _validate_topology(state.nodes, users)
    if lines:
        raise PreviewError("\n".join(dict.fromkeys(lines)))
    nodes = {node.name: node for node, _ in read}
    warnings = [
        *_warnings_about_nodes(state.nodes, nodes.values(), NODE in users),
        *_warnings_about_pods(new, bound, nodes),
        *pending_pod_warnings([namespaced_name(pod) for pod in state.pods if needs_scheduling(pod)]),
    ]
    framework = Framework(kestrel.PLUGINS)
    for node in nodes.values():
        framework.cache.set_node(NodeInfo(node))
    existing = list(_assume_existing(framework.cache, bound, state.nodes))
    limits = {node["metadata"]["name"]: pod_limit(node) for node in state.nodes}
    admit_all = KubeletAdmission.from_state(ClusterState((), ()))
    return SchedulingSimulation(framework, admit_all, dict.fromkeys(warnings), lambda: existing, limits)


PROFILES = {
    kestrel.PLUGINS.name: PreviewProfile(_load_kestrel, models_boards=False),
    kube32.PLUGINS.name: PreviewProfile(_load_kube32, models_boards=True),
}
DEFAULT_PROFILE = kube32.PLUGINS.name


def _translate_candidate(pod: CandidatePod, translator: Translator) -> TranslatedPod:
    template = "spec.template" if pod.owner else ""
    return TranslatedPod(
        pod.source or f"pod {namespaced_name(pod.obj)}", pod.obj, translator.pod(pod.obj), template, pod.volumes_from
    )


def _with_priority(pod: JsonObject, state: ClusterState) -> JsonObject:
    """A pod of a file may leave to its class what a server would have written down."""
    spec = pod["spec"]
    if spec.get("priority") is not None or not spec.get("priorityClassName"):
        return pod
    values = {one["metadata"]["name"]: one.get("value", 0) for one in state.priority_classes}
    value = values.get(spec["priorityClassName"])
    return pod if value is None else {**pod, "spec": {**spec, "priority": value}}


def _is_bound(pod: JsonObject) -> bool:
    return bool(pod["spec"].get("nodeName")) and not is_finished(pod)


def _title(pod: JsonObject) -> str:
    return f"pod {namespaced_name(pod)} on node {pod['spec']['nodeName']}"


def _line(pod: TranslatedPod, problem: Problem, advice: str = "") -> str:
    where = _field(pod, problem.field)
    return f"{pod.source}: {where}: {problem.why}{advice if problem.beyond else ''}"


def _field(pod: TranslatedPod, field: str) -> str:
    """The path that a user finds in what the pod comes from."""
    volume = _VOLUME.match(field)
    if volume and int(volume[1]) < len(pod.volumes_from):
        origin = pod.volumes_from[int(volume[1])]
        return origin if "volumeClaimTemplates" in origin else origin + field[volume.end() :]
    return f"{pod.template}.{field}" if pod.template else field


def _without(nodes: Iterable[JsonObject], label: str) -> list[str]:
    return [node["metadata"]["name"] for node in nodes if label not in (node["metadata"].get("labels") or {})]


# problems


def _validate_bound_pod(pod: TranslatedPod, new: Collection[JsonObject]) -> Iterator[Problem]:
    """What matters while it stays.  An anti-affinity term that Kestrel cannot say does where it is about a new pod."""
    yield from pod.read.accounting_problems
    for term in pod.read.unsupported_terms:
        if any(term.may_select(one) for one in new):
            yield from term.problems


def _topology_users(new: Iterable[TranslatedPod], bound: Iterable[TranslatedPod]) -> dict[str, str]:
    """For each topology some pod that has terms about it which count from the start."""
    users: dict[str, str] = {}
    for pod in new:
        for term in pod.read.terms:
            users.setdefault(term.topology, pod.source)
    for pod in bound:
        if any(term.topology == NODE for term in pod.read.spec.anti_terms):
            users.setdefault(NODE, pod.source)
    return users


def _validate_topology(nodes: Sequence[JsonObject], users: Mapping[str, str]) -> Iterator[str]:
    """Kestrel's domains are each node by itself, and zones: every node is in one."""
    outside = _without(nodes, ZONE_LABEL)
    if ZONE in users and outside:
        yield f"no label {ZONE_LABEL} on node {format_names(outside)}: {users[ZONE]} has affinity terms about zones"
    if NODE in users:
        for label, names in _by_hostname(nodes).items():
            if len(names) > 1:
                where = f"on nodes {format_names(names)}"
                yield f"one {HOSTNAME_LABEL}={label} {where}: {users[NODE]} has affinity terms about nodes"


def _by_hostname(nodes: Iterable[JsonObject]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for node in nodes:
        name = node["metadata"]["name"]
        found.setdefault((node["metadata"].get("labels") or {}).get(HOSTNAME_LABEL, name), []).append(name)
    return found


# pods that are there


def _assume_existing(
    cache: SchedulerCache, bound: Iterable[TranslatedPod], objects: Sequence[JsonObject]
) -> Iterator[BoundPod]:
    outside = dict.fromkeys(_without(objects, ZONE_LABEL))
    for pod in bound:
        node = cache.table.nodes.get(pod.obj["spec"]["nodeName"])
        if node is None:
            continue
        ignored_constraints = [*pod.read.placement_problems, *pod.read.notes]
        if outside and any(term.topology == ZONE for term in pod.read.terms):
            ignored_constraints.append(
                Problem("spec.affinity", f"has terms about zones, and node {format_names(outside)} is in none")
            )
        entry = cache.new_pod(effective_spec(pod.read.spec, node))
        cache.assume(entry, node.name)
        yield BoundPod(pod.obj, node.name, entry, tuple(ignored_constraints), pod.read.unsupported_terms)


# warnings


def kube32_warnings(nodes: Sequence[JsonObject], waiting: Sequence[str]) -> Iterator[str]:
    """waiting: the pods that have no node."""
    if nodes and not any(map(reports_free_resources, nodes)):
        yield "no node is a board: cpu, taints and affinity do not count in this profile; they do in --profile kestrel"
    yield from pending_pod_warnings(waiting)


def pending_pod_warnings(names: Collection[str]) -> Iterator[str]:
    """names: of pods of the cluster that have no node."""
    if names:
        yield f"{format_names(names)}: without a node, and left out, but may take a place first"


def _warnings_about_nodes(objects: Sequence[JsonObject], nodes: Collection[Node], hostnames: bool) -> Iterator[str]:
    for taint, names in _by_soft_taint(objects).items():
        yield f"taint {taint} of node {format_names(names)} does not count: Kestrel has no preferences"
    for place, resource in enumerate(RESOURCES):
        empty = [node.name for node in nodes if node.free[place] <= 0]
        if empty:
            yield (
                f"no allocatable {resource} on node {format_names(empty)}: "
                f"only pods that ask for none can be placed there"
            )
    absent = [node["metadata"]["name"] for node in objects if not _may_be_ready(node)]
    if absent:
        yield (
            f"node {format_names(absent)} is not Ready: "
            f"Kestrel looks at taints only, and places pods there all the same"
        )
    unnamed = _without(objects, HOSTNAME_LABEL)
    if hostnames and unnamed:
        yield f"no label {HOSTNAME_LABEL} on node {format_names(unnamed)}: its name stands for it in affinity terms"


def _may_be_ready(node: JsonObject) -> bool:
    """Or has a taint that says what it is; a file of nodes need not tell conditions."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    ready = [one.get("status") for one in conditions if one.get("type") == "Ready"]
    taints = (node.get("spec") or {}).get("taints") or ()
    return ready in ([], ["True"]) or any(taint.get("key", "").startswith("node.kubernetes.io/") for taint in taints)


def _by_soft_taint(nodes: Iterable[JsonObject]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for node in nodes:
        for key, value, effect in soft_taints(node):
            text = f"{key}={value}:{effect}" if value else f"{key}:{effect}"
            found.setdefault(text, []).append(node["metadata"]["name"])
    return found


def _warnings_about_pods(
    new: Iterable[TranslatedPod], bound: Iterable[TranslatedPod], nodes: Collection[str]
) -> Iterator[str]:
    for pod in new:
        for note in pod.read.notes:
            yield f"{pod.source}: {note}"
    for pod in bound:
        if pod.obj["spec"]["nodeName"] not in nodes:
            yield f"{pod.source}: there is no such node, and the pod does not count"
