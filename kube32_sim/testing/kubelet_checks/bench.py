"""Give a check its cluster and its script, and the means to observe them in real time."""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.group_resources import LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, get_runs_as
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.history.request_log import ClientRequest
from kube32_sim.testing.kubelet_checks.script import Script

DEFAULT_TIMEOUT = 30
DEFAULT_LEASE_SECONDS = 15
MAX_LEASE_SECONDS = 300
POLL_SECONDS = 0.1
WRITE_METHODS = {"create": "POST", "update": "PUT", "patch": "PATCH"}


class CheckError(Exception):
    """The script has broken a rule. `remedy` is an imperative clause."""

    def __init__(self, seen: str, remedy: str) -> None:
        super().__init__(f"{seen}; {remedy}")
        self.seen = seen
        self.remedy = remedy


class CheckSkippedError(Exception):
    """The script does not claim the feature that a check is about."""


class Bench:
    """The test bench of one check: a running cluster, and the script that joins it.

    A check has at most one node. The properties return the current state of an object, or {} if there is none.

    Attributes:
        script: None if the kubelet is a board, which the check can neither start nor kill.
        name: The name of the script's node, once it has registered.
        idle_node: That Node when it first was Ready, before it got any pod.
        expected: What the latest step waited for.
        lease_seconds: The duration of the node's Lease when `poll` last saw it. It outlasts the Lease's deletion.
        has_started_pod: `poll` has seen a pod that was Running or had Succeeded.
    """

    def __init__(self, cluster: Engine, script: Script | None, timeout: float | None) -> None:
        self.cluster = cluster
        self.script = script
        self.api = ClusterOperations(cluster)
        self.requests = cluster.history.log_requests()
        cluster.history.log_events()  # A strict cluster drops old Events, which a check may look for.
        self.firmware = cluster.profile.firmware
        self.name = ""
        self.idle_node: JsonObject = {}
        self.expected = "the command starts"
        self.lease_seconds = DEFAULT_LEASE_SECONDS
        self.has_started_pod = False
        self._timeout = timeout

    def find(self, resource: GroupResource, name: str = "", namespace: str = "") -> JsonObject:
        """Return the object with a name, or without a name the first of its type. Return {} if there is none."""
        stored = self.cluster.store.list(resource, namespace)
        return next((each.get_object() for each in stored if name in ("", each.name)), {})

    def find_pod(self, name: str = "", namespace: str = "default") -> JsonObject:
        """Return a pod like `find`. A workload's pod has a generated name, so look for it without one."""
        return self.find(PODS, name, namespace)

    def list_writes(self, resource: GroupResource, after: int = 0) -> list[ClientRequest]:
        """Return the script's writes to a resource and its status, from when `requests.count` was `after`."""
        return [
            each
            for each in self.requests.list_requests(after)
            if (each.group, each.resource) == resource
            and each.verb in WRITE_METHODS
            and each.subresource in ("", "status")
        ]

    @property
    def node(self) -> JsonObject:
        return self.find(NODES, self.name)

    @property
    def lease(self) -> JsonObject:
        return self.find(LEASES, self.name, LEASE_NAMESPACE)

    @property
    def exit_code(self) -> int | None:
        """The script's exit code, or None unless it has ended."""
        return self.script.exit_code if self.script else None

    @property
    def renew_time(self) -> object:
        return get_nested(self.lease, "spec.renewTime")

    @property
    def timeout(self) -> float:
        """The seconds to wait for a step. The default grows with the Lease, because heartbeats are then rarer."""
        return self._timeout or max(DEFAULT_TIMEOUT, min(self.lease_seconds, MAX_LEASE_SECONDS))

    async def start_script(self) -> None:
        assert self.script is not None
        try:
            await self.script.start()
        except OSError as error:
            remedy = "name a program and then its arguments as separate words, as in: -- python3 kubelet.py {url}"
            raise CheckError(f"the command cannot start: {error}", remedy) from error

    async def poll(self, condition: Callable[[], object], seconds: float) -> bool:
        """Wait for a condition. Return False if the time passes or the script exits first."""
        clock = self.cluster.clock
        deadline = clock.monotonic() + seconds
        while self.exit_code is None:
            self.lease_seconds = get_nested(self.lease, "spec.leaseDurationSeconds") or self.lease_seconds
            phases = (get_nested(each.get_object(), "status.phase") for each in self.cluster.store.list(PODS))
            self.has_started_pod = self.has_started_pod or any(phase in ("Running", "Succeeded") for phase in phases)
            if condition():
                return True
            if clock.monotonic() >= deadline:
                break
            await clock.sleep(POLL_SECONDS)
        return False

    async def expect(self, expected: str, condition: Callable[[], object], seconds: float | None = None) -> bool:
        """Wait like `poll`, by default for one step's timeout, and remember `expected` for the report of a failure.

        Raises:
            CheckError: The node has a simulated kubelet, so that no step would show what the script does.
        """
        seconds = seconds or self.timeout
        self.expected = f"{expected} within {format_duration(seconds)}"
        is_met = await self.poll(condition, seconds)
        if self.node and get_runs_as(self.node) is not None:
            self.expected = "the script is its node's only kubelet"
            raise CheckError(
                f"node {get_name(self.node)} has the annotation {RUNS_AS}, so a simulated kubelet runs its pods",
                "register the Node without that annotation",
            )
        return is_met

    async def wait_for_main_loop(self) -> None:
        """Give the script time to write its Lease twice, so that a result does not depend on a race with its setup."""
        if await self.poll(lambda: self.lease, min(self.timeout, self.lease_seconds / 2)):
            first = self.renew_time
            await self.poll(lambda: self.renew_time != first, min(self.timeout, self.lease_seconds / 2))

    async def wait_for_node_report(self) -> None:
        """Give the script time to write its Node again. It need not, because it may report only what has changed."""
        start = self.requests.count
        seconds = min(self.timeout, self.lease_seconds)
        await self.poll(lambda: any(each.code == 200 for each in self.list_writes(NODES, start)), seconds)
