"""Run several server processes on one etcd, and kill, pause or stop them individually."""

import http.client
import json
import signal
import socket
import threading
import urllib.parse
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from kube32_sim.options import LeaderElectionOptions
from tests.support.http import Http
from tests.support.servers import clean_up_process, start_command, wait_for_server_url
from tests.support.waiting import NEVER, WAIT_TIMEOUT, until

LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube32-sim"
STABLE = (
    *("--leader-elect-lease-duration", f"{2 * NEVER}s"),
    *("--leader-elect-renew-deadline", f"{NEVER}s"),
    *("--leader-elect-retry-period", "200ms"),
    *("--not-ready-timeout", f"{NEVER}s"),
    *("--node-lease-duration-seconds", str(NEVER), "--lease-interval", "5s"),
    *("--reconcile-interval", "100ms"),
)
"""Server options with which a slow machine loses neither a leader nor a node. See `expire_lease`."""

ELECTION = LeaderElectionOptions(
    leader_elect_lease_duration=2.0 * NEVER, leader_elect_renew_deadline=NEVER, leader_elect_retry_period=0.2
)
"""The same leader election settings for an in-process cluster."""


class Replica:
    """One server process, which must exit cleanly unless it is killed."""

    def __init__(self, directory: Path, store: str, *options: str) -> None:
        directory.mkdir()
        self.log = directory / "server.log"
        self.kubeconfig = directory / "kubeconfig"
        arguments = ("--port", "0", "--kubeconfig", str(self.kubeconfig), "--store", store, *options)
        self._process = start_command(["serve", *arguments], self.log)
        self.url = ""
        self._clients: list[Http] = []

    def ready(self) -> None:
        self.url = wait_for_server_url(self._process, self.log)

    @property
    def port(self) -> int:
        return urllib.parse.urlsplit(self.url).port or 0

    def http(self) -> Http:
        """Return a new client that is closed with the replica."""
        self._clients.append(Http(self.url))
        return self._clients[-1]

    def signal(self, number: int) -> None:
        self._process.send_signal(number)

    @property
    def running(self) -> bool:
        return self._process.poll() is None

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def stop(self) -> None:
        """Send SIGTERM and assert a clean exit without tracebacks."""
        self.signal(signal.SIGTERM)
        code = self._process.wait(timeout=WAIT_TIMEOUT)
        text = self.log.read_text()
        assert code == 0, text
        assert "Traceback" not in text, text

    def has_logged(self, text: str) -> bool:
        return text in self.log.read_text()

    def close(self) -> None:
        for client in self._clients:
            client.close()
        clean_up_process(self._process)


class Replicas(list[Replica]):
    """The replicas that share one etcd prefix."""

    def leader(self) -> Replica:
        """Wait until the logs show exactly one running leader, and return it."""

        def leading() -> list[Replica]:
            leaders = [replica for replica in self if replica.running and _is_leader(replica.log.read_text())]
            return leaders if len(leaders) == 1 else []

        (leader,) = until(leading, "exactly one replica leads")
        return leader

    def others(self, replica: Replica) -> list[Replica]:
        return [other for other in self if other is not replica]


def _is_leader(log: str) -> bool:
    return log.rfind("became leader") > log.rfind("stopped leading")


@contextmanager
def running_replicas(directory: Path, store: str, count: int, *options: str) -> Iterator[Replicas]:
    """Start replicas concurrently. Those still running at the end must exit cleanly."""
    with ExitStack() as stack:
        replicas = Replicas()
        for number in range(count):
            replica = Replica(directory / f"replica-{number}", store, *options)
            stack.callback(replica.close)
            replicas.append(replica)
        for replica in replicas:
            replica.ready()
        yield replicas
        for replica in replicas:
            if replica.running:
                replica.stop()


def holder(client: Http) -> str:
    """Return the identity of the lease holder, or "" if there is none."""
    status, lease = client.request("GET", LEASE)
    return str(lease["spec"].get("holderIdentity", "")) if status == 200 else ""


def expire_lease(client: Http) -> None:
    """Shorten the lease of a killed or paused leader, and wait until another replica takes over."""
    previous = holder(client)

    def taken_over() -> bool:
        lease = client.get(LEASE)
        if lease["spec"]["holderIdentity"] != previous:
            return True
        if lease["spec"]["leaseDurationSeconds"] != 1:  # Repeated if a renewal was still in flight.
            lease["spec"]["leaseDurationSeconds"] = 1
            assert client.request("PUT", LEASE, lease)[0] in (200, 409)
        return False

    until(taken_over, "another replica takes over")


class PodWatchRecorder:
    """Records the watch events of a namespace's pods as (type, pod) pairs."""

    def __init__(self, url: str, namespace: str) -> None:
        address = urllib.parse.urlsplit(url)
        assert address.hostname is not None
        self._connection = http.client.HTTPConnection(address.hostname, address.port, timeout=NEVER)
        self._connection.request("GET", f"/api/v1/namespaces/{namespace}/pods?watch=1&timeoutSeconds={NEVER}")
        self._response = self._connection.getresponse()
        assert self._response.status == 200
        self.events: list[tuple[str, dict[str, Any]]] = []
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        while line := self._response.readline():
            event = json.loads(line)
            self.events.append((event["type"], event["object"]))

    def nodes(self) -> dict[str, list[str]]:
        """Return the sequence of nodes that each pod was bound to, by UID."""
        nodes: dict[str, list[str]] = defaultdict(list)
        for _, pod in self.events:
            node = pod["spec"].get("nodeName", "")
            if node and node not in nodes[pod["metadata"]["uid"]][-1:]:
                nodes[pod["metadata"]["uid"]].append(node)
        return nodes

    def pod_uids(self, label: str, value: str) -> set[str]:
        """Return the UIDs of all pods that were seen with a label."""
        return {pod["metadata"]["uid"] for _, pod in self.events if pod["metadata"]["labels"].get(label) == value}

    def peak_active(self, label: str, value: str) -> int:
        """Return the peak number of concurrently active pods with a label."""
        active: set[str] = set()
        peak = 0
        for kind, pod in self.events:
            if pod["metadata"]["labels"].get(label) != value:
                continue
            done = pod["status"].get("phase") in ("Succeeded", "Failed")
            inactive = done or kind == "DELETED" or "deletionTimestamp" in pod["metadata"]
            (active.discard if inactive else active.add)(pod["metadata"]["uid"])
            peak = max(peak, len(active))
        return peak

    def close(self) -> None:
        """Stop watching. The recorded events remain available."""
        assert self._connection.sock is not None
        self._connection.sock.shutdown(socket.SHUT_RDWR)
        self._thread.join(WAIT_TIMEOUT)
        self._response.close()
        self._connection.close()
