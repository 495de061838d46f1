"""Reconcile the cluster's clock with external kubelets, which run in real time.

Skipping time must neither fail a kubelet that works nor excuse one that has stopped. On a ticking clock, an external
kubelet therefore counts as alive until its heartbeat timeout has passed in real time, and a jump past that timeout
first waits for evidence: the kubelet's next heartbeat, or the end of that real time.
"""

import asyncio
from collections.abc import Callable, Iterator
from math import ceil, inf

from kube32_controllers.common.node_monitor import (
    NodeMonitorBase,
    has_never_had_status,
    is_marked_unknown,
    is_self_reported,
)

from kube32_sim.apimachinery.clock.base import Clock, ClockPauses
from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timers import Callback
from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.group_resources import LEASES, NODES
from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_name, get_nested
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.progress import progress_log
from kube32_sim.apimachinery.warning_log import WarningLog, build_warning_key
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, get_simulated_node_type, is_node_ready
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS, get_fault_period, get_node_fault, get_reconnect_time
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store

MAX_HINTS = 3  # about failed nodes in one response or report, because thousands of nodes can fail together
MAX_REQUEST_DELAY = 1.0  # real seconds from when a kubelet reads the system time until its heartbeat arrives
QUIET_WAIT = 5.0  # real seconds for which the clock waits for evidence before the user is told why
_FAILURE_HINTS = {
    "Ticking": (
        "node {name} failed because its Lease was not renewed for {timeout}; if the script is still running, and does "
        "not renew in the background, it has to renew its Lease between advances that are shorter than that"
    ),
    "Shared": "node {name} failed because its Lease was not renewed for {timeout}",
    "Virtual": (
        "node {name} failed because its Lease was not renewed for {timeout} of cluster time; on a virtual clock, "
        "if the script is still running, it has to renew its Lease between advances that are shorter than that"
    ),
}


def _is_status_report(write: Write) -> bool:
    """Return whether someone other than the node controller writes the status of an existing Node."""
    writes_status = write.request.subresource == "status" or write.request.with_status
    return writes_status and write.old is not None and is_self_reported(write.obj)


def _get_heartbeat_timestamps(write: Write, monitor: NodeMonitorBase) -> tuple[object, object]:
    """Return the old and new value of the timestamp that makes a write a heartbeat, or None twice if it has none."""
    request = write.request
    old = new = None
    if request.resource_type.group_resource == LEASES:
        if request.namespace == LEASE_NAMESPACE:
            old, new = (get_nested(lease, "spec.renewTime") for lease in (write.old, write.obj))
    elif write.old is not None and monitor.counts_status_reports and _is_status_report(write):
        old, new = (find_condition(node, "Ready").get("lastHeartbeatTime") for node in (write.old, write.obj))
    return old, new


def _has_new_renew_time(old: JsonObject, new: JsonObject) -> bool:
    time = (new.get("spec") or {}).get("renewTime")
    return bool(time) and time != (old.get("spec") or {}).get("renewTime")


def _is_reading_of(timestamp: float, now: float, delay: float = 0.0) -> bool:
    """Return whether a clock that shows `now` gave `timestamp` at most `delay` seconds ago, at its precision."""
    precision = 1.0 if timestamp.is_integer() else 0.001
    return 0 <= now - timestamp + 1e-6 < precision + delay


def _is_flapping_off(old: JsonObject, new: JsonObject) -> bool:
    """Return whether a write ends a period in which a flapping node was online."""
    period = get_fault_period(old)
    return period is not None and period.is_online and get_node_fault(new).silences_node


class ExternalKubelets(KindHook):
    """Tracks the heartbeats of the nodes whose kubelets are not in this process, and advances the clock around them.

    It observes writes and not the store's events. While the clock is paused, a renewal that is dated by the cluster's
    clock changes nothing, and so causes no event.

    Attributes:
        wait_notice: Explains why the current advance is taking long, or is "".
        blocking_call: Explains how the last advance or wait kept the caller's tasks from running, if it did.
        read_uptime: Reads the real clock on which heartbeats are timed. It stops while the server is suspended.
    """

    def __init__(self, store: Store, clock: Clock, warning_log: WarningLog) -> None:
        self.wait_notice = ""
        self.blocking_call: str | None = None
        self.read_uptime = clock.uptime.read if isinstance(clock, TickingClock) else RealClock().monotonic
        self._warning_log = warning_log
        self._store = store
        self._clock = clock
        self._driver = ClockDriver(clock)
        self._real = RealClock()
        self._monitor: NodeMonitorBase | None = None
        self._last_heartbeats: dict[str, float] = {}  # by node name, from `read_uptime`
        self._longest_intervals: dict[str, float] = {}  # between two heartbeats, by node name
        self._recovery_deadlines: dict[str, float] = {}  # by node name, on the same clock; see `_awaits_recovery`
        self._credited_times: dict[str, float] = {}  # by node name; see `get_credited_time`
        self._repeats_renew_time: dict[str, bool] = {}  # by node name, for the last write of its Lease
        self._recovered_at = -inf  # when the last outage of the API ended, from `read_uptime`
        self._reporting_nodes: set[str] = set()  # whose Ready condition has been reported since they were created
        self._seen_in_jump: set[str] | None = None  # None unless a jump is in progress
        self._failures_in_jump: dict[str, str] = {}
        self._jump_lock = asyncio.Lock()
        self._listeners: dict[Callback, JsonObject] = {}  # with the node of each
        self.is_stopped = False

    def follow(self, monitor: NodeMonitorBase | None) -> None:
        """Take timeouts from the node controller. Without one, no node ever fails, so there is nothing to wait for."""
        self._monitor = monitor
        if self._clock.mode == "Ticking":
            # After a restart, the kubelets of the stored nodes get one timeout in which to reconnect.
            alive = (stored.name for stored in self._store.list(NODES) if not stored.summarize(is_marked_unknown))
            self._last_heartbeats = dict.fromkeys(alive, self.read_uptime())

    async def stop(self) -> None:
        """End an advance that is waiting for evidence."""
        self.is_stopped = True

    def applies_to(self, resource_type: ResourceType) -> bool:
        return self._clock.mode != "Real" and resource_type.group_resource in (LEASES, NODES)

    async def commit(self, write: Write) -> None:
        monitor = self._monitor
        name = get_name(write.obj)
        if monitor is None or write.request.dry_run or monitor.has_local_kubelet(name):
            return
        # Nearly every write here is an ordinary renewal, which needs none of the checks below.
        if write.old and write.request.namespace == LEASE_NAMESPACE and _has_new_renew_time(write.old, write.obj):
            self._repeats_renew_time[name] = False
            self.note_heartbeat(name)
            return
        # A kubelet that works would have renewed its Lease until its flapping node went offline, even in skipped time.
        if write.old and _is_flapping_off(write.old, write.obj) and self.is_alive(write.old):
            self._credited_times[name] = self._clock.now()
        old, new = _get_heartbeat_timestamps(write, monitor)
        time = parse_optional_time(new)
        # A node's timeout starts when it registers. While the cluster's clock is paused, a timestamp that is read from
        # it cannot change.
        is_registration = write.old is None and write.request.resource_type.group_resource == NODES
        is_heartbeat = time is not None and (new != old or _is_reading_of(time, self._clock.now()))
        if is_registration:
            self._reporting_nodes.discard(name)
        elif _is_status_report(write) and not has_never_had_status(write.obj):
            self._reporting_nodes.add(name)
        if is_registration or is_heartbeat:
            self.note_heartbeat(name)
        # A node's status holds only whole seconds. A script that the test drives can report the system time many times
        # in one of them, with advances in between, and the node controller sees only the first report.
        if time and new == old and time.is_integer() and _is_reading_of(time, self._real.now(), MAX_REQUEST_DELAY):
            self._credited_times[name] = self._clock.now()
        elif write.request.namespace == LEASE_NAMESPACE:
            self._repeats_renew_time[name] = time is not None and not is_heartbeat

    def note_heartbeat(self, name: str) -> None:
        """Record that the external kubelet of a node has just shown that it is running."""
        now = self.read_uptime()
        interval = now - self._last_heartbeats.get(name, now)
        self._longest_intervals[name] = max(interval, self._longest_intervals.get(name, 0.0))
        self._last_heartbeats[name] = now
        if self._seen_in_jump is not None:
            self._seen_in_jump.add(name)

    def note_recovery(self) -> None:
        """Record that an outage of the API has ended. Each kubelet now has one timeout in which to reconnect."""
        self._recovered_at = self.read_uptime()

    def is_alive(self, node: JsonObject) -> bool:
        """Return whether a node has an external kubelet that must not fail, whatever the cluster's clock shows."""
        has_renewed_in_jump = get_name(node) in (self._seen_in_jump or ())
        return self.get_real_time_left(node) > 0 or (has_renewed_in_jump and self._may_be_alive(node))

    def _may_be_alive(self, node: JsonObject) -> bool:
        # The server rejects the heartbeats of a node that a fault silences, so no evidence can arrive.
        return self._clock.mode == "Ticking" and not get_node_fault(node).silences_node

    def get_real_time_left(self, node: JsonObject) -> float:
        """Return the real seconds for which a node's external kubelet counts as alive without a heartbeat, or 0."""
        last_heartbeat = self._last_heartbeats.get(get_name(node))
        if self._monitor is None or last_heartbeat is None or not self._may_be_alive(node):
            return 0.0
        if self._monitor.has_local_kubelet(get_name(node)):
            return 0.0
        return max(0.0, max(last_heartbeat, self._recovered_at) + self._monitor.get_timeout(node) - self.read_uptime())

    def get_credited_time(self, name: str) -> float:
        """Return the latest Unix time of a heartbeat that the node's objects do not show, or -inf.

        A heartbeat during a jump counts as made at its end. One that repeats the current second of the system time
        counts as made on arrival.
        """
        return self._credited_times.get(name, -inf)

    def call_when_in_doubt(self, node: JsonObject, callback: Callback) -> Callback:
        """Call back whenever `is_alive` may have become false, until the returned function is called."""
        cancel_timer = self._real.call_at(self._real.now() + self.get_real_time_left(node) + 0.001, callback)
        self._listeners[callback] = node

        def cancel() -> None:
            cancel_timer()
            del self._listeners[callback]

        return cancel

    def report_dead_kubelets(self) -> None:
        """Tell the node controller now which real timeouts have passed, so that a skip cannot overtake their timers."""
        for listener, node in tuple(self._listeners.items()):
            if not self.is_alive(node):
                listener()

    def note_failure(self, node: JsonObject) -> None:
        """Record that a node's timeout has passed, so that only a new heartbeat makes its kubelet count as alive."""
        last_heartbeat = self._last_heartbeats.pop(get_name(node), None)
        self._longest_intervals.pop(get_name(node), None)
        is_reported_by_jump = last_heartbeat is not None and self._seen_in_jump is not None
        if not is_reported_by_jump and not is_marked_unknown(node):
            self._log_missing_lease(node)
        if last_heartbeat is None:
            return
        if get_node_fault(node).silences_node:
            self._extend_recovery_deadline(node, last_heartbeat)
        elif self._seen_in_jump is not None and (hint := self.explain_failure(node)):
            self._failures_in_jump.setdefault(build_warning_key(hint, get_name(node)), hint)

    def _log_missing_lease(self, node: JsonObject) -> None:
        monitor = self._monitor
        needs_lease = monitor and not monitor.counts_status_reports and not monitor.has_had_lease(get_name(node))
        if needs_lease and not get_simulated_node_type(node) and (hint := self.explain_failure(node)):
            self._warning_log.warn(hint, name=get_name(node))

    def note_rejected_request(self, node: JsonObject) -> None:
        """Record that a node's fault has rejected a request of its kubelet, which is therefore still running."""
        self._extend_recovery_deadline(node, self.read_uptime())

    def _extend_recovery_deadline(self, node: JsonObject, last_seen: float) -> None:
        if self._monitor is not None and self._clock.mode == "Ticking":
            name = get_name(node)
            deadline = last_seen + self._monitor.get_timeout(node)
            self._recovery_deadlines[name] = max(deadline, self._recovery_deadlines.get(name, -inf))

    def _awaits_recovery(self, name: str) -> bool:
        """Return whether a node that failed under a fault has been healed, and its kubelet may be about to report back.

        A skip would evict the pods of a kubelet that works. Renewing the Lease does not make the node Ready again, so
        the evidence is a status report too. The wait ends one timeout after its last heartbeat or rejected request.
        """
        stored = self._store.get(NODES, name)
        if stored is None or self._recovery_deadlines[name] <= self.read_uptime():
            del self._recovery_deadlines[name]
            return False
        node = stored.get_object()
        return self._may_be_alive(node) and not (name in self._last_heartbeats and is_node_ready(node))

    def explain_failure(self, node: JsonObject, commands: Commands | None = None) -> str:
        """Say why a node without a kubelet in this process has failed, or return "" if there is nothing to add.

        Leave out `commands` if the message will have several readers.
        """
        monitor = self._monitor
        name = get_name(node)
        if monitor is None or monitor.has_local_kubelet(name) or FAULT in get_annotations(node):
            return ""
        if get_simulated_node_type(node) and name not in self._repeats_renew_time:
            deletion = f" with `{commands.kubectl('delete', 'node', name)}`" if commands else ""
            return (
                f"nothing simulates node {name} any more, as when it has left the fleet or its `kube32-sim kubelet` "
                f"has stopped; start it again, or remove it{deletion}"
            )
        timeout = format_duration(monitor.get_timeout(node))
        if not monitor.has_had_lease(name):
            return self._explain_missing_lease(node, timeout, counts_status_reports=monitor.counts_status_reports)
        if self._repeats_renew_time.get(name):
            return (
                f"node {name} failed because the spec.renewTime of its Lease did not change for {timeout}; a write "
                "that repeats it is no heartbeat, so send a new time with each renewal"
            )
        if self.blocking_call:
            return f"node {name} failed because its Lease was not renewed for {timeout}; {self.blocking_call}"
        return _FAILURE_HINTS[self._clock.mode].format(name=name, timeout=timeout) if self._clock.is_lockstep else ""

    def _explain_missing_lease(self, node: JsonObject, timeout: str, *, counts_status_reports: bool) -> str:
        name = get_name(node)
        renew = (
            f"must create the Lease {name} in namespace {LEASE_NAMESPACE} and renew it more often than every {timeout}"
        )
        simulate = (
            f"set its annotation {RUNS_AS} to a node type such as esp32-c3, or to {{}} to keep the resources in its "
            "status"
        )
        if has_never_had_status(node):
            return (
                f"node {name} failed and has no Lease, because no kubelet has reported for it; to simulate one, "
                f"{simulate}; your own kubelet {renew}"
            )
        alternative = (
            "or report a new lastHeartbeatTime as often"
            if counts_status_reports
            else "because kube32 counts no status report as a heartbeat; to count those, use --profile kubernetes"
        )
        hint = f"node {name} failed and has no Lease; its kubelet {renew}, {alternative}"
        # A Ready condition that the Node was created with may come from a script or from a hand-written manifest.
        return hint if name in self._reporting_nodes else f"{hint}; if the node has no kubelet, {simulate}"

    def list_live_nodes(self) -> list[str]:
        """Return the names of the nodes whose external kubelets count as alive. Only a ticking clock has any."""
        return [get_name(node) for node in self._iter_tracked_nodes() if self.is_alive(node)]

    def get_unproven_expiry(self, since: float) -> float:
        """Return the earliest Unix time that the clock cannot skip past without evidence, or infinity.

        That is the first expiry among the kubelets that count as alive, but have sent no heartbeat after the uptime
        `since`. It is in the past while a healed node has yet to recover.
        """
        return min(self._get_unproven_expiries(since).values(), default=inf)

    def _get_unproven_expiries(self, since: float) -> dict[str, float]:
        expiries = {
            get_name(node): self._monitor.get_expiry(node)
            for node in self._iter_tracked_nodes()
            if self._monitor and self._last_heartbeats[get_name(node)] <= since and self.get_real_time_left(node) > 0
        }
        return expiries | dict.fromkeys(filter(self._awaits_recovery, tuple(self._recovery_deadlines)), 0.0)

    def announce_long_wait(self, since: float, until: float) -> str:
        """Log which nodes keep the clock from reaching the Unix time `until`, and return that message.

        Do nothing and return "" during the first `QUIET_WAIT` seconds after `since`, or if no heartbeat is overdue.
        """
        now = self.read_uptime()
        expiries = self._get_unproven_expiries(since) if now >= since + QUIET_WAIT else {}
        seconds_left = {
            name: max(self.get_real_time_left(stored.get_object()), self._recovery_deadlines.get(name, now) - now)
            for name, expiry in sorted(expiries.items())
            if expiry <= until and self._is_overdue(name, since) and (stored := self._store.get(NODES, name))
        }
        if not seconds_left:
            return ""
        slowest = max(seconds_left, key=seconds_left.__getitem__)
        remedy = self.blocking_call or (
            "to avoid this, renew the Lease in the background, shorten its leaseDurationSeconds, use a virtual clock, "
            f'or first stop the node with fault("{slowest}", "stopped") or the faults command'
        )
        has_written_lease = slowest in self._repeats_renew_time
        if not has_written_lease and slowest not in self._reporting_nodes:
            remedy += f"; if it has no kubelet, set its annotation {RUNS_AS} to a node type such as esp32-c3"
        notice = (
            f"the clock is waiting for a heartbeat from {format_names([f'node {name}' for name in seconds_left])}, "
            f"for up to {format_duration(ceil(seconds_left[slowest]))} more of real time; {remedy}"
        )
        progress_log.warning("%s", notice)
        return notice

    def _is_overdue(self, name: str, since: float) -> bool:
        """Return whether a kubelet has been silent for longer than ever before, and than boards usually are."""
        interval = max(QUIET_WAIT, self._longest_intervals.get(name, 0.0))
        return self.read_uptime() > self._last_heartbeats.get(name, since) + interval + MAX_REQUEST_DELAY

    def _iter_tracked_nodes(self) -> Iterator[JsonObject]:
        """Yield the nodes that have sent a heartbeat, and forget those that are gone or now have a local kubelet."""
        for name in tuple(self._last_heartbeats):
            stored = self._store.get(NODES, name)
            if stored is None or self._monitor is None or self._monitor.has_local_kubelet(name):
                del self._last_heartbeats[name]
                self._credited_times.pop(name, None)
                self._longest_intervals.pop(name, None)
            else:
                yield stored.get_object()

    async def advance(self, seconds: float, warn: Callable[[str], None], pauses: ClockPauses | None = None) -> float:
        """Advance the clock like `Clock.advance`, but first wait for evidence if an external node's timeout would pass.

        The clock is paused during that wait. A heartbeat that arrives before the jump ends counts as made at its end.
        The first external nodes that fail during the jump are reported to `warn`.

        Raises:
            RuntimeError: The cluster was stopped during the wait.
        """
        async with self._jump_lock:
            self._seen_in_jump = set()
            try:
                if seconds > 0 and isinstance(self._clock, TickingClock):
                    seconds = await self._gather_evidence(self._clock, seconds, pauses)
                return await self._clock.advance(seconds, pauses)
            finally:
                self._end_jump(warn)

    async def _gather_evidence(self, clock: TickingClock, seconds: float, pauses: ClockPauses | None) -> float:
        """Wait for the evidence that a jump needs, and return the seconds of the jump that are left.

        A kubelet that a timed or flapping fault has cut off can give evidence only once it is online again. The clock
        is therefore advanced to that time first.
        """
        since = self.read_uptime()
        await self._wait_for_evidence(clock, seconds, since)
        if not self._last_heartbeats and not self._recovery_deadlines:
            return seconds
        await clock.settle()  # This starts the period of a fault that has just been injected.
        nodes = (self._store.get(NODES, name) for name in self._last_heartbeats | self._recovery_deadlines)
        times = [stored.summarize(get_reconnect_time) for stored in nodes if stored is not None]
        # Round the times up, so that the nodes which got their fault from one command share a wait.
        for time in sorted({ceil(time) for time in times if time < inf}):
            if (step := max(0.0, time - clock.now())) < seconds:
                await clock.advance(step, pauses)
                seconds -= step
                await self._wait_for_evidence(clock, seconds, since)
        return seconds

    async def _wait_for_evidence(self, clock: TickingClock, seconds: float, since: float) -> None:
        if self.get_unproven_expiry(since) <= clock.now() + seconds:
            self._driver.set_ceiling(clock.now())
            await clock.settle()  # This also starts the kubelets of nodes that have just been imported.
            notice = ""
            while self.get_unproven_expiry(since) <= clock.now() + seconds:
                notice = notice or self.announce_long_wait(since, clock.now() + seconds)
                self.wait_notice = notice or self.wait_notice
                await self._driver.pause()
                if self.is_stopped:
                    raise RuntimeError("the cluster was stopped while an advance waited for a node's heartbeat")
        self.report_dead_kubelets()

    def _end_jump(self, warn: Callable[[str], None]) -> None:
        if isinstance(self._clock, TickingClock):
            for name in self._seen_in_jump or ():
                # A flapping node may have gone offline again since its heartbeat.
                if (stored := self._store.get(NODES, name)) is None or self._may_be_alive(stored.get_object()):
                    self._credited_times[name] = self._clock.now()
            self._driver.set_ceiling(inf)
        self._seen_in_jump = None
        self.wait_notice = ""
        for listener in tuple(self._listeners):  # The timeouts of the surviving nodes now count from the jump's end.
            listener()
        hints = list(self._failures_in_jump.values())[:MAX_HINTS]
        self._failures_in_jump = {}
        for hint in hints:
            warn(hint)
