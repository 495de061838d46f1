"""Apply the limits of a board's object store: its capacity, the number of Events and the size of logs."""

from operator import attrgetter

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import EVENTS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.kube32 import WASM_SHA256, WASM_SIZE
from kube32_sim.apiserver.registry.deletion import ensure_deleted
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.options import Firmware
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

_get_revision = attrgetter("revision")


def limit_events_and_logs(registry: Registry) -> None:
    """Apply kube32's limits on the number of Events and the size of logs to a registry."""
    store = registry.store

    async def drop_old_events(_: StoredObject) -> None:
        for stored in sorted(store.list_unordered(EVENTS), key=_get_revision)[: -surface.MAX_EVENTS]:
            await ensure_deleted(store, stored)

    registry.add_post_write_hook(EVENTS, drop_old_events)
    registry.logs.upload_limits = registry.logs.upload_limits._replace(max_bytes=surface.MAX_LOG_BYTES)


class FlashUsage(KindHook):
    """Tracker of the flash space that the stored objects and their inline Wasm modules would use on a board."""

    def __init__(self, store: Store, firmware: Firmware) -> None:
        self.resources = get_served_api(firmware).persisted
        self._sizes: dict[tuple[GroupResource, str], int] = {}
        self._modules: dict[tuple[GroupResource, str], tuple[str, int]] = {}
        self._used = 0  # without modules
        for group_resource in self.resources:
            for stored in store.list_unordered(group_resource):
                self._add(stored)
        store.subscribe(self._handle_event, self.resources)

    def _handle_event(self, event: Event) -> None:
        key = event.stored.group_resource, event.stored.key
        self._used -= self._sizes.pop(key, 0)
        self._modules.pop(key, None)
        if event.type != "DELETED":
            self._add(event.stored)

    def _add(self, stored: StoredObject) -> None:
        key = stored.group_resource, stored.key
        self._sizes[key] = surface.estimate_stored_size(stored.get_object())
        self._used += self._sizes[key]
        if module := _get_wasm_module_info(stored.get_object()):
            self._modules[key] = module

    async def commit(self, write: Write) -> None:
        """Raise ApiError 500, as kube32 does, if a write exceeds the object size limit or the store's capacity.

        Only strict client requests and objects that controllers create are checked. A write that needs no additional
        space always passes.
        """
        request = write.request
        obj = write.obj
        group_resource = request.resource_type.group_resource
        old_size = self._sizes.get((group_resource, request.key), 0)
        from_controller = not old_size and surface.is_from_controller(request)
        if not (request.strict or from_controller):
            return
        size = surface.estimate_stored_size(obj)
        modules = dict(self._modules.values())
        module = _get_wasm_module_info(obj)
        needed = size - old_size + (module[1] if module and module[0] not in modules else 0)
        if needed <= 0:
            return
        if error := surface.check_object_size(size):
            raise error
        used = self._used + sum(modules.values())
        if used + needed > surface.MAX_STORE_BYTES:
            usage = f"{used} of {surface.MAX_STORE_BYTES} bytes in use, {needed} more needed"
            details = {"name": request.name, "kind": request.resource_type.plural}
            raise ApiError(500, "InternalError", f"object store is full: {usage}", details)


def _get_wasm_module_info(obj: JsonObject) -> tuple[str, int] | None:
    """Return the digest and size of a pod's or workload's inline module, if it has one."""
    annotations = get_nested(obj, "spec.template.metadata.annotations") or get_annotations(obj)
    size = annotations.get(WASM_SIZE, "")[:10]
    return (annotations[WASM_SHA256], parse_clamped(size)) if WASM_SHA256 in annotations and size.isdecimal() else None
