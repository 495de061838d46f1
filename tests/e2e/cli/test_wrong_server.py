"""Test that commands print a one-line error if the server is not kube32-sim."""

from __future__ import annotations

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.support.commands import RunCommand

COMMANDS = [
    "why pod/x",
    "clock show",
    "clock advance 1s",
    "faults show",
    "faults board n stopped",
]


class _FixedResponseHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def _respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        code, content = self.server.response  # type: ignore[attr-defined]
        self.send_response(code)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = _respond  # noqa: N815  # names required by http.server

    def log_message(self, format: str, *arguments: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def server() -> Iterator[ThreadingHTTPServer]:
    http_server = ThreadingHTTPServer(("127.0.0.1", 0), _FixedResponseHandler)
    thread = Thread(target=http_server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    yield http_server
    http_server.shutdown()
    thread.join()
    http_server.server_close()


def run_failing_command(command: str, server: ThreadingHTTPServer, file: Path, run_cli: RunCommand) -> str:
    arguments = [str(file) if word == "FILE" else word for word in command.split()]
    result = run_cli(*arguments, "--server", f"http://127.0.0.1:{server.server_port}")
    assert result.exit_code == 1
    assert not file.exists()
    (line,) = result.stderr.splitlines()
    return line


@pytest.mark.parametrize("command", COMMANDS)
def test_command_reports_cluster_without_sim_api(
    command: str, server: ThreadingHTTPServer, tmp_path: Path, run_cli: RunCommand
) -> None:
    """An API server returns this response for a group that it does not serve."""
    server.response = 404, b"404 page not found\n"  # type: ignore[attr-defined]
    assert "it is not kube32-sim, or " in run_failing_command(command, server, tmp_path / "x", run_cli)


@pytest.mark.parametrize("command", [*COMMANDS, "snapshot save FILE", "preview --explain x"])
def test_command_reports_non_kubernetes_json_response(
    command: str, server: ThreadingHTTPServer, tmp_path: Path, run_cli: RunCommand
) -> None:
    server.response = 200, b'{"items": [1, null], "kind": 5}'  # type: ignore[attr-defined]
    line = run_failing_command(command, server, tmp_path / "x", run_cli)
    assert line.startswith("kube32-sim: cannot reach the ")
    assert "the response " in line
