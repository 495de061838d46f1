"""Warn about a deletion after which other objects would stay or go on kube32, unlike here.

kube32 ignores most propagation policies, and has no garbage collector: each controller deletes only what it manages.
"""

from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.group_resources import LEASES, NODES, REPLICA_SETS
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.strict.served import ServedApi
from kube32_sim.features.strict.surface import is_from_controller
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

_MAX_NAMES = 3


def _is_heartbeat(dependent: StoredObject, owner: StoredObject) -> bool:
    """Return whether a dependent is a Node's Lease. kube32 keeps that too, but no user has created it or needs it."""
    return dependent.group_resource == LEASES and owner.group_resource == NODES and dependent.name == owner.name


class DependentsHook(KindHook):
    """Hook that compares the fate of a deleted object's dependents with their fate on kube32."""

    def __init__(self, store: Store, table: ResourceTable, served: ServedApi) -> None:
        self._store = store
        self._table = table
        self._served = served

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource in self._served.persisted

    def prepare_deletion(self, write: Write) -> None:
        owner, options = write.current, write.delete_options
        assert owner is not None
        assert options is not None
        if owner.deleting or not self._store.list_by_owner(owner.uid) or is_from_controller(write.request):
            return
        if options.propagation_policy != "Orphan":
            if kept := self._format_names(self._iter_kept_on_boards(owner)):
                write.warnings.append(
                    f"kube32 has no garbage collector, so real boards would keep what is deleted here with its owner: "
                    f"{kept}; delete that explicitly"
                )
        elif owner.group_resource != REPLICA_SETS and (lost := self._format_names(self._iter_lost_on_boards(owner))):
            write.warnings.append(
                f"kube32 ignores --cascade=orphan for a {write.request.resource_type.kind}, so real boards would "
                f"delete what is kept here: {lost}; change the object instead of deleting it"
            )

    def _iter_lost_on_boards(self, owner: StoredObject) -> Iterator[StoredObject]:
        """Yield the dependents that the owner's controller on kube32 deletes."""
        kind = self._get_kind(owner)
        for dependent in self._store.list_by_owner(owner.uid):
            is_served = dependent.group_resource in self._served.resources
            if (
                is_served
                and not dependent.deleting
                and self._served.is_deleted_with_owner(dependent.group_resource, kind)
            ):
                yield dependent

    def _iter_kept_on_boards(self, deleted: StoredObject) -> Iterator[StoredObject]:
        """Yield the direct and indirect dependents that only a garbage collector deletes."""
        doomed = {deleted.uid}
        owners = [deleted]
        while owners:
            owner = owners.pop()
            for dependent in self._store.list_by_owner(owner.uid):
                if dependent.uid in doomed or dependent.deleting or not doomed.issuperset(dependent.owners):
                    continue
                doomed.add(dependent.uid)
                if self._served.is_deleted_with_owner(dependent.group_resource, self._get_kind(owner)):
                    owners.append(dependent)
                elif not _is_heartbeat(dependent, owner):
                    yield dependent

    def _get_kind(self, stored: StoredObject) -> str:
        return self._table.get_by_group_resource(stored.group_resource).kind

    def _format_names(self, objects: Iterable[StoredObject]) -> str:
        return format_names(sorted(f"{self._get_kind(each).lower()}/{each.name}" for each in objects), _MAX_NAMES)
