"""The state that a server's own previews start from: of what is stored, no more is read than the answer takes."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import overload

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.boards import (
    KubeletAdmission,
    nodes_without_pods,
    report_without_pods,
    reported_by_node,
)
from kube32_sim.features.preview.objects import POD, WORKLOADS, resource_type_for
from kube32_sim.features.preview.placements import ClusterState, PreviewError
from kube32_sim.features.preview.profiles import kube32_warnings
from kube32_sim.features.preview.simulation import SchedulingSimulation
from kube32_sim.kestrel.models import Node
from kube32_sim.scheduler.cache import pod_key
from kube32_sim.scheduler.framework import Framework
from kube32_sim.scheduler.kestrel import Translation, Translator, translate_node, translate_pod
from kube32_sim.scheduler.translation.unsupported import Problem
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

NODES, PODS, REPLICA_SETS = ("", "nodes"), ("", "pods"), ("apps", "replicasets")
PRIORITY_CLASSES, LIMIT_RANGES = ("scheduling.k8s.io", "priorityclasses"), ("", "limitranges")


class StoredObjects(Sequence[JsonObject]):
    """All objects of a type, in key order, decoded when they are looked at."""

    def __init__(self, store: Store, group_resource: GroupResource) -> None:
        self._store = store
        self._storage = group_resource

    @overload
    def __getitem__(self, index: int) -> JsonObject: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[JsonObject]: ...
    def __getitem__(self, index: int | slice) -> JsonObject | Sequence[JsonObject]:
        found = self._store.list(self._storage)[index]
        return [one.object() for one in found] if isinstance(found, Sequence) else found.object()

    def __len__(self) -> int:
        return self._store.count(self._storage)

    def __iter__(self) -> Iterator[JsonObject]:
        return (stored.object() for stored in self._store.list(self._storage))


def read_full_state(store: Store) -> ClusterState:
    return build_state(store, StoredObjects(store, NODES), list(StoredObjects(store, PODS)))


def read_related_state(store: Store, manifests: Iterable[Manifest]) -> ClusterState:
    """With those pods only that manifests may replace, or that have names which pods of theirs would get."""
    pods = [stored.object() for stored in _related(store, manifests).values()]
    return build_state(store, StoredObjects(store, NODES), pods)


def build_state(store: Store, nodes: Sequence[JsonObject], pods: Sequence[JsonObject]) -> ClusterState:
    return ClusterState(
        nodes,
        pods,
        priority_classes=StoredObjects(store, PRIORITY_CLASSES),
        limit_ranges=StoredObjects(store, LIMIT_RANGES),
        namespaces=[stored.name for stored in store.list(("", "namespaces"))],
    )


def _related(store: Store, manifests: Iterable[Manifest]) -> dict[str, StoredObject]:
    found: dict[str, StoredObject] = {}
    prefixes: dict[str, list[str]] = {}
    for manifest in manifests:
        resource_type = None
        with suppress(PreviewError):  # told when its pods are made
            resource_type = resource_type_for(manifest)
        if resource_type not in WORKLOADS:
            continue
        key = f"{manifest.namespace}/{manifest.name}"
        if resource_type is POD and manifest.obj["metadata"].get("name"):
            pod = store.get(PODS, key)
            if pod is not None:
                found[key] = pod
            continue
        prefixes.setdefault(manifest.namespace, []).append(key)
        owner = store.get((resource_type.group, resource_type.plural), key)
        if owner is not None:
            found |= {pod.key: pod for pod in _owned(store, owner.uid)}
    for namespace, keys in prefixes.items():
        begin = tuple(keys)
        found |= {pod.key: pod for pod in store.list(PODS, namespace) if pod.key.startswith(begin)}
    return found


def _owned(store: Store, uid: str) -> Iterator[StoredObject]:
    for stored in store.by_owner(uid):
        if stored.group_resource == PODS:
            yield stored
        elif stored.group_resource == REPLICA_SETS:
            yield from (pod for pod in store.by_owner(stored.uid) if pod.group_resource == PODS)


@contextmanager
def simulate_live(framework: Framework, store: Store, state: ClusterState) -> Iterator[SchedulingSimulation]:
    """Apply a state's added nodes and replaced pods to the live cache, in a transaction that is rolled back."""
    added = {} if isinstance(state.nodes, StoredObjects) else _added(state.nodes, store)
    gone = {pod_key(pod) for pod in state.replaced}

    def node_of(name: str) -> JsonObject | None:
        stored = store.get(NODES, name)
        return added.get(name) if stored is None else stored.object()

    def pods_on(name: str) -> Iterator[JsonObject]:
        found = store.by_field(PODS, "spec.nodeName", name)
        return (stored.object() for stored in found if stored.key not in gone)

    cache = framework.cache
    with cache.transaction():
        for obj in added.values():
            cache.put_node(obj, 0)
        for key in gone:
            cache.drop_pod(key)
        for name, pods in reported_by_node(state.replaced).items():
            if (node := node_of(name)) is not None and reports_free_resources(node):
                # The board's next report is newer than all of its pods.
                cache.put_node(report_without_pods(node, pods, 0), sys.maxsize)
        warnings = kube32_warnings(state.nodes, sorted(cache.waiting))
        yield SchedulingSimulation(framework, KubeletAdmission(node_of, pods_on), warnings)


def _added(nodes: Iterable[JsonObject], store: Store) -> dict[str, JsonObject]:
    named = {node["metadata"]["name"]: node for node in nodes}
    return {name: node for name, node in named.items() if store.get(NODES, name) is None}


class TranslationCache(Translator):
    """pods, nodes: as they are stored now; of boards what they report is put as if no pod ran on them."""

    releases_pods = True

    def __init__(self, store: Store) -> None:
        self._store = store
        self._pods: dict[str, tuple[int, JsonObject]] = {}
        self._nodes: dict[str, tuple[int, JsonObject]] = {}
        self._relieved: dict[str, tuple[tuple[int, ...], JsonObject]] = {}
        self._read_pods: dict[int, Translation] = {}
        self._read_nodes: dict[int, tuple[Node, list[Problem]]] = {}
        self.pods: list[JsonObject] = []
        self.nodes: list[JsonObject] = []

    def refresh(self) -> None:
        """Bring everything up to date."""
        self._pods = _objects(self._store.list(PODS), self._pods)
        self._nodes = _objects(self._store.list(NODES), self._nodes)
        self.pods = [obj for _, obj in self._pods.values()]
        self.nodes = self._release_pods([obj for _, obj in self._nodes.values()])
        alive = {id(obj) for obj in (*self.pods, *self.nodes)}
        self._read_pods = {key: read for key, read in self._read_pods.items() if key in alive}
        self._read_nodes = {key: read for key, read in self._read_nodes.items() if key in alive}

    @property
    def size(self) -> int:
        """How many objects are kept."""
        return len(self._pods) + len(self._nodes)

    def _release_pods(self, nodes: list[JsonObject]) -> list[JsonObject]:
        there: dict[str, list[JsonObject]] = {}
        for pod in self.pods:
            if not is_finished(pod):
                there.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        relieved: dict[str, tuple[tuple[int, ...], JsonObject]] = {}
        for node in nodes:
            name = node["metadata"]["name"]
            pods = there.get(name, [])
            made_of = (id(node), *map(id, pods))
            before = self._relieved.get(name)
            if before is None or before[0] != made_of:
                before = made_of, nodes_without_pods([node], pods)[0]
            relieved[name] = before
        self._relieved = relieved
        return [node for _, node in relieved.values()]

    def node(self, obj: JsonObject) -> tuple[Node, list[Problem]]:
        found = self._read_nodes.get(id(obj))
        if found is None:
            found = translate_node(obj)
            if obj is self._relieved.get(obj["metadata"]["name"], ((), None))[1]:
                self._read_nodes[id(obj)] = found
        return found

    def pod(self, obj: JsonObject) -> Translation:
        found = self._read_pods.get(id(obj))
        if found is None:
            found = translate_pod(obj)
            metadata = obj["metadata"]
            if obj is self._pods.get(f"{metadata['namespace']}/{metadata['name']}", (0, None))[1]:
                self._read_pods[id(obj)] = found
        return found


def _objects(
    stored: Iterable[StoredObject], before: dict[str, tuple[int, JsonObject]]
) -> dict[str, tuple[int, JsonObject]]:
    """By key: what was decoded once is the same object as long as it has its revision."""
    found = {}
    for one in stored:
        kept = before.get(one.key)
        found[one.key] = kept if kept is not None and kept[0] == one.revision else (one.revision, one.object())
    return found
