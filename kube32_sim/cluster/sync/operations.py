"""What can be done with a cluster, as coroutines of its own event loop: `handle` offers them to everybody else.

References are kubectl's: `pod/web`, `deploy/web`, `blinkies.example.com/hall`, `pods` for all of them.  What the API
refuses is `kube32_sim.apimachinery.errors.ApiError`; what cannot be meant is ValueError.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

import orjson

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import FAULT, FAULT_SYNTAX
from kube32_sim.apis.sim.annotations import parse_fault as read_fault
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import EVENTS, NODES
from kube32_sim.client.manifests import Manifests, load_objects
from kube32_sim.client.references import (
    DEFAULT_NAMESPACE,
    Reference,
    find_type,
    parse_object_reference,
    parse_reference,
)
from kube32_sim.cluster.sync.matching import find_differences, format_differences
from kube32_sim.cluster.sync.wait import (
    ConditionWaiter,
    RunningCluster,
    event_time,
    format_event,
    format_section,
    poll_real_time,
)

Objects = list[JsonObject]
FIELD_MANAGER = "kube32-test"
"""The field manager of what is written here."""

log = logging.getLogger("kube32_sim")


class ClusterOperations:
    def __init__(self, cluster: RunningCluster) -> None:
        self.cluster = cluster

    @property
    def _client(self) -> LocalClient:
        return self.cluster.client.with_identity(FIELD_MANAGER)

    async def _wait_until_idle(self) -> None:
        await self.cluster.clock.wait_until_idle()

    def _parse_reference(self, reference: str, namespace: str) -> Reference:
        return parse_object_reference(self.cluster.registry.table, reference, namespace)

    # time

    async def settle(self) -> None:
        """Run until nothing more is due now."""
        await self.cluster.settle()

    async def advance(self, duration: str | float | timedelta) -> None:
        """Move a virtual clock on: `"330s"`, a number of seconds, or a timedelta.  Everything due by then has run."""
        await self.cluster.advance(duration)

    # objects

    async def get(self, reference: str, namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """An object.  ApiError 404: there is none."""
        found = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        return await self._client.get(found.resource, found.namespace, found.name)

    async def list(
        self, kind: str, namespace: str | None = DEFAULT_NAMESPACE, *, labels: str = "", fields: str = ""
    ) -> Objects:
        """Objects of a type, `pods` or `blinkies.example.com`.

        namespace: None for all.  labels, fields: selectors such as `app=web` and `spec.nodeName=esp32-0`.
        """
        resource_type = find_type(self.cluster.registry.table, kind)
        place = namespace or "" if resource_type.namespaced else ""
        resource = Reference(resource_type, place, "").resource
        await self._wait_until_idle()
        found = await self._client.list(resource, place, label_selector=labels, field_selector=fields)
        return found.items

    async def create(self, obj: Mapping[str, Any], namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """As `kubectl create`: an unknown field is refused, and so is a name that is taken.  Answers what is stored."""
        (one,) = load_objects(obj)
        resource_type, place = self._resource_type(one), self._namespace_for(one, namespace)
        if resource_type.schema:
            bodies.decode_body(orjson.dumps(one), "application/json", resource_type, field_validation.STRICT)
        await self._wait_until_idle()
        resource = Reference(resource_type, place, "").resource
        return await self._client.create(resource, place if resource_type.namespaced else "", one)

    async def apply(self, manifests: Manifests, namespace: str = DEFAULT_NAMESPACE) -> Objects:
        """As `kubectl apply --server-side --force-conflicts`, in order; answers what is stored.

        manifests: an object, YAML or JSON as text, the path of a file or of a directory, or several of these.
        namespace: of objects that do not say theirs.
        """
        return [await self._apply(obj, namespace) for obj in tuple(load_objects(manifests))]

    async def _apply(self, obj: JsonObject, namespace: str) -> JsonObject:
        resource_type, name = self._resource_type(obj), (obj.get("metadata") or {}).get("name")
        if not isinstance(name, str):
            raise ValueError(f"{resource_type.kind}: metadata.name is missing; create makes names of generateName")
        place = self._namespace_for(obj, namespace) if resource_type.namespaced else ""
        request = WriteRequest(resource_type, place, name, manager=FIELD_MANAGER)
        await self._wait_until_idle()
        configuration = ApplyConfiguration(orjson.dumps(obj), resource_type, field_validation.STRICT)
        result = await self.cluster.registry.apply(request, configuration, force=True)
        for text in result.warnings:
            log.warning("%s/%s: %s", resource_type.singular, name, text)
        return await self._client.get(Reference(resource_type, place, name).resource, place, name)

    def _resource_type(self, obj: Mapping[str, Any]) -> ResourceType:
        group, _, version = obj["apiVersion"].rpartition("/")
        resource_type = self.cluster.registry.table.by_kind(group, version, obj["kind"])
        if resource_type is None:
            raise ValueError(
                f"no type {obj['kind']} of {obj['apiVersion']} in this cluster; apply its definition first"
            )
        return resource_type

    @staticmethod
    def _namespace_for(obj: Mapping[str, Any], namespace: str) -> str:
        return (obj.get("metadata") or {}).get("namespace") or namespace

    async def patch(
        self, reference: str, patch: Mapping[str, Any], namespace: str = DEFAULT_NAMESPACE, *, subresource: str = ""
    ) -> JsonObject:
        """A merge patch; subresource: `status`, `scale`."""
        found = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        resource, place = found.resource, found.namespace
        return await self._client.patch(resource, place, found.name, dict(patch), subresource=subresource)

    async def delete(
        self, reference: str, namespace: str = DEFAULT_NAMESPACE, *, grace_period: int | None = None
    ) -> None:
        """Ask for it; `wait_for(reference, "delete")` waits until it has gone.  grace_period: seconds; 0: at once."""
        found = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        options = {} if grace_period is None else {"gracePeriodSeconds": grace_period}
        await self._client.delete(found.resource, found.namespace, found.name, options=options)

    async def events(self, reference: str = "", namespace: str | None = DEFAULT_NAMESPACE) -> Objects:
        """Events, the oldest first: about one object, about all of a type, or (\"\") all of the namespace's."""
        found = parse_reference(self.cluster.registry.table, reference, namespace or "") if reference else None
        await self._wait_until_idle()
        place = "" if found is not None and not found.resource_type.namespaced else namespace or ""
        return await self._events(place, found)

    async def _events(self, namespace: str, about: Reference | None) -> Objects:
        selector = f"involvedObject.kind={about.resource_type.kind}" if about is not None else ""
        if about is not None and about.name:
            selector += f",involvedObject.name={about.name}"
        found = await self._client.list(EVENTS, namespace, field_selector=selector)
        return sorted(found.items, key=event_time)

    # boards

    async def fault(self, node: str, fault: str = "stopped") -> None:
        """Break a board: `stopped` (no power), `partitioned` (it runs on, and nobody reaches it), `brownout` (it resets
        again and again), `slow` (it is late); `slow:2s` and `brownout:30s` say by how much, and how often.
        """
        if read_fault(fault) is None:
            raise ValueError(f"there is no fault {fault!r}; there are: {FAULT_SYNTAX}")
        await self._set_fault(node, fault)

    async def heal(self, node: str) -> None:
        """End the fault of a board."""
        await self._set_fault(node, None)

    async def _set_fault(self, node: str, fault: str | None) -> None:
        await self._wait_until_idle()
        await self._client.patch(NODES, "", node.removeprefix("node/"), {"metadata": {"annotations": {FAULT: fault}}})

    # what is expected

    async def wait_for(
        self,
        reference: str,
        condition: str | Callable[[JsonObject], object],
        namespace: str = DEFAULT_NAMESPACE,
        *,
        timeout: str | float | timedelta | None = None,
        labels: str = "",
    ) -> Objects:
        """Wait as `kubectl wait --for` does; answers the objects that it waited for.

        reference: `deployment/web`, or a type alone (with labels, a selector): then at least one, and all of them.
        condition: `condition=Available`, `condition=Ready=False`, `jsonpath={.status.phase}=Running`, `delete`,
        `create`, or a function of the object.  timeout: by the cluster's clock; 10m where that is virtual, 30s where it
        is real.  A virtual clock is moved on meanwhile, no further than necessary: at full speed, or at 20 times that
        of real time while a program outside watches anything, so that it can keep up.
        TimeoutError tells what was seen last, and why.
        """
        await self._wait_until_idle()
        found = parse_reference(self.cluster.registry.table, reference, namespace)
        return await ConditionWaiter(self.cluster, found, condition, labels).wait(timeout)

    async def wait_for_watch(self, kind: str, timeout: float = 10.0) -> None:
        """Wait, in real time, until a program outside watches a type: an operator that has just been started.

        timeout: seconds.  TimeoutError: nobody does.
        """
        group_resource = find_type(self.cluster.registry.table, kind).group_resource
        if not await poll_real_time(lambda: self.cluster.watchers(group_resource), timeout):
            raise TimeoutError(f"nobody outside watches {kind} after {timeout:g} s")

    async def assert_object(self, reference: str, expected: Any, namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """That an object holds what is expected (`kube32_sim.cluster.sync.matching` has the rules); answers the object.

        AssertionError tells where it differs, and the latest events about it.
        """
        found = self._parse_reference(reference, namespace)
        try:
            obj = await self.get(reference, namespace)
        except ApiError as error:
            if error.code != 404:
                raise
            raise AssertionError(f"{found.text} is not there; it should be {expected!r}") from None
        differs = [*find_differences(expected, obj)]
        if differs:
            lines = [f"{found.text} is not as expected", *(f"  {line}" for line in format_differences(differs))]
            events = await self._events(found.namespace, found)
            raise AssertionError(
                "\n".join([*lines, *format_section("events", [format_event(one) for one in events], last=True)])
            )
        return obj
