"""Answer a strict client with objects as bare as kube32's, under a firmware that `has_bare_responses`.

Only responses change. The stored objects keep Kubernetes' defaults, on which the simulator's own readers rely.
"""

from collections.abc import Callable, Mapping
from typing import Any

import orjson
from aiohttp import web
from kube32_controllers.common.job import TRACKING_FINALIZER
from kube32_controllers.common.volume_protection import CLAIM_PROTECTION, iter_pod_claim_names

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    EVENTS,
    INGRESSES,
    JOBS,
    NODES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    SERVICE_ACCOUNTS,
    SERVICES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import get_annotations, get_name, omit_fields
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer.jsontext import try_loads_object
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.sim.annotations import EMPTIED_SPEC
from kube32_sim.apiserver.endpoints.formats import VersioningCodec
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.registry.deletion import build_success_status
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store
from kube32_sim.version import PROVIDER

type Shape = Callable[[JsonObject], JsonObject]

_NEW_EVENTS = ("events.k8s.io", "events")
_RETURNED_WHEN_DELETED = (CLAIMS, PODS, QUOTAS, SERVICE_ACCOUNTS, SERVICES)
"""The served resources for whose deletion Kubernetes returns the object even if it is gone."""


def _is_blank(value: Any) -> bool:
    return all(map(_is_blank, value.values())) if isinstance(value, dict) else not value


def _omit_blank_status(obj: JsonObject) -> JsonObject:
    return omit_fields(obj, ("status",)) if _is_blank(obj.get("status")) else obj


def _omit_extra_zeros(workload: JsonObject) -> JsonObject:
    """Leave out the counts that Kubernetes writes even at zero, and kube32 does not."""
    status = workload.get("status") or {}
    zeros = [name for name in ("collisionCount", "terminatingReplicas") if not status.get(name)]
    return workload | {"status": omit_fields(status, zeros)}


def _shape_pod_set(workload: JsonObject) -> JsonObject:
    return _omit_blank_status(_omit_extra_zeros(workload))


def _get_shown_spec(node: JsonObject) -> JsonObject:
    spec = dict(node.get("spec") or {})
    if spec.get("providerID", "").startswith(PROVIDER):
        del spec["providerID"]
    return spec


def _shape_node(node: JsonObject) -> JsonObject:
    """Leave out a Node's `spec` until that has had content. After an uncordon, kube32 sends an empty one."""
    shaped = node | {"spec": _get_shown_spec(node)}
    metadata = node["metadata"]
    if "annotations" in metadata and EMPTIED_SPEC in metadata["annotations"]:
        shaped["metadata"] = metadata = metadata | {"annotations": dict(metadata["annotations"])}
        del metadata["annotations"][EMPTIED_SPEC]
        if not metadata["annotations"]:
            del metadata["annotations"]
    elif not shaped["spec"]:
        del shaped["spec"]
    return shaped


def _derive_event_time(event: JsonObject) -> str:
    """Return when an Event without an `eventTime` first occurred. It can be in either API group."""
    first = event.get("firstTimestamp") or event.get("deprecatedFirstTimestamp")
    return format_rfc3339_micro(parse_time(first or event["metadata"]["creationTimestamp"]))


def _add_event_time(event: JsonObject) -> JsonObject:
    return event if event.get("eventTime") else event | {"eventTime": _derive_event_time(event)}


_SHAPES: Mapping[GroupResource, Shape] = {
    **dict.fromkeys((AUTOSCALERS, BUDGETS, DAEMONSETS, INGRESSES, JOBS, QUOTAS, SERVICES), _omit_blank_status),
    DEPLOYMENTS: _omit_extra_zeros,  # Only this kind is created with zeros.
    NODES: _shape_node,
    REPLICA_SETS: _shape_pod_set,
    STATEFUL_SETS: _shape_pod_set,
    _NEW_EVENTS: _add_event_time,
}
# The status of an idle CronJob is as blank as that of a new one, but kube32 writes it.
_SHAPES_OF_NEW_OBJECTS: Mapping[GroupResource, Shape] = {**_SHAPES, CRON_JOBS: _omit_blank_status}


class _ShapingCodec(VersioningCodec):
    """The codec of one request, so all its objects have one type."""

    def __init__(self, table: ResourceTable, resource_type: ResourceType, shape: Shape) -> None:
        super().__init__(table, omits_managed_fields=True, unless_applied=True)
        self.key = (self.key, shape)
        self._shape = shape
        self._changes_version = not self._is_storage_version(resource_type)

    def _convert(self, resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        if self._changes_version:
            return self._shape(super()._convert(resource_type, obj))
        return self._shape(self._hide_managed_fields(obj))


class BareResponses:
    """The steps that `StrictFilter` takes before and after a request's handler."""

    def __init__(self, table: ResourceTable, store: Store) -> None:
        self._table = table
        self._store = store

    def select_codec(self, context: RequestContext) -> VersioningCodec | None:
        """Return the codec for a request's objects, or None if the usual one will do.

        A patch applies to what the codec returns, so `HiddenFieldHook` must undo its changes.
        """
        info = context.info
        shapes = _SHAPES_OF_NEW_OBJECTS if info.verb == "create" else _SHAPES
        shape = shapes.get((info.group, info.plural))
        has_objects = info.subresource in ("", "status")
        return _ShapingCodec(self._table, context.resource_type, shape) if shape and has_objects else None

    def report_deletion(self, context: RequestContext, response: web.StreamResponse) -> None:
        """Replace the object in the response to a deletion with a Status, unless something holds the object."""
        resource_type = context.resource_type
        if resource_type.group_resource not in _RETURNED_WHEN_DELETED or not isinstance(response, web.Response):
            return
        obj = try_loads_object(response.body) if isinstance(response.body, bytes) else None
        if obj and obj.get("kind") == resource_type.kind and not self._is_held(resource_type.group_resource, obj):
            response.body = orjson.dumps(build_success_status(resource_type, context.info.name, obj) | {"code": 200})

    def _is_held(self, resource: GroupResource, obj: JsonObject) -> bool:
        """Return whether a deleted object stays. A finalizer that a controller will remove at once does not count."""
        metadata = obj["metadata"]
        finalizers = set(metadata.get("finalizers", ()))
        if resource == PODS and not is_finished(obj):
            finalizers.discard(TRACKING_FINALIZER)
        if resource == CLAIMS and not self._is_in_use(obj):
            finalizers.discard(CLAIM_PROTECTION)
        return bool(finalizers or metadata.get("deletionGracePeriodSeconds"))

    def _is_in_use(self, claim: JsonObject) -> bool:
        name = get_name(claim)
        text = name.encode()  # Decoding each pod of the namespace would make the deletion of many claims slow.
        neighbors = self._store.list(PODS, claim["metadata"]["namespace"])
        pods = [stored.get_object() for stored in neighbors if text in stored.raw]
        return any(pod["spec"].get("nodeName") and name in iter_pod_claim_names(pod) for pod in pods)


class HiddenFieldHook(KindHook):
    """Hook that maintains the stored fields that a strict client is not shown, and so does not send back."""

    resources = (EVENTS, NODES)
    sees_own_events = False

    def prepare(self, write: Write) -> None:
        old = write.old
        if old is None or not write.request.strict:
            return
        if write.request.resource_type.group_resource == NODES:
            if get_simulated_node_type(old):
                write.obj["spec"] = {"providerID": old["spec"]["providerID"]} | (write.obj.get("spec") or {})
        elif not old.get("eventTime") and write.obj.get("eventTime") == _derive_event_time(old):
            write.obj["eventTime"] = None

    async def commit(self, write: Write) -> None:
        """Mark a Node whose `spec` has lost its content. The mark is stored, so that a restart or a copy keeps it."""
        old, node = write.old, write.obj
        if old is None or write.request.resource_type.group_resource != NODES:
            return
        was_emptied = old.get("spec") != node.get("spec") and _get_shown_spec(old) and not _get_shown_spec(node)
        if was_emptied or EMPTIED_SPEC in get_annotations(old):
            node["metadata"]["annotations"] = {**get_annotations(node), EMPTIED_SPEC: "true"}
