"""Both Event APIs return the same fields for our components' Events as for those of the real control plane."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, NODES, PODS, REPLICA_SETS, Client, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import read_access
from kube32_sim.cluster.engine import Engine
from tests.support.objects import node, pod, replica_set
from tests.support.real_control_plane import running_control_plane
from tests.support.waiting import NEVER, eventually

pytestmark = pytest.mark.slow

EVENT_APIS = (EVENTS, Resource("events.k8s.io", "v1", "events"))
REASONS = ("SuccessfulCreate", "Scheduled", "FailedScheduling")
COMPARED_VALUES = ("type", "action", "reportingComponent", "reportingController")


def describe(event: JsonObject) -> JsonObject:
    """Return the fields that are set, with the values that must be equal."""
    fields = {name: value if name in COMPARED_VALUES else "set" for name, value in event.items() if value}
    return {name: value for name, value in fields.items() if name not in ("apiVersion", "kind", "series")}


async def provoke_events(client: Client) -> dict[tuple[str, str], JsonObject]:
    allocatable = {"cpu": "1", "memory": "1Gi", "pods": "10"}
    await client.create(NODES, "", node("a", capacity=allocatable, allocatable=allocatable))
    await client.create(REPLICA_SETS, "default", replica_set("web"))
    stuck = pod("stuck")
    stuck["spec"]["nodeSelector"] = {"missing": "label"}
    await client.create(PODS, "default", stuck)

    async def read_events() -> dict[tuple[str, str], JsonObject]:
        found = {
            (resource.group, event["reason"]): describe(event)
            for resource in EVENT_APIS
            for event in (await client.list(resource, "default")).items
            if event["reason"] in REASONS
        }
        return found if len(found) == len(EVENT_APIS) * len(REASONS) else {}

    return await eventually(read_events, "every Event is recorded")


async def test_events_have_the_same_fields_as_real_ones(tmp_path: Path) -> None:
    async with (
        Engine(profile="kubernetes", nodes=0, not_ready_timeout=NEVER) as cluster,
        HttpClient(cluster.access) as client,
    ):
        simulated = await provoke_events(client)
    with (
        running_control_plane(tmp_path) as plane,
        plane.running_controller_manager("--controllers=serviceaccount,replicaset"),
        plane.running_scheduler(),
    ):
        async with HttpClient(read_access([plane.kubeconfig]), allow_real_cluster=True) as client:
            assert simulated == await provoke_events(client)
