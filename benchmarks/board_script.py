"""A minimal kubelet, which the shared clock's benchmarks run both as a function and as a script."""

import json
import sys
import time
from http.client import HTTPConnection

RENEWAL_SECONDS = 5
READY = [{"type": "Ready", "status": "True"}]


def run_board(port: int, name: str, *, rounds: int = sys.maxsize, pause: float = RENEWAL_SECONDS) -> None:
    """Register a node, and then list its pods, renew its Lease and report its status in each round."""

    def send(method: str, path: str, body: object = None) -> None:
        connection = HTTPConnection("127.0.0.1", port, timeout=30)
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})  # type: ignore[arg-type]
        response = connection.getresponse()
        assert response.status < 300, response.read()
        json.load(response)
        connection.close()

    send("POST", "/api/v1/nodes", {"metadata": {"name": name}, "status": {"capacity": {"memory": "256Ki"}}})
    for _ in range(rounds):
        send("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")
        lease = {"metadata": {"name": name}, "spec": {"leaseDurationSeconds": 15}}
        send("PUT", f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", lease)
        send("PATCH", f"/api/v1/nodes/{name}", {"status": {"conditions": READY}})
        time.sleep(pause)


if __name__ == "__main__":
    run_board(int(sys.argv[1]), sys.argv[2])
