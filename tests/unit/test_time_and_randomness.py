"""Tests that only allowlisted modules use real time or randomness, including uses that ruff cannot detect."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.servers import CLONE

UNMOCKED_TIME = "kube32_sim.apimachinery.mock_defenses.unmocked.unmocked_time"
READ_DATE = "kube32_sim.apimachinery.mock_defenses.unmocked.read_date"
UNMOCKED_DATETIME = "kube32_sim.apimachinery.mock_defenses.unmocked.datetime"
MODULES = ("time", UNMOCKED_TIME, "random", "secrets", "uuid", "numpy.random", "sched", "signal.setitimer")
FUNCTIONS = (
    READ_DATE,
    "asyncio.sleep",
    "asyncio.tasks.sleep",
    "asyncio.wait_for",
    "asyncio.timeout",
    "asyncio.timeout_at",
    "threading.Timer",
    "os.urandom",
    "os.times",
    "datetime.datetime.now",
    "datetime.datetime.utcnow",
    "datetime.datetime.today",
    "datetime.date.today",
    "_datetime.datetime.now",
    *(f"{UNMOCKED_DATETIME}.{name}" for name in ("now", "utcnow", "today")),
    "kube32_sim.apimachinery.mock_defenses.unmocked.date.today",
    "cryptography.x509.random_serial_number",
    "kube32_sim.apimachinery.clock.real.RealClock",
)
METHODS = ("call_later", "time")  # event loop methods

ALLOWED = {
    "kube32_sim/apimachinery/util/metrics.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/metrics/collector.py": {"kube32_sim.apimachinery.clock.real.RealClock", "os.times"},
    "kube32_sim/apimachinery/clock/real.py": {
        READ_DATE,
        f"{UNMOCKED_TIME}.monotonic",
        "asyncio.tasks.sleep",
        "call_later",
    },
    "kube32_sim/apimachinery/util/tasks.py": {"asyncio.tasks.sleep"},
    "kube32_sim/apimachinery/mock_defenses/unmocked.py": {"_datetime.datetime.now"},
    "kube32_sim/apimachinery/util/event_loops.py": {f"{UNMOCKED_TIME}.monotonic"},
    "kube32_sim/apimachinery/clock/ticking.py": {
        "kube32_sim.apimachinery.clock.real.RealClock",
        "asyncio.timeout",
    },
    "kube32_sim/apimachinery/clock/uptime.py": {"call_later", "time.process_time"},
    "kube32_sim/apimachinery/util/ids.py": {"random.Random"},
    "kube32_sim/testing/shared_clock/stdlib.py": {
        *("time.sleep", "time.monotonic", "time.monotonic_ns", "time.perf_counter", "time.perf_counter_ns"),
        *("sched.scheduler", "sched.scheduler.__init__", "sched.scheduler.__init__.__defaults__"),
    },
    "kube32_sim/testing/shared_clock/timeline.py": {
        f"{UNMOCKED_TIME}.{name}" for name in ("time", "monotonic", "perf_counter")
    },
    # A slow controller pauses to leave CPU time to other tasks, even while the cluster's clock is held.
    "kube32_sim/client/runtime/pass_timing.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    # Secrets must be unpredictable.
    "kube32_sim/cluster/credentials.py": {"secrets.token_urlsafe", "kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/registry/tokens.py": {"secrets.token_bytes"},
    "kube32_sim/apiserver/server/certificate_authority.py": {"cryptography.x509.random_serial_number"},
    "controllers/kube32_controllers/upstream/certificates/signer.py": {"cryptography.x509.random_serial_number"},
    # These modules interact with external programs, which run in real time.
    "kube32_sim/cluster/controller_manager.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/filters/idle.py": {"asyncio.timeout"},
    "kube32_sim/features/history/request_log.py": {"asyncio.timeout"},
    "kube32_sim/kubelet/runtime/local/program.py": {"kube32_sim.apimachinery.clock.real.RealClock", "call_later"},
    "kube32_sim/kubelet/runtime/local/probes.py": {
        "kube32_sim.apimachinery.clock.real.RealClock",
        "asyncio.timeout",
        "time",
    },
    "kube32_sim/kubelet/runtime/local/manager.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/kubelet/runtime/local/process.py": {"call_later"},
    "kube32_sim/kubelet/runtime/local/isolated_network.py": {"asyncio.timeout"},
    "kube32_sim/features/pacing/programs.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/pacing/quiet.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/clock/external_kubelets.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apimachinery/clock/driver.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/cluster/python_api/wait.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/cluster/initial_state.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/authentication/client_certificates.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/endpoints/openapi/handler.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/endpoints/log_stream.py": {"call_later"},
    "kube32_sim/apiserver/endpoints/port_forward.py": {"asyncio.wait_for", "call_later"},
    "kube32_sim/apiserver/endpoints/watch.py": {"kube32_sim.apimachinery.clock.real.RealClock", "asyncio.timeout"},
    "kube32_sim/testing/report.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/testing/kind/bootstrap.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/pacing/processes.py": {"time.process_time", "time.thread_time"},
    "kube32_sim/features/faults/middleware.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/faults/streams.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apimachinery/warning_log.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/filters/rejections.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/server/acceptor.py": {"kube32_sim.apimachinery.clock.real.RealClock", "asyncio.timeout"},
    "kube32_sim/apiserver/filters/inflight.py": {"call_later", "time", "asyncio.timeout"},
    "kube32_sim/apiserver/server/connections.py": {"call_later", "time"},
    "kube32_sim/client/exec_credentials.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apimachinery/util/retry_after.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/apiserver/admission/webhook/client.py": {"asyncio.timeout"},
    "kube32_sim/client/http.py": {"asyncio.timeout"},
    "kube32_sim/kubelet/process.py": {"kube32_sim.apimachinery.clock.real.RealClock", "asyncio.timeout"},
    "kube32_sim/client/runtime/leader_election.py": {"asyncio.timeout"},
    "kube32_sim/storage/etcd/guards.py": {"asyncio.timeout"},
    "kube32_sim/storage/etcd/watcher.py": {"time", "asyncio.timeout"},
    "kube32_sim/storage/etcd/connection.py": {"kube32_sim.apimachinery.clock.real.RealClock", "asyncio.wait_for"},
    "kube32_sim/storage/etcd/cache.py": {"asyncio.timeout"},
    "kube32_sim/storage/sqlite/journal.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/snapshot/importer/resource.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/cli/commands/clock.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
    "kube32_sim/features/snapshot/save.py": {"kube32_sim.apimachinery.clock.real.RealClock"},
}


def imported_names(tree: ast.AST) -> dict[str, str]:
    """Map each imported name to its qualified name."""
    imported = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            imported.update({alias.asname or alias.name.partition(".")[0]: alias.name for alias in node.names})
        elif isinstance(node, ast.ImportFrom):
            imported.update({alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names})
    return imported


def dotted(node: ast.AST) -> str:
    """Return the dotted name of an expression such as `a.b.c`, or ""."""
    if isinstance(node, ast.Name):
        return node.id
    head = dotted(node.value) if isinstance(node, ast.Attribute) else ""
    return f"{head}.{node.attr}" if head and isinstance(node, ast.Attribute) else ""


def find_uses(text: str) -> Iterator[str]:
    """Yield the time and randomness APIs that the source code uses."""
    tree = ast.parse(text)
    imported = imported_names(tree)
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
            first = dotted(node.func).partition(".")[0]
            if node.func.attr in METHODS and first not in imported:
                yield node.func.attr
        if isinstance(node, ast.Attribute | ast.Name):
            first, _, rest = dotted(node).partition(".")
            name = f"{imported[first]}.{rest}".rstrip(".") if first in imported else ""
            if name in FUNCTIONS or any(name.startswith(f"{module}.") for module in MODULES):
                yield name


def source_files() -> list[Path]:
    return sorted(path for source in ("kube32_sim", "controllers") for path in (CLONE / source).rglob("*.py"))


@pytest.mark.slow
def test_time_and_randomness_uses_match_allowlist() -> None:
    by_file = {
        path.relative_to(CLONE).as_posix(): set(find_uses(path.read_text(encoding="utf-8"))) for path in source_files()
    }
    assert len(by_file) > 200
    assert {path: names for path, names in by_file.items() if names} == ALLOWED


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("import time\ntime.monotonic()", "time.monotonic"),
        ("from time import perf_counter as now\nnow()", "time.perf_counter"),
        ("from datetime import datetime\ndatetime.now()", "datetime.datetime.now"),
        ("import datetime\ndatetime.datetime.now()", "datetime.datetime.now"),
        ("import asyncio\nasyncio.get_running_loop().time()", "time"),
        ("self.loop.call_later(1, f)", "call_later"),
        ("import asyncio\nasync def f():\n    async with asyncio.timeout(1): pass", "asyncio.timeout"),
        ("import numpy as np\nnp.random.default_rng()", "numpy.random.default_rng"),
        ("from uuid import uuid4\nuuid4()", "uuid.uuid4"),
    ],
)
def test_scanner_detects_time_and_randomness_apis(text: str, name: str) -> None:
    assert name in set(find_uses(text))


def test_scanner_ignores_similar_names() -> None:
    assert (
        list(find_uses("from datetime import timedelta\ntimedelta(1)\nclock.sleep(1)\nself.clock.call_at(1, f)")) == []
    )
