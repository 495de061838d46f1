"""Tests that pods are scheduled to the nodes that the preview predicted."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from kube32_sim import Cluster, ServeOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli.commands.verify import find_mismatches
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.placements import Placement
from kube32_sim.features.preview.placer import create_placer
from kube32_sim.features.preview.state import read_cluster
from kube32_sim.features.preview.workloads import expand_manifests
from tests.integration.features.preview.random_cluster import ONLY_SCHEDULER, RandomCluster, unschedulable_message
from tests.support.seeds import seeds


async def run_preview(cluster: Cluster, manifests: list[Manifest]) -> tuple[list[Placement], Any]:
    candidates, state = expand_manifests(manifests, await read_cluster(cluster.access))
    placer = create_placer("kube32", state)
    return [placer.place(pod, details=False) for pod in candidates], state


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", seeds(range(30)))
async def test_pods_are_scheduled_as_previewed(seed: int) -> None:
    async with Cluster(ONLY_SCHEDULER) as cluster:
        generator = RandomCluster(cluster, seed)
        await generator.populate()
        await cluster.clock.settle()
        manifests = generator.manifests()
        revision = cluster.store.revision
        placements, state = await run_preview(cluster, manifests)
        assert cluster.store.revision == revision, "a preview writes nothing"
        assert await find_mismatches(placements, state) == []
        for manifest, placement in zip(manifests, placements, strict=True):
            created = await cluster.client.create(PODS, "default", manifest.obj)
            assert created["spec"].get("nodeName", "") == placement.node
            if not placement.node:
                assert unschedulable_message(created) == placement.message


async def test_find_mismatches_reports_every_difference() -> None:
    async with Cluster(ONLY_SCHEDULER) as cluster:
        for name in ("a", "b"):
            await cluster.client.create(NODES, "", {"metadata": {"name": name}})
            status = {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"memory": "100Ki"}}
            await cluster.client.patch(NODES, "", name, {"status": status}, subresource="status")
        spec = {"containers": [{"name": "c", "image": "i", "resources": {"requests": {"memory": "90Ki"}}}]}
        pods = [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": n}, "spec": spec} for n in ("x", "y", "z")]
        placements, state = await run_preview(cluster, [Manifest(pod, "test", "default") for pod in pods])
    assert [placement.node for placement in placements] == ["a", "b", ""]
    x, y, z = placements
    wrong = [Placement(x.pod, "b", 1, ""), Placement(y.pod, "", None, ""), Placement(z.pod, "", None, "no")]
    assert await find_mismatches(wrong, state) == [
        "default/x: previewed on b, scheduled on a",
        "default/y: previewed on <none>, scheduled on b",
        "default/z: the preview reported 'no', the scheduler reported "
        "'0/2 nodes are available: 2 Insufficient memory.'",
    ]


async def test_deployment_pods_are_scheduled_as_previewed() -> None:
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {
            "containers": [
                {"name": "c", "image": "i", "resources": {"requests": {"memory": "33Ki", "esp32.io/gpio": "3"}}}
            ]
        },
    }
    spec = {"replicas": 11, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}
    async with Cluster(ServeOptions(port=0, nodes=4, clock="virtual")) as cluster:
        await cluster.clock.advance(60)
        placements, state = await run_preview(cluster, [Manifest(deployment, "test", "default")])
        assert await find_mismatches(placements, state) == []
        await cluster.client.create(DEPLOYMENTS, "default", deployment)
        await cluster.clock.advance(1)
        created = (await cluster.client.list(PODS, "default")).items
        await cluster.clock.advance(60)
        again, state = await run_preview(cluster, [Manifest(deployment, "test", "default")])
        assert await find_mismatches(again, state) == []
    assert Counter(pod["spec"].get("nodeName", "") for pod in created) == Counter(p.node for p in placements)
    assert len({placement.node for placement in placements}) == 4
    assert again == placements, "the resources of the replaced pods are released"
    assert len(state.updates[0].current) == 11


def random_workloads(rng: random.Random) -> list[Manifest]:
    """Generate a random mix of Pods, Deployments, DaemonSets and Jobs."""

    def template(**fields: Any) -> JsonObject:
        requests = {"memory": f"{rng.randrange(5, 60)}Ki", "esp32.io/gpio": str(rng.randrange(6))}
        containers = [{"name": "c", "image": "i", "resources": {"requests": requests}}]
        return {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": containers, **fields}}

    def workload(kind: str, name: str, **spec: Any) -> JsonObject:
        group = "batch/v1" if kind == "Job" else "apps/v1"
        selector = {} if kind == "Job" else {"selector": {"matchLabels": {"app": "a"}}}
        return {"apiVersion": group, "kind": kind, "metadata": {"name": name}, "spec": {**selector, **spec}}

    objects = []
    for number in range(rng.randrange(2, 6)):
        name = f"w{number}"
        kind = rng.choice(("Pod", "Deployment", "DaemonSet", "Job"))
        if kind == "Pod":
            objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": template()["spec"]})
        elif kind == "Job":
            job = template(restartPolicy="Never")
            objects.append(workload(kind, name, template=job, parallelism=rng.randrange(1, 4), completions=5))
        elif kind == "Deployment":
            objects.append(workload(kind, name, template=template(), replicas=rng.randrange(1, 8)))
        else:
            objects.append(workload(kind, name, template=template()))
    return [Manifest(obj, f"w{number}.yaml", "default") for number, obj in enumerate(objects)]


RESOURCES = {"Pod": PODS, "Deployment": DEPLOYMENTS, "DaemonSet": DAEMONSETS, "Job": JOBS}


@pytest.mark.parametrize("seed", seeds(range(12)))
async def test_mixed_workloads_are_scheduled_as_previewed(seed: int) -> None:
    manifests = random_workloads(random.Random(seed))
    async with Cluster(ServeOptions(port=0, nodes=4, clock="virtual")) as cluster:
        await cluster.clock.advance(60)
        placements, _ = await run_preview(cluster, manifests)
        for manifest in manifests:
            await cluster.client.create(RESOURCES[manifest.kind], "default", manifest.obj)
        await cluster.clock.advance(1)
        created = (await cluster.client.list(PODS, "default")).items
    expected = Counter((item.pod.owner.partition("/")[2] or item.pod.name, item.node) for item in placements)
    assert Counter((owner_of(pod), pod["spec"].get("nodeName", "")) for pod in created) == expected


def owner_of(pod: JsonObject) -> str:
    owners = pod["metadata"].get("ownerReferences")
    return str(owners[0]["name"] if owners else pod["metadata"]["name"])
