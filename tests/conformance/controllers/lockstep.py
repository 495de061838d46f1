"""Apply each step of a scenario to the simulator and to a real control plane, and compare the results.

The simulator settles on its virtual clock, and the real cluster must then reach and keep the same state. Neither
runs a scheduler or kubelets: scenarios bind, start and stop pods explicitly.

Scenarios share the real cluster, so each has its own namespace. In requests, `$NS` stands for that namespace, and the
names of cluster-scoped objects must start with `$NS-`.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from difflib import unified_diff
from fnmatch import fnmatchcase
from typing import Any

import orjson
from kube32_controllers.common.util.daemons import get_target_node
from kube32_controllers.common.util.source import to_resource

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import PODS, Client, Resource
from kube32_sim.cluster.controller_manager import CONTROLLER_MANAGER
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.why.journal import REMOVED
from tests.conformance.controllers.normalization import Normalizer
from tests.support.objects import node
from tests.support.waiting import NEVER, eventually

_KINDS = {
    ("", "v1"): "ConfigMap Endpoints Event Namespace Node PersistentVolume PersistentVolumeClaim Pod "
    "ReplicationController ResourceQuota Secret Service ServiceAccount",
    ("apps", "v1"): "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
    ("autoscaling", "v2"): "HorizontalPodAutoscaler",
    ("batch", "v1"): "CronJob Job",
    ("certificates.k8s.io", "v1"): "CertificateSigningRequest",
    ("networking.k8s.io", "v1"): "ServiceCIDR",
    ("discovery.k8s.io", "v1"): "EndpointSlice",
    ("policy", "v1"): "PodDisruptionBudget",
    ("rbac.authorization.k8s.io", "v1"): "ClusterRole",
    ("resource.k8s.io", "v1"): "ResourceClaim ResourceClaimTemplate",
    ("storage.k8s.io", "v1"): "CSIDriver StorageClass VolumeAttachment VolumeAttributesClass",
}
TYPES = {
    item.kind: item for item in build_builtin_table() if item.kind in _KINDS.get((item.group, item.version), "").split()
}
STABLE_SECONDS = 0.5
"""How long the real cluster must keep a matching state, which may only be the state before its controllers react."""
_KINDS_WITH_OBSERVED_GENERATION = (
    "DaemonSet",
    "Deployment",
    "PodDisruptionBudget",
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
)


def _awaits_controller(obj: JsonObject) -> bool:
    """Return whether an object's status shows that its controller has not seen it yet, however slow that one is."""
    metadata = obj["metadata"]
    status = obj.get("status") or {}
    if "deletionTimestamp" in metadata:
        return False
    if obj["kind"] == "Job":
        return not status and "managedBy" not in obj["spec"]
    return obj["kind"] in _KINDS_WITH_OBSERVED_GENERATION and status.get("observedGeneration") != metadata["generation"]


def _scope_of(obj: JsonObject) -> str:
    """Return the namespace of the scenario to which an object belongs."""
    if obj["kind"] == "VolumeAttachment":
        return obj["spec"]["nodeName"].partition("-")[0]
    metadata = obj.get("involvedObject", obj["metadata"])
    return metadata.get("namespace") or metadata["name"].partition("-")[0]


class WatchCache:
    """The real cluster's objects by scenario and UID, and an event per scenario that is set when they change."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.objects: dict[str, dict[str, JsonObject]] = defaultdict(dict)
        self.changed: dict[str, asyncio.Event] = defaultdict(asyncio.Event)
        self.connected = {kind: asyncio.Event() for kind in TYPES}

    async def run(self) -> None:
        """Watch all compared kinds until canceled."""
        await asyncio.gather(*map(self._watch, TYPES))

    async def _watch(self, kind: str) -> None:
        resource, header = to_resource(TYPES[kind]), {"apiVersion": TYPES[kind].api_version, "kind": kind}
        while True:  # The server ends a watch that falls behind, or that starts before its cache is ready.
            listed = await self.client.list(resource)
            for obj in [obj for scope in self.objects.values() for obj in scope.values() if obj["kind"] == kind]:
                self._apply("DELETED", obj)
            for obj in listed.items:
                self._apply("ADDED", header | obj)
            async with self.client.watch(resource, resource_version=listed.resource_version) as events:
                self.connected[kind].set()
                async for event in events:
                    if event.type not in ("BOOKMARK", "ERROR"):
                        self._apply(event.type, event.object)

    def _apply(self, event_type: str, obj: JsonObject) -> None:
        scope, uid = _scope_of(obj), obj["metadata"]["uid"]
        self.objects[scope][uid] = obj
        if event_type == "DELETED":
            del self.objects[scope][uid]
        self.changed[scope].set()


@dataclass
class Side:
    """One of the two clusters, with the scenario's objects as of the last comparison."""

    client: Client
    now: Callable[[], float]
    objects: list[JsonObject] = field(default_factory=list)
    normalizer: Normalizer = field(default_factory=Normalizer)

    def find(self, kind: str, pattern: str) -> list[JsonObject]:
        """Return the objects whose names match a glob pattern, in an order that is the same in both clusters."""
        matches = (obj for obj in self.objects if obj["kind"] == kind and fnmatchcase(get_name(obj), pattern))
        return sorted(matches, key=self.normalizer.format)


Body = JsonObject | Callable[[Side], JsonObject]


class Lockstep:
    """A scenario's steps. Each raises AssertionError if the clusters still differ after `timeout`.

    `wait` advances the simulator's clock before the comparison, for results that depend on a timer.

    Attributes:
        ignored: Lines of the normalized objects that contain one of these strings are not compared.
        changes: For each comparison, the lines that were removed and added since the previous one.
        real: None if there is no `cache`. The caller must then compare `changes` with a recording.
    """

    def __init__(self, cluster: Engine, cache: WatchCache | None, namespace: str, timeout: float) -> None:
        self._cluster, self._cache, self.namespace = cluster, cache, namespace
        self.simulated = Side(cluster.client, cluster.clock.now)
        self.real = Side(cache.client, lambda: datetime.now(UTC).timestamp()) if cache else None
        self._sides = [self.simulated, self.real] if self.real else [self.simulated]
        self._lines = Counter[str]()
        self.changes: list[list[str]] = []
        self.ignored: list[str] = []
        self.timeout = timeout
        self._started_pods = 0

    async def create(self, kind: str, *bodies: Body, wait: float = 0) -> None:
        """Create objects, comparing the clusters after each."""
        for body in bodies:
            for side in self._sides:
                await side.client.create(*self._locate(kind), self._expand(body, side))
            await self.compare(wait)

    async def patch(self, kind: str, pattern: str, wait: float = 0, **patch: Body) -> None:
        """Merge-patch the first object that matches the pattern, or its status if the patch has one."""
        for side in self._sides:
            body = {key: self._expand(value, side) for key, value in patch.items()}
            name, subresource = self._find_name(side, kind, pattern), "status" if "status" in patch else ""
            await side.client.patch(*self._locate(kind), name, body, subresource=subresource)
        await self.compare(wait)

    async def delete(self, kind: str, pattern: str, wait: float = 0, **options: Any) -> None:
        """Delete the first object that matches the pattern."""
        for side in self._sides:
            await side.client.delete(*self._locate(kind), self._find_name(side, kind, pattern), options=options)
        await self.compare(wait)

    async def approve(self, name: str, decision: str = "Approved") -> None:
        """Approve or deny a CertificateSigningRequest."""
        patch = {"status": {"conditions": [{"type": decision, "status": "True"}]}}
        for side in self._sides:
            found = self._find_name(side, "CertificateSigningRequest", name)
            await side.client.patch(*self._locate("CertificateSigningRequest"), found, patch, subresource="approval")
        await self.compare()

    async def evict(self, pattern: str) -> None:
        """Evict the first pod that matches the pattern."""
        for side in self._sides:
            name = self._find_name(side, "Pod", pattern)
            body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            await side.client.create(PODS, self.namespace, body, subresource="eviction", name=name)
        await self.compare()

    async def resize(self, name: str, resources: JsonObject) -> None:
        """Resize the container of a pod in place."""
        patch = {"spec": {"containers": [{"name": "c", "resources": resources}]}}
        for side in self._sides:
            await side.client.patch(PODS, self.namespace, name, patch, subresource="resize", kind="strategic")
        await self.compare()

    async def deny(self, operation: str, *resources: str) -> None:
        """Make an admission policy reject an operation on resources in the scenario's namespace."""
        name = f"{self.namespace}-{operation.lower()}"
        any_version = {"apiGroups": ["*"], "apiVersions": ["*"]}
        rules = [
            any_version | {"operations": [operation], "resources": list(resources)},
            any_version | {"operations": ["UPDATE"], "resources": ["limitranges"], "resourceNames": [name]},
        ]
        selector = {"matchLabels": {"kubernetes.io/metadata.name": self.namespace}}
        constraints = {"resourceRules": rules, "namespaceSelector": selector}
        specs = {
            "validatingadmissionpolicies": {"matchConstraints": constraints, "validations": [{"expression": "false"}]},
            "validatingadmissionpolicybindings": {"policyName": name, "validationActions": ["Deny"]},
        }
        for side in self._sides:
            for plural, spec in specs.items():
                resource = Resource("admissionregistration.k8s.io", "v1", plural)
                await side.client.create(resource, "", {"metadata": {"name": name}, "spec": spec})
        if not self.real:
            return
        # kube-apiserver loads policies with a delay, so probe it with an object that is not compared.
        probes = Resource("", "v1", "limitranges")
        await self.real.client.create(probes, self.namespace, {"metadata": {"name": name}})

        async def is_probe_denied() -> bool:
            try:
                await self.real.client.patch(probes, self.namespace, name, {"metadata": {"labels": {"a": "b"}}})
            except ApiError:
                return True
            return False

        await eventually(is_probe_denied, "the policy is in force")

    async def add_node(self, suffix: str) -> None:
        """Create a ready node. Its role excludes it from the zone sizes on which topology hints depend."""
        labels = {"scenario": "$NS", "node-role.kubernetes.io/control-plane": ""}
        annotations = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
        metadata = {"labels": labels, "annotations": annotations}
        await self.create("Node", node(f"$NS-{suffix}", metadata=metadata), wait=1)

    async def run_pods(self, limit: int = 100) -> None:
        """Remove terminating pods and start pending ones, one at a time, until none remain or `limit` is reached."""
        for _ in range(limit):
            if not (await self._on_first_pod(_is_stopping, self._remove) or await self.start_pod()):
                break

    async def start_pod(self, wait: float = 0) -> bool:
        """Bind a pending pod and report it as ready. Return whether there was one."""
        self._started_pods += 1
        return await self._on_first_pod(lambda pod: pod["status"]["phase"] == "Pending", self._start, wait)

    async def exit_pod(self, code: int, pattern: str = "*", wait: float = 0, ago: float = 3600) -> None:
        """Report that a running pod exited `ago` seconds ago. By default, a Job's backoff has already expired."""

        async def report(side: Side, pod: JsonObject) -> None:
            state = {"terminated": {"exitCode": code, "finishedAt": format_rfc3339(side.now() - ago)}}
            await self._report(side, pod, "Failed" if code else "Succeeded", state)

        def is_running(pod: JsonObject) -> bool:
            return pod["status"]["phase"] == "Running" and fnmatchcase(get_name(pod), pattern)

        assert await self._on_first_pod(is_running, report, wait), f"no running pod matches {pattern}"

    async def compare(self, wait: float = 0) -> None:
        """Wait until the real cluster has the same state as the simulator."""
        await (self._cluster.advance(wait) if wait else self._cluster.settle())
        self.simulated.objects = [
            {"apiVersion": item.api_version, "kind": kind, **stored.get_object()}
            for kind, item in TYPES.items()
            for stored in self._cluster.store.list((item.group, item.plural))
            if self.namespace.encode() in stored.raw
        ]
        lines = self._format(self.simulated)
        if self.real:
            difference = await self._wait_for(lines)
            assert not difference, difference
        before = self._lines
        self._lines = Counter(lines)
        removed = [f"- {line}" for line in (before - self._lines).elements()]
        added = [f"+ {line}" for line in (self._lines - before).elements()]
        self.changes.append(removed + added)

    async def _wait_for(self, expected: list[str]) -> str:
        """Return "" once the real cluster is stable in the expected state, or a diff after the timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self.timeout):
                while True:
                    await self._wait_until(lambda: self._has_reached(expected))
                    if await self._stays_in(expected):
                        return ""
        difference = "\n".join(unified_diff(self._read_real(), expected, "real", "simulated", n=0, lineterm=""))
        return difference or "the real cluster matches, but its controllers have not settled"

    async def _stays_in(self, expected: list[str]) -> bool:
        try:
            async with asyncio.timeout(STABLE_SECONDS):
                await self._wait_until(lambda: not self._has_reached(expected))
        except TimeoutError:
            return self._has_reached(expected)
        return False

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        changed = self._cache.changed[self.namespace]
        while not condition():
            changed.clear()
            await changed.wait()

    def _has_reached(self, expected: list[str]) -> bool:
        return self._read_real() == expected and not any(map(_awaits_controller, self.real.objects))

    def _read_real(self) -> list[str]:
        self.real.objects = list(self._cache.objects[self.namespace].values())
        return self._format(self.real)

    def _format(self, side: Side) -> list[str]:
        lines = "\n".join(side.normalizer.format_all(side.objects)).splitlines()
        for part in self.ignored:
            lines = [line for line in lines if part not in line]
        return lines

    def _locate(self, kind: str) -> tuple[Resource, str]:
        return to_resource(TYPES[kind]), self.namespace if TYPES[kind].namespaced else ""

    def _find_name(self, side: Side, kind: str, pattern: str) -> str:
        return get_name(side.find(kind, pattern.replace("$NS", self.namespace))[0])

    def _expand(self, body: Body, side: Side) -> JsonObject:
        text = orjson.dumps(body(side) if callable(body) else body).replace(b"$NS", self.namespace.encode())
        # Token volumes have random names, and come from admission rather than from a controller.
        return orjson.loads(text.replace(b'"containers":', b'"automountServiceAccountToken":false,"containers":'))

    async def _on_first_pod(
        self, matches: Callable[[JsonObject], bool], act: Callable[[Side, JsonObject], Awaitable[None]], wait: float = 0
    ) -> bool:
        for side in self._sides:
            if (pod := next(filter(matches, side.find("Pod", "*")), None)) is None:
                return False
            await act(side, pod)
        await self.compare(wait)
        return True

    async def _start(self, side: Side, pod: JsonObject) -> None:
        name, number = get_name(pod), self._started_pods
        if "nodeName" not in pod["spec"]:
            # Distinct costs keep a ReplicaSet's choice of pods to delete independent of timing and UIDs.
            metadata = {"name": name, "annotations": {"controller.kubernetes.io/pod-deletion-cost": str(number)}}
            target = {"name": get_target_node(pod) or f"{self.namespace}-a"}
            binding = {"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target}
            await side.client.create(PODS, self.namespace, binding, subresource="binding", name=name)
        ip, started = f"10.0.0.{number}", format_rfc3339(side.now() - 7200)
        await self._report(side, pod, "Running", {"running": {}}, podIP=ip, podIPs=[{"ip": ip}], startTime=started)

    async def _remove(self, side: Side, pod: JsonObject) -> None:
        await side.client.delete(PODS, self.namespace, get_name(pod), options={"gracePeriodSeconds": 0})

    async def _report(self, side: Side, pod: JsonObject, phase: str, state: JsonObject, **fields: Any) -> None:
        ready = phase == "Running"
        status = {
            "phase": phase,
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": format_rfc3339(side.now())}],
            "containerStatuses": [{"name": "c", "ready": ready, "state": state}],
        }
        patch = {"status": status | fields}
        await side.client.patch(PODS, self.namespace, get_name(pod), patch, subresource="status", kind="strategic")


def _is_stopping(pod: JsonObject) -> bool:
    return bool(pod["metadata"].get("deletionGracePeriodSeconds"))


Scenario = Callable[[Lockstep], Awaitable[None]]
SCENARIOS: dict[str, Scenario] = {}


def scenario(function: Scenario) -> Scenario:
    """Register a scenario under its function's name."""
    SCENARIOS[function.__name__] = function
    return function


@asynccontextmanager
async def lockstep(
    cache: WatchCache | None, namespace: str, timeout: float, controllers: str = "*"
) -> AsyncIterator[Lockstep]:
    """Start a simulator, and create the namespace and the node `$NS-a` in both clusters.

    On exit, check that the controllers gave `why` a cause for their writes.
    """
    controllers += ",-scheduler,-service-lb,-csi-attacher,-csi-resizer"  # not part of kube-controller-manager
    options = {"nodes": 0, "controllers": controllers, "not_ready_timeout": NEVER}
    async with Engine(profile="kubernetes", clock="virtual", **options) as cluster:
        await cluster.client.delete(to_resource(TYPES["StorageClass"]), "", "standard")
        both = Lockstep(cluster, cache, namespace, timeout)
        await both.create("Namespace", {"metadata": {"name": namespace}})
        await both.add_node("a")
        try:
            yield both
            writes = (entry for entry in cluster.journal if entry.action != REMOVED or entry.starts_deletion)
            assert not [entry for entry in writes if entry.manager == CONTROLLER_MANAGER and entry.cause is None]
        finally:  # Nodes would affect a later attempt at the same scenario.
            for obj in both.real.find("Node", "*") if both.real else ():
                await cache.client.delete(to_resource(TYPES["Node"]), "", get_name(obj))
