"""Test Kestrel's preemption on boards that scripts run, which need not charge what kube32's kubelet does."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.memory import compute_charge
from kube32_sim.testing import Kube32
from tests.integration.features.preview.helpers import machine
from tests.integration.scheduler.board_memory import PRIORITY_CLASSES, URGENT, build_pod, list_victims, replicate

MEMORY = 256 << 10


def deduct_charge(spec: JsonObject) -> int:
    return compute_charge(spec, 0).pooled


def deduct_request(spec: JsonObject) -> int:
    return parse_amount(get_nested(spec["containers"][0], "resources.requests.memory"))


def deduct_nothing(spec: JsonObject) -> int:
    return 0


@dataclass
class Script:
    """A kubelet with 256Ki that starts every pod. Without `deduct`, it never reports its node again."""

    cluster: Kube32
    deduct: Callable[[JsonObject], int] | None
    capacity: str = "256Ki"

    def __post_init__(self) -> None:
        node = machine("board", amounts={"memory": self.capacity})
        node["status"]["allocatable"] = {"memory": str(MEMORY)}
        self.cluster.create(node)

    def run(self, *manifests: JsonObject) -> None:
        for manifest in manifests:
            self.cluster.create(manifest)
            for _ in range(12):
                self.cluster.advance("1s")
                self._sync()

    def _sync(self) -> None:
        running = []
        for pod in self.cluster.list("pods"):
            if is_terminating(pod):
                self.cluster.delete(f"pod/{get_name(pod)}", grace_period=0)
            elif pod["spec"].get("nodeName"):
                self.cluster.patch(f"pod/{get_name(pod)}", {"status": {"phase": "Running"}}, subresource="status")
                running.append(pod["spec"])
        if self.deduct is not None:
            free = max(0, MEMORY - sum(map(self.deduct, running)))
            ready = {"type": "Ready", "status": "True", "message": str(self.cluster.now)}
            status = {"allocatable": {"memory": str(free)}, "conditions": [ready]}
            self.cluster.patch("node/board", {"status": status}, subresource="status")


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kestrel", clock="virtual", nodes=0, controllers="scheduler,deployment") as cluster:
        cluster.apply(PRIORITY_CLASSES)
        yield cluster


@pytest.mark.parametrize("capacity", ["256Ki", "512Ki"])
@pytest.mark.parametrize(
    ("deduct", "replicas", "memory", "urgent", "evictions"),
    [
        (deduct_charge, 4, "20/60", "60", 1),
        (deduct_charge, 4, "60", "8/120", 2),
        (deduct_request, 4, "60/60", "100/100", 2),
        (deduct_request, 12, "20/60", "60", 3),
        (deduct_request, 4, "60/100", "100", 2),
        (deduct_request, 10, "8/64", "8/200", 0),
        (deduct_nothing, 10, "60", "60", 0),
        (deduct_nothing, 10, "", "60/300", 0),
        (None, 4, "60/60", "100/100", 2),
        (None, 10, "", "16", 0),
    ],
)
def test_urgent_pod_runs_after_the_evictions_that_the_script_needs(
    cluster, capacity, deduct, replicas, memory, urgent, evictions
):
    Script(cluster, deduct, capacity).run(
        replicate(build_pod("low", memory), replicas), build_pod("urgent", urgent, URGENT)
    )
    assert cluster.get("pod/urgent")["status"]["phase"] == "Running"
    assert len(list_victims(cluster.events())) == evictions


def test_pod_that_is_larger_than_the_board_evicts_nothing(cluster):
    Script(cluster, deduct_nothing).run(replicate(build_pod("low", "60"), 4), build_pod("urgent", "300", URGENT))
    assert list_victims(cluster.events()) == []


def test_eviction_that_freed_nothing_is_not_repeated(cluster):
    """The charges add up to less than this board's capacity, so only an eviction shows that it deducts none."""
    script = Script(cluster, deduct_request, "512Ki")
    script.run(build_pod("peer", "200", URGENT), replicate(build_pod("low"), 1), build_pod("urgent", "100", URGENT))
    assert len(list_victims(cluster.events())) == 1


def test_board_that_has_charged_less_once_goes_by_requests_from_then_on(cluster):
    script = Script(cluster, deduct_request)
    script.run(replicate(build_pod("low", "100"), 2), build_pod("first", "", URGENT))
    cluster.delete("pod/first", grace_period=0)
    script.run(build_pod("small", "1"), build_pod("second", "", URGENT))
    assert len(list_victims(cluster.events())) == 1


def test_board_that_reports_none_of_its_pods_goes_by_requests(cluster):
    peers = replicate(build_pod("peer", "", URGENT), 2)
    Script(cluster, None).run(peers, build_pod("low", "120/120"), build_pod("urgent", "150/150", URGENT))
    assert cluster.get("pod/urgent")["status"]["phase"] == "Running"
    assert list_victims(cluster.events()) == ["low"]
