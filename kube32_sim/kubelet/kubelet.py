"""Run the kubelet of one simulated node.

Two tasks watch the Node and its pods, and a third renews the Lease. `_sync_loop` does all other work sequentially. It
syncs pods before reporting node status, so a report only counts pods whose status is already stored. All API access
goes through a `Client`, either in process or over HTTP.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from math import inf
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.throttle import WriteThrottle
from kube32_sim.apimachinery.util.timers import do_nothing
from kube32_sim.apis.sim.annotations import LINUX_FAULT_KINDS, NO_FAULT, NodeFault
from kube32_sim.client import PODS, Client, UnreachableError, WatchEvent
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.board.firmware import FirmwareUpdater
from kube32_sim.kubelet.linux.disruptions import NodeDisruptions
from kube32_sim.kubelet.node.heartbeats import LeaseRenewer, StatusReporter
from kube32_sim.kubelet.node.status import LastHeartbeats, NodeStatusManager
from kube32_sim.kubelet.node.types import NodeType
from kube32_sim.kubelet.retry import list_and_watch, try_call
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.state.kubelet import INITIAL_RETRY_DELAY, MAX_RETRY_DELAY, PodEntry
from kube32_sim.kubelet.sync import PodManager
from kube32_sim.options import DEFAULT_KUBELET_RULES, HeartbeatConfig, KubeletRules
from kube32_sim.storage.logs import LogStore

YIELD_EVERY = 8  # pods synced before yielding to the event loop; thousands may be due at once

BOOT_SECONDS = 3.0  # time from reset to first request: ESP-IDF startup, Wi-Fi, DHCP and TLS


class ResetSchedule:
    """Tracks when a node's next brownout reset is due and when its boot ends. `reset_at` is the last reset time."""

    def __init__(self) -> None:
        self.reset_at = 0.0
        self._next_reset_at: float | None = None
        self._boot_done_at: float | None = None

    @property
    def is_booting(self) -> bool:
        return self._boot_done_at is not None

    def get_next_due_time(self) -> float | None:
        """Return the time of the next reset or boot completion, if any."""
        return self._boot_done_at if self._boot_done_at is not None else self._next_reset_at

    def on_fault_change(self, fault: NodeFault, now: float) -> None:
        """Schedule an immediate reset if the new fault is a brownout, and otherwise cancel the next reset.

        A boot in progress continues unless the new fault is `stopped`.
        """
        self._next_reset_at = now if fault.kind == "brownout" else None
        if fault.kind == "stopped":
            self._boot_done_at = None

    def try_reset(self, fault: NodeFault, now: float) -> bool:
        """Return whether a brownout is due, and if so schedule the next one."""
        if self._boot_done_at is not None or self._next_reset_at is None or now < self._next_reset_at:
            return False
        self._next_reset_at = now + fault.seconds
        return True

    def start_boot(self, now: float) -> None:
        self.reset_at = now
        self._boot_done_at = now + BOOT_SECONDS

    def try_finish_boot(self, now: float) -> bool:
        """Complete the boot in progress if its time has elapsed. Return whether this call completed it."""
        if self._boot_done_at is None or now < self._boot_done_at:
            return False
        self._boot_done_at = None
        return True


class Kubelet:
    """A simulated kubelet.

    A shared `throttle` limits how many syncs the kubelets start per event loop iteration. Lease renewals are exempt.

    Attributes:
        lease: Renews the node's Lease.
        registered: Set once the Node is registered.
        registration_attempted: Set once registration has succeeded or been rejected.
        registration_error: The reason for the last rejection, or "".
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        ids: IdGenerator,
        name: str,
        node_type: NodeType,
        heartbeat_config: HeartbeatConfig | None = None,
        rules: KubeletRules = DEFAULT_KUBELET_RULES,
        throttle: WriteThrottle | None = None,
        runtime: ContainerRuntime | None = None,
    ) -> None:
        self.name = name
        self._heartbeat = heartbeat_config or HeartbeatConfig()
        self._pod_selector = f"spec.nodeName={name}"
        self._recorder = EventRecorder(client, clock, host=name)
        self._client = client
        self._clock = clock
        self._ids = ids
        self._throttle = throttle or WriteThrottle()
        self._wake = clock.new_signal()
        self._node = NodeStatusManager(
            client,
            clock,
            self._recorder,
            name,
            node_type,
            self._wake.set,
            self._heartbeat.lease_seconds,
            rules.node_ttl,
        )
        self._pods = PodManager(
            client=client,
            clock=clock,
            recorder=self._recorder,
            name=name,
            node_type=node_type,
            rules=rules,
            runtime=runtime or ContainerRuntime(clock, LogStore()),
            wake=self._wake.set,
        )
        self.lease = LeaseRenewer(self._node, clock, self._heartbeat.renew_interval)
        self._status = StatusReporter(
            self._node, clock, self._heartbeat.report_interval, wake=self._wake.set, is_work_due=self._is_work_due
        )
        self._work_due_at = inf  # the time of the next pod sync, reset or firmware step
        self._fault = NO_FAULT
        self._fault_since = 0.0
        self._missed_events: dict[str, WatchEvent] = {}  # the latest for each pod's UID, during a partition
        self._resets = ResetSchedule()
        self._firmware = FirmwareUpdater(client, clock, self._recorder, self._node, self._reboot)
        self._disruptions = NodeDisruptions(clock, self._node, self._pods.list_active_pods)
        self._resuming = False
        self._resumed_heartbeats: LastHeartbeats | None = None
        self.registered = asyncio.Event()
        self.registration_attempted = asyncio.Event()
        self.registration_error = ""
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, *, resume: bool = False) -> None:
        """Start the kubelet's background tasks. With `resume`, reuse the existing Node and Lease if possible."""
        self._resuming = resume
        self._recorder.start()
        self._spawn(self._sync_loop(), "work")

    async def stop(self) -> None:
        """Stop the kubelet, leaving its API objects in place."""
        self._status.stop()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks.clear()
        self._pods.close()
        await self._recorder.stop()

    def list_backoffs(self, pod: JsonObject) -> dict[str, float]:
        """Return the Unix time at which the back-off of a restart or an image pull ends, by container name."""
        state = None if self._fault.silences_node else self._pods.find_state(pod)
        waits = {container.name: container.waiting for container in state.all_containers} if state else {}
        return {
            name: wait.until
            for name, wait in waits.items()
            if wait and wait.reason.endswith("BackOff") and wait.until is not None and wait.pulling_since is None
        }

    def _spawn(self, coroutine: Coroutine[Any, Any, None], task_name: str) -> None:
        self._tasks.append(self._clock.spawn(coroutine, f"kubelet {self.name}: {task_name}"))

    async def _sync_loop(self) -> None:
        delay = INITIAL_RETRY_DELAY
        while not await try_call(self._try_to_register, f"registering node {self.name}"):
            await self._clock.sleep(delay)
            delay = min(MAX_RETRY_DELAY, delay * 2)
        self.registration_error = ""
        self.registered.set()
        self.registration_attempted.set()
        self._start_heartbeats()
        self._spawn(self._node.watch(self._register), "node")
        self._spawn(self._watch_pods(), "pods")
        while True:
            await self._wait_for_work()
            await self._throttle.acquire()
            if self._node.fault != self._fault:
                await self._apply_fault(self._node.fault)
            await self._process_due_resets()
            if self._is_running and self._node.node_type.chip:
                await try_call(self._firmware.sync, f"updating the firmware of {self.name}")
            self._pods.requeue_attached_pods(self._node.node)
            for number, entry in enumerate(self._pods.list_due_pods() if self._is_running else (), 1):
                if number > 1:
                    await self._throttle.acquire()
                if self._node.fault != self._fault:
                    break  # The fault changed while the kubelet was waiting.
                await self._sync_pod(entry)
                if number % YIELD_EVERY == 0:
                    await yield_to_loop()
            if self._fault.kind in LINUX_FAULT_KINDS:
                # The condition comes first, so that the replacements of the pods are scheduled elsewhere.
                await self._status.sync(self._pods.compute_allocatable())
                await try_call(self._disruptions.sync, f"shutting down {self.name}")
            await self._report_volumes_in_use()
            await self._status.sync(self._pods.compute_allocatable())

    async def _report_volumes_in_use(self) -> None:
        """Update the Node's `status.volumesInUse`, which keeps mounted volumes from being detached."""
        node = self._node.node
        if node is None or self._node.is_write_blocked:
            return
        in_use = self._pods.find_new_volumes_in_use(node)
        if in_use is None:
            return
        patch = {"status": {"volumesInUse": in_use or None}}
        if not await try_call(lambda: self._node.patch(patch), f"reporting the volumes of {self.name}"):
            self._clock.call_at(self._clock.now() + MAX_RETRY_DELAY, self._wake.set)

    async def _try_to_register(self) -> None:
        try:
            await self._register()
        except UnreachableError:
            raise
        except Exception as error:
            self.registration_error = str(error)
            self.registration_attempted.set()
            raise

    async def _register(self) -> None:
        """Register the node, listing pods first so that already running pods count as used resources."""
        pods = await self._client.list(PODS, field_selector=self._pod_selector)
        self._pods.replace_all(pods.items)
        self._pods.resume_all()
        if self._resuming:
            self._resumed_heartbeats = await self._node.resume(self._pods.compute_allocatable())
            self._resuming = False
            if self._resumed_heartbeats is not None:
                return
        await self._node.register(self._pods.compute_allocatable())

    def _jitter(self, interval: float) -> float:
        """Randomly shorten a first interval so that kubelets started together do not run in lockstep.

        Only five lengths are used, so that a process with many kubelets wakes up less often.
        """
        return interval * (5 + self._ids.generate_integer(5)) / 10

    def _start_heartbeats(self) -> None:
        """Continue the heartbeats of a resumed node on their previous schedule, or start new ones."""
        now = self._clock.now()
        config = self._heartbeat
        last = self._resumed_heartbeats
        if last is None:
            self._status.start(now + self._jitter(config.report_interval))
        else:
            self._status.start(last.reported + config.report_interval, is_current=last.reported > 0)
        if last is None or last.renewed + config.renew_interval <= now:
            first_renewal = now + self._jitter(config.renew_interval)
        else:
            first_renewal = last.renewed + config.renew_interval
        self._spawn(self.lease.run(first_renewal), "lease")

    async def _watch_pods(self) -> None:
        async def on_list(pods: list[JsonObject]) -> None:
            self._missed_events.clear()
            self._pods.replace_all(pods)
            self._wake.set()

        def on_event(event: WatchEvent) -> None:
            self._status.note_activity()
            if self._fault.kind == "partitioned":
                self._missed_events[event.object["metadata"]["uid"]] = event
                if event.type != "DELETED":  # A removed pod ends at once, because a new one may take its name and log.
                    return
            if self._pods.on_event(event):
                self._wake.set()

        await list_and_watch(self._client, self._clock, PODS, self._pod_selector, on_list, on_event)

    @property
    def _is_running(self) -> bool:
        return self._fault.kind != "stopped" and not self._resets.is_booting

    async def _process_due_resets(self) -> None:
        """Start a brownout reset or finish a boot, if either is due."""
        now = self._clock.now()
        if self._resets.try_reset(self._fault, now):
            self._firmware.on_reset()
            self._reboot()
        if self._resets.try_finish_boot(now):
            self._pods.reset(self._resets.reset_at)
            self._pods.requeue_all()
            await try_call(self._node.on_boot, f"booting {self.name}")

    def _reboot(self) -> None:
        self._resets.start_boot(self._clock.now())
        self._pods.halt()
        self._node.is_booting = True

    async def _apply_fault(self, fault: NodeFault) -> None:
        """Handle a change of the node's injected fault, queue all pods for a sync and try to renew the Lease."""
        before = self._fault
        since = self._fault_since
        self._fault = fault
        self._fault_since = self._clock.now()
        for event in self._missed_events.values():
            self._pods.on_event(event)
        self._missed_events.clear()
        if before.kind == "stopped":
            self._pods.power_cycle(since)
            self._firmware.on_reset()
        if fault.kind == "stopped":
            self._pods.power_off()
        self._resets.on_fault_change(fault, self._clock.now())
        self._disruptions.on_fault_change(fault)
        self._node.is_booting = self._resets.is_booting
        self._pods.requeue_all()
        await try_call(self._node.renew, f"renewing the lease of {self.name}")

    async def _wait_for_work(self) -> None:
        due = self._resets.get_next_due_time()
        others = (self._pods.get_next_due_time(), self._firmware.due, self._disruptions.due)
        for other in others if self._is_running else ():
            if due is None or (other is not None and other < due):
                due = other
        self._work_due_at = inf if due is None else due
        cancel_timer = do_nothing if due is None else self._clock.call_at(due, self._wake.set)
        try:
            await self._wake.wait()
        finally:
            cancel_timer()

    def _is_work_due(self) -> bool:
        return self._work_due_at <= self._clock.now()

    async def _sync_pod(self, entry: PodEntry) -> None:
        await self._node.simulate_latency()
        node = self._node.node
        blocked = self._node.is_write_blocked
        if await try_call(lambda: self._pods.sync(entry, node, defer_writes=blocked), f"syncing a pod on {self.name}"):
            entry.backoff = INITIAL_RETRY_DELAY
        else:
            entry.requeue(self._clock.now() + entry.backoff)
            entry.backoff = min(MAX_RETRY_DELAY, entry.backoff * 2)
        if not entry.unseen_writes:  # Otherwise, the watch is about to deliver a compact form.
            entry.cached.compact()
