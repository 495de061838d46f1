"""Test Kestrel's preemption on boards that scripts run, which need not charge what kube32's kubelet does."""

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.memory import compute_charge
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.testing import Kube32
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import machine
from tests.integration.scheduler.board_memory import PRIORITY_CLASSES, URGENT, build_pod, list_victims, replicate
from tests.support import objects
from tests.support.http import Http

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
        (deduct_charge, 4, "20/60", "60", 3),
        (deduct_charge, 4, "60", "8/120", 0),
        (deduct_request, 4, "50", "", 0),
        (deduct_request, 4, "60", "32/512", 1),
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
def test_urgent_pod_runs_after_the_evictions_that_its_request_needs(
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


def test_pod_without_a_request_is_not_evicted_for_its_memory(cluster):
    script = Script(cluster, deduct_request, "512Ki")
    script.run(build_pod("peer", "200", URGENT), replicate(build_pod("low"), 1), build_pod("urgent", "100", URGENT))
    assert list_victims(cluster.events()) == []


def test_urgent_pods_without_resources_evict_nothing(cluster):
    script = Script(cluster, deduct_request)
    script.run(replicate(build_pod("low", "100"), 2), build_pod("first", "", URGENT))
    cluster.delete("pod/first", grace_period=0)
    script.run(build_pod("small", "1"), build_pod("second", "", URGENT))
    assert list_victims(cluster.events()) == []


def test_board_that_reports_none_of_its_pods_goes_by_requests(cluster):
    peers = replicate(build_pod("peer", "", URGENT), 2)
    Script(cluster, None).run(peers, build_pod("low", "120/120"), build_pod("urgent", "150/150", URGENT))
    assert cluster.get("pod/urgent")["status"]["phase"] == "Running"
    assert list_victims(cluster.events()) == ["low"]


def test_why_names_no_charge_for_the_board_of_a_script(cluster, run_cli):
    pods = build_pod("low", "40"), build_pod("peer", "200", URGENT), build_pod("urgent", "100/120", URGENT)
    Script(cluster, deduct_request).run(*pods)
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert "it would fit on no node even if" in explanation
    assert "a board charges" not in explanation


@pytest.mark.parametrize("others", [[], [objects.config_map_manifest("no-shortcut")]], ids=["shortcut", "copy"])
@pytest.mark.parametrize("source", ["live", "export"])
@pytest.mark.parametrize(("memory", "urgent", "evictions"), [("50", "", 0), ("60", "32/512", 1), ("60", "8/120", 0)])
def test_preview_names_as_many_victims_as_the_cluster_evicts(
    cluster, run_cli, tmp_path, memory, urgent, evictions, source, others
):
    script = Script(cluster, deduct_request)
    script.run(*(build_pod(name, memory) for name in "abcd"))
    options = ["--server", cluster.url]
    if source == "export":
        exported = [*PRIORITY_CLASSES, *cluster.list("nodes"), *cluster.list("pods")]
        options = ["--profile", "kestrel", "--nodes", write_export(tmp_path / "export.json", exported)]
    pod = build_pod("urgent", urgent, URGENT)
    result = run_cli("preview", *options, "-f", write_export(tmp_path / "new.json", [pod, *others]), "-o", "json")
    (placement,) = result.json()["status"]["placements"]
    script.run(pod)
    assert len(list_victims(cluster.events())) == evictions
    assert len(placement.get("victims", ())) == evictions
    assert placement["node"] == "board"


@pytest.fixture
def taken_over(cluster, run_cli, tmp_path) -> Iterator[Kube32]:
    """Yield a cluster that has loaded a snapshot of a script's board with four pods of 50Ki, and simulates it."""
    Script(cluster, deduct_request).run(*(build_pod(name, "50") for name in "abcd"))
    path = tmp_path / "saved.jsonl"
    assert run_cli("snapshot", "save", path, "--server", cluster.url).exit_code == 0
    with Cluster(profile="kestrel", clock="virtual", nodes=0) as second:
        assert run_cli("snapshot", "load", path, "--on-conflict", "skip", "--server", second.url).exit_code == 0
        second.advance("11s")
        yield second


def test_charges_count_on_a_board_that_was_taken_over(taken_over, run_cli, tmp_path):
    pod = build_pod("urgent", "", URGENT)
    path = write_export(tmp_path / "new.json", [pod])
    (placement,) = run_cli("preview", "--server", taken_over.url, "-f", path, "-o", "json").json()["status"][
        "placements"
    ]
    assert [victim["pod"] for victim in placement["victims"]] == ["default/d"]
    taken_over.create(pod)
    taken_over.advance("11s")
    assert list_victims(taken_over.events()) == ["d"]
    assert taken_over.get("pod/urgent")["status"]["phase"] == "Running"


def test_charges_count_on_new_boards_like_one_that_was_taken_over(taken_over, run_cli, tmp_path):
    urgent = replicate(build_pod("urgent", "8/200", URGENT), 2)
    path = write_export(tmp_path / "new.json", [urgent])
    result = run_cli("preview", "--server", taken_over.url, "--nodes-needed", "-f", path)
    assert "All pods fit with 2 more nodes" in result.stdout
    annotations = {RUNS_AS: taken_over.get("node/board")["metadata"]["annotations"][RUNS_AS]}
    for name in ("new-0", "new-1"):
        taken_over.create(objects.with_metadata(machine(name, amounts={"memory": "256Ki"}), annotations=annotations))
    taken_over.advance("11s")
    taken_over.create(urgent)
    taken_over.advance("11s")
    assert [pod["status"]["phase"] for pod in taken_over.list("pods")] == ["Running"] * 6


def test_board_that_was_given_back_goes_by_requests(taken_over):
    lease = {"metadata": {"name": "board"}, "spec": {"holderIdentity": "board", "leaseDurationSeconds": 15}}
    with closing(Http(taken_over.url)) as http:
        http.request("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/board", lease)
    assert taken_over.create(build_pod("urgent", "", URGENT))["spec"]["nodeName"] == "board"
