"""Test SQLite startup and health with full or read-only disks, open permissions and future timestamps."""

import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.sqlite.journal import RETRY_HINT
from tests.support.objects import config_map
from tests.support.servers import command_environment
from tests.support.waiting import WAIT_TIMEOUT, eventually
from tests.support.wire import connected

BARE: dict[str, Any] = {"nodes": 0, "port": 0, "controllers": "none"}
PYTHON = shlex.quote(sys.executable)
SERVE = f"{PYTHON} -m kube32_sim serve --port 0 --nodes 0 --kubeconfig config --store sqlite:disk/store 2>&1"
MOUNT = "mkdir disk && mount -t tmpfs -o size=SIZE tmpfs disk"


def run_in_mount_namespace(directory: Path, script: str) -> tuple[int, list[str]]:
    """Run a script in a private mount namespace, and return its exit code and output lines."""
    command = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-ec", script]
    if shutil.which("unshare") is None or subprocess.run([*command[:-2], "-ec", "true"], check=False).returncode:
        pytest.skip("mount namespaces are not available")
    environment = {**command_environment(), "HOME": str(directory)}
    result = subprocess.run(
        command, check=False, cwd=directory, env=environment, capture_output=True, text=True, timeout=WAIT_TIMEOUT
    )
    return result.returncode, result.stdout.splitlines()


@pytest.mark.parametrize("size", ["8k", "96k", "240k"])
@pytest.mark.slow
def test_startup_fails_on_full_disk(tmp_path: Path, size: str) -> None:
    code, lines = run_in_mount_namespace(tmp_path, f"{MOUNT.replace('SIZE', size)}; {SERVE}")
    assert code == 1
    assert "--store: " in lines[-1]
    assert "disk/store" in lines[-1]
    assert lines[-1].endswith("; free up disk space or use another file")
    assert "database or disk is full" in lines[-1]
    assert RETRY_HINT not in "".join(lines)
    assert not (tmp_path / "config").exists()


@pytest.mark.parametrize("exists", [True, False])
@pytest.mark.slow
async def test_startup_fails_on_read_only_disk(tmp_path: Path, exists: bool) -> None:
    if exists:
        async with Engine(store=f"sqlite:{tmp_path / 'store'}", **BARE):
            pass
    copied = "cp store disk/store; " if exists else ""
    code, lines = run_in_mount_namespace(
        tmp_path, f"{MOUNT.replace('SIZE', '5m')}; {copied}mount -o remount,bind,ro disk; {SERVE}"
    )
    assert (code, len(lines)) == (1, 1), lines
    problem = (
        "is read-only; make it writable, or use a copy"
        if exists
        else "cannot be opened: Read-only file system; the store must be writable, so use another file"
    )
    assert f"disk/store {problem}" in lines[0]


async def test_unwritable_store_fails_readiness_but_not_liveness(tmp_path: Path) -> None:
    path = tmp_path / "store"
    async with Engine(store=f"sqlite:{path}", **BARE) as cluster, connected(cluster.port) as wire:
        assert (await wire("GET", "/readyz")).status == 200
        path.rename(tmp_path / "elsewhere")
        assert (await wire("POST", "/api/v1/namespaces/default/configmaps", config_map("a"))).status == 503
        for check in ("readyz", "healthz"):
            response = await wire("GET", f"/{check}?verbose")
            assert response.status == 503
            assert b"[-]etcd failed: reason withheld\n" in response.body
        assert (await wire("GET", "/livez")).status == 200
        (tmp_path / "elsewhere").rename(path)
        await eventually(lambda: not cluster.store.health_error, "the store is writable again")
        assert (await wire("GET", "/readyz")).status == 200


@pytest.mark.parametrize(("mode", "warned"), [(0o644, True), (0o640, False), (0o600, False)])
async def test_world_readable_store_logs_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, mode: int, warned: bool
) -> None:
    path = tmp_path / "store"
    async with Engine(store=f"sqlite:{path}", **BARE):
        pass
    caplog.clear()
    path.chmod(mode)
    async with Engine(store=f"sqlite:{path}", **BARE):
        pass
    line = f"--store {path}: the file is world-readable; protect it with `chmod 600`"
    assert [record.getMessage() for record in caplog.records] == ([line] if warned else [])


async def test_stored_time_ahead_of_system_clock_logs_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    store = f"sqlite:{tmp_path / 'store'}"
    ahead = RealClock().now() + 3 * 3600
    async with Engine(store=store, clock="virtual", **BARE) as cluster:
        await cluster.advance(ahead - cluster.clock.now())
        reached = cluster.clock.now()
    assert caplog.records == []
    for _ in range(2):  # writes on the real clock must not reset the stored time
        async with Engine(store=store, clock="real", **BARE) as cluster:
            await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"generateName": "a-"}})
        (record,) = caplog.records
        text = record.getMessage()
        assert f"is {format_rfc3339(reached)}, but the system time is " in text
        assert "omit --clock real to resume" in text
        caplog.clear()
    async with Engine(store=store, clock="virtual", **BARE) as cluster:
        assert cluster.clock.now() == pytest.approx(reached)
    assert caplog.records == []
