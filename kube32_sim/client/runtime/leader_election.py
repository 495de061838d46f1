"""Elect the replica that runs the controllers, following client-go's `leaderelection`.

A candidate acquires the Lease if it is free, or if it has not changed for a whole lease duration on the candidate's own
clock, so clock skew does not matter. A leader that loses the Lease or cannot renew it in time stops its work and
becomes a candidate again. On shutdown, it releases the Lease so that another replica can take over immediately.

A Lease alone cannot stop a paused leader from writing after its term. Every write of the leader therefore carries its
term, which the store checks (see `storage.fencing`).
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractContextManager, AsyncExitStack, nullcontext
from dataclasses import dataclass, replace
from typing import Any

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client import LEASES, Client, find_object
from kube32_sim.options import ELECTION_JITTER
from kube32_sim.storage.fencing import acquire_term, fence_writes
from kube32_sim.storage.interface import StoreUnavailableError

log = logging.getLogger(__name__)


BORROWER_SUFFIX = "_borrows"  # marks the identity of a holder that takes the Lease for a single operation
_MAX_BORROW_ATTEMPTS = 10  # an attempt can conflict with the leader's renewal
RELEASE_TIMEOUT = 2.0  # seconds; an unreleased Lease simply expires
MAX_START_FAILURES = 3  # consecutive failures before backing off in favor of other replicas
_JITTER_STEPS = 1000
_EPSILON = 0.01  # seconds to wait past a Lease's expiry


@dataclass(frozen=True, slots=True)
class LeaderElectionConfig:
    """Leader election settings, as in client-go. `namespace` and `name` identify the Lease. Times are in seconds."""

    namespace: str = "kube-system"
    name: str = "kube32-sim"
    lease_duration: int = 15
    renew_deadline: float = 10.0
    retry_period: float = 2.0


@dataclass(frozen=True, slots=True)
class LeaderElectionRecord:
    """The content of a Lease. `holder` is "" if it is free, and `version` is its resourceVersion."""

    holder: str
    duration: int
    acquire_time: str
    renew_time: str
    transitions: int
    version: str = ""

    @staticmethod
    def from_lease(lease: JsonObject) -> LeaderElectionRecord:
        spec = lease.get("spec") or {}
        return LeaderElectionRecord(
            spec.get("holderIdentity") or "",
            spec.get("leaseDurationSeconds") or 0,
            spec.get("acquireTime") or "",
            spec.get("renewTime") or "",
            spec.get("leaseTransitions") or 0,
            lease["metadata"].get("resourceVersion", ""),
        )

    def to_lease_spec(self) -> JsonObject:
        held = {"holderIdentity": self.holder} if self.holder else {}
        return {
            **held,
            "leaseDurationSeconds": self.duration,
            "acquireTime": self.acquire_time,
            "renewTime": self.renew_time,
            "leaseTransitions": self.transitions,
        }


EMPTY_RECORD = LeaderElectionRecord("", 0, "", "", 0)


TermStarter = Callable[[AsyncExitStack], Awaitable[None]]
"""Starts the work that only the leader runs, and pushes onto the stack the callbacks that stop it."""


class LeaderElector:
    """One replica's participation in a leader election.

    Args:
        identity: A holder identity that no other candidate ever uses.
        start_term: Starts the leader's work at the beginning of each term.
        report: Receives a message when this replica starts or stops leading.
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        ids: IdGenerator,
        config: LeaderElectionConfig,
        identity: str,
        start_term: TermStarter,
        report: Callable[[str], None] = log.info,
    ) -> None:
        self._client = client
        self._clock = clock
        self._ids = ids
        self._config = config
        self.identity = identity
        self._borrower = identity.endswith(BORROWER_SUFFIX)
        self._error_logged = False
        self._start_term = start_term
        self._report = report
        self._observed_record = EMPTY_RECORD
        self._observed_time = clock.monotonic()
        self._reported_leader = ""
        self._signal = clock.new_signal()
        self._task: asyncio.Task[None] | None = None
        self._first_election_over = asyncio.Event()
        self._terms = 0
        self._failures = 0  # consecutive terms that failed to start
        self.is_leader = False

    @property
    def leader(self) -> str:
        return self._observed_record.holder

    @property
    def _term(self) -> str:
        """The identifier of the current or most recent term."""
        return f"{self.identity} {self._terms}"

    def start(self) -> None:
        log.info("%s is a candidate for the lease %s/%s", self.identity, self._config.namespace, self._config.name)
        self._task = self._clock.spawn(self._run(), f"candidate for {self._config.name}")

    async def wait_for_first_election(self) -> None:
        """Wait until this replica has lost its first election, or has won it and tried to start the leader's work."""
        await self._first_election_over.wait()

    async def stop(self) -> None:
        """Stop the leader's work and release the Lease."""
        if self._task is None:
            return
        await cancel_and_wait(self._task)
        self._task = None
        if self._terms:  # an acquisition may have succeeded even though its response never arrived
            await self._release()

    def handle_lease_update(self, lease: JsonObject) -> None:
        """Record a Lease change, and wake the election loop if the Lease is free or was taken from this replica."""
        record = LeaderElectionRecord.from_lease(lease)
        if record.holder != self.identity and record != self._observed_record:
            self._observe(record)
        if not record.holder or (self.is_leader and record.holder != self.identity):
            self._signal.set()

    async def _run(self) -> None:
        period = self._config.retry_period
        while True:
            while not await self._try_acquire_or_renew(self._config.renew_deadline):
                self._first_election_over.set()
                jitter = ELECTION_JITTER * self._ids.generate_integer(_JITTER_STEPS) / _JITTER_STEPS
                await self._pause(min(period * (1 + jitter), self._compute_seconds_until_expiry()))
            await self._lead()
            self._first_election_over.set()  # The term may have ended before its work had started.
            if self._failures >= MAX_START_FAILURES:
                await self._back_off()

    async def _back_off(self) -> None:
        """Release the Lease and wait for one lease duration, so that another replica can try to lead."""
        seconds = self._config.lease_duration
        log.warning(
            "leader callbacks for the lease %s failed %d times; backing off for %d s",
            self._config.name,
            self._failures,
            seconds,
        )
        self._failures = 0
        await self._release()
        await self._clock.sleep(seconds)

    def _compute_seconds_until_expiry(self) -> float:
        """Return the seconds until the observed Lease expires, or infinity if it is free or has expired."""
        remaining = self._observed_time + self._observed_record.duration - self._clock.monotonic()
        return remaining + _EPSILON if self._observed_record.holder and remaining > 0 else math.inf

    async def _pause(self, seconds: float) -> None:
        cancel = self._clock.call_at(self._clock.now() + seconds, self._signal.set)
        try:
            await self._signal.wait()
        finally:
            cancel()

    async def run_with_lease[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Acquire the Lease temporarily, run `work`, release the Lease and return the result of `work`.

        The store rejects the previous leader's writes while `work` runs.

        Raises:
            StoreUnavailableError: The Lease could not be acquired, or was lost before `work` finished.
        """
        return await self._clock.spawn(
            self._acquire_and_run(work), f"borrowing the lease {self._config.name}", awaited=True
        )

    async def _acquire_and_run[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        for _ in range(_MAX_BORROW_ATTEMPTS):
            if await self._try_acquire_or_renew(self._config.renew_deadline):
                break
        else:
            raise StoreUnavailableError(
                f"cannot acquire the lease {self._config.name} (held by {self.leader or 'nobody'})"
            )
        self.is_leader = True
        with fence_writes(self._term):
            task = self._clock.spawn(work(), f"work under the borrowed lease {self._config.name}", awaited=True)
        task.add_done_callback(lambda _: self._signal.set())
        try:
            await self._renew_until_lost(task)
        finally:
            self.is_leader = False
            await cancel_and_wait(task)
            await self._release()
        if task.cancelled():
            raise StoreUnavailableError(f"the lease {self._config.name} was lost before the operation finished")
        return task.result()

    async def _lead(self) -> None:
        """Run the leader's callbacks for as long as this replica holds the Lease."""
        self._report(f"{self.identity} became leader")
        self.is_leader = True
        with fence_writes(self._term):  # the task and its descendants inherit the term
            term = self._clock.spawn(self._run_callbacks(), f"term of {self._config.name}")
        try:
            await self._renew_until_lost(term)
        finally:
            self.is_leader = False
            await cancel_and_wait(term)
            self._report(f"{self.identity} stopped leading")

    async def _run_callbacks(self) -> None:
        """Start the leader's callbacks, and stop them on cancellation or failure."""
        stack = AsyncExitStack()
        try:
            await self._start_term(stack)
            self._failures = 0
            self._first_election_over.set()
            await self._clock.new_signal().wait()
        except ApiError as error:
            self._failures += 1
            log.warning("failed to start the leader callbacks for the lease %s: %s", self._config.name, error.message)
        except Exception as error:
            self._failures += 1
            self._clock.crashes.report(f"starting the leader callbacks for the lease {self._config.name}", error)
        finally:
            await self._stop_callbacks(stack)

    async def _stop_callbacks(self, stack: AsyncExitStack) -> None:
        try:
            await stack.aclose()
        except Exception as error:
            self._clock.crashes.report(f"stopping the leader callbacks for the lease {self._config.name}", error)

    async def _renew_until_lost(self, term: asyncio.Task[Any]) -> None:
        """Renew the Lease until the renew deadline passes, the Lease is lost, or `term` finishes."""
        config = self._config
        renewed = self._clock.monotonic()
        while not term.done():
            await self._pause(config.retry_period)
            now = self._clock.monotonic()
            remaining = config.renew_deadline - (now - renewed)
            if await self._try_acquire_or_renew(max(remaining, 0.0) or config.retry_period):
                renewed = now
            elif self._observed_record.holder != self.identity:
                log.warning("lost leadership: %s now holds the lease %s", self.leader or "nobody", config.name)
                return
            elif self._clock.monotonic() - renewed >= config.renew_deadline:
                log.warning("the lease %s could not be renewed within %g s", config.name, config.renew_deadline)
                return

    async def _try_acquire_or_renew(self, timeout: float) -> bool:
        """Try to acquire or renew the Lease within `timeout` real seconds, and return whether that succeeded."""
        try:
            async with asyncio.timeout(timeout):
                ours = await self._acquire_or_renew()
        except TimeoutError:
            self._log_error_once(f"no response within {timeout:.1f} s")
        except ApiError as error:
            if error.reason in ("Conflict", "AlreadyExists"):  # lost the race to another candidate
                log.debug("failed to update the lease %s: %s", self._config.name, error.message)
            else:
                self._log_error_once(error.message)
        else:
            self._error_logged = False
            return ours
        return False

    def _log_error_once(self, reason: str) -> None:
        """Log the first error as a warning, and further errors at debug level until an attempt succeeds."""
        level = logging.DEBUG if self._error_logged else logging.WARNING
        log.log(level, "failed to acquire or renew the lease %s: %s", self._config.name, reason)
        self._error_logged = True

    async def _acquire_or_renew(self) -> bool:
        now = format_rfc3339_micro(self._clock.now())
        desired = LeaderElectionRecord(self.identity, self._config.lease_duration, now, now, 0)
        lease = await find_object(self._client, LEASES, self._config.namespace, self._config.name)
        if lease is None:
            if self.is_leader:
                self._observe(EMPTY_RECORD)
                return False
            lease = {"metadata": {"name": self._config.name}, "spec": desired.to_lease_spec()}
            with self._build_term_context():
                written = await self._client.create(LEASES, self._config.namespace, lease)
            self._observe(LeaderElectionRecord.from_lease(written))
            return True
        old = LeaderElectionRecord.from_lease(lease)
        if old != self._observed_record:
            self._observe(old)
        ours = old.holder == self.identity
        if self.is_leader and not ours:
            return False  # even if the Lease is free, another replica may have led in the meantime
        if ours:
            desired = replace(desired, acquire_time=old.acquire_time, transitions=old.transitions)
        elif self._is_held(old):
            return False
        else:
            desired = replace(desired, transitions=old.transitions + 1)
        with self._build_term_context():
            await self._write(lease, desired)
        return True

    def _is_held(self, record: LeaderElectionRecord) -> bool:
        """Return whether `record` has a holder whose unexpired Lease blocks this candidate.

        A candidate that only borrows the Lease (see `run_with_lease`) is blocked by other borrowers, but not by a
        regular leader.
        """
        if not record.holder or (self._borrower and not self.is_leader and not record.holder.endswith(BORROWER_SUFFIX)):
            return False
        return self._clock.monotonic() < self._observed_time + record.duration

    def _build_term_context(self) -> AbstractContextManager[object]:
        """Return a context in which writing the Lease starts a new term, unless this replica already leads."""
        if self.is_leader:
            return nullcontext()
        self._terms += 1
        return acquire_term(self._term)

    async def _write(self, lease: JsonObject, record: LeaderElectionRecord) -> None:
        """Update the Lease, raising a Conflict if it has changed since it was read."""
        written = await self._client.update(LEASES, self._config.namespace, {**lease, "spec": record.to_lease_spec()})
        self._observe(LeaderElectionRecord.from_lease(written))

    def _observe(self, record: LeaderElectionRecord) -> None:
        self._observed_record, self._observed_time = record, self._clock.monotonic()
        # _lead() reports our own election.
        if record.holder not in ("", self._reported_leader, self.identity) and not self._borrower:
            log.info("new leader elected: %s", record.holder)
        self._reported_leader = record.holder

    async def _release(self) -> None:
        try:
            async with asyncio.timeout(RELEASE_TIMEOUT):
                while not await self._try_release():
                    pass
        except TimeoutError:
            log.warning("failed to release the lease %s, so it will expire: request timed out", self._config.name)
        except ApiError as error:
            log.warning("failed to release the lease %s, so it will expire: %s", self._config.name, error.message)

    async def _try_release(self) -> bool:
        """Release the Lease if this replica holds it, and return False if a conflict requires another attempt."""
        now = format_rfc3339_micro(self._clock.now())
        lease = await self._client.get(LEASES, self._config.namespace, self._config.name)
        if LeaderElectionRecord.from_lease(lease).holder != self.identity:
            return True
        try:
            await self._write(
                lease, LeaderElectionRecord("", 1, now, now, LeaderElectionRecord.from_lease(lease).transitions)
            )
        except ApiError as error:
            if error.reason != "Conflict":
                raise
            return False
        return True
