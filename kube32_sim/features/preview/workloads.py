"""Expand manifests into named, admitted pods in the order in which a cluster would create them.

Every workload is expanded in full, and its existing pods are set aside in `ClusterState.replaced`. `rollout` then
decides which of those stay and which new pods are created.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import NamedTuple

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.leniency import UNKNOWN_SUFFIX_MSG
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.admission import (
    StateObjectReader,
    admit,
    with_limit_range,
    with_node,
    with_priority_class,
    with_system_priority_classes,
)
from kube32_sim.features.preview.objects import (
    CRON_JOB,
    LIMIT_RANGE,
    NODE,
    POD,
    PRIORITY_CLASS,
    RELATED_TYPES,
    WORKLOADS,
    decode_existing,
    find_resource_type,
    prepare_manifest,
)
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError, get_object_key
from kube32_sim.features.preview.pod_templates import TEMPLATE_LABEL, PodFactory, create_pod_factory
from kube32_sim.features.preview.profiles import DEFAULT_PROFILE, PROFILES, has_upstream_controllers
from kube32_sim.features.preview.updates import find_update
from kube32_sim.features.preview.volumes import CLAIM, STORAGE_CLASS, VOLUME, generate_claims, with_claims

_POD_REPLACED_WARNING = "is already bound to a node; the preview replaces it"
MAX_PODS = 50_000  # makes a huge replica count fail instead of hang

_CRON_JOB_WARNING = "CronJobs are skipped; to preview one, create a Job manifest from its spec.jobTemplate"
_WORKLOAD_KINDS = ", ".join(resource_type.kind for resource_type in WORKLOADS)
_ObjectKey = tuple[str, str, str, str]  # group, kind, namespace, name


class _Workload(NamedTuple):
    """A validated Pod or workload object."""

    manifest: Manifest
    resource_type: ResourceType
    obj: JsonObject

    @property
    def namespace(self) -> str:
        return str(self.obj["metadata"]["namespace"])

    @property
    def key(self) -> _ObjectKey | None:
        """The object's identity, or None if its name is generated, which always makes it a new object."""
        metadata = self.obj["metadata"]
        if "generateName" in metadata:
            return None
        return self.resource_type.group, self.resource_type.kind, self.namespace, metadata["name"]

    @property
    def owner(self) -> str:
        return "" if self.resource_type is POD else f"{self.resource_type.kind}/{self.obj['metadata']['name']}"


def expand_manifests(
    manifests: Sequence[Manifest], state: ClusterState, profile: str = DEFAULT_PROFILE, *, max_pods: int = MAX_PODS
) -> tuple[list[CandidatePod], ClusterState]:
    """Expand Pod and workload manifests into candidate pods.

    Generated names end in a sequence number. Do not modify the pods, because replicas share data.

    Args:
        profile: The name of the scheduler profile that will place the pods.

    Returns:
        The pods and the state to place them on. The state includes warnings and the manifests' other objects that
            affect scheduling, and excludes replaced pods.

    Raises:
        PreviewError: A manifest is invalid, or the result has no pods or more than `max_pods`.
    """
    upstream, lenient = not PROFILES[profile].models_boards, PROFILES[profile].lenient
    upstream_controllers = has_upstream_controllers(state, profile)
    collected = _collect_manifests(manifests, with_system_priority_classes(state), upstream, lenient)
    state, workloads, skipped = collected.state, collected.workloads, collected.warnings
    state, replaced = _remove_replaced_pods(state, workloads, upstream_controllers)
    factories = [
        create_pod_factory(workload.obj, state.nodes, upstream=upstream_controllers, bind_daemon_pods=not upstream)
        for workload in workloads
    ]
    _check_pod_count(workloads, factories, max_pods)
    empty = [
        f"{workload.manifest.display_name}: creates no pods: {factory.empty_reason}"
        for workload, factory in zip(workloads, factories, strict=True)
        if not factory.count
    ]
    pods = _build_pods(workloads, factories, state, lenient)
    if not pods and not state.updates:
        reasons = [*skipped, *empty] or [f"no pods to place: the manifests must contain one of {_WORKLOAD_KINDS}"]
        raise PreviewError("\n".join(reasons))
    if upstream:
        for owner in filter(None, (factory.controller for factory in factories)):
            state = state.with_objects(owner["kind"], [owner])
        sources = {workload.manifest.display_name: workload.obj for workload in workloads}
        generated = (claim for pod in pods for claim in generate_claims(sources[pod.source], pod.obj))
        claims = [*collected.claims, *generated]
        if claims and state.namespaces is None and not state.objects.get(STORAGE_CLASS):
            skipped.append(
                "no StorageClass was found, so no volume can be provisioned; add StorageClasses to the --nodes file"
            )
        state = with_claims(state, claims)
    parse_warnings = [f"{manifest.source}: {text}" for manifest in manifests for text in manifest.warnings]
    missing = _collect_namespace_warnings(manifests, workloads, state)
    order = _collect_creation_order_warnings(pods)
    return pods, replace(
        state, warnings=[*state.warnings, *parse_warnings, *skipped, *replaced, *empty, *missing, *order]
    )


def _collect_creation_order_warnings(pods: Iterable[CandidatePod]) -> Iterator[str]:
    """Yield a warning if the pods belong to several workload kinds, whose controllers run in no fixed order."""
    kinds = list(dict.fromkeys(pod.owner.partition("/")[0] for pod in pods if pod.owner))
    if len(kinds) > 1:
        yield f"controllers may create pods in any order; this preview assumes the order {', '.join(kinds)}"


def _collect_namespace_warnings(
    manifests: Iterable[Manifest], workloads: Iterable[_Workload], state: ClusterState
) -> Iterator[str]:
    """Yield a warning for each workload namespace that is in neither the cluster nor the manifests."""
    if state.namespaces is None:
        return
    existing = {*state.namespaces, *(manifest.name for manifest in manifests if manifest.kind == "Namespace")}
    for name in dict.fromkeys(workload.namespace for workload in workloads):
        if name not in existing:
            yield f'namespaces "{name}" not found: create it before applying these manifests'


@dataclass(slots=True)
class _ManifestCollector:
    """Collector that validates manifests, gathers the workloads and adds other relevant objects to `state`."""

    state: ClusterState
    upstream: bool
    lenient: bool
    workloads: list[_Workload] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    claims: list[JsonObject] = field(default_factory=list)
    seen: dict[_ObjectKey, str] = field(default_factory=dict)

    def add_manifest(self, manifest: Manifest, cluster: StateObjectReader) -> None:
        resource_type = find_resource_type(manifest)
        if resource_type is None:
            return
        if resource_type is CRON_JOB:
            self.warnings.append(f"{manifest.display_name}: {_CRON_JOB_WARNING}")
            return
        if resource_type in RELATED_TYPES:
            if manifest.obj["metadata"].get("name"):
                self._add_related(manifest, resource_type)
            return
        obj = prepare_manifest(
            manifest, resource_type, cluster, self.warnings, upstream=self.upstream, lenient=self.lenient
        )
        if resource_type is NODE:
            self.state = with_node(self.state, obj)
        elif resource_type is PRIORITY_CLASS:
            self.state = with_priority_class(self.state, obj, manifest.display_name)
        elif resource_type is LIMIT_RANGE:
            self.state = with_limit_range(self.state, obj)
        else:
            self._add_workload(_Workload(manifest, resource_type, obj))

    def _add_related(self, manifest: Manifest, resource_type: ResourceType) -> None:
        obj, warnings = decode_existing(manifest, resource_type)
        self.warnings += warnings
        existing = self.state.index_objects(manifest.kind).get(get_object_key(obj), {})
        if labels := existing.get("metadata", {}).get("labels"):  # Applying keeps the labels that others have set.
            obj["metadata"]["labels"] = labels | (obj["metadata"].get("labels") or {})
        if manifest.kind == CLAIM:
            self.claims.append(obj)
        elif manifest.kind == VOLUME:
            self.state = self.state.with_objects(VOLUME, [existing or {**obj, "status": {"phase": "Available"}}])
        else:
            self.state = self.state.with_objects(manifest.kind, [{**obj, "status": existing.get("status", {})}])

    def _add_workload(self, workload: _Workload) -> None:
        key, manifest = workload.key, workload.manifest
        if key is not None:
            if key in self.seen:
                raise PreviewError(f"{manifest.display_name}: duplicate of the object in {self.seen[key]}")
            self.seen[key] = manifest.source
        self.workloads.append(workload)


def _collect_manifests(
    manifests: Iterable[Manifest], state: ClusterState, upstream: bool, lenient: bool
) -> _ManifestCollector:
    """Validate the manifests and return a collector that holds the workloads, updated state and warnings.

    Raises:
        PreviewError: The input is invalid. The message has one line per problem.
    """
    collector, problems = _ManifestCollector(state, upstream, lenient), list[str]()
    if upstream and lenient:  # Kestrel rejects node amounts that it cannot count.
        problems += [text for text in state.warnings if text.endswith(UNKNOWN_SUFFIX_MSG) and " (Node " in text]
    cluster = StateObjectReader(state)
    for manifest in manifests:
        try:
            collector.add_manifest(manifest, cluster)
        except PreviewError as error:
            problems.append(str(error))
    if problems:
        raise PreviewError("\n".join(problems))
    return collector


def _remove_replaced_pods(
    state: ClusterState, workloads: Iterable[_Workload], upstream: bool
) -> tuple[ClusterState, list[str]]:
    """Return a copy of the state with the workloads' existing pods moved to `replaced`, and a list of warnings.

    The copy's `updates` describe the workloads that already exist.
    """
    by_key: dict[_ObjectKey, list[JsonObject]] = defaultdict(list)
    replica_sets = state.index_objects("ReplicaSet") if state.pods else {}
    for pod in state.pods:
        for key in _iter_workload_keys(pod, replica_sets):
            by_key[key].append(pod)
    replaced_ids: set[int] = set()
    warnings, updates = [], []
    for workload in workloads:
        if workload.key is None:
            continue
        owned = by_key.get(workload.key, [])
        replaced_ids.update(map(id, owned))
        if update := find_update(workload.manifest, workload.obj, owned, state, upstream=upstream):
            updates.append(update)
        elif any(pod["spec"].get("nodeName") and not is_finished(pod) for pod in owned):
            warnings.append(f"{workload.manifest.display_name}: {_POD_REPLACED_WARNING}")
    remaining = [pod for pod in state.pods if id(pod) not in replaced_ids]
    replaced = [pod for pod in state.pods if id(pod) in replaced_ids]
    return replace(state, pods=remaining, replaced=replaced, updates=updates), warnings


def _iter_workload_keys(pod: JsonObject, replica_sets: dict[tuple[str, str], JsonObject]) -> Iterator[_ObjectKey]:
    """Yield the keys of a pod, its controller, and the Deployment behind an owning ReplicaSet."""
    metadata = pod["metadata"]
    namespace, owner = metadata["namespace"], get_controller_ref(pod)
    yield "", "Pod", namespace, metadata["name"]
    if owner is None:
        return
    group, kind, name = (str(owner.get(key) or "") for key in ("apiVersion", "kind", "name"))
    group = group.rpartition("/")[0]
    yield group, kind, namespace, name
    suffix = f"-{(metadata.get('labels') or {}).get(TEMPLATE_LABEL, '')}"
    replica_set = replica_sets.get((namespace, name)) if kind == "ReplicaSet" else None
    if replica_set and (parent := get_controller_ref(replica_set)):
        yield group, parent.get("kind", ""), namespace, parent.get("name", "")
    elif kind == "ReplicaSet" and name.endswith(suffix):
        yield group, "Deployment", namespace, name.removesuffix(suffix)


def _check_pod_count(workloads: Sequence[_Workload], factories: Sequence[PodFactory], max_pods: int) -> None:
    total = sum(factory.count for factory in factories)
    if total > max_pods:
        largest = max(range(len(factories)), key=lambda index: factories[index].count)
        number, title = factories[largest].count, workloads[largest].manifest.display_name
        raise PreviewError(
            f"{title}: would create {number} pods ({total} in all manifests), but a preview is limited to {max_pods}"
        )


class _NameAllocator:
    """An allocator of pod names that are unique within a namespace."""

    def __init__(self, pods: Iterable[JsonObject]) -> None:
        self._taken = {(pod["metadata"]["namespace"], pod["metadata"]["name"]) for pod in pods}
        self._numbers: dict[tuple[str, str], count[int]] = defaultdict(count)

    def reserve(self, namespace: str, name: str) -> bool:
        """Reserve a name, and return whether it was available."""
        free = (namespace, name) not in self._taken
        self._taken.add((namespace, name))
        return free

    def generate(self, namespace: str, prefix: str) -> str:
        names = (f"{prefix}{number}" for number in self._numbers[namespace, prefix])
        return next(name for name in names if self.reserve(namespace, name))


def _build_pods(
    workloads: Sequence[_Workload], factories: Sequence[PodFactory], state: ClusterState, lenient: bool
) -> list[CandidatePod]:
    """Build the pods of all workloads, reserving fixed names before generating any."""
    names, cluster = _NameAllocator(state.pods), StateObjectReader(state)
    pods, problems = list[CandidatePod](), list[str]()
    for workload, factory in zip(workloads, factories, strict=True):
        fixed = [factory.name(index) for index in range(factory.count)] if factory.name is not None else []
        conflicts = [name for name in fixed if not names.reserve(workload.namespace, name)]
        problems += [f'{workload.manifest.display_name}: pods "{name}" already exists' for name in conflicts]
    for pod in state.replaced:
        names.reserve(*get_object_key(pod))
    # Standalone pods are bound before any controller runs. Then each controller creates all of its pods.
    kind_order = list(dict.fromkeys([POD, *(workload.resource_type for workload in workloads)]))
    for workload, factory in sorted(
        zip(workloads, factories, strict=True), key=lambda pair: kind_order.index(pair[0].resource_type)
    ):
        title = workload.manifest.display_name
        try:
            objects = _build_workload_pods(workload, factory, names, cluster, lenient)
            pods += [CandidatePod(pod, workload.owner, title, factory.volume_paths) for pod in objects]
        except PreviewError as error:
            problems.append(str(error))
    if problems:
        raise PreviewError("\n".join(problems))
    return pods


def _build_workload_pods(
    workload: _Workload, factory: PodFactory, names: _NameAllocator, cluster: StateObjectReader, lenient: bool
) -> Iterator[JsonObject]:
    """Yield a workload's named and admitted pods. Identical replicas go through admission only once."""
    first: JsonObject | None = None
    for index in range(factory.count):
        name = factory.name(index) if factory.name is not None else names.generate(workload.namespace, factory.prefix)
        if first is not None and factory.identical:
            yield {**first, "metadata": {**first["metadata"], "name": name}}
            continue
        pod = first = factory.build_pod(index)
        pod["metadata"]["name"] = name
        admit(pod, cluster, workload.manifest.display_name, lenient=lenient)
        yield pod
