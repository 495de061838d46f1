"""Register a Node, renew its Lease, report its status and watch it for changes."""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.errors import ApiError, already_exists
from kube32_sim.apimachinery.meta import get_annotations, get_labels, strip_managed_fields
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, has_simulated_kubelet, is_node_ready
from kube32_sim.apis.sim.annotations import NO_FAULT, NodeFault, get_node_fault, validate_sim_annotations
from kube32_sim.client import LEASES, NODES, Client, HeartbeatClient, WatchEvent, find_object
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.node.objects import EPOCH, NodeBuilder, build_lease, build_lease_spec, derive_boot_id
from kube32_sim.kubelet.retry import list_and_watch
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.kubelet.state.node import NodeState, PowerState
from kube32_sim.storage.interface import HeartbeatWriter
from kube32_sim.storage.objects import Heartbeat
from kube32_sim.storage.skipped_writes import SkippedWrites

COMPONENT = "kubelet"

log = logging.getLogger(__name__)


class LastHeartbeats(NamedTuple):
    """The Unix times of a node's last status report and Lease renewal, each 0.0 if it is outdated or unknown."""

    reported: float
    renewed: float


class NodeStatusManager:
    """Reads and writes one Node and its Lease. `heartbeats` decides when.

    It calls `on_change` when a new status report is needed, or the Node has new instructions for the kubelet. It
    calls `on_relabel` when the Node's labels change.
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        recorder: EventRecorder,
        name: str,
        builder: NodeBuilder,
        state: NodeState,
        power: PowerState,
        on_change: Callable[[], None],
        on_relabel: Callable[[], None],
        lease_seconds: int,
        ttl: int | None,
    ) -> None:
        self.name = name
        self.state = state
        self._builder = builder
        self._power = power
        self._client = client
        self._heartbeats = client if isinstance(client, HeartbeatClient) else None
        self._clock = clock
        self._recorder = recorder
        self._on_change = on_change
        self._on_relabel = on_relabel
        self._lease_seconds = lease_seconds
        self._ttl = ttl
        self._node_heartbeat: HeartbeatWriter | None = None
        self._lease_heartbeat: HeartbeatWriter | None = None

    @property
    def node(self) -> JsonObject | None:
        """The latest known revision of the Node, or None if it is deleted or not registered yet."""
        return self.state.node

    @property
    def fault(self) -> NodeFault:
        """The fault in the Node's annotation, or `stopped` if another client has registered the node's name."""
        return self.state.fault

    @property
    def reports_times(self) -> bool:
        """Whether the Node's conditions have timestamps."""
        return self._builder.reports_times

    async def register(self, free: FreeResources, *, may_create: bool) -> None:
        """Create the Node or adopt an existing one, and then renew its Lease.

        An existing Node and its Lease are left unchanged if the Node has an injected fault that prevents writes.
        """
        now = self._clock.now()
        try:
            if not (may_create and self._builder.node_type.is_fully_specified):
                raise already_exists("", "nodes", self.name)
            node = await self._client.create(NODES, "", self._builder.build_node(self.name, free, now, self._ttl))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            node = await self._client.get(NODES, "", self.name)
            if get_node_fault(node).silences_node:  # The fault prevents the kubelet from writing.
                self.state.is_adoption_pending = True
                self._set_lease(None)
                self._set_node(node)
                return
            node = await self._adopt_node(node, free, now)
        self.state.reported = free
        self._set_lease(None)
        self._set_node(node)
        await self.wait_for_latency()
        await self.renew()
        self.record("Normal", "Starting", "Starting kubelet.")
        self.state.warnings = []
        self._warn_invalid_annotations(node)

    async def resume(self, free: FreeResources) -> LastHeartbeats | None:
        """Adopt the existing Node and Lease without writing. A deleted Node is not recreated.

        Return None if the Lease cannot be read, in which case the caller must register the node.
        """
        node = await find_object(self._client, NODES, "", self.name)
        if node is None:
            self._set_node(None)
            return LastHeartbeats(reported=0.0, renewed=0.0)
        self.state.warnings = validate_sim_annotations("Node", node["metadata"])
        self.state.fault = get_node_fault(node)
        reported_at = self._builder.get_last_report_time(node, free)
        self.state.reported = free if reported_at else None
        self._set_node(node)
        if self.fault.kind:
            return LastHeartbeats(reported=parse_time(reported_at or EPOCH), renewed=0.0)
        try:
            lease = await self._client.get(LEASES, LEASE_NAMESPACE, self.name)
            renewed = parse_time(lease["spec"]["renewTime"])
        except ApiError, KeyError, TypeError, ValueError:
            return None
        self._set_lease(lease)
        if reported_at and not self.reports_times:  # Only the Lease tells when this kubelet was last heard.
            return LastHeartbeats(reported=renewed, renewed=renewed)
        return LastHeartbeats(reported=parse_time(reported_at or EPOCH), renewed=renewed)

    async def _adopt_node(self, node: JsonObject, free: FreeResources, now: float) -> JsonObject:
        """Update the labels and status of an existing Node, which may have had another node type."""
        node = await self._write_identity(node)
        return await self._write_status(self._build_full_status(free, node, now), free)

    async def _write_status(self, status: JsonObject, free: FreeResources) -> JsonObject:
        """Patch the Node's status, and the annotations that belong to a report, and return the Node."""
        patch = {"status": status}
        if annotations := self._builder.build_usage_annotations(free):
            patch["metadata"] = {"annotations": annotations}
        return await self._send_patch(patch)

    async def _send_patch(self, patch: JsonObject) -> JsonObject:
        """Send a strategic merge patch of the Node's status and annotations, and return the Node."""
        node = await self._client.patch(NODES, "", self.name, patch, subresource="status", kind="strategic")
        stored = get_annotations(node)
        sent = get_annotations(patch) if "metadata" in patch else {}
        if any(stored.get(key) != value for key, value in sent.items()):  # kube32 0.2 ignores them in such a patch.
            node = await self._client.patch(NODES, "", self.name, {"metadata": {"annotations": sent}})
        return node

    async def _write_identity(self, node: JsonObject) -> JsonObject:
        """Give a Node the labels and annotations of this kubelet's type, and return it."""
        if patch := self._builder.build_identity_patch(node):
            node = await self._client.patch(NODES, "", self.name, patch)
        self.state.is_adoption_pending = False
        return node

    def _build_full_status(self, free: FreeResources, node: JsonObject, now: float) -> JsonObject:
        """Build a complete status patch, with the ID of a boot that has not been reported yet."""
        status = self._builder.build_full_status_patch(node, free, now)
        if self.state.boot_id and self._builder.reports_boot_id:
            status["nodeInfo"] = status.get("nodeInfo", {}) | {"bootID": self.state.boot_id}
        return status

    @property
    def can_renew_nowait(self) -> bool:
        return self.fault.kind != "slow" and self._lease_heartbeat is not None and self._lease_heartbeat.can_beat()

    def renew_nowait(self, time: float) -> bool:
        """Try to renew the Lease of a node that is not silent. Return False if `renew` must be used instead."""
        writer = self._lease_heartbeat
        if writer is None or self.fault.kind == "slow":
            return False
        return writer.beat(format_rfc3339_micro(time))

    @property
    def can_report_nowait(self) -> bool:
        writer = self._node_heartbeat
        return (
            self.fault.kind != "slow" and self.state.reported is not None and writer is not None and writer.can_beat()
        )

    def report_nowait(self, time: float) -> bool:
        """Try to refresh the heartbeat times of a node that is not silent. Return False if `report` must be used."""
        writer = self._node_heartbeat
        if writer is None or self.fault.kind == "slow" or self.state.reported is None:
            return False
        if not writer.beat(format_rfc3339(time)):
            return False
        self.state.heartbeat_revision = writer.revision
        return True

    def note_skipped_heartbeats(self, resource: GroupResource, first: float, period: float, *, before: float) -> None:
        """Count the heartbeats that were due from the Unix time `first`, and that the one at `before` replaces."""
        number = round((before - first) / period)
        if number > 0 and self._heartbeats and not self.is_silent:
            self._heartbeats.note_skipped_writes(SkippedWrites(resource, first, period, number))

    @property
    def is_silent(self) -> bool:
        """Whether the kubelet sends no heartbeats, because the Node is deleted or writes are blocked."""
        return self.node is None or self.is_write_blocked

    @property
    def is_write_blocked(self) -> bool:
        """Whether a boot or a fault prevents the kubelet from writing to the API server."""
        return self._power.is_booting or self.fault.silences_node

    @property
    def latency(self) -> float:
        """The seconds by which the `slow` fault delays a request."""
        return self.fault.seconds if self.fault.kind == "slow" else 0.0

    async def wait_for_latency(self) -> None:
        """Delay a request as the `slow` fault does. Without that fault, return without yielding to other tasks."""
        if self.latency:
            await self._clock.sleep(self.latency)

    def on_boot(self) -> None:
        """Finish a reboot: generate a boot ID, and force a full status report."""
        self.state.reported = None
        self.state.boot_id = derive_boot_id(self.name, self._clock.now())

    async def renew(self) -> None:
        """Renew the Lease, recreating or refetching it if another client deleted or changed it.

        Nothing is written if the Node is deleted, or if a boot or fault prevents writes.
        """
        if self.state.lease is not None and not self.is_silent:
            metadata = dict(self.state.lease["metadata"])
            if self._lease_heartbeat is not None:
                metadata["resourceVersion"] = str(self._lease_heartbeat.revision)
            with suppress(ApiError):  # A deleted or changed Lease is handled below.
                await self._update_lease({**self.state.lease, "metadata": metadata})
                return
        if self.node is None or self.is_write_blocked:  # That can also have changed during the request above.
            return
        try:
            lease = build_lease(self.node, self._lease_seconds, self._clock.now())
            self._set_lease(await self._client.create(LEASES, LEASE_NAMESPACE, lease))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            existing = await self._client.get(LEASES, LEASE_NAMESPACE, self.name)
            # The Lease may still be owned by a deleted Node of the same name, and would be garbage collected with it.
            owners = lease["metadata"]["ownerReferences"]
            await self._update_lease({**existing, "metadata": {**existing["metadata"], "ownerReferences": owners}})

    async def _update_lease(self, lease: JsonObject) -> None:
        self._set_lease(None)
        spec = {**lease.get("spec", {}), **build_lease_spec(self.name, self._lease_seconds, self._clock.now())}
        self._set_lease(await self._client.update(LEASES, LEASE_NAMESPACE, {**lease, "spec": spec}))

    def _set_lease(self, lease: JsonObject | None) -> None:
        """Cache the Lease and prepare its heartbeat writer."""
        self.state.lease = lease and strip_managed_fields(lease)
        self._lease_heartbeat = None
        if lease is not None and self._heartbeats:
            heartbeat = Heartbeat("renewTime", lease["spec"]["renewTime"])
            version = lease["metadata"]["resourceVersion"]
            self._lease_heartbeat = self._heartbeats.heartbeat_writer(
                LEASES, LEASE_NAMESPACE, self.name, version, heartbeat
            )

    async def report(self, free: FreeResources) -> None:
        """Write the Node's conditions and its allocatable resources, which are given in `free`.

        The full status is written if the stored one may be outdated. Nothing is written if the Node is deleted, or if a
        boot or fault prevents writes.
        """
        if self.state.is_adoption_pending and self.node is not None and not self.is_write_blocked:
            await self._write_identity(self.node)
        if self.node is None or self.is_write_blocked:
            return
        now = self._clock.now()
        status = (
            self._build_full_status(free, self.node, now)
            if self.state.reported is None
            else self._builder.build_heartbeat_patch(free, self.node, now)
        )
        changes = self.state.capacity_changes
        status["allocatable"] |= changes
        try:
            node = await self._write_status(status, free)
        except ApiError as error:
            if error.code != 404:
                raise
            self._set_node(None)
        else:
            # Mark the amounts as reported only if the Node's capacity did not change during the request. If it did,
            # `_observe` has replaced `capacity_changes` with a new dict, and another report must follow.
            if changes is self.state.capacity_changes:
                self.state.reported = free
                self.state.capacity_changes = {}
            self._observe(node)
            self._record_reboot()

    async def patch(self, patch: JsonObject) -> None:
        """Send a strategic merge patch of the Node's status and metadata to the API server, and cache the result."""
        self._observe(await self._send_patch(patch))

    def _record_reboot(self) -> None:
        """Emit the events for a reboot, if a new boot ID was just reported."""
        boot = self.state.boot_id
        self.state.boot_id = ""
        if boot:
            self.record("Normal", "Starting", "Starting kubelet.")
        if boot and self._builder.reports_boot_id:
            self.record("Warning", "Rebooted", f"Node {self.name} has been rebooted, boot id: {boot}")

    def record(self, event_type: str, reason: str, message: str) -> None:
        """Record an Event about the Node, unless it is deleted."""
        if self.node is not None:
            reference = build_object_reference("v1", "Node", self.node)
            self._recorder.record(Emit(reference, event_type, reason, message, COMPONENT))

    async def watch(self, register: Callable[[], Any]) -> None:
        """Watch the Node until cancelled.

        Call `register` if a list finds that the Node has vanished, as it does when the server restarts. As with a real
        kubelet, a Node that was deleted is not recreated, unless the connection has failed since.
        """
        stays_deleted = self.node is None  # `resume` found it deleted.

        async def on_list(nodes: list[JsonObject]) -> None:
            nonlocal stays_deleted
            if nodes:
                stays_deleted = False
                self._observe(nodes[0])
            elif not stays_deleted:
                log.info("the server no longer has node %s; registering it again", self.name)
                await register()

        def on_event(event: WatchEvent) -> None:
            nonlocal stays_deleted
            stays_deleted = event.type == "DELETED"
            self._on_event(event)

        def on_failure() -> None:
            nonlocal stays_deleted
            stays_deleted = False

        selector = f"metadata.name={self.name}"
        await list_and_watch(
            self._client, self._clock, NODES, selector, on_list, on_event, heartbeats=False, on_failure=on_failure
        )

    def _on_event(self, event: WatchEvent) -> None:
        before = self.state.watch_revision
        self.state.watch_revision = _get_revision(event.object)
        if event.type == "DELETED":
            self._set_node(None)
        else:
            self._observe(event.object, rolled_back=self.state.watch_revision < before)

    def _observe(self, node: JsonObject, *, rolled_back: bool = False) -> None:
        """Cache a revision of the Node, and notify the kubelet if it must react to the changes.

        A revision older than the cached one is ignored, unless `rolled_back` indicates that the store reverted to it.
        """
        if node["metadata"]["uid"] != self.state.uid and not has_simulated_kubelet(node):
            self._yield_name()
            return
        same_node = self.node is not None and self.node["metadata"]["uid"] == node["metadata"]["uid"]
        if same_node and not rolled_back and _get_revision(node) < _get_revision(self.node):
            return  # The watch already delivered a newer version.
        known_revision = max(_get_revision(self.node), self.state.heartbeat_revision)
        if self.state.is_report_deferred and _get_revision(node) > known_revision:
            # The scheduler takes any write to a board's Node as a report that includes its running pods. Another client
            # has just written, so send the deferred report now, before the scheduler overcommits the board.
            self.state.reported = None
            self._on_change()
        if changes := self._builder.find_capacity_changes(self.node or node, node):
            self.state.reported = None
            self.state.capacity_changes = {**self.state.capacity_changes, **changes}
            self._on_change()
        fault = self.fault
        if self._builder.get_instructions(node) != self._builder.get_instructions(self.node):
            self._on_change()
        if self.node is not None and get_labels(node) != get_labels(self.node):
            self._on_relabel()
        self._set_node(node)
        if not same_node:
            self._set_lease(None)
            self.state.warnings = []
        self._warn_invalid_annotations(node)
        is_wrongly_unready = not is_node_ready(node) and self.fault.kind != "shutdown"
        if not same_node or rolled_back or is_wrongly_unready or fault != self.fault:
            self.state.reported = None
            self._on_change()

    def _yield_name(self) -> None:
        """Switch the node off, so that it does not do the work of the client that has registered its name."""
        if not self.state.is_displaced:
            log.info("node %s is no longer simulated, because another client has registered its name", self.name)
            self.state.is_displaced = True
            self._set_node(None)
            self._on_change()

    def _set_node(self, node: JsonObject | None) -> None:
        """Cache the Node and its fault, and prepare its heartbeat writer."""
        self.state.heartbeat_revision = 0
        self.state.node = node and strip_managed_fields(node)
        if node is None:
            self.state.fault = NodeFault("stopped") if self.state.is_displaced else NO_FAULT
        else:
            self.state.uid = node["metadata"]["uid"]
            self.state.is_displaced = False
            self.state.fault = get_node_fault(node)
        self._node_heartbeat = None
        if node is None or self.state.reported is None or not self._heartbeats:
            return
        if text := self._builder.get_last_report_time(node, self.state.reported):
            conditions = self._builder.list_conditions(self.state.reported, node)
            heartbeat = Heartbeat("lastHeartbeatTime", text, len(conditions) if self.reports_times else 0)
            version = node["metadata"]["resourceVersion"]
            self._node_heartbeat = self._heartbeats.heartbeat_writer(NODES, "", self.name, version, heartbeat)

    def _warn_invalid_annotations(self, node: JsonObject) -> None:
        """Emit a warning event for each new annotation problem, unless a boot or fault prevents writes."""
        if self.is_write_blocked:
            return
        problems = validate_sim_annotations("Node", node["metadata"])
        for problem in problems:
            if problem not in self.state.warnings:
                self.record("Warning", "InvalidAnnotation", problem)
        self.state.warnings = problems


def _get_revision(node: JsonObject | None) -> int:
    # A real kube32 answers some writes without a resourceVersion. Its watch then delivers the same Node with one.
    return int(node["metadata"].get("resourceVersion", 0)) if node is not None else 0
