"""Send requests exactly as kube32's kubelet does, and check that it could read the responses."""

import json
import re
from typing import Any

from tests.support.wire import RawResponse, connected, encode_head

NODE = "/api/v1/nodes/n"
POD = "/api/v1/namespaces/default/pods/p"
METRICS = "/apis/metrics.k8s.io/v1beta1"
RESOURCES = {"memory": "80Ki", "cpu": "2", "esp.io/gpio": "11", "esp32.io/gpio": "11"}
REGISTRATION = {
    "kind": "Node",
    "apiVersion": "v1",
    "metadata": {"name": "n", "labels": {"kube32.io/board": "cardputer", "node-role.kubernetes.io/worker": ""}},
    "spec": {"unschedulable": False},
    "status": {
        "conditions": [{"type": "Ready", "status": "False", "reason": "KubeletNotReady"}],
        "addresses": [{"type": "InternalIP", "address": "192.168.4.2"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 7000}},
        "nodeInfo": {"kubeletVersion": "v1.33.0-kube32"},
        "capacity": RESOURCES,
        "allocatable": RESOURCES,
    },
}


async def send_as_board(port: int, method: str, path: str, body: Any = b"", **extra: str) -> RawResponse:
    data = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
    headers = {"User_Agent": "kubelet/v1.33.0", "Accept": "application/json", "Connection": "close", **extra}
    async with connected(port) as wire:
        response = await wire(method, path, data, **headers)
        assert await wire.rest() == b"", "a board reads until the server closes the connection"
    head = sum(len(f"{name}: {value}\r\n") for name, values in response.headers.items() for value in values)
    assert head + len(encode_head("HTTP/1.1 422 Unprocessable Entity", {})) <= 1024
    assert not re.search(rb'[^\\]": ', response.body), "a board finds annotations by text search"
    return response


def pod_status(state: str = "running", **fields: Any) -> dict[str, Any]:
    """Build the status patch of a board without a clock."""
    status = {"name": "c", "ready": state == "running", "restartCount": 0, "state": {state: {}}, **fields}
    return {"status": {"phase": "Running", "podIP": "192.168.4.2", "containerStatuses": [status]}}


def log_line(seq: Any, text: Any, **fields: Any) -> bytes:
    return json.dumps({"epoch": 2**64 - 1, "seq": seq, "t": 0, "u": 1500, "r": 0, "m": text, **fields}).encode() + b"\n"
