"""The `kubernetes` plugin set agrees with a running kube-scheduler on random cases.

Each seed starts one scheduler and runs 100 cases: ten pods in a row on each of ten clusters. Set
`KUBE32_SIM_SCHEDULER_SEEDS` to run more seeds. kube-scheduler logs only its node and pod events, so all other objects
are created before it starts. The pods use its default profile and three random ones, and some claim devices.

Set `UPDATE_SCHEDULER_RESULTS=1` to save the cases, which `test_recorded.py` replays in the regular suite.
"""

import lzma
import os
from collections.abc import Iterator
from itertools import count

import orjson
import pytest

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.pod_claims import get_allocation
from kube32_sim.scheduler.kubernetes.config import parse_scheduler_config
from kube32_sim.scheduler.kubernetes.profiles import SchedulerConfig
from tests.conformance.scheduler.config_generator import RESOURCE_API, ConfiguredGenerator
from tests.conformance.scheduler.generator import NODE_NAMES, ObjectGenerator, build, namespaces
from tests.conformance.scheduler.real_scheduler import BACKOFF, FEATURE_GATES, LOG_LEVELS, read_result
from tests.conformance.scheduler.results import RANDOM_RECORDING, build_algorithm, put_objects, simulate
from tests.integration.scheduler.harness import build_scheduler_config
from tests.support.objects import pod_spec, with_kind
from tests.support.real_control_plane import Component, RealControlPlane, object_path, running_control_plane

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("KUBE32_SIM_SCHEDULER_SEEDS", "3"))
CLUSTERS, PODS_PER_CLUSTER = 10, 10

# This does not change decisions, but leaves volumes unbound.
NO_VOLUME_BINDING = {point: {"disabled": [{"name": "VolumeBinding"}]} for point in ("reserve", "preBind")}
SENTINEL = build("v1", "Pod", "sentinel", {"namespace": "default"}, spec=pod_spec(nodeName="nowhere"))
_updates = count()


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealControlPlane]:
    """Yield a control plane on which pods may set their own priority and overhead."""
    with running_control_plane(tmp_path_factory.mktemp("plane"), ("Priority", "RuntimeClass")) as running:
        for obj in (*namespaces(), SENTINEL):
            running.create(obj)
        yield running


def synchronize(plane: RealControlPlane, scheduler: Component, obj: JsonObject, marker: str) -> None:
    """Wait until the scheduler has handled all events for a kind. It handles them in order, so log one more."""
    plane.request("PATCH", object_path(obj), {"metadata": {"annotations": {"update": str(next(_updates))}}})
    scheduler.read_log_until(marker)


def list_pods(plane: RealControlPlane) -> list[JsonObject]:
    """List the generated pods, without the gates that keep the nominated ones pending."""
    pods = plane.request("GET", "/api/v1/pods?fieldSelector=metadata.namespace!=default")["items"]
    return [with_kind("Pod", pod | {"spec": pod["spec"] | {"schedulingGates": []}}) for pod in pods]


def list_claims(plane: RealControlPlane) -> list[JsonObject]:
    claims = plane.request("GET", f"/apis/{RESOURCE_API}/resourceclaims")["items"]
    return [claim | {"apiVersion": RESOURCE_API, "kind": "ResourceClaim"} for claim in claims]


def read_new_allocations(plane: RealControlPlane, before: list[JsonObject]) -> JsonObject:
    """Return the allocations that the scheduler has added since the claims were listed, by claim name."""
    return {
        new["metadata"]["name"]: get_allocation(new)
        for old, new in zip(before, list_claims(plane), strict=True)
        if get_allocation(new) and not get_allocation(old)
    }


def drop_used_ports(pod: JsonObject, used: set[object]) -> JsonObject:
    """Remove the host ports that are in `used` from a pod, and add the others to it.

    A kubelet would reject the duplicate. kube-scheduler relies on that, and frees the port when either pod is removed.
    """
    for container in pod["spec"]["containers"] + pod["spec"].get("initContainers", []):
        for port in container.get("ports", ()):
            key = port["hostPort"], port.get("protocol"), port.get("hostIP", "0.0.0.0")
            if key in used:
                del port["hostPort"]
            used.add(key)
    return pod


def create_cluster(plane: RealControlPlane, generator: ObjectGenerator) -> list[JsonObject]:
    """Create nodes with running, terminating and nominated pods, and return the nodes."""
    names = NODE_NAMES[: generator.randint(2, len(NODE_NAMES))]
    nodes = [plane.create(generator.node(name)) for name in names]
    ports: dict[str, set[object]] = {name: set() for name in names}
    for name in generator.choices(names, k=generator.randint(0, 4 * len(names))):
        pod = plane.create(drop_used_ports(generator.bound_pod(name), ports[name]))
        if generator.random() < 0.1:
            plane.request("DELETE", object_path(pod))
    for name in generator.choices(names, k=generator.randint(0, 2)):
        pod = generator.nominated_pod(name)
        pod["spec"]["schedulingGates"] = [{"name": "example.com/hold"}]
        plane.create(pod)
    return nodes


def run_cluster(
    plane: RealControlPlane,
    scheduler: Component,
    generator: ConfiguredGenerator,
    related: list[JsonObject],
    config: SchedulerConfig,
) -> Iterator[JsonObject]:
    """Schedule pods on a new cluster, and yield each case with both results."""
    nodes = create_cluster(plane, generator)
    synchronize(plane, scheduler, nodes[0], '"Update event for node"')
    objects = [*namespaces(), *related, *nodes]
    algorithm = build_algorithm(objects, config)
    for _ in range(PODS_PER_CLUSTER):
        synchronize(plane, scheduler, SENTINEL, '"Update event for scheduled pod" pod="default/sentinel"')
        claims = list_claims(plane)
        existing = list_pods(plane) + claims
        put_objects(algorithm, existing)
        pod = plane.create(generator.incoming_pod())
        expected = read_result(scheduler, get_namespaced_name(pod))
        has_one_result = expected["outcome"] == "scheduled" and len(expected["top"]) == 1
        allocates = "DynamicResources" in config.profiles[pod["spec"]["schedulerName"]].filters
        if has_one_result and allocates and pod["spec"].get("resourceClaims"):
            expected["allocations"] = read_new_allocations(plane, claims)
        yield {"objects": objects + existing, "pod": pod, "expected": expected, "actual": simulate(algorithm, pod)}
        if has_one_result:
            plane.request("PATCH", f"{object_path(pod)}/status", {"status": {"startTime": generator.start_time()}})
        else:  # A random choice among tied nodes would make the later cases irreproducible.
            plane.delete(pod)
    for obj in list_pods(plane) + nodes:
        plane.delete(obj)


def run_seed(plane: RealControlPlane, seed: int) -> Iterator[JsonObject]:
    generator = ConfiguredGenerator(seed)
    related = [plane.create(obj) for obj in (*generator.related_objects(), *generator.device_objects())]
    profiles = generator.profiles()
    config = parse_scheduler_config(build_scheduler_config(*profiles))
    real_profiles = [profile | {"plugins": profile.get("plugins", {}) | NO_VOLUME_BINDING} for profile in profiles]
    with plane.running_scheduler(FEATURE_GATES, LOG_LEVELS, profiles=real_profiles, **BACKOFF) as scheduler:
        for _ in range(CLUSTERS):
            for case in run_cluster(plane, scheduler, generator, related, config):
                yield case | {"profiles": profiles}
    for claim in list_claims(plane):
        plane.request("PATCH", object_path(claim), {"metadata": {"finalizers": None}})
    for obj in related:
        plane.delete(obj)


def test_decisions_match_kube_scheduler(plane: RealControlPlane) -> None:
    outcomes = set()
    lines = []
    for seed in range(SEEDS):
        for case in list(run_seed(plane, seed)):
            outcomes.add(case["expected"]["outcome"])
            if case["actual"] != case["expected"]:
                (plane.directory / "case.json").write_bytes(orjson.dumps(case))
            assert case["actual"] == case["expected"], f"seed {seed}; the input is in {plane.directory}/case.json"
            lines.append(orjson.dumps({key: value for key, value in case.items() if key != "actual"}))
    assert outcomes == {"scheduled", "unschedulable", "preempts"}
    if os.environ.get("UPDATE_SCHEDULER_RESULTS") == "1":
        RANDOM_RECORDING.write_bytes(lzma.compress(b"\n".join(lines)))
