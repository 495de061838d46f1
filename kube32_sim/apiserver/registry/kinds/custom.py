"""Keep a custom resource consistent with a CRD that changes during the write."""

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apiserver.registry.write import KindHook, Write


class CustomResourceHook(KindHook):
    """Hook that migrates a custom resource to the current schema if its CRD has changed since the request started."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.custom is not None

    async def commit(self, write: Write) -> None:
        requested = write.request.resource_type
        if self._table.get_by_path(requested.group, requested.version, requested.plural) is requested:
            return
        storage = self._table.get_by_group_resource(requested.group_resource)
        if storage is not requested and storage.custom is not None:
            write.obj = storage.custom.migrate(write.obj)
