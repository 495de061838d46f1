"""Generate a small fleet of mixed types in several zones, and enumerate what could be bought for it."""

import random
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import combinations_with_replacement, product
from typing import NamedTuple

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from tests.integration.features.preview.acting.scenarios import (
    CONTROL_PLANE,
    HARDWARE,
    HOSTNAME,
    RELEASE_0_2,
    RELEASES_0_2,
    RUNS_AS,
    WASM_IMAGE,
    ZONE,
    Scenario,
    add_hardware,
    build_node,
    build_workload,
    count_replicas,
    get_pod_spec,
)

MAX_ADDED = 6
MODEL = "example.com/model"
BOARDS = ("esp32", "esp32-s3", "esp32-c3", "esp32-c6", "cardputer")
LARGE_BOARDS = ("generic", "s31-coreboard", "esp32-s3-psram8")  # Since 0.2.0, the others all have about 80Ki.
MACHINES = ("110Gi", "200Gi", "260Gi", "400Gi")  # They differ only in their memory.
RUNTIME = 20 * 1024  # A strict board charges this much more for each pod.


def generate_fleet(rng: random.Random, scheduler: str) -> Scenario:
    """Return two to five nodes of up to three types in up to four zones, and workloads that rarely fit on them."""
    has_boards = scheduler != "kubernetes"
    options = rng.choice(({}, {"strict": True})) if scheduler == "kube32" else {"profile": scheduler}
    boards = BOARDS
    if scheduler in RELEASES_0_2:
        options = {"firmware": "0.2"}
        boards = LARGE_BOARDS
    # Larger boards need larger pods to fill them, unless the pods compete for hardware instead.
    memory_scale = 15 if scheduler == RELEASE_0_2 else 1
    types = rng.sample(boards if has_boards else MACHINES, rng.randint(2, 3))
    zones = "abcd"[: rng.randint(2, 4)]
    nodes = []
    for number in range(rng.randint(max(len(types), len(zones)), 5)):
        model = number if number < len(types) else rng.randrange(len(types))
        build = build_node if has_boards else build_machine
        node = build(f"n{number}", types[model], zones[number % len(zones)])
        node["metadata"]["labels"][MODEL] = str(model)
        nodes.append(node)
    if rng.random() < 0.3:
        nodes[0]["metadata"]["labels"][CONTROL_PLANE] = ""
    unit = "Ki" if has_boards else "Gi"
    image = WASM_IMAGE if options.get("strict") else "app:1"

    def generate_workload(name: str) -> JsonObject:
        spec: JsonObject = {}
        if rng.random() < 0.4:
            spec["nodeSelector"] = {MODEL: str(rng.randrange(len(types)))}
        elif scheduler != "kube32" and rng.random() < 0.2:
            terms = [{"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": name}}}]
            spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
        memory = f"{memory_scale * rng.choice((40, 60, 80, 100, 140))}{unit}"
        workload = build_workload("Deployment", name, memory, rng.randint(2, 5), image, **spec)
        if scheduler == HARDWARE:
            add_hardware(rng, workload)
        return workload

    existing = [build_workload("DaemonSet", "agent", f"16{unit}", image=image)] if rng.random() < 0.3 else []
    existing += [generate_workload("old0")] if rng.random() < 0.5 else []
    return Scenario(
        options, nodes, existing, [generate_workload(f"new{number}") for number in range(rng.randint(1, 2))]
    )


def build_machine(name: str, memory: str, zone: str) -> JsonObject:
    node = build_node(name, "{}", zone)
    node["metadata"]["labels"][HOSTNAME] = name
    return {**node, "status": {"capacity": {"cpu": "4", "memory": memory, "pods": "110"}}}


def build_nodes(scenario: Scenario, places: Sequence[tuple[str, str]]) -> list[JsonObject]:
    """Build a new worker for each pair of the node that it is like and its zone."""
    originals = {node["metadata"]["name"]: node for node in scenario.nodes}
    nodes = []
    for index, (like, zone) in enumerate(places):
        number = sum(other == like for other, _ in places[: index + 1])
        original = originals[like]
        if "status" in original:
            node = build_machine(f"{like}-new-{number}", original["status"]["capacity"]["memory"], zone)
        else:
            node = build_node(f"{like}-new-{number}", original["metadata"]["annotations"][RUNS_AS], zone)
        if "spec" in original:
            node["spec"] = original["spec"]  # its taints
        if MODEL in original["metadata"]["labels"]:
            node["metadata"]["labels"][MODEL] = original["metadata"]["labels"][MODEL]
        nodes.append(node)
    return nodes


class _Pod(NamedTuple):
    """A pod's memory, and the model that it selects. `loner` is its workload, if the replicas must not share a node."""

    memory: int
    model: str | None
    loner: str | None


def iter_purchases(scenario: Scenario, options: Sequence[str], fewer_than: int | None) -> Iterator[list[JsonObject]]:
    """Yield purchases of up to `MAX_ADDED` nodes on which a perfect scheduler could place all pods, largest first.

    `options` are those of `--survive`. Unless they fail zones, nothing depends on a zone, so only one is used.
    """
    likes = {node["metadata"]["labels"][MODEL]: node["metadata"]["name"] for node in reversed(scenario.nodes)}
    zones = sorted({node["metadata"]["labels"][ZONE] for node in scenario.nodes}) if "zone" in options else ["a"]
    # A worker has at least as much room as a control plane of its type.
    workers = build_nodes(scenario, [(like, "a") for like in likes.values()])
    with Scenario(scenario.options, workers, [], []).start() as cluster:
        room = {
            node["metadata"]["labels"][MODEL]: parse_amount(node["status"]["allocatable"]["memory"])
            for node in cluster.list("nodes")
        }
    pods = []
    for workload in (*scenario.existing, *scenario.manifests):
        spec = get_pod_spec(workload)
        memory = parse_amount(spec["containers"][0]["resources"]["requests"]["memory"])
        memory += RUNTIME if scenario.options.get("strict") else 0
        if workload["kind"] == "DaemonSet":
            room = {model: amount - memory for model, amount in room.items()}
        loner = workload["metadata"]["name"] if "affinity" in spec else None
        pods += [_Pod(memory, spec.get("nodeSelector", {}).get(MODEL), loner)] * count_replicas([workload]).total()
    pods.sort(key=lambda pod: -pod.memory)

    def may_fit(nodes: Sequence[JsonObject]) -> bool:
        models = (node["metadata"]["labels"][MODEL] for node in nodes)
        return _can_pack(tuple(pods), tuple(sorted((model, room[model], ()) for model in models)))

    most = MAX_ADDED if fewer_than is None else min(MAX_ADDED, fewer_than - 1)
    for total in range(most, -1, -1):
        for places in combinations_with_replacement(product(sorted(likes.values()), zones), total):
            added = build_nodes(scenario, places)
            if all(map(may_fit, _iter_survivors([*scenario.nodes, *added], options))):
                yield added


def _iter_survivors(nodes: Sequence[JsonObject], options: Sequence[str]) -> Iterator[Sequence[JsonObject]]:
    """Yield all nodes, and then those that each failure leaves."""

    def get_domain(node: JsonObject) -> str | None:
        labels = node["metadata"]["labels"]
        if CONTROL_PLANE in labels or not options:
            return None
        return labels[ZONE] if "zone" in options else node["metadata"]["name"]

    yield nodes
    for domain in set(filter(None, map(get_domain, nodes))):
        yield [node for node in nodes if get_domain(node) != domain]


@cache
def _can_pack(pods: tuple[_Pod, ...], nodes: tuple[tuple[str, int, tuple[str, ...]], ...]) -> bool:
    """Return whether the pods fit on the nodes, each of which is its model, its free memory and its loners."""
    if not pods:
        return True
    pod = pods[0]
    for index, (model, free, loners) in enumerate(nodes):
        if pod.memory <= free and pod.model in (None, model) and pod.loner not in loners:
            filled = (model, free - pod.memory, (*loners, pod.loner) if pod.loner else loners)
            if _can_pack(pods[1:], tuple(sorted((*nodes[:index], filled, *nodes[index + 1 :])))):
                return True
    return False
