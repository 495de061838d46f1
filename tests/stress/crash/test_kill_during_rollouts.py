"""Test that SIGKILL during rollouts loses no acknowledged write and repeats no controller's work.

With SQLite, the server restarts. With etcd, a standby replica takes over. The checks read the store's history.
"""

import random
import signal
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path

import pytest

from kube32_sim.client import LEASES, Client, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.options import ServeOptions
from tests.stress.crash.rollouts import REPLICAS, ROLLOUTS, Rollouts, State
from tests.stress.crash.server import CrashingServer, Write
from tests.support.crash_clients import CONNECTION_ERRORS
from tests.support.etcd import fresh_prefix
from tests.support.replicas import ELECTION
from tests.support.seeds import choose_size
from tests.support.waiting import NEVER, eventually

pytestmark = pytest.mark.slow

KILLS = choose_size(20, long=50)
MAX_WRITES_BEFORE_KILL = 30
CHANGE_INTERVAL = 0.05  # seconds


class CrashRun:
    """A series of servers on one store, and the history of their writes."""

    def __init__(self, rollouts: Rollouts, start: Callable[[], CrashingServer], *, failover: bool) -> None:
        self._rollouts, self._start, self._failover = rollouts, start, failover
        self._server = start()
        self._revision = self._server.started_at
        self._numbers = count()
        self.history: list[Write] = []

    def connect(self) -> HttpClient:
        """Point the rollouts at the current server, and return their client for use as a context manager."""
        self._rollouts.url = self._server.url
        client = self._rollouts.client = HttpClient(Access(self._server.url))
        return client

    async def crash_and_recover(self, writes: int) -> None:
        """Change workloads until the server dies after this many writes, and then continue on another server."""
        process, standby = self._server.process, None
        async with self.connect() as client:
            if self._failover:
                await eventually(lambda: has_leader(client), "the only replica leads")
                standby = self._start()
            self._extend_history(standby.started_at if standby else 0)  # A standby has no earlier history.
            self._server.crash_after(writes)
            while process.is_alive():
                with suppress(UnreachableError, *CONNECTION_ERRORS):
                    await self._rollouts.change(next(self._numbers))
                process.join(CHANGE_INTERVAL)
        assert process.exitcode == -signal.SIGKILL
        self._server = standby or self._start()
        if standby:
            async with self.connect() as client:  # Release the Lease instead of waiting for it to expire.
                await client.patch(LEASES, "kube-system", "kube32-sim", {"spec": {"holderIdentity": ""}})

    async def wait_for_convergence(self) -> None:
        """Wait until the controllers have finished, and complete the history."""
        unfinished: list[str] = []

        async def has_converged() -> bool:
            self._extend_history()
            at = str(self._revision)
            state = {resource: (await client.list(resource, at=at)).items for resource in self._rollouts.resources}
            unfinished[:] = self._rollouts.find_unfinished(state)
            if not unfinished:
                self._assert_state_matches_history(state)
            return not unfinished

        async with self.connect() as client:
            try:
                await eventually(has_converged, "the controllers finish")
            finally:
                assert not unfinished, unfinished

    def _extend_history(self, at_least: int = 0) -> None:
        self._revision, writes = self._server.read_history(self._revision, max(at_least, self._revision))
        self.history += writes

    def _assert_state_matches_history(self, state: State) -> None:
        stored = {obj["metadata"]["uid"]: obj["metadata"] for objects in state.values() for obj in objects}
        for uid, last in {write.object["metadata"]["uid"]: write for write in self.history}.items():
            assert stored.get(uid) == (None if last.type == "DELETED" else last.object["metadata"])


async def has_leader(client: Client) -> bool:
    leases = await client.list(LEASES, "kube-system", field_selector="metadata.name=kube32-sim")
    return any(lease["spec"].get("holderIdentity") for lease in leases.items)


@pytest.mark.parametrize("store", ["sqlite", "etcd"])
@pytest.mark.parametrize("profile", ROLLOUTS)
async def test_crashes_during_rollouts_lose_and_duplicate_nothing(
    profile: str, store: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    rollouts = ROLLOUTS[profile]()
    failover, log, rng = store == "etcd", tmp_path / "servers.log", random.Random(f"{profile}/{store}")
    options = ServeOptions(
        port=0,
        profile=profile,
        store=request.getfixturevalue("etcd").url + fresh_prefix() if failover else f"sqlite:{tmp_path / 'store'}",
        nodes=REPLICAS,
        board="generic" if profile == "kube32" else None,
        reconcile_interval=0.02,
        not_ready_timeout=NEVER,
        node_lease_duration_seconds=NEVER,
        **({"election": ELECTION} if failover else {}),
    )
    with ExitStack() as servers:

        def start() -> CrashingServer:
            return servers.enter_context(closing(CrashingServer(options, rollouts.resources, log)))

        run = CrashRun(rollouts, start, failover=failover)
        async with run.connect():
            await rollouts.set_up()
        for _ in range(KILLS):
            await run.crash_and_recover(rng.randint(1, MAX_WRITES_BEFORE_KILL))
        await run.wait_for_convergence()

    written = {str(write.revision): write.object for write in run.history}
    for response in rollouts.acknowledged:
        stored = written.get(response["metadata"]["resourceVersion"], {})
        assert all(stored.get(key) == response[key] for key in ("metadata", "spec")), f"lost write: {response}"
    rollouts.check_history(run.history)
    assert "Traceback" not in log.read_text()
