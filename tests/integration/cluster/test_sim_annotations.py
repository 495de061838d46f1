"""Test that invalid `sim.kube32.io` annotations are rejected in a write, but tolerated in stored objects."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DEPLOYMENTS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import deployment_manifest, named_pod, with_metadata
from tests.support.snapshots import load_objects

MISSPELLED = {"sim.kube32.io/exitcode": "1"}


@pytest.mark.parametrize("controllers", [{}, {"controllers": "none"}])
def test_pod_with_a_misspelled_annotation_is_rejected(controllers: dict[str, str]) -> None:
    with Cluster(**controllers) as cluster, pytest.raises(ApiError, match=r'mean "sim\.kube32\.io/exit-code"'):
        cluster.create(with_metadata(named_pod("p"), annotations=MISSPELLED))


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_loaded_workload_with_a_misspelled_annotation_runs_and_can_be_updated(profile: str) -> None:
    web = with_metadata(deployment_manifest("web", 1), namespace="default")
    web["spec"]["template"]["metadata"]["annotations"] = MISSPELLED
    update = {"spec": {"replicas": 2, "template": {"metadata": {"labels": {"version": "2"}}}}}
    async with Engine(profile=profile, clock="virtual") as cluster:
        await load_objects(cluster, [web])
        await cluster.advance("1m")
        await cluster.client.patch(DEPLOYMENTS, "default", "web", update)
        await cluster.advance("1m")
        status = (await cluster.client.get(DEPLOYMENTS, "default", "web"))["status"]
    assert status["updatedReplicas"] == 2
    assert status["readyReplicas"] == 2
