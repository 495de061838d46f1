"""Test `kube32-sim top` in a pipe, in a terminal and across a server restart."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.http import Http
from tests.support.servers import CLONE, Server, command_environment, killable_server, running_server
from tests.support.waiting import WAIT_TIMEOUT, until

pty = pytest.importorskip("pty", reason="requires the pty module")
PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def virtual_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with running_server(tmp_path_factory.mktemp("top"), "--board", "esp32-s3", "--clock", "virtual") as server:
        yield server


def run_top(*arguments: str, code: int = 0) -> str:
    command = [sys.executable, "-m", "kube32_sim", "top", *arguments]
    result = subprocess.run(
        command, env=command_environment(), cwd=CLONE, capture_output=True, text=True, check=False, timeout=WAIT_TIMEOUT
    )
    assert result.returncode == code, result.stderr
    return result.stdout if code == 0 else result.stderr


class Terminal:
    """A process in a pseudo-terminal. `output` accumulates everything that it writes."""

    def __init__(self, process: subprocess.Popen[bytes], descriptor: int) -> None:
        self.process = process
        self._descriptor = descriptor
        os.set_blocking(descriptor, False)
        self.output = ""

    def read(self) -> str:
        try:
            while data := os.read(self._descriptor, 65536):
                self.output += data.decode(errors="replace")
        except (BlockingIOError, OSError):  # no data yet, or the process has exited
            pass
        return self.output

    def wait_for(self, text: str) -> None:
        until(lambda: text in self.read(), text)

    def clear(self) -> None:
        self.read()
        self.output = ""

    def press(self, keys: str) -> None:
        os.write(self._descriptor, keys.encode())

    def wait_for_exit(self) -> int:
        """Wait for the process to exit and return its exit code."""
        code = until(
            lambda: (self.read(), self.process.poll())[1] is not None and [self.process.returncode], "top exits"
        )
        self.read()
        return code[0]


@contextmanager
def terminal(*arguments: str, **environment: str) -> Iterator[Terminal]:
    import fcntl
    import struct
    import termios

    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 20, 100, 0, 0))
    variables = command_environment(**{"TERM": "xterm-256color", **environment})
    command = [sys.executable, "-m", "kube32_sim", "top", *arguments]
    process = subprocess.Popen(
        command,
        stdin=slave,
        stdout=slave,
        stderr=slave,
        env=variables,
        cwd=CLONE,
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),  # noqa: PLW1509  # lets Ctrl-C send SIGINT
    )
    try:
        os.close(slave)
        yield Terminal(process, master)
    finally:
        if process.poll() is None:
            process.kill()
        process.wait()
        os.close(master)


def test_top_prints_single_table_without_terminal(virtual_server: Server) -> None:
    lines = run_top("--server", virtual_server.url).splitlines()
    assert lines[0].split()[:3] == ["BOARD", "STATUS", "HEAP-FREE"]
    assert [line.split()[:3] for line in lines[1:]] == [
        ["esp32-node-01", "Ready", "288Ki"],
        ["esp32-node-02", "Ready", "288Ki"],
    ]


@pytest.mark.slow
def test_json_output_lists_boards_and_time(virtual_server: Server) -> None:
    report = json.loads(run_top("--server", virtual_server.url, "-o", "json"))
    assert [board["name"] for board in report["boards"]] == ["esp32-node-01", "esp32-node-02"]
    assert report["boards"][0]["free"]["memory"] == 288 * 1024
    assert report["now"] == "2026-01-01T00:00:00Z"


@pytest.mark.slow
def test_unreachable_server_is_reported_on_one_line() -> None:
    (line,) = run_top("--once", "--server", "http://127.0.0.1:1", code=1).splitlines()
    assert line.startswith("kube32-sim: cannot reach the simulator: ")


@pytest.mark.sample(1)
@pytest.mark.parametrize("keys", ["q", "\x03", "xyz\x1b[Bq"])
def test_quit_key_exits_and_restores_terminal(virtual_server: Server, keys: str) -> None:
    with terminal("--server", virtual_server.url) as term:
        term.wait_for("esp32-node-02")
        assert "\x1b[?1049h" in term.output, "the alternate screen must be active"
        term.press(keys)
        assert term.wait_for_exit() == 0
        assert term.output.rindex("\x1b[?1049l") > term.output.rindex("\x1b[?1049h")
        assert "\x1b[?25h" in term.output, "the cursor must be restored"
        assert "Traceback" not in term.output


@pytest.mark.slow
@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
def test_signal_exits_and_restores_terminal(virtual_server: Server, signum: signal.Signals) -> None:
    with terminal("--server", virtual_server.url) as term:
        term.wait_for("esp32-node-02")
        term.process.send_signal(signum)
        assert term.wait_for_exit() == 0
        assert "\x1b[?1049l" in term.output


@pytest.mark.slow
def test_display_updates_on_pod_changes_and_sort_key(virtual_server: Server) -> None:
    api = virtual_server.http()
    with terminal("--server", virtual_server.url) as term:
        term.wait_for("2/2")
        body = {"metadata": {"name": "vast"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
        body["spec"]["containers"][0]["resources"] = {"requests": {"memory": "1Gi"}}
        api.post(PODS, body)
        term.wait_for("Insufficient memory")
        term.clear()
        api("DELETE", f"{PODS}/vast?gracePeriodSeconds=0")
        until(lambda: "pending 0" in strip_ansi(term.read()), "no pod is pending")
        term.press("s")
        term.wait_for("sorted by heap")
        term.press("q")
        assert term.wait_for_exit() == 0
    api.close()


def strip_ansi(output: str) -> str:
    return re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", output)


@pytest.mark.slow
def test_dumb_terminal_gets_single_plain_table(virtual_server: Server) -> None:
    with terminal("--server", virtual_server.url, TERM="dumb") as term:
        assert term.wait_for_exit() == 0
        assert "\x1b" not in term.output
        assert "HEAP-FREE" in term.output


@pytest.mark.slow
def test_top_reports_outage_and_reconnects_to_restarted_server(tmp_path: Path) -> None:
    (tmp_path / "second").mkdir()
    with killable_server(tmp_path, "--nodes", "1") as first:
        port = first.url.rpartition(":")[2]
        stack = terminal("--server", first.url)
        term = stack.__enter__()
        term.wait_for("esp32-node-01")
    try:
        term.wait_for("trying again")
        assert "esp32-node-01" in strip_ansi(term.output)
        with running_server(tmp_path / "second", "--port", port, "--nodes", "linux=1"):
            term.wait_for("linux-0")
            term.clear()
            until(lambda: term.read() and "trying again" not in term.output, "the retry notice disappears")
            term.press("q")
            assert term.wait_for_exit() == 0
    finally:
        stack.__exit__(None, None, None)


def test_shared_server_has_no_leftover_pods(virtual_server: Server) -> None:
    client: Http = virtual_server.http()
    assert client.get(PODS)["items"] == []
    client.close()
