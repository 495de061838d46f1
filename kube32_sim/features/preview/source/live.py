"""Read the state from the store of the server that received a SchedulingPreview."""

from collections.abc import Callable, Sequence

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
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

    def decode(self) -> ClusterState:
        """Decode the objects into a `ClusterState`."""
        builder = StateBuilder()
        builder.listed.add(("Pod", ""))
        builder.warnings.add(Kind.NOT_CHECKED, self._denied_hints, reason="they cannot be read")
        for request, items in self._lists.items():
            builder.add_list(request, map(_decode, items))
        for plural in self._denied:
            builder.warnings.add(Kind.KIND_UNREADABLE, plural, error="you may not list them")
        return builder.build(list(map(_decode, self.nodes)), list(map(_decode, self.pods)))


def _decode(stored: StoredObject) -> JsonObject:
    return stored.copy_without_managed_fields()
