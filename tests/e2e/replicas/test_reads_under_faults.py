"""Write to one replica and read from another, while replicas and etcd members are killed and paused."""

import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPException
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from tests.support.etcd import Etcd
from tests.support.http import Http
from tests.support.replicas import STABLE, Replica, running_replicas
from tests.support.seeds import choose_size
from tests.support.waiting import WAIT_TIMEOUT, until

MAPS = "/api/v1/namespaces/default/configmaps"
OPTIONS = (*STABLE, "--nodes", "1")
READS_PER_PHASE = 30
MAX_WRITES_PER_CLIENT = 50_000


class Clients:
    """One client for each ordered pair of replicas. A request may fail, but an answer must never be stale."""

    def __init__(self, replicas: list[Replica]) -> None:
        self._replicas = replicas
        self.stop = threading.Event()
        self.acknowledged: list[str] = []
        self.found: list[str] = []
        self.missed: list[str] = []

    def send(self, replica: int, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        try:
            with closing(Http(self._replicas[replica].url)) as client:
                return client.request(method, path, body)
        except OSError, HTTPException:
            return 0, None

    def run(self, source: int, target: int) -> None:
        for number in range(MAX_WRITES_PER_CLIENT):
            if self.stop.wait(0.05):  # The pause leaves CPU time for the processes that are restarting.
                return
            name = f"map-{source}-{target}-{number}"
            if self.send(source, "POST", MAPS, {"metadata": {"name": name}})[0] != 201:
                continue
            self.acknowledged.append(name)
            path = f"{MAPS}/{name}" if number % 2 else f"{MAPS}?fieldSelector=metadata.name%3D{name}"
            status, body = self.send(target, "GET", path)
            assert status in (0, 200, 404, 503, 504), body
            if status == 404 or (status == 200 and body.get("items") == []):
                self.missed.append(name)
            elif status == 200:
                self.found.append(name)

    def wait_for_progress(self) -> None:
        goal = len(self.found) + READS_PER_PHASE
        until(lambda: len(self.found) >= goal, "clients write and read", 3 * WAIT_TIMEOUT)


@contextmanager
def running_members(directory: Path) -> Iterator[list[Etcd]]:
    members = [Etcd(directory / f"etcd-{number}") for number in range(3)]
    with ExitStack() as stack:
        for member in members:
            member.directory.mkdir()
            member.members = members
            stack.callback(member.kill)
        for member in members:
            member.start()
        yield members


def disrupt_member(member: Etcd, clients: Clients) -> None:
    for step in (member.pause, member.resume, member.kill, member.start):
        step()
        clients.wait_for_progress()


def disrupt_replica(replica: Replica, clients: Clients) -> None:
    for number in (signal.SIGSTOP, signal.SIGCONT, signal.SIGKILL):
        replica.signal(number)
        clients.wait_for_progress()


@pytest.mark.slow
def test_no_read_is_stale_and_no_write_is_lost(tmp_path: Path) -> None:
    with ExitStack() as stack:
        members = stack.enter_context(running_members(tmp_path))
        store = "etcd://" + ",".join(f"127.0.0.1:{member.port}" for member in members)
        replicas = list(stack.enter_context(running_replicas(tmp_path, store, 3, *OPTIONS)))
        clients = Clients(replicas)
        pool = stack.enter_context(ThreadPoolExecutor(6))
        stack.callback(clients.stop.set)
        runs = [pool.submit(clients.run, *pair) for pair in permutations(range(3), 2)]
        for number in range(choose_size(1, long=6)):
            index = number % 3
            disrupt_member(members[index], clients)
            disrupt_replica(replicas[index], clients)
            replacement = Replica(tmp_path / f"replacement-{number}", store, *OPTIONS)
            stack.callback(replacement.close)
            replacement.ready()
            replicas[index] = replacement
            clients.wait_for_progress()
        clients.stop.set()
        for run in runs:
            run.result()
        print(f"{len(clients.acknowledged)} writes, {len(clients.found)} fresh reads")
        assert clients.missed == []
        for replica in replicas:
            stored = {item["metadata"]["name"] for item in replica.http().get(MAPS)["items"]}
            assert set(clients.acknowledged) <= stored
