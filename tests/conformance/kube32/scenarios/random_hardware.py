"""Scheduling decisions for pods that compete for the peripherals and the storage of mixed boards, under kube32 0.2."""

from collections.abc import Iterable
from random import Random

from tests.conformance.kube32.objects import NODES, PODS
from tests.conformance.kube32.placement import describe_placement
from tests.conformance.kube32.release_objects import CLAIMS, claim
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.random_decisions import DECISIONS_PER_CLUSTER
from tests.conformance.kube32.server import Server, Setup
from tests.conformance.kube32.wired_boards import (
    CLAIM_SIZES,
    count_peripherals,
    draw_board,
    draw_pod,
    read_masks,
    with_masks,
)

FREQUENT_RETRIES = Setup(reconcile_interval=0.05)
"""A pod with a claim is bound only in a later pass. Every pod that stays Pending is deleted before the next change."""


def report_again(server: Server, random: Random, name: str, idle_report: str) -> None:
    """Let a board report that some of its units are in use, whichever pods it has."""
    masks = read_masks(idle_report)
    for kind in ("gpio", "input", "adc", "i2c", "uart"):
        if random.random() < 0.3:
            masks[kind] &= random.getrandbits(64) | random.getrandbits(64)
    if random.random() < 0.2:
        masks["i2c"] &= ~1
        masks["shared"] = 1
    report = with_masks(idle_report, masks)
    # The simulator stores no write that changes nothing, so each has a new label.
    metadata = {"labels": {"write": str(random.getrandbits(32))}, "annotations": {"kube32.io/free-peripherals": report}}
    server.patch(f"{NODES}/{name}", {"metadata": metadata})
    server.patch(f"{NODES}/{name}/status", {"status": {"allocatable": count_peripherals(report)}})


def draw_claim(server: Server, random: Random, claims: list[str], name: str) -> str | None:
    """Return the name of a new or an existing claim for a pod, or None if it is to have none."""
    if random.random() < 0.7:
        return None
    if claims and random.random() < 0.2:
        return random.choice(claims)
    kind = random.choice(["kube32-sd", *["kube32-local"] * 5])
    server.create(
        CLAIMS, claim(name, storageClassName=kind, resources={"requests": {"storage": random.choice(CLAIM_SIZES)}})
    )
    claims.append(name)
    return name


def play_random_hardware(server: Server, seeds: Iterable[int]) -> None:
    for seed in seeds:
        random = Random(seed)
        # The names are new, because a deleted claim may keep its room for a moment.
        boards = {
            name: draw_board(random, name) for name in (f"{letter}{seed}" for letter in "abcd"[: random.randint(2, 4)])
        }
        reports = {
            name: board["metadata"]["annotations"]["kube32.io/free-peripherals"] for name, board in boards.items()
        }
        for name, board in boards.items():
            oddity = random.random()
            if oddity < 0.1:
                del board["metadata"]["annotations"]["kube32.io/free-peripherals"]
            elif oddity < 0.13:
                board["metadata"]["annotations"]["kube32.io/free-peripherals"] = reports[name][:-1]
        server.create(NODES, *boards.values())
        claims: list[str] = []
        bound_pods: list[str] = []
        for index in range(DECISIONS_PER_CLUSTER):
            name = f"p{random.randrange(100)}-{index}"  # Pods are subtracted in the order of their names.
            server.create(PODS, draw_pod(random, name, draw_claim(server, random, claims, f"c{seed}-{index}")))
            placement = server.wait_for(lambda name=name: describe_placement(server.get_pod(name)))
            server.note(f"seed {seed}, pod {index}", placement)
            if placement in boards:
                bound_pods.append(name)
            else:
                server.remove_pod(name)
            for change in random.sample(["start", "start", "report", "report", "remove", *[None] * 3], 2):
                if change == "report":
                    board_name = random.choice(list(boards))
                    report_again(server, random, board_name, reports[board_name])
                elif change == "start" and bound_pods:
                    server.report(random.choice(bound_pods), "ready", f"2001:db8::{random.getrandbits(16):x}")
                elif change == "remove" and bound_pods:
                    server.remove_pod(bound_pods.pop(random.randrange(len(bound_pods))))
        server.clear()
        for name in claims:
            server.delete(f"{CLAIMS}/{name}")


@scenario(FREQUENT_RETRIES, firmwares=SINCE_0_2)
def seeded_clusters(server: Server) -> None:
    play_random_hardware(server, seeds=range(10))
