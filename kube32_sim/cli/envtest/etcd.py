"""Stand in for etcd: pass envtest's health check, and tell the API server the data directory.

The API server keeps its objects in that directory, so they last exactly as long as they would in etcd.
"""

import json
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from urllib.parse import urlsplit

from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.cli.envtest import DATA_DIR_PATH
from kube32_sim.cli.envtest.flags import ANY_VALUE, Flags

HELP = """\
kube32-sim's stand-in for etcd under envtest. It does not serve the etcd API.

Flags:
  --data-dir            Directory in which the API server keeps its objects.
  --listen-client-urls  URL to answer health checks at.
"""
_HARMLESS_FLAGS = dict.fromkeys(
    ("advertise-client-urls", "listen-peer-urls", "log-level", "log-outputs", "logger", "name", "unsafe-no-fsync"),
    ANY_VALUE,
)


class _Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, host: str, port: int, data_dir: Path) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.documents = {"/health": {"health": "true"}, DATA_DIR_PATH: {"path": str(data_dir)}}
        super().__init__((host, port), _Handler)


class _Handler(BaseHTTPRequestHandler):
    server: _Server

    def do_GET(self) -> None:
        document = self.server.documents.get(urlsplit(self.path).path)
        if document is None:
            self.send_error(HTTPStatus.NOT_FOUND, "kube32-sim does not serve the etcd API")
            return
        body = json.dumps(document).encode()
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Log nothing, because envtest polls."""


def _serve(flags: Flags) -> None:
    urls = flags.take_list("listen-client-urls") or ["http://localhost:2379"]
    url = urlsplit(urls[0])
    if url.scheme != "http" or not url.hostname or url.port is None:
        raise ValueError(f'invalid value "{urls[0]}" for --listen-client-urls: must be http://HOST:PORT')
    if len(urls) > 1:
        flags.warn("only the first URL of --listen-client-urls is used")
    data_dir = Path(flags.take("data-dir", "default.etcd")).absolute()
    flags.warn_about_remaining(_HARMLESS_FLAGS)
    data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), _Server(url.hostname, url.port, data_dir) as server:
        server.serve_forever()


def main(arguments: Sequence[str]) -> int:
    """Serve until SIGTERM or SIGINT, and return the exit code."""
    if "--help" in arguments or "-h" in arguments:
        print(HELP, end="")
        return 0
    try:
        _serve(Flags("etcd", arguments))
    except (OSError, ValueError) as error:
        print_stderr(f"etcd (kube32-sim): {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
