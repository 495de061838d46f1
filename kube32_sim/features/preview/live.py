"""Build preview state from the server's store, decoding only the objects that a request needs."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import overload

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.boards import (
    KubeletAdmission,
    copy_node_without_pods,
    copy_nodes_without_pods,
    group_reported_pods_by_node,
)
from kube32_sim.features.preview.kinds import OTHER_KINDS
from kube32_sim.features.preview.objects import POD, WORKLOADS, find_resource_type
from kube32_sim.features.preview.placements import ClusterState, PreviewError
from kube32_sim.features.preview.profiles import collect_kube32_warnings
from kube32_sim.features.preview.simulation import SchedulingSimulation
from kube32_sim.kestrel.models import Node
from kube32_sim.scheduler.cache import get_pod_key
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.translation.objects import PodTranslation, Translator, translate_node, translate_pod
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

NODES, PODS, REPLICA_SETS = ("", "nodes"), ("", "pods"), ("apps", "replicasets")
PRIORITY_CLASSES, LIMIT_RANGES = ("scheduling.k8s.io", "priorityclasses"), ("", "limitranges")


class StoredObjects(Sequence[JsonObject]):
    """A sequence of a resource's stored objects in key order, decoded on access."""

    def __init__(self, store: Store, group_resource: GroupResource) -> None:
        self._store = store
        self._group_resource = group_resource

    @overload
    def __getitem__(self, index: int) -> JsonObject: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[JsonObject]: ...
    def __getitem__(self, index: int | slice) -> JsonObject | Sequence[JsonObject]:
        selected = self._store.list(self._group_resource)[index]
        return [stored.get_object() for stored in selected] if isinstance(selected, Sequence) else selected.get_object()

    def __len__(self) -> int:
        return self._store.count(self._group_resource)

    def __iter__(self) -> Iterator[JsonObject]:
        return (stored.get_object() for stored in self._store.list(self._group_resource))


class CapturedState:
    """The stored objects at one revision, which a worker thread can decode without accessing the store."""

    def __init__(self, store: Store) -> None:
        self.nodes, self.pods = store.list(NODES), store.list(PODS)
        self._others = {key: store.list(key) for key in (PRIORITY_CLASSES, LIMIT_RANGES, *OTHER_KINDS.values())}
        self._base = build_state(store, (), ())

    def decode(self, translations: TranslationCache | None = None) -> ClusterState:
        """Decode the objects into a `ClusterState`, reusing the decoded nodes and pods of `translations` if given."""
        others = {key: [stored.copy() for stored in items] for key, items in self._others.items()}
        return replace(
            self._base,
            nodes=translations.nodes if translations else [stored.copy() for stored in self.nodes],
            pods=translations.pods if translations else [stored.copy() for stored in self.pods],
            priority_classes=others[PRIORITY_CLASSES],
            limit_ranges=others[LIMIT_RANGES],
            objects={kind: others[group_resource] for kind, group_resource in OTHER_KINDS.items()},
        )


def read_related_state(store: Store, manifests: Iterable[Manifest]) -> ClusterState:
    """Return the cluster state with only those pods that are relevant to the manifests.

    A pod is relevant if the manifests may replace it or if its name may collide with a new pod's name.
    """
    pods = [stored.get_object() for stored in _find_related_pods(store, manifests).values()]
    return build_state(store, StoredObjects(store, NODES), pods)


def build_state(store: Store, nodes: Sequence[JsonObject], pods: Sequence[JsonObject]) -> ClusterState:
    return ClusterState(
        nodes,
        pods,
        priority_classes=StoredObjects(store, PRIORITY_CLASSES),
        limit_ranges=StoredObjects(store, LIMIT_RANGES),
        namespaces=[stored.name for stored in store.list(("", "namespaces"))],
        objects={kind: StoredObjects(store, group_resource) for kind, group_resource in OTHER_KINDS.items()},
    )


def _find_related_pods(store: Store, manifests: Iterable[Manifest]) -> dict[str, StoredObject]:
    related: dict[str, StoredObject] = {}
    prefixes: dict[str, list[str]] = {}
    for manifest in manifests:
        resource_type = None
        with suppress(PreviewError):  # `expand_manifests` reports the error later
            resource_type = find_resource_type(manifest)
        if resource_type not in WORKLOADS:
            continue
        key = f"{manifest.namespace}/{manifest.name}"
        if resource_type is POD and manifest.obj["metadata"].get("name"):
            pod = store.get(PODS, key)
            if pod is not None:
                related[key] = pod
            continue
        prefixes.setdefault(manifest.namespace, []).append(key)
        owner = store.get((resource_type.group, resource_type.plural), key)
        if owner is not None:
            related |= {pod.key: pod for pod in _find_owned_pods(store, owner.uid)}
    for namespace, keys in prefixes.items():
        key_prefixes = tuple(keys)
        related |= {pod.key: pod for pod in store.list(PODS, namespace) if pod.key.startswith(key_prefixes)}
    return related


def _find_owned_pods(store: Store, uid: str) -> Iterator[StoredObject]:
    for stored in store.list_by_owner(uid):
        if stored.group_resource == PODS:
            yield stored
        elif stored.group_resource == REPLICA_SETS:
            yield from (pod for pod in store.list_by_owner(stored.uid) if pod.group_resource == PODS)


@contextmanager
def simulate_live(algorithm: SchedulingAlgorithm, store: Store, state: ClusterState) -> Iterator[SchedulingSimulation]:
    """Yield a simulation that runs on the live scheduler cache, and roll back all changes on exit.

    The simulation includes the nodes that `state` adds, and excludes the pods that it replaces.
    """
    added = {} if isinstance(state.nodes, StoredObjects) else _find_added_nodes(state.nodes, store)
    replaced = {get_pod_key(pod) for pod in state.replaced}

    def get_node(name: str) -> JsonObject | None:
        stored = store.get(NODES, name)
        return added.get(name) if stored is None else stored.get_object()

    def iter_pods_on_node(name: str) -> Iterator[JsonObject]:
        bound = store.list_by_field(PODS, "spec.nodeName", name)
        return (stored.get_object() for stored in bound if stored.key not in replaced)

    cache = algorithm.cache
    with cache.transaction():
        for obj in added.values():
            cache.put_node(obj, 0)
        for key in replaced:
            cache.drop_pod(key)
        for name, pods in group_reported_pods_by_node(state.replaced).items():
            if (node := get_node(name)) is not None and reports_free_resources(node):
                # The maximum revision marks this report as including all of the board's running pods.
                cache.put_node(copy_node_without_pods(node, pods, 0), sys.maxsize)
        warnings = collect_kube32_warnings(state.nodes, sorted(cache.waiting))
        yield SchedulingSimulation(algorithm, KubeletAdmission(get_node, iter_pods_on_node), warnings)


def _find_added_nodes(nodes: Iterable[JsonObject], store: Store) -> dict[str, JsonObject]:
    by_name = {node["metadata"]["name"]: node for node in nodes}
    return {name: node for name, node in by_name.items() if store.get(NODES, name) is None}


class TranslationCache(Translator):
    """A translator that caches Kestrel translations of stored nodes and pods between previews.

    In `nodes`, boards report their resources as if no pods were running.
    """

    releases_pods = True

    def __init__(self) -> None:
        self._pods: dict[str, tuple[int, JsonObject]] = {}
        self._nodes: dict[str, tuple[int, JsonObject]] = {}
        self._empty_nodes: dict[str, tuple[tuple[int, ...], JsonObject]] = {}
        self._pod_translations: dict[int, PodTranslation] = {}
        self._node_translations: dict[int, tuple[Node, list[FieldProblem]]] = {}
        self.pods: list[JsonObject] = []
        self.nodes: list[JsonObject] = []

    def refresh(self, captured: CapturedState) -> None:
        """Reload the pods and nodes and drop stale translations."""
        self._pods = _decode_changed(captured.pods, self._pods)
        self._nodes = _decode_changed(captured.nodes, self._nodes)
        self.pods = [obj for _, obj in self._pods.values()]
        self.nodes = self._release_pods([obj for _, obj in self._nodes.values()])
        live_ids = {id(obj) for obj in (*self.pods, *self.nodes)}
        self._pod_translations = {key: value for key, value in self._pod_translations.items() if key in live_ids}
        self._node_translations = {key: value for key, value in self._node_translations.items() if key in live_ids}

    def _release_pods(self, nodes: list[JsonObject]) -> list[JsonObject]:
        pods_by_node: dict[str, list[JsonObject]] = {}
        for pod in self.pods:
            if not is_finished(pod):
                pods_by_node.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        empty_nodes: dict[str, tuple[tuple[int, ...], JsonObject]] = {}
        for node in nodes:
            name = node["metadata"]["name"]
            pods = pods_by_node.get(name, [])
            input_ids = (id(node), *map(id, pods))
            cached = self._empty_nodes.get(name)
            if cached is None or cached[0] != input_ids:
                cached = input_ids, copy_nodes_without_pods([node], pods)[0]
            empty_nodes[name] = cached
        self._empty_nodes = empty_nodes
        return [node for _, node in empty_nodes.values()]

    def translate_node(self, obj: JsonObject) -> tuple[Node, list[FieldProblem]]:
        translation = self._node_translations.get(id(obj))
        if translation is None:
            translation = translate_node(obj)
            if obj is self._empty_nodes.get(obj["metadata"]["name"], ((), None))[1]:
                self._node_translations[id(obj)] = translation
        return translation

    def translate_pod(self, obj: JsonObject) -> PodTranslation:
        translation = self._pod_translations.get(id(obj))
        if translation is None:
            translation = translate_pod(obj)
            metadata = obj["metadata"]
            if obj is self._pods.get(f"{metadata['namespace']}/{metadata['name']}", (0, None))[1]:
                self._pod_translations[id(obj)] = translation
        return translation


def _decode_changed(
    stored: Iterable[StoredObject], previous: dict[str, tuple[int, JsonObject]]
) -> dict[str, tuple[int, JsonObject]]:
    """Map each object's key to its revision and decoded form, reusing the unchanged entries of `previous`."""
    decoded = {}
    for entry in stored:
        cached = previous.get(entry.key)
        decoded[entry.key] = (
            cached if cached is not None and cached[0] == entry.revision else (entry.revision, entry.copy())
        )
    return decoded
