"""Compare Kestrel's previews with its decisions, on random fleets of simulated boards."""

import random
from collections import Counter

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.helpers import WEB, preview
from tests.support.objects import pod
from tests.support.seeds import choose_size, seeds

GPIO = "esp32.io/gpio"
I2C = "esp32.io/i2c"
BUS_0 = "esp32.io/i2c-bus-0"
COUNTED_AS = {GPIO: GPIO, "esp.io/gpio": GPIO, I2C: I2C, BUS_0: I2C}


def build_random_pod(name: str, rng: random.Random) -> JsonObject:
    pins = str(rng.choice((2, 3, 5, 8)))
    hardware = rng.choice([{}, {GPIO: pins}, {GPIO: pins}, {"esp.io/gpio": pins}, {I2C: "1"}, {BUS_0: "1"}])
    requests = {"memory": "8Ki", **hardware}
    spec: JsonObject = {
        "containers": [{"name": "c", "image": "wasm://embedded/echo", "resources": {"limits": requests}}],
        "priorityClassName": f"p{rng.randrange(3)}",
    }
    if rng.random() < 0.5:
        spec["tolerations"] = [{"key": "reserved", "operator": "Exists"}]
    if rng.random() < 0.25:
        spec["affinity"] = {"podAntiAffinity": {REQUIRED: [WEB]}}
    return pod(name, spec=spec, labels={"app": "web" if "affinity" in spec else "other"})


def get_limits(obj: JsonObject) -> JsonObject:
    return obj["spec"]["containers"][0]["resources"]["limits"]


def count_hardware(*pods: JsonObject) -> Counter[str]:
    counts = Counter[str]()
    for obj in pods:
        counts.update({COUNTED_AS[name]: int(text) for name, text in get_limits(obj).items() if name in COUNTED_AS})
    counts[GPIO] += 2 * counts[I2C]
    return counts


def read_hardware(node: JsonObject, field: str) -> Counter[str]:
    return Counter({name: int(node["status"][field].get(name, 0)) for name in (GPIO, I2C)})


def assert_victims_are_needed(new: JsonObject, victims: list[JsonObject], node: JsonObject) -> None:
    for victim in victims:
        assert victim["spec"]["priority"] < new["spec"]["priority"]
        others = [other for other in victims if other is not victim]
        fits_beside = count_hardware(new) <= read_hardware(node, "allocatable") + count_hardware(*others)
        repels = "affinity" in new["spec"] and "affinity" in victim["spec"]
        holds_bus = BUS_0 in get_limits(new) and BUS_0 in get_limits(victim)
        assert repels or holds_bus or not fits_beside


async def list_by_name(cluster: Engine, resource) -> dict[str, JsonObject]:
    return {obj["metadata"]["name"]: obj for obj in (await cluster.client.list(resource)).items}


async def check_new_pod(cluster: Engine, manifest: JsonObject) -> None:
    """Preview and create a pod, and check the outcome. The pod is deleted again unless it runs."""
    name = manifest["metadata"]["name"]
    nodes = await list_by_name(cluster, NODES)
    before = await list_by_name(cluster, PODS)
    predicted = (await preview(cluster, pods=[manifest]))["placements"][0]
    await cluster.client.create(PODS, "default", manifest)
    await cluster.advance("17s")
    after = await list_by_name(cluster, PODS)
    new = after[name]
    host = new["spec"].get("nodeName")
    evicted = {key for key, old in before.items() if old["metadata"]["uid"] != after[key]["metadata"]["uid"]}

    assert predicted["node"] == host
    assert {victim["pod"].removeprefix("default/") for victim in predicted.get("victims", ())} == evicted
    if host:
        neighbors = [obj for obj in after.values() if obj["spec"].get("nodeName") == host and not is_finished(obj)]
        # Only a preemption counts the pins of the new pod's own bus.
        unchecked = Counter({GPIO: 0 if evicted else 2 * count_hardware(new)[I2C]})
        assert count_hardware(*neighbors) - unchecked <= read_hardware(nodes[host], "capacity")
        assert sum("affinity" in obj["spec"] for obj in neighbors) <= 1
        assert "tolerations" in manifest["spec"] or not nodes[host]["spec"].get("taints")
        assert_victims_are_needed(new, [before[victim] for victim in evicted], nodes[host])
    if new["status"]["phase"] != "Running":
        # The scheduler only counts pins, so a kubelet can still reject the pod for a particular one.
        assert not host or new["status"]["reason"] in predicted["note"]
        assert host or not evicted
        await cluster.client.delete(PODS, "default", name, options={"gracePeriodSeconds": 0})


@pytest.mark.parametrize("seed", seeds(range(choose_size(5, long=200))))
async def test_random_fleet_fits_its_pods_and_agrees_with_previews(seed: int) -> None:
    rng = random.Random(seed)
    boards = Counter(rng.choices(("cardputer", "atoms3-lite", "generic"), (3, 2, 1), k=rng.randint(1, 3)))
    nodes = ",".join(f"{kind}={count}" for kind, count in boards.items())
    async with Engine(profile="kestrel", clock="virtual", nodes=nodes) as cluster:
        for value in range(3):
            await cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": f"p{value}"}, "value": value})
        for name in await list_by_name(cluster, NODES):
            if rng.random() < 0.3:
                taints = [{"key": "reserved", "effect": "NoSchedule"}]
                await cluster.client.patch(NODES, "", name, {"spec": {"taints": taints}})
        for number in range(10):
            await check_new_pod(cluster, build_random_pod(f"pod-{number}", rng))
