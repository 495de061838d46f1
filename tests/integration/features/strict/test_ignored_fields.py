"""Test that each field which `--strict` calls ignored has no effect on kube32's workloads.

A workload goes through the same scenario with and without a field, and the two histories must be equal. The cases come
from `get_ignored_fields`, so a new entry there fails until `VALUES` has a value for it.
"""

from copy import deepcopy
from typing import Any

import pytest

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.strict.ignored_fields import get_ignored_fields
from kube32_sim.options import BASELINE
from kube32_sim.storage.objects import Event
from tests.support import objects
from tests.support.fields import flatten
from tests.support.kube32_api import wasm_pod

RESOURCES = {resource.plural: resource for resource in (PODS, DEPLOYMENTS, DAEMONSETS, JOBS)}
MOST_OF_A_BOARD = {"memory": "1Mi"}
NO_SUCH_LABEL = {"matchExpressions": [{"key": "missing", "operator": "Exists"}]}
VALUES: dict[str, Any] = {
    "activeDeadlineSeconds": 5,
    "affinity": {
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [NO_SUCH_LABEL]}}
    },
    "backoffLimitPerIndex": 0,
    "completionMode": "Indexed",
    "initContainers": [objects.container(name="init", resources={"requests": {"memory": "1Ti"}})],
    "managedBy": "example.com/other",
    "maxFailedIndexes": 0,
    "maxSurge": 2,
    "maxUnavailable": 2,
    "minReadySeconds": 15,
    "nodeName": "missing",
    "paused": True,
    "podFailurePolicy": {"rules": [{"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [0]}}]},
    "podReplacementPolicy": "Failed",
    "preemptionPolicy": "Never",
    "priority": 1000,
    "priorityClassName": "system-cluster-critical",
    "progressDeadlineSeconds": 5,
    "resourceClaims": [{"name": "device", "resourceClaimName": "missing"}],
    "resources": {"requests": {"memory": "1Ti"}},
    "revisionHistoryLimit": 0,
    "runtimeClassName": "missing",
    "schedulerName": "other",
    "schedulingGates": [{"name": "example.com/gate"}],
    "successPolicy": {"rules": [{"succeededCount": 1}]},
    "suspend": True,
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "missing", "whenUnsatisfiable": "DoNotSchedule"}],
    "ttlSecondsAfterFinished": 0,
    "type": "Recreate",
}
"""A value for each field, by the field's name, that would change the scenario's history if it were honored."""
COMPANIONS: dict[str, JsonObject] = {
    "backoffLimitPerIndex": {"completionMode": "Indexed"},
    "maxFailedIndexes": {"completionMode": "Indexed", "backoffLimitPerIndex": 0},
    "maxSurge": {"maxUnavailable": 0},
    "successPolicy": {"completionMode": "Indexed"},
}
"""The sibling fields without which a field is invalid."""

_histories_without_fields: dict[str, list[Any]] = {}


def build_workloads(plural: str) -> list[JsonObject]:
    """Build one workload, or for Jobs, one that succeeds and one that fails."""
    if plural == "jobs":
        return [build_job("succeeding", exit_code=0), build_job("failing", exit_code=1)]
    pod = wasm_pod("app", requests=MOST_OF_A_BOARD, labels={"app": "app"})
    if plural == "pods":
        return [pod]
    del pod["metadata"]["name"]
    if plural == "deployments":
        return [objects.deployment("app", 2, template=pod)]
    return [objects.workload("app", template=pod, updateStrategy={"type": "RollingUpdate"})]


def build_job(name: str, exit_code: int) -> JsonObject:
    annotations = {"sim.kube32.io/run-seconds": "20", "sim.kube32.io/exit-code": str(exit_code)}
    pod = wasm_pod(requests=MOST_OF_A_BOARD, spec={"restartPolicy": "Never"}, annotations=annotations)
    del pod["metadata"]["name"]
    return objects.job(name, pod, completions=3, backoffLimit=3)


def with_field(workload: JsonObject, path: str) -> JsonObject:
    *parents, name = path.split(".")
    result = parent = deepcopy(workload)
    for key in parents:
        parent = parent.setdefault(key, {})
    parent |= {name: VALUES[name], **COMPANIONS.get(name, {})}
    return result


def summarize_status(obj: JsonObject) -> JsonObject:
    """Return an object's phase, counters and conditions. Other values may contain a hash of the spec."""
    status = obj.get("status") or {}
    conditions = {item["type"]: (item["status"], item.get("reason")) for item in status.get("conditions", ())}
    conditions.pop("Available", None)  # By rule D10, this is all that a Deployment's strategy affects.
    counters = {name: value for name, value in status.items() if isinstance(value, int)}
    return {"phase": status.get("phase"), **counters, **conditions}


async def record_history(resource: Resource, workloads: list[JsonObject]) -> list[Any]:
    """Return what happens to the workloads and the pods, and when, in this scenario.

    1. The workloads are created while other pods fill both nodes. Those are deleted after 30 seconds.
    2. A Job's first pod is deleted. A Deployment or DaemonSet is rolled out twice.
    """
    history: list[Any] = []

    def record(event: Event) -> None:
        obj = event.stored.get_object()
        state = (get_nested(obj, "spec.nodeName"), event.stored.deleting, summarize_status(obj))
        history.append((cluster.clock.now() - start, event.type, event.stored.group_resource, *state))

    async with Engine(clock="virtual", strict=True, nodes=2, board="generic", seed=1) as cluster:
        client = cluster.client
        start = cluster.clock.now()
        nodes = [node["metadata"]["name"] for node in (await client.list(NODES)).items]
        for node in nodes:
            await client.create(PODS, "default", wasm_pod(node, requests=MOST_OF_A_BOARD, spec={"nodeName": node}))
        await cluster.clock.advance(5)
        cluster.store.subscribe(record, {PODS.group_resource, resource.group_resource})
        for workload in workloads:
            await client.create(resource, "default", workload)
        await cluster.clock.advance(30)
        for node in nodes:
            await client.delete(PODS, "default", node)
        await cluster.clock.advance(10)
        for pod in (await client.list(PODS, "default")).items if resource == JOBS else ():
            await client.delete(PODS, "default", pod["metadata"]["name"])
        for version in ("2", "3") if resource in (DEPLOYMENTS, DAEMONSETS) else ():
            patch = {"spec": {"template": {"metadata": {"labels": {"version": version}}}}}
            await client.patch(resource, "default", "app", patch)
            await cluster.clock.advance(30)
        await cluster.clock.advance(100)
        return list(history)


@pytest.mark.parametrize(
    ("plural", "path"),
    [(plural, path) for (_, plural), table in get_ignored_fields(BASELINE).items() for path in flatten(table)],
)
async def test_ignored_field_has_no_effect(plural: str, path: str) -> None:
    workloads = build_workloads(plural)
    if plural not in _histories_without_fields:
        _histories_without_fields[plural] = await record_history(RESOURCES[plural], workloads)
    history = await record_history(RESOURCES[plural], [with_field(workload, path) for workload in workloads])
    assert history == _histories_without_fields[plural]
