"""Run the kubelet of one simulated node.

Two tasks watch the Node and its pods, and a third renews the Lease. `_run` does all other work sequentially, in rounds
whose steps `_run_round` lists. All API access goes through a `Client`, either in process or over HTTP.
"""

import asyncio
from collections.abc import Coroutine
from functools import partial
from math import inf
from typing import Any, Literal

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import do_nothing
from kube32_sim.apimachinery.meta import get_namespace_and_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.apimachinery.util.throttle import WriteThrottle
from kube32_sim.apis.sim.annotations import NodeFault
from kube32_sim.client import NODES, PODS, Client, UnreachableError, WatchEvent, find_object
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.fault_kinds import LINUX_FAULT_KINDS
from kube32_sim.kubelet.interface import NodeContext
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node.heartbeats import LeaseRenewer, StatusReporter
from kube32_sim.kubelet.node.status import LastHeartbeats, NodeStatusManager
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.pod_manager import PodManager
from kube32_sim.kubelet.pods.admission_retry import AdmissionRetries
from kube32_sim.kubelet.pods.table import PodTable
from kube32_sim.kubelet.publish import PodPublisher
from kube32_sim.kubelet.retry import INITIAL_RETRY_DELAY, MAX_RETRY_DELAY, list_and_watch, try_call
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.timers import call_after_scripts
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.kubelet.state.kubelet import KubeletState, PodKey
from kube32_sim.kubelet.state.node import Reset
from kube32_sim.kubelet.sync import PodSyncer
from kube32_sim.kubelet.wait_events import WaitEvents
from kube32_sim.options import DEFAULT_KUBELET_RULES, HeartbeatConfig, KubeletRules
from kube32_sim.storage.logs import LogStore

YIELD_EVERY = 8  # pods synced before yielding to the event loop; thousands may be due at once

BROWNOUT_MESSAGE = "Brownout detector was triggered"  # printed by an ESP32 when low voltage resets it
BOOT_SECONDS = 3.0  # time from reset to first request: ESP-IDF startup, Wi-Fi, DHCP and TLS

type StartMode = Literal["register", "adopt", "boot", "resume"]
"""How a kubelet joins its cluster.

- `register`: Create the Node, or update it if it exists. Pods that are running on it continue.
- `adopt`: The same, but never create the Node, which belongs to the user.
- `boot`: Like `adopt`, on a new machine. Pods that were running under its name start again, if they fit.
- `resume`: Continue from the existing Node and Lease without writing, if possible.
"""


class Kubelet:
    """A simulated kubelet.

    Args:
        throttle: Limits how many syncs all kubelets start per event loop iteration. Lease renewals are exempt.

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
        self.state = state = KubeletState()
        self.registered = asyncio.Event()
        self.registration_attempted = asyncio.Event()
        self.registration_error = ""
        self._client = client
        self._clock = clock
        self._ids = ids
        self._heartbeat = heartbeat = heartbeat_config or HeartbeatConfig()
        self._throttle = throttle or WriteThrottle()
        self._pod_selector = f"spec.nodeName={name}"
        self._signal = clock.new_signal()
        self._tasks: list[asyncio.Task[None]] = []

        self._platform = platform = select_platform(node_type, rules)
        runtime = runtime or ContainerRuntime(clock, LogStore())
        host_ip = node_type.host_ip or addresses.derive_node_ip(name, node_type)
        self._pods = PodTable(
            state, platform.create_ledger(), runtime, client, host_ip, platform.runtime_features, self._signal.set
        )
        self._recorder = EventRecorder(client, clock, host=name)
        self._node = NodeStatusManager(
            client,
            clock,
            self._recorder,
            name,
            platform.node_builder,
            state.node,
            state.power,
            self._signal.set,
            self._pods.on_node_relabeled,
            heartbeat.lease_seconds,
            rules.node_ttl,
        )
        self.lease = LeaseRenewer(self._node, clock, heartbeat.renew_interval, state.renewals)
        self._status = StatusReporter(
            self._node, clock, heartbeat.report_interval, state.reports, self._signal.set, state.get_next_deadline
        )

        self._context = context = NodeContext(name, client, clock, rules, state, self._node, self._pods, self._reboot)
        self._manager = PodManager(platform, context)
        self._retries = AdmissionRetries(runtime, self._signal.set)
        self._wait_events = WaitEvents(platform, context, self._recorder)
        publisher = PodPublisher(platform, context, self._recorder)
        self._syncer = PodSyncer(platform, context, self._manager, publisher, self._retries, runtime.is_frozen)

    def start(self, mode: StartMode = "register") -> None:
        """Start the kubelet's background tasks."""
        self._recorder.start()
        self._spawn(self._run(mode), "work")

    async def stop(self) -> None:
        """Stop the kubelet and its containers, leaving its API objects in place."""
        self._status.stop()
        await cancel_and_wait(*self._tasks)
        self._tasks.clear()
        self._wait_events.stop()
        for worker in self._pods:
            worker.runtime.remove()
        await self._recorder.stop()

    def list_backoffs(self, pod: JsonObject) -> dict[str, float]:
        """Return the Unix time at which the back-off of a restart or an image pull ends, by container name."""
        entry = self.state.pods.get(get_namespace_and_name(pod))
        state = None if entry is None or self.state.fault.silences_node else entry.state
        waits = {container.name: container.waiting for container in state.all_containers} if state else {}
        return {
            name: wait.until
            for name, wait in waits.items()
            if wait and wait.reason.endswith("BackOff") and wait.until is not None and wait.pulling_since is None
        }

    def _spawn(self, coroutine: Coroutine[Any, Any, None], task_name: str) -> None:
        self._tasks.append(self._clock.spawn(coroutine, f"kubelet {self.name}: {task_name}"))

    async def _run(self, mode: StartMode) -> None:
        await self._join(mode)
        self.registered.set()
        self.registration_attempted.set()
        self._status.start()
        self._spawn(self.lease.run(), "lease")
        self._spawn(self._node.watch(partial(self._register, mode)), "node")
        pods = list_and_watch(
            self._client, self._clock, PODS, self._pod_selector, self._on_pod_list, self._on_pod_event
        )
        self._spawn(pods, "pods")
        while True:
            await self._wait_for_work()
            await self._run_round()

    # Starting.

    async def _join(self, mode: StartMode) -> None:
        """Register the node or take it over, retrying until that succeeds, and schedule its first heartbeats."""
        last: LastHeartbeats | None = None

        async def attempt() -> None:
            nonlocal last
            try:
                last = await self._resume() if mode == "resume" else None
                if last is None:
                    await self._register(mode)
            except UnreachableError:
                raise
            except Exception as error:
                self.registration_error = str(error)
                self.registration_attempted.set()
                raise

        delay = INITIAL_RETRY_DELAY
        while not await try_call(self._clock, attempt, f"registering node {self.name}"):
            await self._clock.sleep(delay)
            delay = min(MAX_RETRY_DELAY, delay * 2)
        self.registration_error = ""
        self._schedule_heartbeats(last)

    async def _register(self, mode: StartMode) -> None:
        free = await self._restore_pods()
        if mode == "boot":
            self._manager.power_on(self._clock.now())
            free = self._pods.compute_free()
        await self._node.register(free, may_create=mode in ("register", "resume"))

    async def _resume(self) -> LastHeartbeats | None:
        return await self._node.resume(await self._restore_pods())

    async def _restore_pods(self) -> FreeResources:
        """Take over the pods that are already running on the node, and return the resources that they leave free."""
        pods = await self._client.list(PODS, field_selector=self._pod_selector)
        self._manager.replace_all(pods.items)
        needs_report = bool(pods.items) and self._platform.node_builder.node_type.reports_peripherals
        self._manager.restore_all(await find_object(self._client, NODES, "", self.name) if needs_report else None)
        return self._pods.compute_free()

    def _schedule_heartbeats(self, last: LastHeartbeats | None) -> None:
        """Continue the heartbeats of a node that was taken over on their previous schedule, or start new ones."""
        now = self._clock.now()
        config = self._heartbeat
        if last is None:
            self.state.reports.report_at = now + self._jitter(config.report_interval)
        else:
            self.state.reports.report_at = last.reported + config.report_interval
            self.state.reports.is_current = last.reported > 0
        if last is None or last.renewed + config.renew_interval <= now:
            self.state.renewals.renew_at = now + self._jitter(config.renew_interval)
        else:
            self.state.renewals.renew_at = last.renewed + config.renew_interval

    def _jitter(self, interval: float) -> float:
        """Randomly shorten a first interval so that kubelets started together do not run in lockstep.

        Only five lengths are used, so that a process with many kubelets wakes up less often.
        """
        return interval * (5 + self._ids.generate_integer(5)) / 10

    # Watching the pods.

    async def _on_pod_list(self, pods: list[JsonObject]) -> None:
        self.state.missed_events.clear()
        self._manager.replace_all(pods)
        self._signal.set()

    def _on_pod_event(self, event: WatchEvent) -> None:
        self._clock.deferred_writes.flush(self.name)
        self._status.note_activity()
        if self.state.fault.kind == "partitioned":
            self.state.missed_events[event.object["metadata"]["uid"]] = event
            # A removed pod ends at once, even in a partition, because a new pod may take its name and its log.
            if event.type != "DELETED":
                return
        if self._manager.on_event(event):
            self._signal.set()

    # The loop.

    async def _run_round(self) -> None:
        """Apply faults and resets, sync the pods that are due, and report the node's status."""
        # The round may silence the node, after which the heartbeats of its idle time could no longer be written.
        self._clock.deferred_writes.flush(self.name)
        self.lease.note_activity()
        await self._throttle.acquire()
        if self._node.fault != self.state.fault:
            self._apply_fault(self._node.fault)
            await self.lease.renew()
        if self._process_due_resets():
            await self.lease.renew()
        await self._platform.before_pods(self._context)
        if self.state.is_running:
            await self._sync_due_pods()
        if self.state.fault.kind in LINUX_FAULT_KINDS:
            # Report the fault's condition before any pod is ended, so that the replacements go to other nodes.
            await self._status.report_if_due(self._pods.compute_free())
        await self._platform.after_pods(self._context)
        # The node's status comes last, so that it only counts pods whose own statuses are already stored.
        await self._status.report_if_due(self._pods.compute_free())

    async def _wait_for_work(self) -> None:
        deadline = self.state.get_next_deadline()
        cancel_timer = do_nothing if deadline == inf else call_after_scripts(self._clock, deadline, self._signal.set)
        try:
            await self._signal.wait()
        finally:
            cancel_timer()

    async def _sync_due_pods(self) -> None:
        for number, key in enumerate(self.state.list_due_pods(self._clock.now())):
            # Let other kubelets and API requests run between two syncs.
            if number:
                if number % YIELD_EVERY == 0:
                    await yield_to_loop()
                await self._throttle.acquire()
            # If the node's injected fault has changed since this round began, skip the pod. It stays due, and is synced
            # once the next round has applied the fault.
            if self._node.fault == self.state.fault:
                await self._node.wait_for_latency()
                await self._sync_pod(key)

    async def _sync_pod(self, key: PodKey) -> None:
        worker = self._pods.get(key)
        if worker is None:
            return  # The pod was removed after it became due.
        entry = worker.entry
        entry.due = None  # Otherwise, a sync that fails at its start would be repeated without a delay.
        description = f"syncing pod {'/'.join(key)} on {self.name}"
        if await try_call(self._clock, lambda: self._syncer.sync(worker), description):
            entry.backoff = INITIAL_RETRY_DELAY
            self._wait_events.update(key)
            self._pods.set_aside_if_at_rest(worker)
        else:
            entry.requeue(self._clock.now() + entry.backoff)
            entry.backoff = min(MAX_RETRY_DELAY, entry.backoff * 2)
        # Free the decoded pod to save memory. If this sync wrote the pod, wait for the watch event instead, which lets
        # the entry share the store's encoded copy.
        if not entry.outbox.unseen_writes:
            entry.cached.compact()

    # Faults and power.

    def _apply_fault(self, fault: NodeFault) -> None:
        """Handle a change of the node's injected fault, and make all pods due."""
        state = self.state
        before, since = state.fault, state.fault_since
        state.fault = fault
        state.fault_since = self._clock.now()
        for event in state.missed_events.values():
            self._manager.on_event(event)
        state.missed_events.clear()
        if before.kind == "stopped":
            self._manager.power_on(since)
            self._platform.on_power_loss(self._context)
        if fault.kind == "stopped":
            self._manager.power_off()
            state.power.boot_done_at = None
        state.power.next_reset_at = state.fault_since if fault.kind == "brownout" else None
        self._platform.on_fault_change(before, self._context)
        self._manager.requeue_all()

    def _process_due_resets(self) -> bool:
        """Start a brownout reset or finish a boot, if either is due. Return whether a boot has finished."""
        power = self.state.power
        now = self._clock.now()
        if not power.is_booting and power.next_reset_at is not None and power.next_reset_at <= now:
            power.next_reset_at = now + self.state.fault.seconds
            self._platform.on_power_loss(self._context)
            self._reboot(BROWNOUT_MESSAGE)
        if power.boot_done_at is None or now < power.boot_done_at:
            return False
        power.boot_done_at = None
        self._manager.finish_boot(power.last_reset)
        self._node.on_boot()
        return True

    def _reboot(self, message: str = "") -> None:
        power = self.state.power
        power.last_reset = Reset(self._clock.now(), message)
        power.boot_done_at = power.last_reset.at + BOOT_SECONDS
        self._manager.halt()
