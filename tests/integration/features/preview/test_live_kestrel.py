"""Tests that the live kestrel scheduler agrees with previews, including preemption."""

import random
from dataclasses import replace

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.results import Placement
from kube32_sim.features.preview.source.reading import read_cluster
from tests.integration.features.preview.helpers import simulate, to_manifests
from tests.integration.features.preview.translated import node_object, pod_from_kestrel
from tests.support.objects import with_kind
from tests.support.seeds import seeds
from tests.unit.kestrel.sequences import PRESETS, SequenceGenerator


def class_name(spec: JsonObject) -> str:
    return f"p{spec['priority']}-{spec['preemptionPolicy'].lower()}".replace("p-", "minus")


def with_priority_class(pod: JsonObject) -> JsonObject:
    """Give a pod the PriorityClass that matches its priority and preemption policy, and drop its limits."""
    spec = pod["spec"]
    spec["priorityClassName"] = class_name(spec)
    spec["containers"][0]["resources"].pop("limits", None)
    return pod


def build_priority_classes(pods: list[JsonObject]) -> list[JsonObject]:
    created = {
        pod["spec"]["priorityClassName"]: {
            "metadata": {"name": pod["spec"]["priorityClassName"]},
            "value": pod["spec"]["priority"],
            "preemptionPolicy": pod["spec"]["preemptionPolicy"],
        }
        for pod in pods
    }
    return list(created.values())


def random_cluster(preset: str, seed: int, pod_count: int = 14) -> tuple[list[JsonObject], list[JsonObject]]:
    """Generate random nodes and pods."""
    writer = SequenceGenerator(replace(PRESETS[preset], odd=0.0, odd_names=0.0), random.Random(f"{preset}:{seed}"))
    nodes = [node_object(f"n{number}", writer.node_spec()) for number in range(writer.rng.randint(1, 6))]
    for node in nodes:
        unique = {(taint["key"], taint["effect"]): taint for taint in node["spec"]["taints"]}
        node["spec"]["taints"] = list(unique.values())
    return nodes, [
        with_priority_class(pod_from_kestrel(f"p{number}", writer.pod_spec())) for number in range(pod_count)
    ]


async def preview_pod(cluster: Engine, pod: JsonObject) -> Placement:
    """Preview a pod against the cluster's current state."""
    manifests = to_manifests(with_kind("Pod", pod))
    (placement,) = (await simulate(await read_cluster(cluster.access, manifests), manifests, "kestrel")).placements
    return placement


async def force_delete(cluster: Engine, names: set[str]) -> None:
    for name in names:
        await cluster.client.delete(PODS, "default", name, options={"gracePeriodSeconds": 0})


@pytest.mark.parametrize("preset", ["mixed", "preemption", "repelled"])
@pytest.mark.parametrize("seed", seeds(range(3)))
async def test_each_new_pod_matches_preview_of_current_state(preset: str, seed: int) -> None:
    nodes, pods = random_cluster(preset, 100 + seed, pod_count=24)
    options = {"nodes": 0, "clock": "virtual", "controllers": "scheduler", "scheduler_profile": "kestrel"}
    async with Engine(**options) as cluster:
        client = cluster.client
        for obj in build_priority_classes(pods):
            await client.create(PRIORITY_CLASSES, "", obj)
        for obj in nodes:
            await client.create(NODES, "", obj)
            await client.patch(NODES, "", obj["metadata"]["name"], {"status": obj["status"]}, subresource="status")
            node = await client.get(NODES, "", obj["metadata"]["name"])
            await client.update(NODES, "", {**node, "spec": obj["spec"]})  # removes the not-ready taint
        for pod in pods:
            predicted, name = await preview_pod(cluster, pod), pod["metadata"]["name"]
            created = await client.create(PODS, "default", pod)
            node_name = created["spec"].get("nodeName") or created["status"].get("nominatedNodeName", "")
            assert node_name == predicted.node
            await cluster.advance("1s")
            terminating = {item["metadata"]["name"] for item in (await client.list(PODS)).items if is_terminating(item)}
            assert terminating == {victim.pod.partition("/")[2] for victim in predicted.victims}
            await force_delete(cluster, terminating if node_name else {name})
            await cluster.advance("1s")
            if node_name:
                assert (await client.get(PODS, "default", name))["spec"]["nodeName"] == predicted.node


async def assert_within_capacity(cluster: Engine) -> list[JsonObject]:
    """Assert that no node is overcommitted, counting terminating pods until they stop, and return all pods."""
    nodes = (await cluster.client.list(NODES)).items
    pods = (await cluster.client.list(PODS)).items
    unfinished = [pod for pod in pods if not is_finished(pod)]
    for node in nodes:
        bound = [pod for pod in unfinished if pod["spec"].get("nodeName") == node["metadata"]["name"]]
        requested = sum(int(pod["spec"]["containers"][0]["resources"]["requests"]["cpu"].rstrip("m")) for pod in bound)
        assert requested <= 1000 * int(node["status"]["capacity"]["cpu"])
    return pods


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(4)))
async def test_random_churn_never_overcommits_and_converges(seed: int) -> None:
    rng = random.Random(seed)
    options = {"nodes": 3, "board": "linux", "clock": "virtual", "scheduler_profile": "kestrel", "seed": seed}
    async with Engine(**options) as cluster:
        for value in (10, 100, 1000):
            await cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": f"p{value}"}, "value": value})
        for number in range(60):
            requested = {"cpu": f"{rng.choice((300, 700, 1500, 2500))}m", "memory": "16Mi"}
            spec: JsonObject = {"containers": [{"name": "c", "image": "i", "resources": {"requests": requested}}]}
            if rng.random() < 0.3:
                spec["containers"][0]["lifecycle"] = {"preStop": {"sleep": {"seconds": rng.randint(1, 5)}}}
            if rng.random() < 0.7:
                spec["priorityClassName"] = f"p{rng.choice((10, 100, 1000))}"
            body = {"metadata": {"name": f"w{number}", "labels": {"app": rng.choice("xy")}}, "spec": spec}
            await cluster.client.create(PODS, "default", body)
            if rng.random() < 0.2:
                names = [pod["metadata"]["name"] for pod in await assert_within_capacity(cluster)]
                await cluster.client.delete(PODS, "default", rng.choice(names))
            if rng.random() < 0.5:
                await cluster.advance(f"{rng.choice((1, 2, 7))}s")
                await assert_within_capacity(cluster)
        await cluster.advance("120s")
        pods = await assert_within_capacity(cluster)
        pending = [pod for pod in pods if not pod["spec"].get("nodeName")]
        assert pending
        assert len(pending) < len(pods)
        for pod in pending:
            assert not pod["status"].get("nominatedNodeName")
            clone = {"metadata": {"name": "again", "labels": pod["metadata"]["labels"]}, "spec": pod["spec"]}
            assert (await preview_pod(cluster, clone)).node == ""
