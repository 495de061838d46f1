"""What a scenario can do with a server, whether that is kube32 or the simulator."""

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32 import objects
from tests.conformance.kube32.client import Client, Response, pick
from tests.conformance.kube32.objects import LEASES, NODES, PODS, PodState
from tests.support.kubectl import Kubectl

type Facts = dict[str, Any]

NEVER = 3600
"""Seconds for an interval or a timeout that does not end during a scenario."""


@dataclass(frozen=True, kw_only=True)
class Setup:
    """How a scenario's server is started. Times are in seconds, and None leaves the server's own default."""

    reconcile_interval: float | None = 0.2
    not_ready_timeout: float | None = NEVER
    eviction_timeout: float | None = 2 * NEVER
    has_kubelets: bool = False
    """Whether the server runs its own two nodes. Otherwise, the scenario registers nodes and reports for them."""
    is_persistent: bool = False

    @property
    def timings(self) -> dict[str, float]:
        names = ("reconcile_interval", "not_ready_timeout", "eviction_timeout")
        return {name: getattr(self, name) for name in names if getattr(self, name) is not None}


WITHOUT_RETRIES = Setup(reconcile_interval=NEVER)
"""No controller acts between the requests of a scenario that has this setup, so it needs no waits."""


class Server(Client, ABC):
    """A new server for one scenario, and the facts that the scenario has noted."""

    poll_seconds: ClassVar[float]

    def __init__(self, setup: Setup, directory: Path) -> None:
        self.setup = setup
        self.directory = directory
        self.facts: Facts = {}

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...

    @abstractmethod
    def now(self) -> float:
        """Return the server's time, in seconds since 1970."""

    @abstractmethod
    def wait(self, seconds: float) -> None:
        """Let the server's time pass. Use this to see that nothing happens, and `wait_for` for a result."""

    @abstractmethod
    def settle(self) -> None:
        """Wait until the controllers have nothing left to do."""

    @abstractmethod
    def expect_warning(self, response: Response, text: str, *, firmwares: tuple[str, ...] | None = None) -> None:
        """Check that the simulator has warned about a request. The scenario then notes whether the warning is true.

        If `firmwares` is given, check that the other firmwares do not have the warning.
        """

    def play(self, scenario: Callable[[Server], None]) -> Facts:
        self.start()
        try:
            scenario(self)
        finally:
            self.stop()
        return self.facts

    def note(self, label: str, fact: Any) -> None:
        assert label not in self.facts, f"two facts have the label {label!r}"
        self.facts[label] = json.loads(json.dumps(fact))

    def wait_for[T](self, condition: Callable[[], T], timeout: float = 30) -> T:
        """Return the first true result of `condition`, or its last result."""
        deadline = self.now() + timeout
        while not (result := condition()) and self.now() < deadline:
            self.wait(self.poll_seconds)
        return result

    def note_times(
        self, milestones: Mapping[str, Callable[[dict[str, JsonObject]], bool]], *, since: float, until: int, step: int
    ) -> None:
        """Note after how many seconds each milestone is reached, or None if it is not reached after `until` seconds.

        Args:
            milestones: Conditions by label. Each gets the nodes and pods by name.
            since: The time from which seconds are counted.
            step: Times are rounded to a multiple of this, so that a busy machine records the same ones.
        """
        times: dict[str, int | None] = dict.fromkeys(milestones)

        def are_all_reached() -> bool:
            found = {objects.get_name(obj): obj for path in (NODES, PODS) for obj in self.list_items(path)}
            for label, is_reached in milestones.items():
                if times[label] is None and is_reached(found):
                    times[label] = round((self.now() - since) / step) * step
            return None not in times.values()

        self.wait_for(are_all_reached, since + until - self.now())
        for label, seconds in times.items():
            self.note(f"seconds until {label}", seconds)

    def create(self, path: str, *bodies: JsonObject) -> None:
        """Create objects that the scenario only needs, and that every server must accept."""
        for body in bodies:
            response = self.post(path, body)
            assert response.code == 201, f"POST {path}: {response.data!r}"

    def clear(self) -> None:
        """Remove all pods and nodes."""
        for path in (PODS, NODES):
            for obj in self.list_items(path):
                self.delete(f"{path}/{objects.get_name(obj)}?gracePeriodSeconds=0")

    def get_pod(self, name: str) -> Any:
        return self.get(f"{PODS}/{name}").body

    def list_pods(self, app: str) -> list[JsonObject]:
        """Return a workload's pods, in the order of their nodes and then of their names."""
        pods = self.list_items(f"{PODS}?labelSelector=app%3D{app}")
        return sorted(pods, key=lambda pod: (objects.get_node(pod) or "", objects.get_name(pod)))

    def list_events(self, name: str) -> list[str]:
        """Return the distinct types and reasons of an object's Events, as in `Warning FailedScheduling`."""
        events = self.list_items("/api/v1/events")
        return sorted({f"{e['type']} {e['reason']}" for e in events if pick(e, "involvedObject.name") == name})

    def report(self, name: str, state: PodState, address: str = "192.0.2.1") -> Response:
        """Report a pod's status, as its kubelet. Nothing connects to the address."""
        return self.patch(f"{PODS}/{name}/status", {"status": objects.pod_status(state, address)})

    def remove_pod(self, name: str) -> Response:
        """Delete a pod at once, as its kubelet does when the pod has stopped."""
        return self.delete(f"{PODS}/{name}?gracePeriodSeconds=0")

    def renew_lease(self, node: str, seconds: int | None) -> Response:
        now = to_datetime(self.now()).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        duration = {} if seconds is None else {"leaseDurationSeconds": seconds}
        return self.put(f"{LEASES}/{node}", objects.lease(node, renewTime=now, **duration))

    def build_kubectl(self) -> Kubectl:
        kubeconfig = self.directory / "kubeconfig"
        cluster = {"name": "only", "cluster": {"server": f"http://127.0.0.1:{self.port}"}}
        context = {"name": "only", "context": {"cluster": "only"}}
        kubeconfig.write_text(json.dumps({"clusters": [cluster], "contexts": [context], "current-context": "only"}))
        return Kubectl(kubeconfig, self.directory)
