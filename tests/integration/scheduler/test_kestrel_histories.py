"""Play random histories of bare pods on a running Kestrel cluster, and compare the place of every pod after each step.

The references are `run(operations)` and the preview before the step. `LONG_TESTS=1` plays 500 histories on Linux nodes,
and 200 on boards.
"""

import random
from collections.abc import Iterable
from dataclasses import dataclass, field

import pytest

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.kestrel import run
from tests.integration.features.preview.helpers import preview
from tests.integration.features.preview.translated import TOPOLOGY_KEYS, pod_from_kestrel
from tests.support import objects
from tests.support.seeds import choose_size, seeds

STEPS = 14
PRIORITIES = (0, 10, 100, 1000)
POLICIES = ("PreemptLowerPriority", "Never")
APPS = ("web", "db", "cache")
TAINT = {"key": "dedicated", "value": "x", "effect": "NoSchedule"}
# A history counts pins, or it needs particular ones. If it did both, the outcome would depend on which pins the boards
# have chosen for the counts. No API object says that, so a preview can only guess.
HARDWARE_CHOICES = (
    ({}, {}, {"esp32.io/gpio": "3"}, {"esp32.io/gpio": "6"}),
    ({}, {}, {"esp32.io/i2c": "1"}, {"esp32.io/i2c-bus-0": "1"}, {"esp32.io/gpio-13": "1"}),
)
PENDING = "pending"

Places = dict[str, str]


def get_places(pods: Iterable[JsonObject]) -> Places:
    """Return the node of each running pod, and the phase of the others, such as those that a board has rejected."""
    phases = ((pod, pod["status"]["phase"]) for pod in pods)
    return {get_name(pod): pod["spec"]["nodeName"] if phase == "Running" else phase.lower() for pod, phase in phases}


def build_random_spec(rng: random.Random, step: int) -> JsonObject:
    """Build a pod in Kestrel's format. Later pods tend to have higher priorities, so that many of them preempt."""
    spec = {
        "requests": {"cpu": rng.choice((500, 1000, 1500, 2000, 3000)), "mem": rng.choice((64, 2048, 6144))},
        "priority": rng.choice(PRIORITIES[:2] if step < STEPS / 3 else PRIORITIES),
        "preemption": "Never" if rng.random() < 0.1 else "PreemptLowerPriority",
        "labels": {"app": rng.choice(APPS)},
        "affinity": {},
    }
    if rng.random() < 0.3:
        spec["selector"] = {"disk": rng.choice(("ssd", "hdd"))}
    if rng.random() < 0.4:
        spec["tolerations"] = [{"key": TAINT["key"], "operator": "Exists"}]
    for kind in ("pod_affinity", "pod_anti_affinity"):
        if rng.random() < 0.2:
            spec["affinity"][kind] = [{"match": {"app": rng.choice(APPS)}, "topology": rng.choice(("node", "zone"))}]
    return spec


def build_manifest(name: str, spec: JsonObject) -> JsonObject:
    pod = pod_from_kestrel(name, spec)
    pod["spec"]["priorityClassName"] = f"p{spec['priority']}-{spec['preemption'].lower()}"
    return pod


@dataclass
class History:
    """A running cluster, the same steps as Kestrel's operations, and the final pods of each preview's copy."""

    cluster: Engine
    rng: random.Random
    copies: list[Places]
    operations: list[list[object]] = field(default_factory=list)

    async def prepare(self) -> None:
        """Create the PriorityClasses, and give the nodes random zones, labels and taints."""
        client = self.cluster.client
        for value in PRIORITIES:
            for policy in POLICIES:
                body = {"metadata": {"name": f"p{value}-{policy.lower()}"}, "value": value, "preemptionPolicy": policy}
                await client.create(PRIORITY_CLASSES, "", body)
        await self.cluster.advance("5s")
        for node in (await client.list(NODES)).items:
            zone = self.rng.choice("ab")
            labels = {"disk": self.rng.choice(("ssd", "hdd"))}
            taints = [TAINT] if self.rng.random() < 0.2 else []
            patch = {"metadata": {"labels": {**labels, TOPOLOGY_KEYS["zone"]: zone}}, "spec": {"taints": taints}}
            await client.patch(NODES, "", get_name(node), patch)
            allocatable = node["status"]["allocatable"]
            amounts = {"cpu": 1000 * parse_amount(allocatable["cpu"]), "mem": parse_amount(allocatable["memory"]) >> 20}
            spec = {**amounts, "zone": zone, "labels": labels, "taints": taints}
            self.operations.append(["add_node", get_name(node), spec])
        await self.cluster.advance("11s")

    async def settle(self) -> Places:
        await self.cluster.advance("21s")
        return get_places((await self.cluster.client.list(PODS)).items)

    async def delete(self, name: str) -> Places:
        await self.cluster.client.delete(PODS, "default", name)
        return await self.settle()

    async def create_as_previewed(self, pod: JsonObject, before: Places) -> Places:
        """Create a pod, and assert that every pod ends where the preview said. Half of the previews use a copy."""
        self.copies.clear()
        others = {"objects": [objects.config_map_manifest("unrelated")]} if self.rng.random() < 0.5 else {}
        (placement,) = (await preview(self.cluster, pods=[pod], **others))["placements"]
        named = {
            victim["pod"].removeprefix("default/"): victim["node"] or victim["phase"].lower()
            for victim in placement.get("victims", ())
        }
        if "note" not in placement:  # A note says why the pod does not run on its node.
            named[placement["pod"]] = placement["node"] or PENDING
        # A preview does not list the waiting pods that get a node. If there are any waiting pods, it uses a copy.
        predicted = (self.copies[-1] if self.copies else before) | named
        await self.cluster.client.create(PODS, "default", pod)
        places = await self.settle()
        assert places == predicted
        return places

    def run_operation(self, operation: list[object], names: Iterable[str]) -> Places:
        """Add an operation, retry the pending pods until none moves, and return the places of those that exist."""
        self.operations += [operation, ["retry_pending"]]
        while run(self.operations)[-1]:
            self.operations.append(["retry_pending"])
        places = {name: run([*self.operations, ["where", name]])[-1] for name in names}
        return {name: place for name, place in places.items() if place != "error: no such pod"}


@pytest.fixture
def copies(monkeypatch: pytest.MonkeyPatch) -> list[Places]:
    recorded = []
    close = ClusterCopy.close

    async def record_and_close(copy: ClusterCopy) -> None:
        recorded.append(get_places(stored.get_object() for stored in copy.store.list(PODS.group_resource)))
        await close(copy)

    monkeypatch.setattr(ClusterCopy, "close", record_and_close)
    return recorded


@pytest.mark.parametrize("seed", seeds(range(choose_size(15, long=500))))
async def test_pods_on_linux_nodes_end_where_the_operations_and_the_preview_say(seed: int, copies) -> None:
    rng = random.Random(seed)
    async with Engine(profile="kestrel", clock="virtual", nodes=f"linux={rng.randint(2, 4)}") as cluster:
        history = History(cluster, rng, copies)
        await history.prepare()
        places: Places = {}
        for step in range(STEPS):
            if places and rng.random() < 0.15:
                name = rng.choice(sorted(places))
                expected = history.run_operation(["delete_pod", name], places)
                places = await history.delete(name)
            else:
                name = f"pod-{rng.randrange(100)}-{step}"  # The order of the names must not follow the pods' ages.
                spec = build_random_spec(rng, step)
                expected = history.run_operation(["submit", name, spec], [*places, name])
                places = await history.create_as_previewed(build_manifest(name, spec), places)
                if name not in expected:  # The operations discard a pod that fits nowhere.
                    assert places[name] == PENDING
                    places = await history.delete(name)
            assert places == expected, history.operations


@pytest.mark.parametrize("seed", seeds(range(choose_size(10, long=200))))
async def test_pods_on_boards_end_where_the_preview_says(seed: int, copies) -> None:
    rng = random.Random(seed)
    hardware = rng.choice(HARDWARE_CHOICES)
    options = {"firmware": rng.choice(("baseline", "0.1")), "nodes": f"cardputer={rng.randint(2, 3)}"}
    async with Engine(profile="kestrel", clock="virtual", **options) as cluster:
        history = History(cluster, rng, copies)
        await history.prepare()
        places: Places = {}
        for step in range(STEPS):
            if places and rng.random() < 0.15:
                places = await history.delete(rng.choice(sorted(places)))
                continue
            pod = build_manifest(f"pod-{rng.randrange(100)}-{step}", build_random_spec(rng, step))
            limits = {"memory": f"{rng.choice((5, 15, 30, 50))}Ki", **rng.choice(hardware)}
            pod["spec"]["containers"] = [objects.container(image="wasm://embedded/echo", resources={"limits": limits})]
            before = places
            places = await history.create_as_previewed(pod, before)
            assert before.keys() < places.keys()
