"""Test Lease-based leader election on a virtual clock."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, nullcontext
from functools import partial
from typing import Any
from unittest.mock import AsyncMock

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import LEASES
from kube32_sim.client.runtime.leader_election import (
    BORROWER_SUFFIX,
    LeaderElectionConfig,
    LeaderElector,
)
from kube32_sim.cluster.default_objects import DefaultObjects
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.fencing import CURRENT_TERM
from tests.support.waiting import eventually

CONFIG = LeaderElectionConfig()
LEASE_RESOURCE = ("coordination.k8s.io", "leases")
MAX_RETRY_DELAY = CONFIG.retry_period * 2.2  # longest jittered delay between a candidate's attempts


class RecordingCallbacks:
    """Leader callbacks that record the active term and assert that there is only one leader."""

    def __init__(self, active_terms: dict[str, str], identity: str) -> None:
        self._active_terms, self._identity = active_terms, identity

    async def start(self) -> None:
        assert not self._active_terms, "two leaders at the same time"
        self._active_terms[self._identity] = CURRENT_TERM.get()

    async def stop(self) -> None:
        self._active_terms.pop(self._identity, None)


class FlakyClient:
    """A client whose writes fail while `failing` is set."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self.failing = False

    def __getattr__(self, name: str) -> Any:
        if self.failing and name != "get":
            return self._fail
        return getattr(self._client, name)

    async def _fail(self, *_: object, **__: object) -> None:
        raise ApiError(503, "ServiceUnavailable", "etcd does not answer")


class StaleReadClient(FlakyClient):
    """A client whose next read, once `failing` is set, is made stale by a concurrent renewal."""

    async def get(self, *args: Any) -> Any:
        lease = await self._client.get(*args)
        if self.failing:
            self.failing = False
            renewed = {**lease["spec"], "renewTime": "2026-01-01T00:00:01.000000Z"}
            await self._client.update(args[0], args[1], {**lease, "spec": renewed})
        return lease


class HangingClient(FlakyClient):
    """A client whose creates succeed but never return."""

    async def create(self, *args: Any) -> Any:
        await self._client.create(*args)
        await asyncio.get_running_loop().create_future()


class Election:
    """A set of election candidates. `terms` maps the current leader to its term."""

    def __init__(self, cluster: Engine) -> None:
        self.cluster = cluster
        self.terms: dict[str, str] = {}
        self.events: list[str] = []
        self.clients: dict[str, FlakyClient] = {}
        self._started: list[LeaderElector] = []

    async def candidate(self, identity: str, client: FlakyClient | None = None) -> LeaderElector:
        async def start_term(stack: AsyncExitStack) -> None:
            await _start_component(stack, RecordingCallbacks(self.terms, identity))

        client = self.clients[identity] = client or FlakyClient(self.cluster.client)
        clock, ids = self.cluster.clock, IdGenerator(len(self._started))
        elector = LeaderElector(client, clock, ids, CONFIG, identity, start_term, self.events.append)
        elector.start()
        self._started.append(elector)
        await clock.settle()
        return elector

    def build_elector(self, identity: str, start_term: Any, client: Any = None, seed: int = 0) -> LeaderElector:
        """Build an elector that the test starts and stops itself."""
        client = client or self.cluster.client
        return LeaderElector(client, self.cluster.clock, IdGenerator(seed), CONFIG, identity, start_term)

    async def set_holder(self, identity: str | None) -> dict[str, Any]:
        patch = {"spec": {"holderIdentity": identity}}
        return await self.cluster.client.patch(LEASES, CONFIG.namespace, CONFIG.name, patch)

    async def lease(self) -> dict[str, Any]:
        lease: dict[str, Any] = (await self.cluster.client.get(LEASES, CONFIG.namespace, CONFIG.name))["spec"]
        return lease

    async def close(self) -> None:
        for elector in self._started:
            await elector.stop()


@pytest_asyncio.fixture
async def election() -> AsyncIterator[Election]:
    async with Engine(nodes=0, controllers="none", clock="virtual") as cluster:
        election = Election(cluster)
        yield election
        await election.close()


async def test_first_candidate_acquires_and_renews_lease(election: Election) -> None:
    first = await election.candidate("first")
    assert list(election.terms) == ["first"]
    assert first.is_leader
    lease = await election.lease()
    assert lease.pop("acquireTime") == lease.pop("renewTime")
    assert lease == {"holderIdentity": "first", "leaseDurationSeconds": 15, "leaseTransitions": 0}

    second = await election.candidate("second")
    for _ in range(40):
        await election.cluster.advance(5)
        assert list(election.terms) == ["first"]
    assert not second.is_leader
    assert second.leader == "first"
    later = await election.lease()
    assert parse_time(later["renewTime"]) >= election.cluster.clock.now() - CONFIG.retry_period
    assert parse_time(later["acquireTime"]) <= election.cluster.clock.now() - 200
    assert election.events == ["first became leader"]


async def test_released_lease_is_acquired_on_next_retry(election: Election) -> None:
    first = await election.candidate("first")
    await election.candidate("second")
    before = election.terms["first"]
    await first.stop()
    assert election.terms == {}
    lease = await election.lease()
    assert "holderIdentity" not in lease
    assert (lease["leaseDurationSeconds"], lease["leaseTransitions"]) == (1, 0)

    await election.cluster.advance(MAX_RETRY_DELAY)
    assert list(election.terms) == ["second"]
    assert election.terms["second"] != before
    assert (await election.lease())["leaseTransitions"] == 1


async def test_release_succeeds_despite_concurrent_renewal(election: Election) -> None:
    first = await election.candidate("first", client=StaleReadClient(election.cluster.client))
    election.clients["first"].failing = True
    await first.stop()
    assert "holderIdentity" not in await election.lease()


async def test_lease_acquired_during_shutdown_is_released(election: Election) -> None:
    elector = election.build_elector("silent", _unexpected_callbacks, HangingClient(election.cluster.client))
    elector.start()
    await eventually(
        lambda: election.cluster.store.get(LEASE_RESOURCE, f"{CONFIG.namespace}/{CONFIG.name}"), "the lease is taken"
    )
    assert (await election.lease())["holderIdentity"] == "silent"
    await elector.stop()
    assert "holderIdentity" not in await election.lease()


async def _start_component(stack: AsyncExitStack, component: Any) -> None:
    stack.push_async_callback(component.stop)
    await component.start()


async def _unexpected_callbacks(stack: AsyncExitStack) -> None:
    raise AssertionError("the term must not start")


async def test_lease_update_event_triggers_immediate_acquisition(election: Election) -> None:
    first = await election.candidate("first")
    second = await election.candidate("second")
    second.handle_lease_update({"metadata": {}, "spec": {"holderIdentity": "first"}})
    await election.cluster.settle()
    assert list(election.terms) == ["first"]
    await first.stop()
    second.handle_lease_update(await election.cluster.client.get(LEASES, CONFIG.namespace, CONFIG.name))
    await election.cluster.settle()
    assert list(election.terms) == ["second"]


async def test_leader_that_cannot_renew_stops_before_successor_starts(election: Election) -> None:
    await election.candidate("first")
    await election.candidate("second")
    await election.cluster.advance(1)
    election.clients["first"].failing = True
    await election.cluster.advance(CONFIG.renew_deadline - CONFIG.retry_period - 0.1)
    assert list(election.terms) == ["first"]
    await election.cluster.advance(2 * CONFIG.retry_period)
    assert election.terms == {}
    await election.cluster.advance(CONFIG.lease_duration - CONFIG.renew_deadline + MAX_RETRY_DELAY)
    assert list(election.terms) == ["second"]

    election.clients["first"].failing = False  # becomes a candidate again
    await election.cluster.advance(60)
    assert list(election.terms) == ["second"]
    election.clients["second"].failing = True
    await election.cluster.advance(CONFIG.lease_duration + MAX_RETRY_DELAY)
    assert list(election.terms) == ["first"]
    assert (await election.lease())["leaseTransitions"] == 2


async def test_candidate_takes_over_as_soon_as_lease_expires(election: Election) -> None:
    await election.candidate("first")
    second = await election.candidate("second")
    election.cluster.store.subscribe(
        lambda event: second.handle_lease_update(event.stored.get_object()), [(LEASES.group, LEASES.plural)]
    )
    await election.cluster.advance(20)
    election.clients["first"].failing = True
    renewed = parse_time((await election.lease())["renewTime"])
    await election.cluster.advance(renewed + CONFIG.lease_duration - election.cluster.clock.now() - 0.1)
    assert election.terms == {}
    await election.cluster.advance(0.2)
    assert list(election.terms) == ["second"]


async def test_lease_expiry_uses_local_observation_time(election: Election) -> None:
    for year in ("2001", "2093"):
        identity = f"holder-{year}"
        time = f"{year}-01-01T00:00:00.000000Z"
        spec = {"holderIdentity": identity, "leaseDurationSeconds": 15, "acquireTime": time, "renewTime": time}
        lease = {"metadata": {"name": CONFIG.name}, "spec": {**spec, "leaseTransitions": 4}}
        await election.cluster.client.create(LEASES, CONFIG.namespace, lease)
        elector = await election.candidate(f"after-{year}")
        await election.cluster.advance(CONFIG.lease_duration - 0.1)
        assert election.terms == {}
        await election.cluster.advance(MAX_RETRY_DELAY)
        assert list(election.terms) == [f"after-{year}"]
        assert (await election.lease())["leaseTransitions"] == 5
        await elector.stop()
        await election.cluster.client.delete(LEASES, CONFIG.namespace, CONFIG.name)


async def test_leader_stops_when_lease_holder_changes(election: Election) -> None:
    await election.candidate("first")
    await election.set_holder("somebody else")
    await election.cluster.advance(CONFIG.retry_period)
    assert election.terms == {}
    assert election.events == ["first became leader", "first stopped leading"]


async def test_deleted_lease_is_recreated(election: Election) -> None:
    await election.candidate("first")
    await election.cluster.client.delete(LEASES, CONFIG.namespace, CONFIG.name)
    await election.cluster.advance(CONFIG.retry_period)
    assert list(election.terms) == ["first"]
    assert (await election.lease())["holderIdentity"] == "first"


@pytest.mark.parametrize("stage", ["make", "start"])
@pytest.mark.logs_exception
async def test_failed_term_start_is_retried(election: Election, stage: str) -> None:
    attempts: list[str] = []

    class FailingCallbacks(RecordingCallbacks):
        async def start(self) -> None:
            if stage == "start" and len(attempts) < 3:
                raise OSError("no")
            await super().start()

    async def start_term(stack: AsyncExitStack) -> None:
        attempts.append(CURRENT_TERM.get())
        if stage == "make" and len(attempts) < 3:
            raise ApiError(503, "ServiceUnavailable", "etcd does not answer")
        await _start_component(stack, FailingCallbacks(election.terms, "it"))

    elector = election.build_elector("it", start_term)
    elector.start()
    with pytest.raises(BackgroundTaskError, match="starting the leader") if stage == "start" else nullcontext():
        await election.cluster.advance(4 * MAX_RETRY_DELAY)
    assert (list(election.terms), len(attempts)) == (["it"], 3)
    assert attempts == ["it 1", "it 2", "it 3"]
    await elector.stop()
    assert election.terms == {}


async def test_repeatedly_failing_leader_yields_to_another_candidate(election: Election) -> None:
    attempts: list[str] = []

    async def start_term(stack: AsyncExitStack) -> None:
        attempts.append(CURRENT_TERM.get())
        raise ApiError(503, "ServiceUnavailable", "etcd does not answer")

    elector = election.build_elector("it", start_term)
    elector.start()
    await election.cluster.clock.settle()
    await election.candidate("other")
    await election.cluster.advance(4 * MAX_RETRY_DELAY)
    assert (len(attempts), list(election.terms)) == (3, ["other"])
    await elector.stop()


async def test_repeatedly_failing_leader_retries_without_other_candidates(election: Election) -> None:
    attempts: list[str] = []

    async def start_term(stack: AsyncExitStack) -> None:
        attempts.append(CURRENT_TERM.get())
        if len(attempts) <= 3:
            raise ApiError(503, "ServiceUnavailable", "etcd does not answer")
        await _start_component(stack, RecordingCallbacks(election.terms, "it"))

    elector = election.build_elector("it", start_term)
    elector.start()
    await election.cluster.advance(3 * CONFIG.retry_period)
    assert (len(attempts), (await election.lease()).get("holderIdentity")) == (3, None)
    await election.cluster.advance(CONFIG.lease_duration + MAX_RETRY_DELAY)
    assert (len(attempts), list(election.terms)) == (4, ["it"])
    await elector.stop()


@pytest.mark.logs_exception
async def test_term_stops_all_components_even_if_one_fails(
    election: Election, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    class FakeComponent:
        def __init__(self, name: str, *, fails: bool = False) -> None:
            self.name, self.fails = name, fails

        def start(self) -> asyncio.Future[None]:
            # Only some components are awaited, and a coroutine would warn about the others.
            done = asyncio.get_running_loop().create_future()
            done.set_result(None)
            return done

        async def stop(self) -> None:
            stopped.append(self.name)
            if self.fails:
                raise OSError("no")

    stopped: list[str] = []
    controllers = FakeComponent("loops")
    kubelets = FakeComponent("boards", fails=True)
    recorder = FakeComponent("recorder")

    cluster = election.cluster
    monkeypatch.setattr("kube32_sim.cluster.control_loops.create_recorder", lambda *_: recorder)
    monkeypatch.setattr(cluster.loops, "_create", lambda *_: (controllers, kubelets, None))
    elector = election.build_elector(
        "it", partial(cluster.loops._start_term, cluster._components, AsyncMock(DefaultObjects))
    )
    elector.start()
    await election.cluster.clock.settle()
    await elector.stop()
    assert stopped == ["boards", "loops", "recorder"]
    assert "stopping the leader callbacks for the lease kube32-sim crashed" in caplog.text


def make_borrower(election: Election, identity: str) -> LeaderElector:
    return election.build_elector(identity + BORROWER_SUFFIX, _unexpected_callbacks, seed=7)


async def test_borrow_takes_lease_immediately_and_releases_it(election: Election) -> None:
    first = await election.candidate("first")
    term = election.terms["first"]

    async def work() -> tuple[str, str]:
        return CURRENT_TERM.get(), (await election.lease())["holderIdentity"]

    borrowed_term, holder = await make_borrower(election, "load").run_with_lease(work)
    assert holder == f"load{BORROWER_SUFFIX}"
    assert borrowed_term not in ("", term)
    assert "holderIdentity" not in await election.lease()
    await election.cluster.advance(2 * MAX_RETRY_DELAY)
    assert first.is_leader
    assert election.terms["first"] not in (term, borrowed_term)


async def test_reacquiring_released_or_deleted_lease_starts_new_term(election: Election) -> None:
    first = await election.candidate("first")
    term = election.terms["first"]
    await election.set_holder(None)
    await election.cluster.advance(MAX_RETRY_DELAY)
    assert first.is_leader
    assert election.terms["first"] != term
    term = election.terms["first"]
    await election.cluster.client.delete(LEASES, CONFIG.namespace, CONFIG.name)
    await election.cluster.advance(MAX_RETRY_DELAY)
    assert first.is_leader
    assert election.terms["first"] != term


async def test_concurrent_borrow_is_rejected(election: Election) -> None:
    async def second() -> None:
        raise AssertionError("the second borrower must not run")

    async def work() -> str:
        with pytest.raises(ApiError, match="cannot acquire the lease") as caught:
            await make_borrower(election, "second").run_with_lease(second)
        assert caught.value.code == 503
        return "done"

    assert await make_borrower(election, "first").run_with_lease(work) == "done"


async def test_borrow_releases_lease_when_work_fails(election: Election) -> None:
    async def work() -> None:
        raise ApiError(409, "Conflict", "in the way")

    with pytest.raises(ApiError, match="in the way"):
        await make_borrower(election, "load").run_with_lease(work)
    assert "holderIdentity" not in await election.lease()


async def test_work_under_borrowed_lease_is_cancelled_when_lease_is_lost(election: Election) -> None:
    ended, taking = [], asyncio.Event()

    async def work() -> None:
        await election.set_holder("somebody")
        taking.set()
        try:
            await election.cluster.clock.sleep(3600)
        finally:
            ended.append("work")

    borrowing = asyncio.ensure_future(make_borrower(election, "load").run_with_lease(work))
    await taking.wait()
    await election.cluster.advance(2 * MAX_RETRY_DELAY)
    with pytest.raises(ApiError, match="was lost before the operation finished"):
        await borrowing
    assert ended == ["work"]
    assert (await election.lease())["holderIdentity"] == "somebody"


async def test_candidates_and_new_leaders_are_logged(election: Election, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    first = await election.candidate("first")
    await election.candidate("second")
    await election.cluster.advance(60)
    await first.stop()
    await election.cluster.advance(60)
    assert [message for message in caplog.messages if "candidate" in message or "elected" in message] == [
        "first is a candidate for the lease kube-system/kube32-sim",
        "second is a candidate for the lease kube-system/kube32-sim",
        "new leader elected: first",
    ]
    caplog.clear()
    await election.candidate("third")
    await election.cluster.advance(60)
    assert [message for message in caplog.messages if "elected" in message] == ["new leader elected: second"]


async def test_renewal_failure_is_logged_once_per_outage(election: Election, caplog: pytest.LogCaptureFixture) -> None:
    await election.candidate("first")
    for outage in (1, 2):
        election.clients["first"].failing = True
        await election.cluster.advance(CONFIG.renew_deadline * 5)
        logged = [message for message in caplog.messages if message.endswith("etcd does not answer")]
        assert logged == ["failed to acquire or renew the lease kube32-sim: etcd does not answer"] * outage
        election.clients["first"].failing = False
        await election.cluster.advance(CONFIG.renew_deadline * 5)


async def test_leader_stops_as_soon_as_it_sees_another_holder(election: Election) -> None:
    first = await election.candidate("first")
    first.handle_lease_update(await election.set_holder("second"))
    await election.cluster.settle()
    assert election.events == ["first became leader", "first stopped leading"]


async def test_first_election_is_over_even_if_the_leaders_work_fails_to_start(election: Election) -> None:
    async def fail(stack: AsyncExitStack) -> None:
        raise ApiError(503, "ServiceUnavailable", "etcd does not answer")

    elector = election.build_elector("first", fail)
    waiting = asyncio.create_task(elector.wait_for_first_election())
    elector.start()
    await election.cluster.advance(CONFIG.retry_period + 1)
    assert waiting.done()
    await elector.stop()
