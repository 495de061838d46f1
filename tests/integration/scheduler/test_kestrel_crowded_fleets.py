"""Add urgent pods to random fleets whose memory is scarce, and let the kubelets judge each preemption.

`LONG_TESTS=1` tries 500 fleets.
"""

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

import pytest

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, EVENTS, NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.board.ledger import BoardLedger
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.state.rejection import Rejection
from kube32_sim.options.firmware import get_firmware
from tests.integration.features.preview.helpers import preview
from tests.integration.scheduler import board_memory
from tests.integration.scheduler.board_memory import URGENT, build_pod, list_victims, replicate
from tests.support.seeds import choose_size, seeds


@dataclass
class Fleet:
    """Boards, and sizes in Ki that each of them could run alone."""

    nodes: str
    memory: Sequence[int]
    psram: Sequence[int] = ()


FLEETS = (
    Fleet("esp32=1", (20, 40, 60, 120)),
    Fleet("esp32=3", (20, 40, 60, 120)),
    Fleet("cardputer=1,esp32-c3=1", (12, 20, 40, 60)),
    Fleet("generic=2", (16, 300, 500, 800), (200, 700, 1200)),
    Fleet("esp32-s3-psram8=2", (20, 60, 100, 160), (1024, 3072, 5120)),
    Fleet("generic=1,esp32-s3-psram8=1,esp32=1", (20, 60, 120, 160), (700, 1400)),
)


def is_running(pod: JsonObject) -> bool:
    return pod["status"]["phase"] == "Running"


def get_uid(pod: JsonObject) -> str:
    return pod["metadata"]["uid"]


def get_app(pod: JsonObject) -> str:
    return pod["metadata"]["labels"]["app"]


def get_request(pod: JsonObject, resource: str) -> int:
    spec = pod["spec"]
    parts = (spec["containers"][0]["resources"].get("requests", {}), spec.get("overhead", {}))
    return sum(parse_amount(part.get(resource)) for part in parts)


def would_start(pod: JsonObject, board: NodeType, others: Sequence[JsonObject]) -> bool:
    """Return whether a pod's requests fit beside others, and the kubelet admits it even if they all go first."""
    for resource in ("memory", "esp32.io/psram"):
        if sum(get_request(item, resource) for item in (pod, *others)) > board.compute_allocatable().get(resource, 0):
            return False
    ledger = BoardLedger(board)
    for other in filter(is_running, others):
        ledger.add(ledger.restore(other))
    for grant in [ledger.check(other) for other in others if not is_running(other)]:
        if not isinstance(grant, Rejection):
            ledger.add(grant)
    return not isinstance(ledger.check(pod), Rejection)


def draw_pod(rng: random.Random, fleet: Fleet, name: str, priority: int) -> JsonObject:
    size = rng.choice(fleet.memory)
    memory = rng.choice(("", f"{size}", f"8/{size}", f"{size // 2}/{size}"))
    psram = rng.choice(fleet.psram) if fleet.psram and rng.random() < 0.5 else 0
    image = rng.choice(("app", "wasm://embedded/echo")) if memory else "app"  # Firmware 0.1 adds 11Ki to the module.
    return build_pod(name, memory, priority, psram=psram, image=image)


async def fill(cluster: Engine, rng: random.Random, fleet: Fleet, workloads: int) -> None:
    for body in board_memory.PRIORITY_CLASSES:
        await cluster.client.create(PRIORITY_CLASSES, "", body)
    for number in range(workloads):
        pod = draw_pod(rng, fleet, f"w{number}", rng.choice((0, 0, 0, 10, 10, URGENT)))
        if rng.random() < 0.4:
            await cluster.client.create(DEPLOYMENTS, "default", replicate(pod, rng.randint(1, 3)))
        else:
            await cluster.client.create(PODS, "default", pod)
        await cluster.advance("11s")
    await cluster.advance("30s")


def check_preview(placement: JsonObject, before: Sequence[JsonObject], after: Sequence[JsonObject]) -> None:
    """Assert that the preview of one pod has predicted how many pods of each workload run."""
    moved = {victim["pod"].removeprefix("default/"): victim["node"] for victim in placement.get("victims", ())}
    predicted = Counter(get_app(pod) for pod in before if moved.get(get_name(pod), is_running(pod)))
    if placement["node"] and "note" not in placement:  # A note says why the pod does not run on its node.
        predicted[placement["pod"]] += 1
    # A preview does not say which of the pods that were waiting start as a side effect. Such a pod may also get the
    # memory instead of a victim's replacement.
    waiting = {get_uid(pod) for pod in before if not is_running(pod)}
    running = list(filter(is_running, after))
    assert Counter(get_app(pod) for pod in running if get_uid(pod) not in waiting) <= predicted
    assert predicted <= Counter(map(get_app, running))


async def add_and_judge(cluster: Engine, boards: dict[str, NodeType], manifest: JsonObject) -> list[JsonObject]:
    """Create an urgent pod, check its preemption, and return all pods."""
    before = (await cluster.client.list(PODS)).items
    await cluster.client.create(PODS, "default", manifest)
    await cluster.advance("1m")
    urgent = await cluster.client.get(PODS, "default", get_name(manifest))
    events = (await cluster.client.list(EVENTS)).items
    victims = list_victims((event for event in events if get_uid(urgent) in event["message"]), "uid")
    assert set(victims) <= set(map(get_uid, before)), "a replacement was preempted"
    pods_on = {name: [pod for pod in before if pod["spec"].get("nodeName") == name] for name in boards}
    if not is_running(urgent):
        assert not victims, "pods were evicted in vain"
        if any(pod["spec"]["priority"] < URGENT for pods in pods_on.values() for pod in pods):
            for name, board in boards.items():
                peers = [pod for pod in pods_on[name] if pod["spec"]["priority"] == URGENT]
                assert not would_start(urgent, board, peers), f"the pod could run on {name}"
    elif victims:
        for name, board in boards.items():
            assert not would_start(urgent, board, pods_on[name]), f"{name} had room"
        node = urgent["spec"]["nodeName"]
        assert set(victims) <= set(map(get_uid, pods_on[node])), "pods were evicted from another board"
        if all(map(is_running, pods_on[node])):
            for spared in victims:
                others = [pod for pod in pods_on[node] if get_uid(pod) == spared or get_uid(pod) not in victims]
                assert not would_start(urgent, boards[node], others), "a victim could have stayed"
    return (await cluster.client.list(PODS)).items


@pytest.mark.parametrize("seed", seeds(range(choose_size(30, long=500))))
async def test_urgent_pod_runs_whenever_evictions_can_help(seed: int) -> None:
    rng = random.Random(seed)
    fleet = FLEETS[seed % len(FLEETS)]
    firmware = get_firmware(rng.choice(("baseline", "0.1")))
    async with Engine(profile="kestrel", clock="virtual", nodes=fleet.nodes, firmware=firmware.name) as cluster:
        await cluster.advance("5s")
        nodes = (await cluster.client.list(NODES)).items
        boards = {get_name(node): detect_node_type(node).with_firmware(firmware) for node in nodes}
        await fill(cluster, rng, fleet, len(boards) * rng.randint(2, 4))
        for name in ("first", "second"):
            urgent = draw_pod(rng, fleet, name, URGENT)
            before = (await cluster.client.list(PODS)).items
            (placement,) = (await preview(cluster, pods=[urgent]))["placements"]
            after = await add_and_judge(cluster, boards, urgent)
            check_preview(placement, before, after)
