"""Stand in for the user's real cluster, to show that nothing reaches it."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from kube32_sim.client.kubeconfig import Access, build_kubeconfig

_GROUPS = {"kind": "APIGroupList", "apiVersion": "v1", "groups": [{"name": "apps", "versions": []}]}


@dataclass(frozen=True)
class Decoy:
    """A server that answers each request with a list of API groups. `requests` has their methods and paths."""

    kubeconfig: Path
    requests: list[str]


@contextmanager
def running_decoy(home: Path) -> Iterator[Decoy]:
    """Run a decoy, and select it in `.kube/config` of a home directory."""
    decoy = Decoy(home / ".kube/config", [])

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            decoy.requests.append(f"{self.command} {self.path}")
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(_GROUPS).encode())

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = answer  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        access = Access(f"http://127.0.0.1:{server.server_port}", token="production-token")
        decoy.kubeconfig.parent.mkdir(parents=True)
        decoy.kubeconfig.write_text(json.dumps(build_kubeconfig(access, "production")))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield decoy
        finally:
            server.shutdown()
            thread.join()
