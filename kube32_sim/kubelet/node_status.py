"""A board's Node and Lease: registering, renewing, reporting, and noticing what others do to them."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.errors import ApiError, already_exists
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, parse_time, rfc3339, rfc3339_micro
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.sim import annotations as steering
from kube32_sim.apis.sim.annotations import FAULT, NO_FAULT, NodeFault, validate_sim_annotations
from kube32_sim.client import LEASES, NODES, Client, HeartbeatClient, WatchEvent
from kube32_sim.client.runtime.controller import Emit, object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.node_object import (
    CONDITIONS,
    LEASE_NAMESPACE,
    boot_id,
    build_lease,
    build_node,
    build_node_status,
    heartbeat_patch,
    label_changes,
    last_report_time,
    lease_spec,
    stale_resources_patch,
)
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.retry import list_and_watch
from kube32_sim.storage.interface import HeartbeatWriter
from kube32_sim.storage.objects import Heartbeat

COMPONENT = "kubelet"
EPOCH = "1970-01-01T00:00:00Z"

log = logging.getLogger(__name__)


class NodeStatusManager:
    """node: as last seen, None while there is none.  changed: called when the report should be looked at again."""

    def __init__(
        self,
        client: Client,
        clock: Clock,
        recorder: EventRecorder,
        name: str,
        node_type: NodeType,
        changed: Callable[[], None],
        lease_seconds: int,
    ) -> None:
        self.name = name
        self.profile = node_type
        self.node: JsonObject | None = None
        self.reported: Amounts | None = None
        """What the Node says is free; None where that is not known, or everything is to be reported anew."""
        self._client = client
        self._heartbeats = client if isinstance(client, HeartbeatClient) else None
        self._clock = clock
        self._recorder = recorder
        self._on_change = changed
        self._lease_seconds = lease_seconds
        self._last_revision = 0
        """The revision of the last event."""
        self._lease: JsonObject | None = None
        """As last written; ours alone, as `node` is."""
        self.fault = NO_FAULT
        """What is wrong with the board, by its Node's annotation."""
        self.booting = False
        """It has been reset, and says nothing until it has booted."""
        self._boot_id = ""
        """Of the last reset, until it is reported."""
        self._node_heartbeat: HeartbeatWriter | None = None
        self._lease_heartbeat: HeartbeatWriter | None = None
        self._warnings: list[str] = []
        """What is wrong with the Node's annotations, as far as it has been told."""

    async def register(self, free: Amounts) -> None:
        """Make the Node, or take over the one that is there; then the first lease.

        One that has a fault is as it was before the agent was started anew: cut off, or switched off.
        """
        now = self._clock.now()
        try:
            if not self.profile.fully_specified:
                raise already_exists("", "nodes", self.name)
            node = await self._client.create(NODES, "", build_node(self.name, self.profile, free, now))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            node = await self._client.get(NODES, "", self.name)
            if get_node_fault(node).silent:  # nothing of what it would say arrives
                self._set_lease(None)
                self._set_node(node)
                return
            node = await self._adopt_node(node, free, now)
        self.reported = free
        self._set_lease(None)
        self._set_node(node)
        await self.renew()
        about = object_reference("v1", "Node", node)
        self._recorder.record(Emit(about, "Normal", "Starting", "Starting kubelet.", COMPONENT))
        self._warnings = []
        self._warn_invalid_annotations(node)

    async def resume(self, free: Amounts) -> tuple[float, float] | None:
        """Go on as the board that was here a moment ago; answers when that reported last, and when it renewed.

        0.0 for a report that says something else than there is to say now.  None where there is no Lease: then it is to
        register.  A Node that has gone meanwhile stays away.
        """
        try:
            node = await self._client.get(NODES, "", self.name)
        except ApiError as error:
            if error.code != 404:
                raise
            self._set_node(None)
            return 0.0, 0.0
        self._warnings = validate_sim_annotations("Node", node["metadata"])
        self.fault = get_node_fault(node)
        told = last_report_time(node, free)
        self.reported = free if told else None
        self._set_node(node)
        if self.fault.kind:
            return parse_time(told or EPOCH), 0.0
        try:
            lease = await self._client.get(LEASES, LEASE_NAMESPACE, self.name)
            renewed = parse_time(lease["spec"]["renewTime"])
        except (ApiError, KeyError, TypeError, ValueError):
            return None
        self._set_lease(lease)
        return parse_time(told or EPOCH), renewed

    async def _adopt_node(self, node: JsonObject, free: Amounts, now: float) -> JsonObject:
        """It may have been another kind of board before."""
        labels = label_changes(node, self.name, self.profile) if self.profile.fully_specified else {}
        if labels:
            node = await self._client.patch(NODES, "", self.name, {"metadata": {"labels": labels}})
        status = {"status": self._full_status(free, node, now)}
        return await self._client.patch(NODES, "", self.name, status, subresource="status", kind="strategic")

    def _full_status(self, free: Amounts, node: JsonObject, now: float) -> JsonObject:
        """A Node that came with a snapshot keeps what it says of itself."""
        boot = {"bootID": self._boot_id} if self._boot_id else {}
        if self.profile.fully_specified:
            status, gone = (
                build_node_status(self.name, self.profile, free, node, now),
                stale_resources_patch(node, self.profile),
            )
            status["nodeInfo"] |= boot
            return status | {field: status[field] | names for field, names in gone.items()}
        return heartbeat_patch(free, node, now) | ({"nodeInfo": boot} if boot else {})

    def renew_nowait(self) -> bool:
        """Renew the lease through `HeartbeatClient`. Return False if a normal write is needed."""
        if self.node is None or self.silent:
            return True
        if self.fault.kind == "slow":
            return False
        writer = self._lease_heartbeat
        return writer is not None and writer.beat(rfc3339_micro(self._clock.now()))

    def report_nowait(self) -> bool:
        """Report that everything is as it was, without waiting, if the client can."""
        writer = self._node_heartbeat
        if writer is None or self.silent or self.fault.kind == "slow" or self.reported is None:
            return False
        return writer.beat(rfc3339(self._clock.now()))

    @property
    def silent(self) -> bool:
        """Whether nothing that it would say arrives."""
        return self.booting or self.fault.silent

    async def simulate_latency(self) -> None:
        """What everything takes longer on a slow board."""
        if self.fault.kind == "slow":
            await self._clock.sleep(self.fault.seconds)

    async def on_boot(self) -> None:
        """It has booted after a reset: report everything anew, under a boot ID of its own."""
        self.booting, self.reported = False, None
        self._boot_id = boot_id(self.name, self._clock.now())
        await self.renew()

    async def renew(self) -> None:
        """One renewal of the lease; one that somebody removed or changed is made anew or read again."""
        await self.simulate_latency()
        if self.node is None or self.silent:
            return
        if self._lease is not None:
            with suppress(ApiError):  # it was removed or changed by somebody: below
                if self._lease_heartbeat is not None:
                    self._lease["metadata"]["resourceVersion"] = str(self._lease_heartbeat.revision)
                await self._update_lease(self._lease)
                return
        try:
            lease = build_lease(self.node, self._lease_seconds, self._clock.now())
            self._set_lease(await self._client.create(LEASES, LEASE_NAMESPACE, lease))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            there = await self._client.get(LEASES, LEASE_NAMESPACE, self.name)
            await self._update_lease({**there, "metadata": {**there["metadata"], **_owner_references(lease)}})

    async def _update_lease(self, lease: JsonObject) -> None:
        self._set_lease(None)
        spec = {**lease.get("spec", {}), **lease_spec(self.name, self._lease_seconds, self._clock.now())}
        self._set_lease(await self._client.update(LEASES, LEASE_NAMESPACE, {**lease, "spec": spec}))

    def _set_lease(self, lease: JsonObject | None) -> None:
        """The Lease as it is now, and what writes its next renewals."""
        self._lease, self._lease_heartbeat = lease, None
        if lease is not None and self._heartbeats:
            heartbeat = Heartbeat("renewTime", lease["spec"]["renewTime"])
            version = lease["metadata"]["resourceVersion"]
            self._lease_heartbeat = self._heartbeats.heartbeat_writer(
                LEASES, LEASE_NAMESPACE, self.name, version, heartbeat
            )

    async def report(self, free: Amounts) -> None:
        """Write what is free, and that the board is well; everything else too where the Node may not know it."""
        await self.simulate_latency()
        if self.node is None or self.silent:
            return
        now = self._clock.now()
        status = (
            self._full_status(free, self.node, now) if self.reported is None else heartbeat_patch(free, self.node, now)
        )
        try:
            node = await self._client.patch(
                NODES, "", self.name, {"status": status}, subresource="status", kind="strategic"
            )
        except ApiError as error:
            if error.code != 404:
                raise
            log.info("node %s is gone", self.name)
            self._set_node(None)
        else:
            self.reported = free
            self._observe(node)
            self._record_reboot(node)

    def _record_reboot(self, node: JsonObject) -> None:
        """That it was reset, once the Node says so."""
        boot, self._boot_id = self._boot_id, ""
        if boot:
            about = object_reference("v1", "Node", node)
            self._recorder.record(Emit(about, "Normal", "Starting", "Starting kubelet.", COMPONENT))
            reason = f"Node {self.name} has been rebooted, boot id: {boot}"
            self._recorder.record(Emit(about, "Warning", "Rebooted", reason, COMPONENT))

    async def watch(self, register: Callable[[], Any]) -> None:
        """Follow the Node for ever.  A server that does not know it was started anew: `register` again."""

        async def listed(nodes: list[JsonObject]) -> None:
            if nodes:
                self._observe(nodes[0])
            else:
                await register()

        mine = f"metadata.name={self.name}"
        await list_and_watch(self._client, self._clock, NODES, mine, listed, self._on_event, heartbeats=False)

    def _on_event(self, event: WatchEvent) -> None:
        """A Node that was deleted stays away, as with a real kubelet, until somebody makes it again."""
        before, self._last_revision = self._last_revision, _revision(event.object)
        if event.type == "DELETED":
            self._set_node(None)
        else:
            self._observe(event.object, undone=self._last_revision < before)

    def _observe(self, node: JsonObject, *, undone: bool = False) -> None:
        """undone: it is again what it was before something that could not be kept."""
        known = self.node is not None and self.node["metadata"]["uid"] == node["metadata"]["uid"]
        if known and not undone and _revision(node) < _revision(self.node):
            return  # an answer that the watch has overtaken
        fault = self.fault
        self._set_node(node)
        if not known:
            self._set_lease(None)
            self._warnings = []
        self._warn_invalid_annotations(node)
        if not known or undone or not is_ready(node) or fault != self.fault:
            self.reported = None
            self._on_change()

    def _set_node(self, node: JsonObject | None) -> None:
        """The Node as it is now, and what follows from it."""
        self.node = node
        self.fault = get_node_fault(node) if node is not None else NO_FAULT
        self._node_heartbeat = None
        text = last_report_time(node, self.reported) if node is not None and self.reported is not None else ""
        if node is not None and text and self._heartbeats:
            heartbeat = Heartbeat("lastHeartbeatTime", text, len(CONDITIONS))
            version = node["metadata"]["resourceVersion"]
            self._node_heartbeat = self._heartbeats.heartbeat_writer(NODES, "", self.name, version, heartbeat)

    def _warn_invalid_annotations(self, node: JsonObject) -> None:
        """Tell what is newly wrong with the annotations; a board that is not heard cannot."""
        if self.silent:
            return
        found = validate_sim_annotations("Node", node["metadata"])
        for problem in found:
            if problem not in self._warnings:
                about = object_reference("v1", "Node", node)
                self._recorder.record(Emit(about, "Warning", "InvalidAnnotation", problem, COMPONENT))
        self._warnings = found


def get_node_fault(node: JsonObject) -> NodeFault:
    text = (node["metadata"].get("annotations") or {}).get(FAULT, "")
    return (steering.parse_fault(text) if text else None) or NO_FAULT


def _revision(node: JsonObject | None) -> int:
    return int(node["metadata"]["resourceVersion"]) if node is not None else 0


def is_ready(node: JsonObject) -> bool:
    conditions = (node.get("status") or {}).get("conditions") or ()
    return any(condition.get("type") == "Ready" and condition.get("status") == "True" for condition in conditions)


def _owner_references(lease: JsonObject) -> JsonObject:
    """The owner may have been an earlier Node of the same name."""
    return {"ownerReferences": lease["metadata"]["ownerReferences"]}
