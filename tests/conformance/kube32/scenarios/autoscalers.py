"""The autoscaler of release 0.2, with readings that the scenario uploads as a kubelet."""

from typing import Any, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import DEPLOYMENTS, NODES, PodState, container, get_name, node, workload
from tests.conformance.kube32.release_objects import AUTOSCALERS, autoscaler
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.server import Server

PERIOD = 15
"""Seconds between an autoscaler's decisions."""
REQUESTS = {"cpu": "100m", "memory": "16Ki"}
WITHOUT_DELAY = {"scaleDown": {"stabilizationWindowSeconds": 0}}


class Case(NamedTuple):
    """A Deployment with one replica for each entry of `millicores`. A pod whose entry is None has no reading."""

    millicores: list[int | None]
    settings: JsonObject | None = None
    requests: JsonObject = REQUESTS
    state: PodState = "ready"
    sample_changes: JsonObject | None = None


def metric(resource: str, **target: Any) -> JsonObject:
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


HALF_OF_THE_CPU = metric("cpu", type="Utilization", averageUtilization=50)
CASES = {
    "busy": Case([100, 100]),
    "within-tolerance": Case([54, 54]),
    "idle": Case([5, 5]),
    "idle-with-default-window": Case([5, 5], {"behavior": None}),
    "idle-without-one-reading": Case([1, 1, 1, None]),
    "busy-without-one-reading": Case([150, None]),
    "at-the-maximum": Case([500, 500], {"maxReplicas": 3}),
    "below-the-minimum": Case([None], {"minReplicas": 2}),
    "one-pod-a-minute": Case(
        [500], {"behavior": {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}]}}}
    ),
    "without-a-request": Case([500], requests={"memory": "16Ki"}),
    "memory": Case([1], {"metrics": [HALF_OF_THE_CPU, metric("memory", type="AverageValue", averageValue="4Ki")]}),
    "unready": Case([500], state="unready"),
    "reading-without-a-uid": Case([500], sample_changes={"uid": ""}),
    "reading-of-another-attempt": Case([500], sample_changes={"restartCount": 1}),
    "switched-off": Case([]),
}


def build_sample(pod: JsonObject, millicores: int) -> JsonObject:
    usage = {"name": "main", "cpu_nanocores": millicores * 10**6, "memory_bytes": 8192}
    return {"name": get_name(pod), "uid": pod["metadata"]["uid"], "restartCount": 0, "containers": [usage]}


@scenario(firmwares=SINCE_0_2)
def decisions(server: Server) -> None:
    server.create(NODES, node("a", {"memory": "16Mi", "cpu": "16"}))
    for name, case in CASES.items():
        pod_spec = {"containers": [container(case.requests)]}
        server.create(DEPLOYMENTS, workload("Deployment", name, pod_spec, replicas=len(case.millicores)))
    server.settle()
    samples = []
    for name, case in CASES.items():
        for each, millicores in zip(server.list_pods(name), case.millicores, strict=True):
            server.report(get_name(each), case.state)
            if millicores is not None:
                samples.append(build_sample(each, millicores) | (case.sample_changes or {}))
    upload = {"node": "a", "window_ms": 5000, "usage": {}, "pods": samples}
    server.note("upload", server.post("/apis/metrics.k8s.io/v1beta1/nodes/a", upload).code)
    for name, case in CASES.items():
        settings = {"maxReplicas": 6, "metrics": [HALF_OF_THE_CPU], "behavior": WITHOUT_DELAY, **(case.settings or {})}
        server.create(AUTOSCALERS, autoscaler(name, **{key: value for key, value in settings.items() if value}))
    server.wait(PERIOD + 5)  # The readings expire after 30 seconds.
    for name in CASES:
        server.note(name, server.get(f"{DEPLOYMENTS}/{name}")["spec.replicas"])
