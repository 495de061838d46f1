"""Store the Events of the simulator's own controllers and kubelets, which are most of the writes that start a pod.

These Events are valid by construction and differ only in their values, so they are neither decoded nor validated, and
share their managedFields. The stored object is the same as after a regular create or patch.
"""

from itertools import compress
from operator import attrgetter

import orjson

from kube32_sim.apimachinery.group_resources import EVENTS, QUOTAS
from kube32_sim.apimachinery.managedfields.fieldset import build_field_element
from kube32_sim.apimachinery.meta import get_managed_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import CREATE, UPDATE
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry

MAX_MESSAGE_LENGTH = 1024  # A longer message might exceed a size limit.
_sees_own_events = attrgetter("sees_own_events")


class OwnEventWriter:
    """Creates and repeats the core/v1 Events that `client.runtime.recorder` has built."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._time = ""
        self._managed_fields: dict[tuple[str, ...], list[JsonObject]] = {}  # at `_time`, by manager and set fields

    async def create(self, request: WriteRequest, event: JsonObject) -> None:
        """Store an Event that has no apiVersion or kind, or raise ApiError like `Registry.create`."""
        registry = self._registry
        store = registry.store
        await store.wait_until_writable()
        plan = registry.planner.get_plan(request.resource_type, CREATE)
        has_hooks = plan.hooks and any(map(_sees_own_events, plan.hooks))
        needs_admission = plan.may_suspend or has_hooks or store.count_in_namespace(QUOTAS, request.namespace)
        is_new = not store.is_optimistic and store.get(EVENTS, request.key) is None
        if needs_admission or not is_new or len(event.get("message", "")) > MAX_MESSAGE_LENGTH:
            await registry.create(request, event)
            return
        context = registry.build_write_context(request)
        plan.plugins.mutate(event, None, context)  # This rejects a terminating namespace.
        self._set_managed_fields(request, event, context.now)
        event["metadata"]["uid"] = registry.ids.generate_uid()
        event["metadata"]["creationTimestamp"] = context.now
        change = await store.create(EVENTS, request.key, event)
        if registry.rules.limits_own_events:
            await registry.run_post_write_hook(change.stored)

    async def repeat(self, request: WriteRequest, fields: JsonObject) -> None:
        """Set the fields that count an Event's occurrences at `request.time`, or raise ApiError like a patch."""
        registry = self._registry
        store = registry.store
        await store.wait_until_writable()
        plan = registry.planner.get_plan(request.resource_type, UPDATE)
        has_hooks = plan.hooks and any(map(_sees_own_events, plan.hooks))
        stored = None if store.is_optimistic or plan.may_suspend or has_hooks else store.get(EVENTS, request.key)
        event = None if stored is None else stored.copy()
        if event is None or not _keeps_ownership(event, request.manager, fields):
            await registry.patch(request, lambda current: orjson.loads(orjson.dumps(current | fields)))
            return
        event["metadata"]["managedFields"][0]["time"] = request.time
        await store.update(EVENTS, request.key, lambda _: event | fields, force=True)

    def _set_managed_fields(self, request: WriteRequest, event: JsonObject, now: str) -> None:
        if now != self._time:
            self._time = now
            self._managed_fields.clear()
        key = (request.manager, *compress(event, event.values()), *event["source"])
        if key in self._managed_fields:
            event["metadata"]["managedFields"] = self._managed_fields[key]
        else:
            self._registry.fields.create(self._registry.build_manager_info(request), event)
            self._managed_fields[key] = event["metadata"]["managedFields"]


def _keeps_ownership(event: JsonObject, manager: str, fields: JsonObject) -> bool:
    """Return whether setting `fields` changes an Event, and nothing in its managedFields but the time."""
    entries = get_managed_fields(event) or []
    if len(entries) != 1 or (entries[0]["manager"], entries[0]["apiVersion"]) != (manager, "v1"):
        return False
    owned = entries[0]["fieldsV1"]
    return all(build_field_element(name) in owned for name in fields) and not fields.items() <= event.items()
