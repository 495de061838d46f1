"""Fixtures and settings for all tests."""

import gc
import logging
import os
import signal
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import pytest_asyncio
from hypothesis import HealthCheck, given, settings, strategies

from kube32_sim.storage import gc_pause
from tests.support import programs
from tests.support.commands import run_cli  # noqa: F401 - a fixture
from tests.support.cpu_times import (  # noqa: F401 - hooks
    pytest_runtest_setup,
    pytest_runtest_teardown,
    pytest_terminal_summary,
)
from tests.support.etcd import Etcd, running_etcd
from tests.support.rare_collections import pytest_collection_finish  # noqa: F401 - a hook
from tests.support.servers import ADMIN_TOKEN, Server, admin_token_file, running_server
from tests.support.signing_keys import reuse_signing_keys  # noqa: F401 - a fixture
from tests.support.suites import (  # noqa: F401 - hooks
    is_regular_suite,
    pytest_collection_modifyitems,
    pytest_make_collect_report,
)

if TYPE_CHECKING:
    from kube32_sim.cluster.engine import Engine  # Slow to import.


collect_ignore = ["installed"]  # .ci/wheel runs these tests in other environments.

# Property tests must not depend on the machine's speed, on randomness or on earlier runs.
settings.register_profile(
    "reproducible", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True, database=None
)
settings.register_profile("quick", settings.get_profile("reproducible"), max_examples=20)
settings.load_profile("reproducible")
programs.reserve_proxies_for_installers()
os.environ.setdefault("GOGC", "400")  # With Go's default, each kubectl command takes a quarter more CPU time.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # Its idle threads spin in each process that imports NumPy.


def pytest_configure(config: pytest.Config) -> None:
    """Run a fifth of each property test's examples in the regular suite, unless a profile is selected."""
    config.pluginmanager.register(programs)  # It has a hook that reports the missing programs.
    if is_regular_suite(config) and not config.getoption("--hypothesis-profile"):
        settings.load_profile("quick")


def pytest_sessionstart() -> None:
    """Let subprocesses receive SIGINT. A shell starts background jobs with it ignored, which children inherit."""
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@given(strategies.none())
def _initialize_hypothesis(_: None) -> None:
    """Make Hypothesis register its random generator. Call this before `gc.freeze()`.

    Registration warns if `gc.get_referrers()` finds no owner of the generator, and that function skips frozen objects.
    """


def pytest_collection() -> None:
    _initialize_hypothesis()  # It scans the heap, which is still small.


@pytest.fixture(autouse=True, scope="session")
def capture_progress_messages() -> None:
    """Remove the plugin's handler that prints long waits to the terminal, because tests provoke them on purpose."""
    logging.getLogger("kube32_sim.progress").handlers.clear()


@pytest.fixture(autouse=True)
def isolate_process_state() -> Iterator[None]:
    """Keep a test that runs a command in this process from affecting later tests.

    Commands leave their signal handlers installed, because the process normally exits next.
    """
    handlers = {signum: signal.getsignal(signum) for signum in (signal.SIGINT, signal.SIGTERM)}
    yield
    for signum, handler in handlers.items():
        signal.signal(signum, handler)
    with gc_pause._Pauses.lock:  # A cluster in another thread may be inside `pause_gc`.
        if not gc.isenabled() and not gc_pause._Pauses.count:
            gc.enable()
            pytest.fail("the test left garbage collection disabled")


@pytest.fixture(autouse=True)
def fail_on_logged_exception(request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Fail if the product logged an exception. A test with a bare `Engine` may never ask for its crashes."""
    yield
    if not request.node.get_closest_marker("logs_exception"):
        records = [*caplog.get_records("setup"), *caplog.get_records("call"), *caplog.records]
        errors = [record for record in records if record.exc_info and record.levelname == "ERROR"]
        messages = [record.getMessage() for record in errors if record.name.startswith("kube32")]
        assert not messages, "if the test provokes these exceptions, mark it `logs_exception`"


@pytest.fixture(scope="session")
def bare_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A shared API server with token authentication and no controllers or nodes."""
    directory = tmp_path_factory.mktemp("bare")
    options = (
        "--profile",
        "kubernetes",
        "--controllers",
        "none",
        "--nodes",
        "0",
        "--token-file",
        str(admin_token_file(directory)),
    )
    with running_server(directory, *options, token=ADMIN_TOKEN) as server:
        yield server


@pytest.fixture
def start_server(tmp_path: Path) -> Callable[..., AbstractContextManager[Server]]:
    """A context manager that runs a private server with the given flags."""
    return partial(running_server, tmp_path)


@pytest.fixture(scope="session")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    """A shared etcd. Each test must use its own key prefix."""
    with running_etcd(tmp_path_factory.mktemp("etcd")) as running:
        yield running


@pytest_asyncio.fixture
async def virtual_cluster() -> AsyncIterator[Engine]:
    """An in-process cluster with two nodes, all controllers and a virtual clock."""
    from kube32_sim.cluster.engine import Engine
    from kube32_sim.options import ServeOptions

    async with Engine(ServeOptions(port=0, board="esp32-s3", clock="virtual")) as cluster:
        yield cluster
