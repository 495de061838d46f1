"""Start kube32's host simulator, which KUBE32_BIN names, as workers of a test's cluster."""

import os
import socket

import pytest


def find_free_port(kind):
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@pytest.fixture
def start_worker(kube32, tmp_path):
    """Return a function that starts a worker. Under the name of a killed one, that is a reboot."""
    program = os.environ.get("KUBE32_BIN") or pytest.skip("set KUBE32_BIN to the path of kube32's host simulator")

    def start(name):
        return kube32.start(
            program,
            *("--role", "worker", "--node-name", name),
            *("--join", kube32.url),  # Without it, the worker would look for a control plane on your network.
            *("--data-dir", tmp_path / name),
            *("--pod-port", find_free_port(socket.SOCK_STREAM)),
            *("--ipc-port", find_free_port(socket.SOCK_DGRAM)),
            *("--psram", "8Mi"),  # A module with `_start` needs PSRAM.
            *("--lease-interval", 500),  # The cluster waits for a heartbeat before it skips much time.
        )

    return start


@pytest.fixture
def workers(kube32, start_worker):
    """Start the workers `desk` and `hall`, and return their programs by name once both are Ready."""
    workers = {name: start_worker(name) for name in ("desk", "hall")}
    for name in workers:
        kube32.wait_for(f"node/{name}", "condition=Ready")
    yield workers
    for worker in workers.values():
        worker.kill()  # At SIGTERM, a worker first drains its node, for up to 20 seconds.
