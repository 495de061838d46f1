"""Test what a pod requests and which taints it tolerates."""

from math import inf
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import (
    compute_effective_pod_requests,
    get_container_requests_or_limits,
    get_resized_resources,
)
from kube32_sim.apis.core.taints import compute_tolerated_seconds
from tests.support.objects import pod_manifest


def requesting(memory: int, **fields: Any) -> JsonObject:
    return {"resources": {"requests": {"memory": memory}}, **fields}


SIDECAR = requesting(2, restartPolicy="Always")


@pytest.mark.parametrize(
    ("spec", "memory"),
    [
        ({"containers": [{}]}, 16384),
        ({"containers": [requesting(1), requesting(2)], "overhead": {"memory": 4}}, 7),
        ({"containers": [requesting(1)], "initContainers": [SIDECAR]}, 3),
        # An init container runs beside only the sidecars that precede it.
        ({"containers": [requesting(1)], "initContainers": [SIDECAR, requesting(8)]}, 10),
        ({"containers": [requesting(1)], "initContainers": [requesting(8), SIDECAR]}, 8),
        # Pod-level requests come first, then the containers, and then pod-level limits.
        ({"containers": [requesting(1)], "resources": {"requests": {"memory": 5}}}, 5),
        ({"containers": [requesting(1)], "resources": {"limits": {"memory": 5}}}, 1),
        ({"containers": [{}], "resources": {"limits": {"memory": 5}}}, 5),
    ],
)
def test_effective_request_is_the_peak_of_the_pod(spec: JsonObject, memory: int) -> None:
    assert compute_effective_pod_requests(spec, get_container_requests_or_limits) == {"memory": memory}


@pytest.mark.parametrize(("reason", "memory"), [("Deferred", 3), ("Infeasible", 2)])
def test_resizing_container_holds_its_largest_feasible_request(reason: str, memory: int) -> None:
    status = {"conditions": [{"type": "PodResizePending", "reason": reason}]}
    actual = requesting(1, allocatedResources={"memory": 2})
    assert get_resized_resources(requesting(3), actual, status) == {"requests": {"memory": memory}, "limits": {}}


@pytest.mark.parametrize(
    ("toleration", "seconds"),
    [
        ({"operator": "Exists"}, inf),
        ({"key": "k", "value": "v", "effect": "NoExecute", "tolerationSeconds": 5}, 5),
        ({"operator": "Exists", "tolerationSeconds": 0}, 0),
        ({"operator": "Exists", "effect": "NoSchedule"}, 0),
        ({"operator": "Exists", "key": "other"}, 0),
        ({"key": "k", "value": "other"}, 0),
    ],
)
def test_only_a_matching_toleration_delays_eviction(toleration: JsonObject, seconds: float) -> None:
    assert compute_tolerated_seconds(pod_manifest(tolerations=[toleration]), "k", "v") == seconds
