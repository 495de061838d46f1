"""Read the state from the store of the server that received a SchedulingPreview."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.memory import Overhead
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import BLOBS
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.source.kinds import HINT_KINDS
from kube32_sim.features.preview.source.reading import (
    ListRequest,
    StateBuilder,
    iter_cluster_wide_lists,
    plan_extra_lists,
    plan_hint_lists,
)
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.kestrel.models import Node
from kube32_sim.scheduler.kestrel.translation.objects import PodTranslation, Translator, translate_node, translate_pod
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem
from kube32_sim.storage.objects import StoredObject

MayList = Callable[[ResourceType, str], bool]
"""Returns whether the caller may see a kind that only some previews read, such as Secrets, in a namespace."""


class CapturedState:
    """The stored objects that a request needs, at one revision. A worker thread can decode them without the store.

    `blobs` includes the modules and files, which strict kubelets load.
    """

    def __init__(self, registry: Registry, manifests: Sequence[Manifest], may_list: MayList, *, blobs: bool) -> None:
        store = registry.store
        self.nodes = store.list(NODES)
        self.pods = store.list(PODS)
        self._lists: dict[ListRequest, Sequence[StoredObject]] = {}
        self._denied: dict[str, None] = {}
        self._denied_hints: list[str] = []
        policies: list[JsonObject] = []
        for request, resource in iter_cluster_wide_lists():
            if resource_type := registry.table.get_by_path(resource.group, resource.version, resource.plural):
                self._capture(registry, resource_type, "")
                if request.kind.endswith("AdmissionPolicy"):
                    policies += (stored.get_object() for stored in store.list(resource_type.group_resource))
        if blobs:
            self._capture(registry, registry.table.get_by_group_resource(BLOBS.group_resource), "")
        for kind, namespace in plan_hint_lists(manifests):
            if registry.table.serves(HINT_KINDS[kind]):
                resource_type = registry.table.get_by_group_resource(HINT_KINDS[kind])
                if may_list(resource_type, namespace):
                    self._capture(registry, resource_type, namespace)
                else:
                    self._denied_hints.append(resource_type.plural)
        for request in plan_extra_lists(manifests, policies):
            group, _, version = request.api_version.rpartition("/")
            resource_type = registry.table.get_by_kind(group, version, request.kind)
            if resource_type is not None and resource_type.is_stored:
                namespace = request.namespace if resource_type.namespaced else ""
                if may_list(resource_type, namespace):
                    self._capture(registry, resource_type, namespace)
                else:
                    self._denied[resource_type.plural] = None

    def _capture(self, registry: Registry, resource_type: ResourceType, namespace: str) -> None:
        stored_type = registry.table.get_by_group_resource(resource_type.group_resource)
        request = ListRequest(stored_type.api_version, stored_type.kind, namespace)
        self._lists[request] = registry.store.list(stored_type.group_resource, namespace)

    def decode(self, translations: TranslationCache | None = None) -> ClusterState:
        """Decode the objects into a `ClusterState`, reusing the decoded nodes and pods of `translations` if given."""
        builder = StateBuilder()
        builder.listed.add(("Pod", ""))
        builder.warnings.add(Kind.NOT_CHECKED, self._denied_hints, reason="they cannot be read")
        for request, items in self._lists.items():
            builder.add_list(request, map(_decode, items))
        for plural in self._denied:
            builder.warnings.add(Kind.KIND_UNREADABLE, plural, error="you may not list them")
        if translations is not None:
            return builder.build(translations.nodes, translations.pods)
        return builder.build(list(map(_decode, self.nodes)), list(map(_decode, self.pods)))


class TranslationCache(Translator):
    """A translator that caches Kestrel translations of stored nodes and pods between previews."""

    def __init__(self) -> None:
        self._pods: dict[str, tuple[int, JsonObject]] = {}
        self._nodes: dict[str, tuple[int, JsonObject]] = {}
        self._pod_translations: dict[tuple[int, Overhead], PodTranslation] = {}
        self._node_translations: dict[int, tuple[Node, list[FieldProblem]]] = {}
        self.pods: list[JsonObject] = []
        self.nodes: list[JsonObject] = []

    def refresh(self, captured: CapturedState) -> None:
        """Reload the pods and nodes and drop stale translations."""
        self._pods = _decode_changed(captured.pods, self._pods)
        self._nodes = _decode_changed(captured.nodes, self._nodes)
        self.pods = [obj for _, obj in self._pods.values()]
        self.nodes = [obj for _, obj in self._nodes.values()]
        live_ids = {id(obj) for obj in (*self.pods, *self.nodes)}
        self._pod_translations = {
            (pod_id, overhead): value
            for (pod_id, overhead), value in self._pod_translations.items()
            if pod_id in live_ids
        }
        self._node_translations = {key: value for key, value in self._node_translations.items() if key in live_ids}

    def translate_node(self, obj: JsonObject) -> tuple[Node, list[FieldProblem]]:
        translation = self._node_translations.get(id(obj))
        if translation is None:
            translation = translate_node(obj)
            if obj is self._nodes.get(obj["metadata"]["name"], (0, None))[1]:
                self._node_translations[id(obj)] = translation
        return translation

    def translate_pod(self, obj: JsonObject, overhead: Overhead) -> PodTranslation:
        translation = self._pod_translations.get((id(obj), overhead))
        if translation is None:
            translation = translate_pod(obj, overhead)
            metadata = obj["metadata"]
            if obj is self._pods.get(f"{metadata['namespace']}/{metadata['name']}", (0, None))[1]:
                self._pod_translations[id(obj), overhead] = translation
        return translation


def _decode(stored: StoredObject) -> JsonObject:
    return stored.copy_without_managed_fields()


def _decode_changed(
    stored: Iterable[StoredObject], previous: dict[str, tuple[int, JsonObject]]
) -> dict[str, tuple[int, JsonObject]]:
    """Map each object's key to its revision and decoded form, reusing the unchanged entries of `previous`."""
    decoded = {}
    for entry in stored:
        cached = previous.get(entry.key)
        decoded[entry.key] = (
            cached if cached is not None and cached[0] == entry.revision else (entry.revision, _decode(entry))
        )
    return decoded
