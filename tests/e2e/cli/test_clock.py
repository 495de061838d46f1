"""Test the output and exit codes of `kube32-sim clock`."""

import json
import os
import pty
import signal
import subprocess
import sys
import termios
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.cli.arguments import build_parser
from kube32_sim.options import ServeOptions
from tests.support.commands import CommandResult, RunCommand
from tests.support.objects import restarting_pod
from tests.support.servers import Server, command_environment, killable_server, running_server
from tests.support.waiting import WAIT_TIMEOUT, until

CLOCK = "/apis/sim.kube32.io/v1alpha1/clocks/cluster"
TEN_YEARS = "87600h"  # an advance that never finishes during a test


@pytest.fixture(scope="module")
def virtual_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a server with a virtual clock. Tests share it, so they cannot assume its time."""
    with running_server(tmp_path_factory.mktemp("virtual"), "--clock", "virtual", "--nodes", "1") as server:
        yield server


@pytest.fixture
def now(virtual_server: Server) -> Iterator[Callable[[], str]]:
    http = virtual_server.http()
    yield lambda: str(http.get(CLOCK)["status"]["now"])
    http.close()


@pytest.fixture
def clock(run_cli: RunCommand, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> RunCommand:
    """Return a function that runs `kube32-sim clock` with an empty home directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return partial(run_cli, "clock")


def test_show_and_advance_print_current_time(virtual_server: Server, clock: RunCommand, now: Callable[[], str]) -> None:
    server_args = ("--server", virtual_server.url)
    assert clock("show", *server_args) == CommandResult(0, stdout=f"virtual clock, {now()}\n")
    assert clock("advance", "0", *server_args) == CommandResult(0, stdout=f"virtual clock, {now()}, 0s later\n")
    before = now()
    assert clock("advance", "90.5", *server_args) == CommandResult(0, stdout=f"virtual clock, {now()}, 1m30.5s later\n")
    assert now() > before


@pytest.mark.slow
def test_ticking_clock_can_be_shown_and_advanced(tmp_path: Path, clock: RunCommand) -> None:
    flags = ("--clock", "ticking", "--clock-speed", "2.5", "--start-time", "2030-01-01T00:00:00Z")
    with running_server(tmp_path, *flags) as server:
        assert clock("show", "--server", server.url).stdout.startswith("ticking clock at 2.5x speed, 2030-01-01T")
        assert clock("advance", "48h", "--server", server.url).stdout.startswith(
            "ticking clock at 2.5x speed, 2030-01-03T"
        )


def test_show_and_advance_support_structured_output(
    virtual_server: Server, clock: RunCommand, now: Callable[[], str]
) -> None:
    server_args = ("--server", virtual_server.url)
    result = clock("show", *server_args, "-o", "json")
    obj = json.loads(result.stdout)
    assert result.exit_code == 0
    assert obj["kind"] == "Clock"
    assert obj["status"] == {"mode": "Virtual", "now": now()}
    result = clock("advance", "1m", "-o", "yaml", *server_args)
    advance = yaml.safe_load(result.stdout)
    assert result.exit_code == 0
    assert advance["kind"] == "ClockAdvance"
    assert advance["spec"] == {"duration": "1m0s"}
    assert advance["status"] == {"mode": "Virtual", "now": now()}


def test_kubeconfig_comes_from_flag_environment_or_default_path(
    virtual_server: Server, clock: RunCommand, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    assert clock("show").stderr.startswith(f"kube32-sim: no kubeconfig found at {tmp_path}/.kube/kube32-sim")
    written = tmp_path / ".kube" / "kube32-sim"
    written.parent.mkdir()
    written.write_bytes(virtual_server.kubeconfig.read_bytes())
    assert clock("show").exit_code == 0
    written.unlink()
    monkeypatch.setenv("KUBECONFIG", str(virtual_server.kubeconfig))
    assert clock("show").exit_code == 0
    assert clock("show", "--kubeconfig", str(tmp_path / "other")).exit_code == 1
    assert clock("show", "--kubeconfig", str(virtual_server.kubeconfig)).exit_code == 0


def test_real_clock_can_be_shown_but_not_advanced(clock: RunCommand) -> None:
    with Cluster(clock="real", nodes=0) as cluster:
        shown = clock("show", "--server", cluster.url)
        result = clock("advance", "1s", "--server", cluster.url)
    assert shown.exit_code == 0
    assert shown.stdout.startswith("real clock, 20")
    assert result.exit_code == 1
    assert result.stdout == ""
    (line,) = result.stderr.splitlines()
    assert line.startswith(f"kube32-sim: cannot advance the real clock of {cluster.url}")


@pytest.mark.parametrize("is_terminal", [True, False])
def test_advance_explains_the_lead_only_on_a_terminal(
    clock: RunCommand, monkeypatch: pytest.MonkeyPatch, is_terminal: bool
) -> None:
    monkeypatch.setattr("kube32_sim.cli.commands.clock.is_stderr_tty", lambda: is_terminal)
    with Cluster(nodes=0) as cluster:
        result = clock("advance", "6m", "--server", cluster.url)
    assert result.stdout.startswith("ticking clock, 20")
    assert ("ahead of this host" in result.stderr) == is_terminal
    assert ("<invalid>" in result.stderr) == is_terminal


@pytest.mark.slow
def test_skip_of_the_default_clock_survives_a_kill(clock: RunCommand, tmp_path: Path) -> None:
    store = f"--store=sqlite:{tmp_path / 'state'}"
    with killable_server(tmp_path, store, "--nodes=0") as server:
        skipped_to = json.loads(clock("advance", "24h", "-o", "json", "--server", server.url).stdout)["status"]["now"]
    with running_server(tmp_path, store) as server:
        assert json.loads(clock("show", "-o", "json", "--server", server.url).stdout)["status"]["now"] >= skipped_to


def test_request_failure_names_the_server(clock: RunCommand, bare_server: Server, virtual_server: Server) -> None:
    for arguments, expected in (
        (("show", "--server", "127.0.0.1:1"), "cannot reach the simulator: GET http://127.0.0.1:1/apis/"),
        (("advance", "1", "--server", "127.0.0.1:1"), "cannot reach the simulator: POST http://127.0.0.1:1/apis/"),
        (("show", "--server", bare_server.url), f"{bare_server.url}: clocks.sim.kube32.io "),
        (
            ("advance", "90000000h", "--server", virtual_server.url),
            f"{virtual_server.url}: ClockAdvance.sim.kube32.io ",
        ),
    ):
        result = clock(*arguments)
        assert result.exit_code == 1
        assert result.stdout == ""
        assert result.stderr.count("\n") == 1
        assert result.stderr.startswith(f"kube32-sim: {expected}")


def test_server_without_clock_api_is_reported(clock: RunCommand, virtual_server: Server) -> None:
    result = clock("show", "--server", f"{virtual_server.url}/elsewhere")
    assert result.exit_code == 1
    assert result.stderr.startswith(f"kube32-sim: {virtual_server.url}/elsewhere does not serve the Clock API")


@contextmanager
def advancing(server: Server, stderr: int) -> Iterator[subprocess.Popen[str]]:
    """Run a very long `kube32-sim clock advance` in a subprocess."""
    http = server.http()
    http.request("POST", "/api/v1/namespaces/default/pods", restarting_pod())  # An earlier test may have created it.
    http.close()
    command = [sys.executable, "-m", "kube32_sim", "clock", "advance", TEN_YEARS, "--server", server.url]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=stderr, text=True, env=command_environment()
    ) as process:
        watchdog = threading.Timer(WAIT_TIMEOUT, process.kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()
            process.kill()


def is_clock_stopped(now: Callable[[], str]) -> bool:
    """Return whether the time stays the same across many requests."""
    return len({now() for _ in range(20)}) == 1


@pytest.mark.slow
def test_ctrl_c_cancels_advance_and_stops_clock(virtual_server: Server, now: Callable[[], str]) -> None:
    before = now()
    with advancing(virtual_server, subprocess.PIPE) as process:
        until(lambda: now() > before, "time passes")
        process.send_signal(signal.SIGINT)
        output = process.communicate(timeout=WAIT_TIMEOUT)
        assert (process.returncode, output) == (130, ("", ""))
    until(lambda: is_clock_stopped(now), "the clock has stopped")


@pytest.mark.slow
def test_advance_shows_progress_on_a_terminal(
    virtual_server: Server, now: Callable[[], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    master, slave = pty.openpty()
    termios.tcsetwinsize(slave, (24, 80))
    with advancing(virtual_server, slave) as process:
        os.close(slave)
        output = b""
        while b"seconds:" not in output:
            output += os.read(master, 4096)  # raises if the process exits
        process.send_signal(signal.SIGINT)
        assert process.wait(timeout=WAIT_TIMEOUT) == 130
    os.close(master)
    until(lambda: is_clock_stopped(now), "the clock has stopped")


def test_serve_accepts_seed_option() -> None:
    parsed = build_parser().parse_args(["serve", "--seed", "7"])
    assert parsed.seed == ServeOptions(seed=7).seed
    assert build_parser().parse_args(["serve"]).seed is None
