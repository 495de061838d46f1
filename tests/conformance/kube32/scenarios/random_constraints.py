"""Scheduling decisions in random clusters whose pods use every filter and score of kube32 0.2."""

from collections.abc import Iterable
from random import Random

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import (
    ECHO,
    NAMESPACES,
    NODES,
    Amounts,
    container,
    manifest,
    node,
    pod,
    pod_status,
)
from tests.conformance.kube32.placement import describe_placement
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.random_decisions import DECISIONS_PER_CLUSTER, draw_allocatable
from tests.conformance.kube32.server import NEVER, WITHOUT_RETRIES, Server

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
NODE_NAMES = ("a", "b", "n1", "n10", "n2", "z")
APPS = ("web", "db")
KEYS = ("kubernetes.io/hostname", "floor", "zone")
EFFECTS = ("NoSchedule", "NoExecute", "PreferNoSchedule")
# The first is that of `echo` in kube32 0.2.0. A pod that named another build would get another overhead.
DIGESTS = ("4b1532edf0767436f24f10a8e163b9a456cfbf63ce0d00fb8147f3a711a1182a", "b" * 64)
MODULE_BYTES = (
    1000  # If a node had a larger module than the control plane, kube32 would raise the overhead of its pods.
)


def select[T](random: Random, *candidates: tuple[float, str, T]) -> dict[str, T]:
    """Return each name and value with its probability."""
    return {name: value for chance, name, value in candidates if random.random() < chance}


def draw_resources(random: Random) -> Amounts:
    cpu = random.choice(["1", "2", "2", "1500m"])
    return draw_allocatable(random) | {"cpu": cpu, "pods": random.choice(["3", "64", "64"])}


def draw_taints(random: Random) -> list[JsonObject]:
    return [
        {"key": key, "value": random.choice(["", "yes"]), "effect": effect}
        for key in ("lab", "old")
        for effect in EFFECTS
        if random.random() < (0.15 if effect == "PreferNoSchedule" else 0.04)
    ]


def draw_node(random: Random, name: str) -> JsonObject:
    labels = select(random, (0.9, "zone", random.choice("xyz")), (0.8, "floor", random.choice("123")))
    echo = {"names": [f"embedded/echo@sha256:{random.choice(DIGESTS)}"], "sizeBytes": MODULE_BYTES}
    other = {"names": [f"embedded/rfid@sha256:{DIGESTS[0]}"], "sizeBytes": MODULE_BYTES}
    status = {
        "conditions": [{"type": "Ready", "status": str(random.random() < 0.95)}],
        "images": random.choice([None, [other], *[[echo, other]] * 4]),
    }
    spec = {"taints": draw_taints(random), "unschedulable": random.random() < 0.08}
    result = node(name, draw_resources(random), labels=labels, status=status, **spec)
    annotations = select(
        random,
        (0.06, "kube32.io/firmware", DIGESTS[0]),
        (0.5, "kube32.io/firmware-sha256", DIGESTS[0]),
        (0.2, "kube32.io/firmware-failed", DIGESTS[0]),
        (0.8, "kube32.io/firmware-state", random.choice(["Verifying", *["Confirmed"] * 30])),
    )
    is_installed = "kube32.io/firmware-sha256" in annotations and "kube32.io/firmware-state" in annotations
    if "kube32.io/firmware" in annotations and "kube32.io/firmware-failed" not in annotations and not is_installed:
        # At a time that varies, kube32 withdraws a target that no rollout has set. This state keeps the node updating.
        annotations["kube32.io/firmware-state"] = "Verifying"
    result["metadata"]["annotations"] = annotations
    return result


def draw_node_term(random: Random) -> JsonObject:
    expressions = [
        {"key": "zone", "operator": random.choice(["In", "NotIn"]), "values": random.sample("xyz", 2)},
        {"key": "floor", "operator": random.choice(["Exists", "DoesNotExist"])},
        {"key": "floor", "operator": random.choice(["Gt", "Lt"]), "values": ["2"]},
    ]
    field = {"key": "metadata.name", "operator": random.choice(["In", "NotIn"]), "values": [random.choice(NODE_NAMES)]}
    return {"matchExpressions": [random.choice(expressions)]} if random.random() < 0.8 else {"matchFields": [field]}


def draw_pod_selector(random: Random) -> JsonObject:
    """Return the fields that affinity terms and spread constraints have in common."""
    excluding = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["db"]}]}
    selector = random.choice([{}, excluding, *({"matchLabels": {"app": app}} for app in APPS * 2)])
    return {"labelSelector": selector, **select(random, (0.15, "matchLabelKeys", ["track"]))}


def draw_pod_term(random: Random) -> JsonObject:
    team = {"key": "team", "operator": random.choice(["Exists", "DoesNotExist"])}
    scope = select(
        random,
        (0.1, "namespaces", ["other"]),
        (0.2, "namespaceSelector", random.choice([{}, {"matchExpressions": [team]}])),
    )
    return {"topologyKey": random.choice(KEYS), **draw_pod_selector(random), **scope}


def draw_affinity(random: Random) -> JsonObject:
    def draw_count() -> range:
        return range(random.randint(1, 2))

    affinity = {
        "nodeAffinity": select(
            random,
            (0.15, REQUIRED, {"nodeSelectorTerms": [draw_node_term(random) for _ in draw_count()]}),
            (0.3, PREFERRED, [{"weight": random.randint(1, 60), "preference": draw_node_term(random)} for _ in "ab"]),
        )
    }
    for kind in ("podAffinity", "podAntiAffinity"):
        preferred = [{"weight": random.randint(1, 100), "podAffinityTerm": draw_pod_term(random)} for _ in draw_count()]
        required = [draw_pod_term(random) for _ in draw_count()]
        affinity[kind] = select(random, (0.12, REQUIRED, required), (0.2, PREFERRED, preferred))
    return affinity


def draw_spread(random: Random) -> list[JsonObject]:
    constraints = []
    for key in random.sample(KEYS, random.randint(1, 2)):
        action = random.choice(["DoNotSchedule", "ScheduleAnyway"])
        options = select(
            random,
            (0.2 if action == "DoNotSchedule" else 0, "minDomains", 3),
            (0.2, "nodeAffinityPolicy", "Ignore"),
            (0.3, "nodeTaintsPolicy", "Honor"),
        )
        constraint = {"topologyKey": key, "maxSkew": random.choice([1, 1, 2]), "whenUnsatisfiable": action}
        constraints.append(constraint | draw_pod_selector(random) | options)
    return constraints


def draw_container(random: Random) -> JsonObject:
    hardware = select(
        random,
        (0.25, "esp32.io/gpio", str(random.randint(1, 6))),
        (0.2, f"esp32.io/gpio-{random.choice([4, 5])}", "1"),
        (0.05, "esp.io/gpio-input-4", "1"),
        (0.05, "esp32.io/adc1-channel-1", "1"),
        (0.1, "esp32.io/i2c-bus-1", "1"),
        (0.1, "esp32.io/uart-1", random.choice("0111")),
        (0.05, "esp.io/psram", "300Ki"),
        *((0.03, f"esp32.io/{name}", "1") for name in ("i2c", "uart", "adc", "rmt-tx", "rmt-rx")),
    )
    requests, limits = dict(hardware), dict(hardware)
    amounts = select(
        random,
        (0.8, "memory", f"{random.randint(1, 150)}Ki"),
        (0.5, "cpu", random.choice(["100m", "250m", "0.5", "750m", "1"])),
    )
    for name, amount in amounts.items():
        random.choice([requests, requests, limits])[name] = amount
    image = random.choice([ECHO, ECHO, f"{ECHO}:v1", f"{ECHO}@sha256:{DIGESTS[0]}", *["wasm://sd/app"] * 3])
    return container(requests or None, limits or None, image=image)


def draw_pod(random: Random, name: str, namespace: str) -> JsonObject:
    main = draw_container(random)
    has_uart = main.get("resources", {}).get("requests", {}).get("esp32.io/uart-1") == "1"
    ranking = random.sample([*NODE_NAMES, "zone=x", "floor = 2"], 3)
    annotations = select(
        random,
        (0.12, "kube32.io/prefer-nodes", ", ".join(ranking)),
        (0.1, "kube32.io/i2c-device", f"bus=0,addr={random.choice(['0x76', '0x77'])}"),
        (0.5 if has_uart else 0, "kube32.io/uart-1", "tx=6,rx=7"),
    )
    tolerations = [
        {"operator": "Exists"},
        {"key": "lab", "operator": "Exists", "effect": random.choice(EFFECTS)},
        {"key": "old", "value": "yes"},
        {"key": "node.kubernetes.io/unschedulable", "operator": "Exists"},
    ]
    spec = select(
        random,
        (0.1, "nodeSelector", {"zone": random.choice("xy")}),
        (0.4, "tolerations", random.sample(tolerations, 2)),
        (0.9, "affinity", draw_affinity(random)),
        (0.35, "topologySpreadConstraints", draw_spread(random)),
    )
    labels = {"app": random.choice(APPS), **select(random, (0.5, "track", random.choice("12")))}
    metadata = {"namespace": namespace, "labels": labels, "annotations": annotations}
    return pod(name, metadata=metadata, containers=[main], **spec)


def change_something(server: Server, random: Random, nodes: list[str], unfinished_pods: list[str]) -> None:
    """Change a node, or one of the pods at these paths. A pod that ends is removed from `unfinished_pods`."""
    change = random.choice(["report", "ready", "ready", "succeeded", "relabel", "delete"])
    # The simulator stores no write that changes nothing, so each of these has something new.
    new_label = {"write": str(random.getrandbits(32))}
    if change == "report":
        patch = {"metadata": {"labels": new_label}, "status": {"allocatable": draw_resources(random)}}
        server.patch(f"{NODES}/{random.choice(nodes)}", patch)
    elif unfinished_pods:
        path = random.choice(unfinished_pods)
        if change == "relabel":
            server.patch(path, {"metadata": {"labels": {"app": random.choice(APPS), **new_label}}})
        elif change == "delete":
            server.delete(path)  # No kubelet finishes the deletion, so the pod keeps terminating.
            unfinished_pods.remove(path)
        else:
            address = f"2001:db8::{random.getrandbits(16):x}"
            server.patch(
                f"{path}/status", {"status": pod_status("ready" if change == "ready" else "succeeded", address)}
            )
            if change == "succeeded":
                unfinished_pods.remove(path)


def play_random_constraints(server: Server, seeds: Iterable[int]) -> None:
    server.create(NAMESPACES, manifest("Namespace", "other", metadata={"labels": {"team": "a"}}))
    for seed in seeds:
        random = Random(seed)
        nodes = random.sample(NODE_NAMES, random.randint(3, 6))
        for name in nodes:  # At a time that varies, kube32 would taint a node that is not ready and has no Lease.
            server.renew_lease(name, NEVER)
        server.create(NODES, *(draw_node(random, name) for name in nodes))
        bound_pods, unfinished_pods = [], []
        for index in range(DECISIONS_PER_CLUSTER):
            namespace = random.choice(["other", *["default"] * 4])
            pods = f"{NAMESPACES}/{namespace}/pods"
            response = server.post(pods, draw_pod(random, f"p{index}", namespace))
            assert response.code == 201, response.data
            placement = describe_placement(response.body)
            server.note(f"seed {seed}, pod {index}", placement)
            if placement in nodes:
                bound_pods.append(f"{pods}/p{index}")
                unfinished_pods.append(f"{pods}/p{index}")
            else:
                server.delete(f"{pods}/p{index}")  # A retry would bind it at a time that varies.
            if random.random() < 0.6:
                change_something(server, random, nodes, unfinished_pods)
        for path in bound_pods:
            server.delete(f"{path}?gracePeriodSeconds=0")
        server.clear()


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def seeded_clusters(server: Server) -> None:
    play_random_constraints(server, seeds=range(10))
