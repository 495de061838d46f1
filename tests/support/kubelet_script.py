"""A minimal kubelet script, which a test can drive, or run in a thread or as `python FILE PORT SECONDS renew|idle`."""

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection


class Script:
    """Registers the node `desk`, and renews its Lease without a timestamp, as a board does."""

    def __init__(self, port: int, lease_seconds: int) -> None:
        self._port = port
        self._lease_seconds = lease_seconds

    def _send(self, method: str, path: str, body: object) -> None:
        with closing(HTTPConnection("127.0.0.1", self._port)) as connection:
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            assert response.status < 300, response.read()

    def register(self) -> None:
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        self._send("POST", "/api/v1/nodes", {"metadata": {"name": "desk"}, "status": status})
        self.renew()

    def renew(self) -> None:
        lease = {"metadata": {"name": "desk"}, "spec": {"leaseDurationSeconds": self._lease_seconds}}
        self._send("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk", lease)


def run(port: int, lease_seconds: int, renews: bool, stop: threading.Event) -> None:
    """Register, and keep running until `stop` is set."""
    script = Script(port, lease_seconds)
    script.register()
    while not stop.wait(0.05):
        if renews:
            script.renew()


@contextmanager
def run_in_process(port: int, lease_seconds: int, renews: bool) -> Iterator[None]:
    arguments = [str(port), str(lease_seconds), "renew" if renews else "idle"]
    with subprocess.Popen([sys.executable, "-I", __file__, *arguments]) as process:
        try:
            yield
        finally:
            process.kill()


if __name__ == "__main__":
    run(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3] == "renew", threading.Event())
