"""Test that Kestrel's preemption counts the memory that simulated boards charge. An `esp32` has 200Ki for pods."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.node_types import load_board_types
from kube32_sim.testing import Kube32
from tests.integration.features.preview.exports import write_export
from tests.integration.scheduler.board_memory import PRIORITY_CLASSES, URGENT, build_pod, list_victims, replicate
from tests.integration.scheduler.harness import HOSTNAME
from tests.support import objects

MODULE = "wasm://embedded/echo"


def start(cluster: Kube32, *manifests: JsonObject) -> None:
    for manifest in manifests:
        cluster.create(manifest)
        cluster.advance("11s")


def build_strict_pod(name: str, memory: str, priority: int) -> JsonObject:
    """Build a pod that states its priority as a number, because a strict server has no PriorityClasses."""
    pod = build_pod(name, memory, image=MODULE)
    del pod["spec"]["priorityClassName"]
    pod["spec"]["priority"] = priority
    return pod


def list_running(cluster: Kube32) -> list[str]:
    """Return the workload of each running pod."""
    running = (pod for pod in cluster.list("pods") if pod["status"]["phase"] == "Running")
    return sorted(pod["metadata"]["labels"]["app"] for pod in running)


def get_node(cluster: Kube32, name: str) -> str | None:
    return cluster.get(f"pod/{name}")["spec"].get("nodeName")


def get_workload(pod_name: str) -> str:
    return pod_name.removeprefix("default/").partition("-")[0]


@pytest.fixture(params=["baseline", "0.1"])
def open_cluster(request) -> Iterator:
    """Yield a function that starts a cluster with the given nodes, and then creates some workloads in turn."""
    with ExitStack() as stack:

        def open_with(nodes: str, *manifests: JsonObject, **options) -> Kube32:
            cluster = stack.enter_context(
                Cluster(profile="kestrel", clock="virtual", nodes=nodes, firmware=request.param, **options)
            )
            cluster.apply(PRIORITY_CLASSES)
            start(cluster, *manifests)
            return cluster

        yield open_with


@pytest.fixture
def preview(run_cli, tmp_path):
    """Return a function that previews manifests, and returns the exit code and the first placement."""

    def run(cluster: Kube32, *manifests: JsonObject) -> tuple[int, JsonObject]:
        path = write_export(tmp_path / "new.json", list(manifests))
        result = run_cli("preview", "--server", cluster.url, "-f", path, "-o", "json")
        return result.exit_code, result.json()["status"]["placements"][0]

    return run


@pytest.mark.parametrize(
    ("board", "running", "memory", "psram", "victims"),
    [
        pytest.param("cardputer", [build_pod("a")], "60", 0, ["a"], id="default charge"),
        pytest.param("cardputer", [build_pod("a", "8/64")], "60", 0, ["a"], id="limit of the victim"),
        pytest.param("esp32", list(map(build_pod, "abc")), "40", 0, ["c"], id="request would fit"),
        pytest.param("esp32", [replicate(build_pod("a", "20/60"), 3)], "60", 0, ["a"], id="one is enough"),
        pytest.param("esp32", [replicate(build_pod("a", "60"), 3)], "60/120", 0, ["a", "a"], id="own limit"),
        pytest.param("generic", [build_pod("a", "16", psram=1200)], "800", 0, ["a"], id="PSRAM frees memory"),
        pytest.param("generic", [build_pod("a", "1200")], "16", 800, ["a"], id="memory frees PSRAM"),
        pytest.param(
            "esp32-s3-psram8",
            [build_pod("a", "8/200"), build_pod("b", "16", psram=4096)],
            "100",
            4096,
            ["a"],
            id="separate PSRAM",
        ),
    ],
)
def test_urgent_pod_runs_after_the_fewest_evictions(open_cluster, preview, board, running, memory, psram, victims):
    cluster = open_cluster(f"{board}=1", *running)
    urgent = build_pod("urgent", memory, URGENT, psram=psram)
    for others in ([], [objects.config_map_manifest("no-shortcut")]):
        exit_code, placement = preview(cluster, urgent, *others)
        assert exit_code == 0
        assert [get_workload(victim["pod"]) for victim in placement["victims"]] == victims
        assert not any(victim["node"] for victim in placement["victims"])
    cluster.create(urgent)
    cluster.advance("1m")
    assert "urgent" in list_running(cluster)
    assert list(map(get_workload, list_victims(cluster.events()))) == victims


def test_no_pod_is_evicted_for_a_limit_that_would_still_not_fit(open_cluster, preview, run_cli):
    cluster = open_cluster("esp32=1", build_pod("low", "80"), build_pod("peer", "100", URGENT))
    urgent = build_pod("urgent", "60/120", URGENT)
    exit_code, placement = preview(cluster, urgent)
    assert exit_code == 1
    assert not placement.get("victims")
    start(cluster, urgent)
    assert list_running(cluster) == ["low", "peer"]
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert "a preemption counts the 120Ki that a board charges" in explanation
    assert list_victims(cluster.events()) == []


def test_pod_that_no_eviction_helps_is_bound_by_its_request(open_cluster):
    cluster = open_cluster("esp32=1", build_pod("low", "80"), build_pod("peer", "100", URGENT))
    start(cluster, build_pod("urgent", "8/120", URGENT))
    assert get_node(cluster, "urgent") == "esp32-0"
    assert list_victims(cluster.events()) == []


def test_replacements_without_a_request_cause_no_further_evictions(open_cluster):
    cluster = open_cluster("esp32=1", *map(build_pod, "abc"), replicate(build_pod("waiting"), 3))
    cluster.create(build_pod("urgent", "60", URGENT))
    cluster.advance("3m")
    assert list_running(cluster) == ["a", "b", "urgent"]
    assert list(map(get_workload, list_victims(cluster.events()))) == ["c", "waiting", "waiting", "waiting"]


@pytest.mark.parametrize("stop_latency", [0.5, 3])
@pytest.mark.parametrize(("replicas", "memory"), [(3, "8/150"), (5, "40")])
def test_replacements_with_a_node_name_cannot_keep_the_preemptor_out(open_cluster, replicas, memory, stop_latency):
    pinned = replicate(build_pod("pinned", nodeName="esp32-0"), replicas)
    cluster = open_cluster("esp32=1", pinned, build_pod("urgent", memory, URGENT), pod_stop_latency=stop_latency)
    assert "urgent" in list_running(cluster)


def test_pod_that_waits_for_a_config_map_takes_no_memory(open_cluster):
    peer = build_pod("peer", "8/100", URGENT)
    peer["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "missing"}}]
    cluster = open_cluster("esp32=1", peer, build_pod("low", "80"), build_pod("urgent", "60", URGENT))
    assert list_running(cluster) == ["low", "urgent"]


def test_rounded_report_hides_no_memory(open_cluster):
    running = build_pod("peer", "100", URGENT), build_pod("low", "48.5")
    cluster = open_cluster("esp32=1", *running, build_pod("urgent", "60/100", URGENT))
    assert list_running(cluster) == ["peer", "urgent"]


@pytest.mark.parametrize("memory", ["8", "4/40"])
def test_preview_counts_a_pod_once_if_it_was_edited_since_the_report(open_cluster, preview, memory):
    cluster = open_cluster("esp32=1", *(build_pod(name, "66") for name in "abc"))
    cluster.patch("pod/a", {"metadata": {"labels": {"bay": "north"}}})
    _, placement = preview(cluster, build_pod("urgent", memory, URGENT))
    assert [victim["pod"] for victim in placement["victims"]] == ["default/c"]


def test_memory_stays_reserved_until_the_preemptor_has_started(open_cluster):
    cluster = open_cluster("esp32=1", *map(build_pod, "abc"), pod_start_latency=5)
    cluster.create(build_pod("urgent", "40", URGENT))
    cluster.advance("4s")
    assert get_node(cluster, "urgent") == "esp32-0"
    assert "nodeName" not in cluster.create(build_pod("large"))["spec"]
    assert "nodeName" in cluster.create(build_pod("small", "8"))["spec"]
    cluster.advance("11s")
    assert get_node(cluster, "large") == "esp32-0"


@pytest.mark.parametrize(("memory", "victims"), [("12", []), ("60", ["low"])])
def test_waiting_pod_that_cannot_start_takes_no_memory(open_cluster, memory, victims):
    peers = build_pod("peer", "100", URGENT), build_pod("blocked", "8/150", URGENT)
    cluster = open_cluster("esp32=1", *peers, build_pod("low", "80"), build_pod("urgent", memory, URGENT))
    assert "urgent" in list_running(cluster)
    assert list_victims(cluster.events()) == victims


@pytest.mark.parametrize(("priority", "node"), [(URGENT, "esp32-1"), (0, "esp32-0")])
def test_only_a_pod_that_outranks_another_prefers_the_board_where_its_limit_fits(open_cluster, preview, priority, node):
    first = build_pod("a", "1/150", nodeSelector={HOSTNAME: "esp32-0"})
    cluster = open_cluster("esp32=2", first, build_pod("b", "100", nodeSelector={HOSTNAME: "esp32-1"}))
    pod = build_pod("new", "8/80", priority)
    assert preview(cluster, pod)[1]["node"] == node
    assert cluster.create(pod)["spec"]["nodeName"] == node


def test_victim_waits_for_a_board_on_which_its_charge_fits(open_cluster, run_cli):
    cluster = open_cluster("esp32=1", build_pod("low"), build_pod("urgent", "150", URGENT))
    assert get_node(cluster, "low") is None
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/low").stdout.split())
    assert "the pod needs 64Ki, and node esp32-0 comes closest with 50Ki free" in explanation
    cluster.delete("pod/urgent")
    cluster.advance("11s")
    assert list_running(cluster) == ["low"]


def test_replacement_waits_on_a_full_board_until_it_is_deleted(open_cluster):
    low = replicate(build_pod("low", "8/120"), 1)
    peer = build_pod("peer", "16/150", URGENT, nodeSelector={HOSTNAME: "esp32-1"})
    cluster = open_cluster("esp32=2", low, peer, build_pod("urgent", "200", URGENT))
    cluster.delete("pod/urgent")
    cluster.advance("1m")
    (replacement,) = cluster.list("pods", labels="app=low")
    assert replacement["spec"]["nodeName"] == "esp32-1"
    assert list_running(cluster) == ["peer"]
    cluster.delete(f"pod/{replacement['metadata']['name']}")
    cluster.advance("11s")
    assert list_running(cluster) == ["low", "peer"]


def test_pod_that_waited_for_memory_keeps_its_age_in_a_preview(open_cluster, preview):
    cluster = open_cluster("esp32=1", build_pod("first", "150"), build_pod("older"), build_pod("newer", "40"))
    cluster.delete("pod/first")
    cluster.advance("11s")
    urgent = build_pod("urgent", "120", URGENT)
    _, placement = preview(cluster, urgent)
    assert [victim["pod"] for victim in placement["victims"]] == ["default/newer"]
    start(cluster, urgent)
    assert list_victims(cluster.events()) == ["newer"]


def test_drained_pod_preempts_instead_of_moving_to_a_board_that_lacks_its_charge(open_cluster, run_cli):
    urgent = replicate(build_pod("urgent", "8/120", URGENT, image=MODULE), 1)
    cluster = open_cluster("esp32=2", urgent, build_pod("low", "8/120", nodeSelector={HOSTNAME: "esp32-1"}))
    result = run_cli("preview", "--server", cluster.url, "--drain", "esp32-0")
    assert "preempted pods would get no new node: default/low" in result.stderr


def test_why_does_not_blame_the_charge_for_another_shortage(open_cluster, run_cli):
    cluster = open_cluster("esp32=1", build_pod("low", "8"), build_pod("urgent", "", URGENT, psram=8))
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert "it would fit on no node even if" in explanation
    assert "a board charges" not in explanation


@pytest.mark.parametrize(("memory", "charge"), [("90/100", "120Ki"), ("90", "110Ki")])
def test_why_includes_the_runtime_in_the_charge_of_a_strict_board(run_cli, memory, charge):
    with Cluster(profile="kestrel", clock="virtual", nodes="esp32=1", strict=True) as cluster:
        for name, size, priority in (("low", "40", 0), ("peer", "80", URGENT), ("urgent", memory, URGENT)):
            start(cluster, build_strict_pod(name, size, priority))
        explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert f"a preemption counts the {charge} that a board charges" in explanation


def test_why_names_the_psram_as_the_charge_on_a_board_with_one_pool(open_cluster, run_cli):
    running = build_pod("low", "500"), build_pod("peer", "1000", URGENT)
    cluster = open_cluster("generic=1", *running, build_pod("urgent", "100", URGENT, psram=800))
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert "a preemption counts the 800Ki that a board charges" in explanation


def test_why_names_a_victim_without_a_request(open_cluster, run_cli):
    cluster = open_cluster("cardputer=1", build_pod("low"))
    cluster.create(build_pod("urgent", "60", URGENT))
    explanation = " ".join(run_cli("why", "--server", cluster.url, "pod/urgent").stdout.split())
    assert "waits for default/low to stop on cardputer-0" in explanation


def test_limits_do_not_count_on_linux_nodes(open_cluster):
    memory = f"8192/{12 << 20}"
    cluster = open_cluster("linux=1", build_pod("low", memory), build_pod("urgent", memory, URGENT))
    assert list_running(cluster) == ["low", "urgent"]


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
def test_strict_preemption_counts_the_runtime_once(firmware):
    with Cluster(profile="kestrel", clock="virtual", nodes="esp32=1", strict=True, firmware=firmware) as cluster:
        for name, memory, priority in (("a", "40", 0), ("b", "40", 0), ("c", "40", 0), ("urgent", "60", URGENT)):
            start(cluster, build_strict_pod(name, memory, priority))
        assert list_running(cluster) == ["a", "b", "urgent"]
        assert list_victims(cluster.events()) == ["c"]


@pytest.mark.parametrize(("psram", "victims"), [("shared", ["low"]), ("256Ki", [])])
def test_board_file_says_whether_equal_sizes_are_one_pool(open_cluster, tmp_path, psram, victims):
    path = tmp_path / "boards.toml"
    path.write_text(f'[twin]\nmemory = "256Ki"\npsram = "{psram}"\n', encoding="utf-8")
    pods = build_pod("low", "16", psram=200), build_pod("urgent", "200", URGENT)
    cluster = open_cluster("twin=1", *pods, board_file=path)
    assert "urgent" in list_running(cluster)
    assert list_victims(cluster.events()) == victims


def test_built_in_boards_have_equal_sizes_only_if_they_have_one_pool():
    for board in load_board_types().values():
        assert board.chip.shared_pool == (board.memory == board.chip.psram), board.name
