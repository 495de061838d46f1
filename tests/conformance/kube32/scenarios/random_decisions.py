"""Scheduling decisions in random clusters, between random reports, cordons and deletions."""

from collections.abc import Iterable
from random import Random

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import ECHO, NODES, PERIPHERALS, PODS, Amounts, PodState, container, node, pod
from tests.conformance.kube32.placement import place
from tests.conformance.kube32.scenario import BEFORE_0_2, scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server

DECISIONS_PER_CLUSTER = 10
GPIO, *BUSES = PERIPHERALS
ZONES = ("x", "y")


def draw_allocatable(random: Random) -> Amounts:
    memory = random.choice([107, 256, 256, 512, 1540, random.randint(60, 3000)])  # Equal sizes cause ties.
    return {
        "memory": f"{memory}Ki",
        "esp32.io/psram": random.choice(["0", "512Ki", "2Mi"]),
        GPIO: str(random.randint(0, 33)),
        **{name: str(random.randint(0, 3)) for name in BUSES},
    }


def draw_node(random: Random, name: str) -> JsonObject:
    ready = {"type": "Ready", "status": str(random.random() < 0.9)}
    return node(name, draw_allocatable(random), labels={"zone": random.choice(ZONES)}, status={"conditions": [ready]})


def draw_pod(random: Random, name: str) -> JsonObject:
    memory = random.choice([f"{random.randint(1, 300)}Ki", f"{random.randint(1, 200)}k", "0.1Mi", "64Ki"])
    candidates = [
        (0.8, "memory", memory),
        (0.5, GPIO, str(random.randint(1, 6))),
        (0.1, "esp.io/psram", "300Ki"),
        (0.1, "esp32.io/i2c-bus-0", "1"),
        (0.1, "esp32.io/uart-1", "1"),
        *((0.1, bus, str(random.randint(1, 2))) for bus in BUSES),
    ]
    amounts = {resource: amount for chance, resource, amount in candidates if random.random() < chance} or None
    image = random.choice([ECHO, "wasm://sd/app"])  # A module on a card has no overhead.
    main = container(amounts, image=image) if random.random() < 0.8 else container(limits=amounts, image=image)
    selector = {"zone": random.choice(ZONES)} if random.random() < 0.25 else {}
    return pod(name, containers=[main], nodeSelector=selector)


def change_something(server: Server, random: Random, nodes: list[str], unfinished_pods: list[str]) -> None:
    """Change a node or a pod. A pod that ends is removed from `unfinished_pods`."""
    [change] = random.choices(["pod status", "node status", "label", "cordon", "deletion"], weights=[50, 30, 8, 5, 7])
    node_path = f"{NODES}/{random.choice(nodes)}"
    # The simulator stores no write that changes nothing, so each of these has something new.
    new_label = {"metadata": {"labels": {"write": str(random.getrandbits(32))}}}
    if change == "node status":
        server.patch(node_path, {"status": {"allocatable": draw_allocatable(random)}})
    elif change == "label":
        server.patch(node_path, new_label)
    elif change == "cordon":
        server.patch(node_path, {"spec": {"unschedulable": random.random() < 0.6}, **new_label})
    elif unfinished_pods and change == "deletion":
        name = random.choice(unfinished_pods)
        server.remove_pod(name)
        unfinished_pods.remove(name)
    elif unfinished_pods:
        name = random.choice(unfinished_pods)
        states: list[PodState] = ["ready", "restarting", "succeeded", "failed"]
        [state] = random.choices(states, weights=[5, 1, 1, 1])
        server.report(name, state, address=f"2001:db8::{random.getrandbits(16):x}")
        if state in ("succeeded", "failed"):
            unfinished_pods.remove(name)


def play_random_clusters(server: Server, seeds: Iterable[int]) -> None:
    for seed in seeds:
        random = Random(seed)
        server.clear()
        nodes = random.sample(["a", "b", "n1", "n10", "n2", "z"], random.randint(2, 5))
        server.create(NODES, *(draw_node(random, name) for name in nodes))
        unfinished_pods = []
        for index in range(DECISIONS_PER_CLUSTER):
            name = f"p{index}"
            placement = place(server, draw_pod(random, name))
            server.note(f"seed {seed}, pod {index}", placement)
            if placement in nodes:
                unfinished_pods.append(name)
            else:
                server.delete(f"{PODS}/{name}")  # A retry would bind it at a time that varies.
            for _ in range(random.randint(0, 3)):
                change_something(server, random, nodes, unfinished_pods)


@scenario(WITHOUT_RETRIES, firmwares=BEFORE_0_2)
def seeded_clusters(server: Server) -> None:
    """`random_constraints` draws the clusters for release 0.2."""
    play_random_clusters(server, seeds=range(20))
