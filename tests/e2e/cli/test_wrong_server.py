"""Test that commands print a one-line error if the server is not kube32-sim."""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.support.commands import RunCommand

READ_FIRST = ["clock show", "faults show", "faults node n stopped"]
WRITE_FIRST = ["why pod/x", "clock advance 1s"]
"""These commands start with a write, so they check the server's version before anything else."""


class _FixedResponseHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def _respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.server.methods.add(self.command)  # type: ignore[attr-defined]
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
    http_server.methods = set()  # type: ignore[attr-defined]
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


@pytest.mark.parametrize("command", [*READ_FIRST, *WRITE_FIRST])
def test_command_reports_cluster_without_sim_api(
    command: str, server: ThreadingHTTPServer, tmp_path: Path, run_cli: RunCommand
) -> None:
    """An API server returns this response for a group that it does not serve."""
    server.response = 404, b"404 page not found\n"  # type: ignore[attr-defined]
    line = run_failing_command(command, server, tmp_path / "x", run_cli)
    assert ("it is not kube32-sim, or " if command in READ_FIRST else " is not kube32-sim") in line


@pytest.mark.parametrize("command", [*READ_FIRST, *WRITE_FIRST, "snapshot save FILE", "preview --explain x"])
def test_command_reports_non_kubernetes_json_response(
    command: str, server: ThreadingHTTPServer, tmp_path: Path, run_cli: RunCommand
) -> None:
    body = b"[]" if command in WRITE_FIRST else b'{"items": [1, null], "kind": 5}'
    server.response = 200, body  # type: ignore[attr-defined]
    line = run_failing_command(command, server, tmp_path / "x", run_cli)
    assert line.startswith("kube32-sim: cannot reach the ")
    assert "the response " in line


@pytest.mark.parametrize("version", ["v1.34.3", "v1.33.0-kube32"])
@pytest.mark.parametrize(
    "command", ["why pod/x", "clock advance 1s", "faults clear", "snapshot load FILE", "snapshot load --dry-run FILE"]
)
def test_command_sends_no_write_to_a_real_cluster(
    command: str, version: str, server: ThreadingHTTPServer, tmp_path: Path, run_cli: RunCommand
) -> None:
    server.response = 200, json.dumps({"gitVersion": version}).encode()  # type: ignore[attr-defined]
    (file := tmp_path / "objects.json").write_text('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}')
    arguments = [str(file) if word == "FILE" else word for word in command.split()]
    result = run_cli(*arguments, "--server", f"http://127.0.0.1:{server.server_port}")
    assert result.exit_code == 1
    if command.startswith("why"):  # Its user has only asked a question.
        assert result.stderr.startswith("kube32-sim: why needs a simulator, and http://")
    else:
        assert f"which is not kube32-sim (its version is '{version}')" in result.stderr
    assert server.methods == {"GET"}  # type: ignore[attr-defined]
