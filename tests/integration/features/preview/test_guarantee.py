"""Tests that pods are scheduled to the nodes that the preview predicted."""

import random
from collections import Counter
from collections.abc import Sequence

import pytest

from kube32_sim import ServeOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, PODS
from kube32_sim.client.manifests import Manifest
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.results import Placement
from kube32_sim.features.preview.source.reading import read_cluster
from tests.integration.features.preview.exports import job, updated, workload
from tests.integration.features.preview.helpers import simulate, to_manifests, web
from tests.support.objects import container, named_pod
from tests.support.seeds import seeds


async def run_preview(cluster: Engine, manifests: list[Manifest]) -> Sequence[Placement]:
    return (await simulate(await read_cluster(cluster.access, manifests), manifests)).placements


async def test_deployment_pods_are_scheduled_as_previewed() -> None:
    deployment = web(11, containers=[container(resources={"requests": {"memory": "33Ki", "esp32.io/gpio": "3"}})])
    async with Engine(ServeOptions(port=0, nodes=4, clock="virtual")) as cluster:
        await cluster.clock.advance(60)
        placements = await run_preview(cluster, [Manifest(deployment, "test", "default")])
        await cluster.client.create(DEPLOYMENTS, "default", deployment)
        await cluster.clock.advance(1)
        created = (await cluster.client.list(PODS, "default")).items
        await cluster.clock.advance(60)
        again = await run_preview(cluster, [Manifest(deployment, "test", "default")])
    assert Counter(pod["spec"].get("nodeName", "") for pod in created) == Counter(p.node for p in placements)
    assert len({placement.node for placement in placements}) == 4
    assert again == [], "an unchanged manifest needs no new pods"


def random_workload(rng: random.Random, name: str) -> JsonObject:
    kind = rng.choice(("Pod", "Deployment", "DaemonSet", "Job"))
    requests = {"memory": f"{rng.randrange(5, 60)}Ki", "esp32.io/gpio": str(rng.randrange(6))}
    containers = [container(resources={"requests": requests})]
    if kind == "Pod":
        return named_pod(name, containers=containers)
    if kind == "Job":
        return updated(job(name, containers=containers), "spec", parallelism=rng.randrange(1, 4), completions=5)
    return workload(name, rng.randrange(1, 8) if kind == "Deployment" else 1, kind, containers=containers)


RESOURCES = {"Pod": PODS, "Deployment": DEPLOYMENTS, "DaemonSet": DAEMONSETS, "Job": JOBS}


@pytest.mark.parametrize("seed", seeds(range(12)))
async def test_mixed_workloads_are_scheduled_as_previewed(seed: int) -> None:
    rng = random.Random(seed)
    manifests = to_manifests(*(random_workload(rng, f"w{number}") for number in range(rng.randrange(2, 6))))
    async with Engine(ServeOptions(port=0, nodes=4, clock="virtual")) as cluster:
        await cluster.clock.advance(60)
        placements = await run_preview(cluster, manifests)
        for manifest in manifests:
            await cluster.client.create(RESOURCES[manifest.kind], "default", manifest.obj)
        await cluster.clock.advance(1)
        created = (await cluster.client.list(PODS, "default")).items
    expected = Counter((item.pod.owner.partition("/")[2] or item.pod.name, item.node) for item in placements)
    assert Counter((owner_of(pod), pod["spec"].get("nodeName", "")) for pod in created) == expected


def owner_of(pod: JsonObject) -> str:
    owners = pod["metadata"].get("ownerReferences")
    return str(owners[0]["name"] if owners else pod["metadata"]["name"])
