"""Fixtures for every test: servers in processes of their own, kubectl, a cluster in this process on a virtual clock.

Servers that many tests share are started once; a test that shares one works in a `namespace` of its own and leaves
nothing else behind.
"""

from __future__ import annotations

import gc
import signal
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import pytest_asyncio
from hypothesis import HealthCheck, given, settings, strategies

from tests.support.etcd import Etcd, running_etcd
from tests.support.http import Http
from tests.support.kubectl import Kubectl
from tests.support.servers import ADMIN_TOKEN, FAST, Server, admin_token_file, running_server

if TYPE_CHECKING:
    from kube32_sim.cluster.cluster import Cluster  # a test of one small module does not pay for importing everything


# Property tests must not depend on the machine's speed, on randomness or on earlier runs.
settings.register_profile(
    "reproducible", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True, database=None
)
settings.load_profile("reproducible")


def pytest_sessionstart() -> None:
    """Let subprocesses receive SIGINT. A shell starts background jobs with it ignored, which children inherit."""
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@given(strategies.none())
def _initialize_hypothesis(_: None) -> None:
    """Make Hypothesis register its random generator. Call this before `gc.freeze()`.

    Registration warns if `gc.get_referrers()` finds no owner of the generator, and that function skips frozen objects.
    """


def pytest_collection_finish() -> None:
    """What collecting made stays to the end: spare the garbage collector looking at it, an eighth of all CPU time."""
    _initialize_hypothesis()
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 20, 50)


@pytest.fixture(scope="session")
def full_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """All loops and two boards, quick on their feet; shared."""
    with running_server(tmp_path_factory.mktemp("full"), *FAST) as server:
        yield server


@pytest.fixture(scope="session")
def bare_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """An API server and nothing else, which asks for tokens; shared."""
    directory = tmp_path_factory.mktemp("bare")
    options = ("--controllers", "none", "--nodes", "0", "--token-file", str(admin_token_file(directory)))
    with running_server(directory, *options, token=ADMIN_TOKEN) as server:
        yield server


@pytest.fixture
def start_server(tmp_path: Path) -> Callable[..., AbstractContextManager[Server]]:
    """`with start_server("--nodes", "1") as server`: one for this test alone."""
    return partial(running_server, tmp_path)


@pytest.fixture(scope="session")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    """A real etcd; shared: each test works under a prefix of its own."""
    with running_etcd(tmp_path_factory.mktemp("etcd")) as running:
        yield running


@pytest.fixture
def http(full_server: Server) -> Iterator[Http]:
    """A plain client of the shared full server."""
    client = full_server.http()
    yield client
    client.close()


@pytest.fixture
def namespace(request: pytest.FixtureRequest, http: Http) -> Iterator[str]:
    """A new namespace on the shared full server, its ServiceAccount there; deleted after the test."""
    made = http.post("/api/v1/namespaces", {"metadata": {"generateName": "test-"}})
    name: str = made["metadata"]["name"]
    yield name
    http("DELETE", f"/api/v1/namespaces/{name}")


@pytest.fixture
def kubectl(full_server: Server, namespace: str, tmp_path: Path) -> Kubectl:
    """kubectl for the shared full server, in the test's namespace."""
    home = tmp_path / "home"
    home.mkdir()
    return Kubectl(full_server.kubeconfig, home, namespace)


@pytest_asyncio.fixture
async def virtual_cluster() -> AsyncIterator[Cluster]:
    """Two boards and all loops in this process; time moves only when the test advances it."""
    from kube32_sim.cluster.cluster import Cluster
    from kube32_sim.options import ServeOptions

    async with Cluster(ServeOptions(port=0, clock="virtual")) as cluster:
        yield cluster
