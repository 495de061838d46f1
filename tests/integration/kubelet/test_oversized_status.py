"""Test pods whose status would exceed the object size limit."""

from kube32_sim.client import EVENTS, PODS
from kube32_sim.options import DEFAULT_LIMITS
from tests.integration.controllers.upstream_cluster import upstream_cluster
from tests.support import objects


async def test_pod_with_oversized_status_gets_a_warning_and_can_be_deleted():
    containers = [objects.container(name=f"c{number}") for number in range(100)]
    containers[0]["args"] = ["x" * (DEFAULT_LIMITS.max_object_bytes - 45_000)]
    async with upstream_cluster() as sim:
        await sim.create(PODS, objects.pod_manifest(containers=containers, automountServiceAccountToken=False), wait=2)
        assert await sim.phases(PODS) == {"p": "Pending"}
        messages = {event["reason"]: event["message"] for event in (await sim.read(EVENTS)).values()}
        assert "--max-object-bytes" in messages["FailedStatusUpdate"]
        await sim.delete(PODS, "p")
        assert await sim.phases(PODS) == {}
