"""Test how `kube32.start` runs a program that is not a Python script. The interpreter itself is one."""

import signal
import socket
import sys
import zipapp
from pathlib import Path

import pytest

from kube32_sim.testing import Kube32

ticking = pytest.mark.kube32(clock="ticking")
posix_only = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no shebangs or signals")

SLEEP = "import time; time.sleep(600)"
CREATE = """
import json, os, sys, urllib.request
body = json.dumps({"metadata": {"name": os.environ["NAME"]}}).encode()
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sys.argv[1] + "/api/v1/namespaces", body)
"""


def write_executable(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    path.chmod(0o755)
    return path


@pytest.mark.parametrize(
    "clock", [pytest.param(each, marks=pytest.mark.kube32(clock=each)) for each in ("ticking", "real")]
)
def test_executable_gets_its_arguments_and_variables(kube32: Kube32, clock: str) -> None:
    program = kube32.start(sys.executable, "-c", CREATE, kube32.url, env={"NAME": clock})
    assert program.wait() == 0
    kube32.get(f"namespace/{clock}")


@ticking
def test_unchecked_status_is_returned(kube32: Kube32) -> None:
    assert kube32.start(sys.executable, "-c", "raise SystemExit(3)", check=False).wait() == 3


@ticking
def test_wait_times_out_in_real_time(kube32: Kube32) -> None:
    with pytest.raises(TimeoutError, match="is still running after"):
        kube32.start(sys.executable, "-c", SLEEP).wait(timeout=0.01)


@ticking
def test_kill_ends_the_children_too(kube32: Kube32) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        child = f"import socket; peer = socket.create_connection({server.getsockname()}); peer.send(b'!'); {SLEEP}"
        parent = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {child!r}], start_new_session=True)"
        program = kube32.start(sys.executable, "-c", parent)
        with server.accept()[0] as connection:
            assert connection.recv(1) == b"!"
            program.kill()
            with pytest.raises(ConnectionError):  # noqa: PT012 - Only Windows resets the connection.
                if connection.recv(1) == b"":
                    raise ConnectionError


@posix_only
@ticking
def test_program_on_the_path_is_stopped_with_sigterm(kube32: Kube32) -> None:
    program = kube32.start("sleep", 600)
    program.stop()
    assert program.wait() == -signal.SIGTERM


@posix_only
@ticking
def test_shell_script_that_is_also_valid_python_runs_in_its_shell(kube32: Kube32, tmp_path: Path) -> None:
    script = write_executable(tmp_path / "run", b"#!/bin/sh\nfalse\n")
    assert kube32.start(script, check=False).wait() == 1


@pytest.mark.parametrize(
    "first_line", ["", "#!/usr/bin/env python3", "#!/usr/bin/env -S uv run", "#!/usr/bin/micropython"]
)
def test_python_without_a_suffix_is_a_script(kube32: Kube32, tmp_path: Path, first_line: str) -> None:
    script = write_executable(tmp_path / "run", f"{first_line}\nimport time\ntime.sleep(300)\n".encode())
    assert kube32.start(script).wait() == 0  # Only the shared clock skips the sleep.


@posix_only
@ticking
def test_zip_application_is_an_executable(kube32: Kube32, tmp_path: Path) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source/__main__.py").write_text("raise SystemExit(3)", encoding="utf-8")
    zipapp.create_archive(tmp_path / "source", tmp_path / "run", interpreter=sys.executable)
    assert kube32.start(tmp_path / "run", check=False).wait() == 3


@pytest.mark.parametrize(
    "clock", [pytest.param(each, marks=pytest.mark.kube32(clock=each)) for each in ("shared", "virtual")]
)
def test_executable_on_another_clock_names_the_marker(kube32: Kube32, clock: str) -> None:
    with pytest.raises(ValueError, match=rf'on the {clock} clock.*kube32\(clock="ticking"\)'):
        kube32.start(sys.executable)


def test_shell_script_on_the_shared_clock_names_the_marker(kube32: Kube32, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="all but Python scripts run in real time"):
        kube32.start(write_executable(tmp_path / "run.sh", b"#!/bin/sh\nexec sleep 1\n"))


@ticking
@pytest.mark.parametrize("content", [b"#!/usr/bin/python3.14\n", b"import time\n"])
def test_python_script_still_needs_the_shared_clock(kube32: Kube32, tmp_path: Path, content: bytes) -> None:
    with pytest.raises(ValueError, match=r"start\(\) needs the shared clock"):
        kube32.start(write_executable(tmp_path / "run", content))


@ticking
def test_missing_program_is_refused(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match=r"cannot start no-such-kubelet: there is no file at .*, or on PATH"):
        kube32.start("no-such-kubelet")


@posix_only
@ticking
@pytest.mark.parametrize(
    ("content", "mode", "cause"),
    [
        (b"\x7fELF\0", 0o644, "make it executable with `chmod \\+x`"),
        (b"\x7fELF\0", 0o755, "Exec format error"),
        (b"#!/no/such/shell\nexit 0\n", 0o755, "the interpreter or loader that it names is missing"),
        (b"#!/bin/sh\r\nexit 0\r\n", 0o755, "its lines end with CRLF"),
        (b"exit 0\n", 0o755, "a script whose first two bytes are #!"),
        (b"\xef\xbb\xbf#!/bin/sh\nexit 0\n", 0o755, "a script whose first two bytes are #!"),
    ],
)
def test_file_that_cannot_run_is_refused(kube32: Kube32, tmp_path: Path, content: bytes, mode: int, cause: str) -> None:
    write_executable(tmp_path / "run", content).chmod(mode)
    with pytest.raises(ValueError, match=cause):
        kube32.start(tmp_path / "run")


def test_logs_does_not_move_the_shared_clock_for_a_script_that_reports_a_wasm_runtime(kube32: Kube32) -> None:
    ready = [{"type": "Ready", "status": "True"}]
    status = {"conditions": ready, "nodeInfo": {"containerRuntimeVersion": "wasm3://0.5.0"}}
    kube32.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "desk"}, "status": status})
    spec = {"nodeName": "desk", "containers": [{"name": "main", "image": "wasm://embedded/echo"}]}
    kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "echo"}, "spec": spec})
    running = {"phase": "Running", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}
    kube32.patch("pod/echo", {"status": running}, subresource="status")

    start = kube32.now
    assert kube32.logs("echo") == ""
    assert (kube32.now - start).total_seconds() < 5
