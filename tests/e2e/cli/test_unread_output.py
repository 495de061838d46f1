"""Test that `serve` and `kubelet` work and exit while nobody reads their output, and lose none if somebody does."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from itertools import takewhile
from pathlib import Path
from typing import IO, NamedTuple
from urllib.request import urlopen

import pytest

from tests.support.fleets import described_node, write_fleet
from tests.support.ports import reserve_port
from tests.support.servers import command_environment, running_server
from tests.support.waiting import NEVER, WAIT_TIMEOUT, until

# On a busy machine, a test could otherwise be taken for a reader that has stopped.
PATIENCE = f"from kube32_sim.cli import background_output; background_output.READER_TIMEOUT = {NEVER}\n"
LONG_RUNNING_COMMAND = """
import logging, sys, warnings
from kube32_sim.cli.process import run_until_stopped

async def work():
    {}

run_until_stopped(work)
"""


class Pipe(NamedTuple):
    reader: IO[str]
    writer: int


@pytest.fixture
def full_pipe() -> Iterator[Pipe]:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with suppress(BlockingIOError):
        while True:
            os.write(writer, b"\n" * 4096)
    os.set_blocking(writer, True)
    with open(reader) as file:
        yield Pipe(file, writer)
    os.close(writer)


@contextmanager
def start_python(*arguments: str, **streams: int) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen([sys.executable, *arguments], text=True, env=command_environment(), **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def is_ready(port: int) -> bool:
    with suppress(OSError), closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT)) as connection:
        connection.request("GET", "/readyz")
        with connection.getresponse() as response:
            return response.status == 200
    return False


@pytest.mark.slow
def test_server_answers_and_stops_while_its_output_is_blocked(tmp_path: Path, full_pipe: Pipe) -> None:
    port = reserve_port()
    serve = ("serve", f"--port={port}", f"--kubeconfig={tmp_path / 'kubeconfig'}")
    with start_python("-m", "kube32_sim", *serve, stdout=full_pipe.writer, stderr=full_pipe.writer) as server:
        until(lambda: is_ready(port), "the server is ready")
        with urlopen(f"http://127.0.0.1:{port}/api/v1/endpoints", timeout=WAIT_TIMEOUT) as response:
            assert "deprecated" in response.headers["Warning"]  # The server logs this warning.
        server.terminate()
        assert server.wait(WAIT_TIMEOUT) == 0


@pytest.mark.slow
def test_kubelet_registers_and_stops_while_its_output_is_blocked(tmp_path: Path, full_pipe: Pipe) -> None:
    with running_server(tmp_path, "--nodes=0") as server, closing(server.http()) as http:
        command = ("kubelet", "--name=a", f"--server={server.url}")
        with start_python("-m", "kube32_sim", *command, stderr=full_pipe.writer) as kubelet:
            until(lambda: http.get("/api/v1/nodes")["items"], "the node is registered")
            kubelet.terminate()
            assert kubelet.wait(WAIT_TIMEOUT) == 0


@pytest.mark.slow
def test_failed_start_exits_while_its_output_is_blocked(tmp_path: Path, full_pipe: Pipe) -> None:
    serve = ("serve", "--port=0", f"--kubeconfig={tmp_path / 'kubeconfig'}", f"--store=sqlite:{tmp_path}")
    with start_python("-m", "kube32_sim", *serve, stderr=full_pipe.writer) as server:
        assert server.wait(WAIT_TIMEOUT) == 1


@pytest.mark.slow
def test_python_warnings_and_tracebacks_do_not_block(full_pipe: Pipe) -> None:
    code = LONG_RUNNING_COMMAND.format("warnings.warn('old'); raise ValueError")
    with start_python("-c", code, stderr=full_pipe.writer) as process:
        assert process.wait(WAIT_TIMEOUT) == 1


@pytest.mark.slow
def test_startup_warnings_precede_the_ready_line(tmp_path: Path, full_pipe: Pipe) -> None:
    stopped = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    fleet = write_fleet(tmp_path / "fleet.yaml", *(described_node(f"bay-{n}", "esp32-c3") | stopped for n in range(50)))
    port = reserve_port()
    serve = ("serve", f"--port={port}", f"--kubeconfig={tmp_path / 'kubeconfig'}", f"--nodes={fleet}")
    code = PATIENCE + "from kube32_sim.cli.main import main; main()"
    with start_python("-c", code, *serve, stdout=full_pipe.writer, stderr=full_pipe.writer):
        until(lambda: is_ready(port), "the server is ready")
        log = "".join(takewhile(lambda line: "is serving on" not in line, full_pipe.reader))
    assert log.count("is not Ready in --nodes") == 50


def test_reader_that_falls_behind_gets_every_line_before_the_exit() -> None:
    code = LONG_RUNNING_COMMAND.format("[logging.warning('line %d', n) for n in range(5000)]; print('logged')")
    with start_python("-uc", PATIENCE + code, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout.readline() == "logged\n"
        log = process.stderr.read()
    assert re.findall(r"line (\d+)", log) == [str(number) for number in range(5000)]
    assert log.endswith(" stopped\n")


@pytest.mark.slow
def test_dropped_lines_are_counted_once_the_reader_catches_up() -> None:
    work = "[logging.warning('line') for _ in range(20_000)]; print('logged'); sys.stdin.read()"
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with start_python("-uc", LONG_RUNNING_COMMAND.format(work), **streams) as process:
        assert process.stdout.readline() == "logged\n"
        written = 0
        while (line := process.stderr.readline()).endswith(": line\n"):
            written += 1
    assert f"dropped {20_000 - written} lines of output" in line
