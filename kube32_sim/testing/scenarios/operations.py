"""Record the objects that have existed during a scenario, to detect misspelled names in its checks."""

from __future__ import annotations

from collections import defaultdict

from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apiserver.registry.computed_endpoints import COMPUTED_RESOURCES
from kube32_sim.client.references import parse_reference
from kube32_sim.cluster.sync.operations import ClusterOperations
from kube32_sim.cluster.sync.wait import RunningCluster
from kube32_sim.storage.objects import StoredObject


class ScenarioOperations(ClusterOperations):
    """Cluster operations that also remember every object that has existed, including deleted ones."""

    def __init__(self, cluster: RunningCluster) -> None:
        super().__init__(cluster)
        self._seen: defaultdict[GroupResource, set[tuple[str, str, tuple[tuple[str, str], ...]]]] = defaultdict(set)
        store = cluster.registry.store
        for group_resource in store.list_group_resources():
            for stored in store.list_unordered(group_resource):
                self._record(stored)
        store.subscribe(lambda event: self._record(event.stored))

    def _record(self, stored: StoredObject) -> None:
        self._seen[stored.group_resource].add((stored.namespace, stored.name, tuple(stored.labels.items())))
        if stored.namespace:  # Strict mode allows objects in a namespace that does not exist.
            self._seen["", "namespaces"].add(("", stored.namespace, ()))

    def check_existed(self, reference: str, namespace: str = "", labels: str = "") -> None:
        """Raise ValueError if no object has ever matched a reference and a label selector."""
        target = parse_reference(self.cluster.registry.table, reference, namespace)
        resource = target.resource_type.group_resource
        selector = parse_label_selector(labels)
        if not target.resource_type.is_stored or resource in COMPUTED_RESOURCES:  # These may never reach the store.
            return
        if not any(
            seen_namespace == target.namespace and target.name in ("", name) and selector.matches(dict(seen_labels))
            for seen_namespace, name, seen_labels in self._seen[resource]
        ):
            with_labels = f" with labels {labels}" if labels else ""
            raise ValueError(f"{target.display_name}{with_labels}: never existed in this scenario; check the spelling")
