"""The kubelet of one simulated board.

Three tasks follow and renew; they only note what they see and wake the fourth, `_run_top`, which does everything else,
one thing at a time: pods first, then the report on the node, so that what the report counts as running is written
down already.  The Node and its Lease are `NodeStatusManager`'s, the pods `PodManager`'s.

The API server is only ever spoken to through a `Client`: in process and over HTTP this is the same code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim.annotations import NO_FAULT, NodeFault
from kube32_sim.client import PODS, Client, UnreachableError, WatchEvent
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.node_status import NodeStatusManager
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pod_manager import INITIAL_RETRY_DELAY, MAX_RETRY_DELAY, PodEntry, PodManager
from kube32_sim.kubelet.retry import list_and_watch, try_call

RENEWALS_PER_LEASE = 3
"""How often a lease is renewed while it lasts."""
YIELD_EVERY = 8
"""Pods that are tended before others have a turn: a machine may have thousands that are due at once."""

BOOT_SECONDS = 3.0
"""From a reset until the board is heard again: ESP-IDF's second-stage bootloader and start, Wi-Fi, DHCP and TLS."""


class BrownoutSchedule:
    """The reset and boot schedule of a board with a brownout fault. `off` is the time of the last reset."""

    def __init__(self) -> None:
        self.reset_at = 0.0
        self._next: float | None = None
        self._boot_done_at: float | None = None

    @property
    def booting(self) -> bool:
        return self._boot_done_at is not None

    def next_due(self) -> float | None:
        """When there is something to do next."""
        return self._boot_done_at if self._boot_done_at is not None else self._next

    def changed(self, fault: NodeFault, now: float) -> None:
        """The board has another fault: one that boots goes on with that, unless it is switched off."""
        self._next = now if fault.kind == "brownout" else None
        if fault.kind == "stopped":
            self._boot_done_at = None

    def try_reset(self, fault: NodeFault, now: float) -> bool:
        """Whether the chip is reset now."""
        if self._boot_done_at is not None or self._next is None or now < self._next:
            return False
        self.reset_at, self._boot_done_at, self._next = now, now + BOOT_SECONDS, now + fault.seconds
        return True

    def try_finish_boot(self, now: float) -> bool:
        """Whether it has booted now."""
        if self._boot_done_at is None or now < self._boot_done_at:
            return False
        self._boot_done_at = None
        return True


@dataclass(frozen=True, slots=True)
class HeartbeatConfig:
    """lease_seconds: seconds that a node's Lease lasts.  report_interval: seconds between two reports when nothing
    changes."""

    lease_seconds: int = 15
    report_interval: float = 10.0


class Kubelet:
    """`start` registers the board and lets it live on the clock; `stop` ends it, its objects stay as they are.

    registered: set when the Node is there.  tried: set by then, too, or when that was refused; refusal: why, or "".

    What is the same every time, renewals and reports in which nothing is new, is done by alarms that wait for nobody
    where the client can do that; the tasks do it where it cannot.
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        ids: IdGenerator,
        name: str,
        node_type: NodeType,
        heartbeat_config: HeartbeatConfig | None = None,
    ) -> None:
        self.name = name
        self._heartbeat = heartbeat_config or HeartbeatConfig()
        self._renew_every = self._heartbeat.lease_seconds / RENEWALS_PER_LEASE
        self._pod_selector = f"spec.nodeName={name}"
        self._recorder = EventRecorder(client, clock, host=name)
        self._client = client
        self._clock = clock
        self._ids = ids
        self._wake, self._renewal = clock.signal(), clock.signal()
        self._node = NodeStatusManager(
            client, clock, self._recorder, name, node_type, self._wake.set, self._heartbeat.lease_seconds
        )
        self._pods = PodManager(client, clock, self._recorder, name, node_type)
        self._report_at, self._report_backoff = 0.0, INITIAL_RETRY_DELAY
        self._told = False
        """Whether the last report arrived, or none was needed."""
        self._renew_at = 0.0
        self._cancel_renewal: Callable[[], None] = lambda: None
        self._cancel_timer: Callable[[], None] = lambda: None
        self._fault, self._fault_since = NO_FAULT, 0.0
        self._resets = BrownoutSchedule()
        self._resuming = False
        self.registered, self.registration_attempted = asyncio.Event(), asyncio.Event()
        self.registration_error = ""
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, *, resumes: bool = False) -> None:
        """resumes: the Node, its Lease and its pods are as a board has left them a moment ago: none of it is written
        anew, and everything falls due when it would have.
        """
        self._resuming = resumes
        self._recorder.start()
        self._spawn(self._sync_loop(), "work")

    async def stop(self) -> None:
        self._cancel_renewal()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks.clear()
        await self._recorder.stop()

    def _spawn(self, work: Coroutine[Any, Any, None], what: str) -> None:
        self._tasks.append(self._clock.spawn(work, f"board {self.name}: {what}"))

    async def _sync_loop(self) -> None:
        pause = INITIAL_RETRY_DELAY
        while not await try_call(self._try_to_register, f"registering board {self.name}"):
            await self._clock.sleep(pause)
            pause = min(MAX_RETRY_DELAY, pause * 2)
        self.registration_error = ""
        self.registered.set()
        self.registration_attempted.set()
        if not self._resuming:
            self._report_at = self._clock.now() + self._jitter(self._heartbeat.report_interval)
        self._spawn(self._renew(), "lease")
        self._spawn(self._node.watch(self._register), "node")
        self._spawn(self._watch_pods(), "pods")
        while True:
            await self._wait_for_work()
            if self._node.fault != self._fault:
                await self._fault_changed(self._node.fault)
            await self._check_brownout()
            for number, entry in enumerate(self._pods.due() if self._running else (), 1):
                if self._node.fault != self._fault:
                    break  # it has changed while a slow board was late
                await self._sync_pod(entry)
                if number % YIELD_EVERY == 0:
                    await yield_to_loop()
            await self._report()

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
        """The pods first: what runs already, from before the agent was restarted, is not free."""
        pods = await self._client.list(PODS, field_selector=self._pod_selector)
        self._pods.replace_all(pods.items)
        self._pods.resume_all()
        if self._resuming:
            known = await self._node.resume(self._pods.free())
            if known is not None:
                reported, renewed = known
                self._told = reported > 0
                self._report_at, self._renew_at = (
                    reported + self._heartbeat.report_interval,
                    renewed + self._renew_every,
                )
                return
            self._resuming = False
        await self._node.register(self._pods.free())

    def _jitter(self, interval: float) -> float:
        """A first interval that is shorter by chance, so that boards started together do not all keep in step.

        There are few lengths, for what falls due at the same moment costs a virtual clock less.
        """
        return interval * (5 + self._ids.integer(5)) / 10

    async def _renew(self) -> None:
        if not self._resuming or self._renew_at <= self._clock.now():
            self._renew_at = self._clock.now() + self._jitter(self._renew_every)
        self._resuming = False
        self._cancel_renewal = self._clock.call_at(self._renew_at, self._on_renew_timer)
        while True:
            await self._renewal.wait()
            await try_call(self._node.renew, f"renewing the lease of {self.name}")

    def _on_renew_timer(self) -> None:
        if not self._node.renew_nowait():
            self._renewal.set()
        now = self._clock.now()
        self._renew_at = min(max(self._renew_at, now - self._renew_every), now) + self._renew_every
        self._cancel_renewal = self._clock.call_at(self._renew_at, self._on_renew_timer)

    async def _watch_pods(self) -> None:
        async def listed(pods: list[JsonObject]) -> None:
            self._pods.replace_all(pods)
            self._wake.set()

        def changed(event: WatchEvent) -> None:
            self._pods.on_event(event)
            self._wake.set()

        await list_and_watch(self._client, self._clock, PODS, self._pod_selector, listed, changed)

    @property
    def _running(self) -> bool:
        return self._fault.kind != "stopped" and not self._resets.booting

    async def _check_brownout(self) -> None:
        """A brownout resets the chip, which boots then."""
        now = self._clock.now()
        if self._resets.try_reset(self._fault, now):
            self._pods.halt()
            self._node.booting = True
        if self._resets.try_finish_boot(now):
            self._pods.reset(self._resets.reset_at)
            self._pods.requeue_all()
            await try_call(self._node.on_boot, f"booting {self.name}")

    async def _fault_changed(self, fault: NodeFault) -> None:
        """A board is cut off or switched off, or back: then it catches up at once."""
        before, since = self._fault, self._fault_since
        self._fault, self._fault_since = fault, self._clock.now()
        if before.kind == "stopped":
            self._pods.power_cycle(since)
        self._resets.changed(fault, self._clock.now())
        self._node.booting = self._resets.booting
        self._pods.requeue_all()
        await try_call(self._node.renew, f"renewing the lease of {self.name}")

    async def _wait_for_work(self) -> None:
        due = self._resets.next_due()
        pods_due = self._pods.next_due() if self._running else None
        if due is None or (pods_due is not None and pods_due < due):
            due = pods_due
        at = self._report_at if due is None else min(due, self._report_at)
        self._cancel_timer = self._clock.call_at(at, lambda: self._on_sync_timer(due))
        try:
            await self._wake.wait()
        finally:
            self._cancel_timer()

    def _on_sync_timer(self, due: float | None) -> None:
        """It is time for pods, a reset, or a report, to which nothing has changed, or this were called off."""
        now = self._clock.now()
        if (due is not None and due <= now) or not (self._told and self._node.report_nowait()):
            self._wake.set()
            return
        self._report_at = now + self._heartbeat.report_interval
        at = self._report_at if due is None else min(due, self._report_at)
        self._cancel_timer = self._clock.call_at(at, lambda: self._on_sync_timer(due))

    async def _sync_pod(self, entry: PodEntry) -> None:
        await self._node.simulate_latency()
        silent = self._node.silent
        if await try_call(lambda: self._pods.sync(entry, silent=silent), f"pod on {self.name}"):
            entry.backoff = INITIAL_RETRY_DELAY
        else:
            entry.requeue(self._clock.now() + entry.backoff)
            entry.backoff = min(MAX_RETRY_DELAY, entry.backoff * 2)

    async def _report(self) -> None:
        free, now = self._pods.free(), self._clock.now()
        waits = (
            now < self._report_at <= now + self._heartbeat.report_interval
        )  # longer only after the clock was set back
        if waits and free == self._node.reported:
            return
        self._told = await try_call(lambda: self._node.report(free), f"reporting board {self.name}")
        if self._told:
            self._report_at, self._report_backoff = now + self._heartbeat.report_interval, INITIAL_RETRY_DELAY
        else:
            self._report_at = now + self._report_backoff
            self._report_backoff = min(MAX_RETRY_DELAY, self._report_backoff * 2)
