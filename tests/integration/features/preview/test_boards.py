"""Test how previews model the resource reports and kubelet admission of boards."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.questions.apply.containers import check_containers
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.scheduling.boards import release_pods
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from tests.integration.features.preview import exports
from tests.integration.features.preview.helpers import (
    board,
    create_placer,
    quota,
    simulate,
    simulate_pods,
    status_of,
    to_manifests,
)
from tests.support import objects


def pod_claiming(name: str, node: str = "", revision: int = 1, phase: str = "Running", **amounts: str) -> JsonObject:
    requests = {
        key if key in ("memory", "cpu") else f"esp32.io/{key.replace('_', '-')}": text for key, text in amounts.items()
    }
    obj = objects.pod(name, requests=requests, namespace="default", uid=name, resourceVersion=str(revision))
    if node:
        obj["spec"]["nodeName"] = node
        obj["status"] = {"phase": phase}
    return obj


def unstored_pod(name: str, **amounts: str) -> JsonObject:
    return {**pod_claiming(name, **amounts), "metadata": {"name": name, "namespace": "default"}}


def allocatable(state: ClusterState) -> JsonObject:
    resources: JsonObject = state.nodes[0]["status"]["allocatable"]
    return resources


def test_releasing_running_pods_restores_board_allocatable() -> None:
    running = pod_claiming("a", "b0", memory="40Ki", gpio_5="1", gpio_6="1")
    starting = pod_claiming("b", "b0", phase="Pending", memory="40Ki")
    state = ClusterState([board("b0", memory="248Ki", gpio="32")], [])
    released = allocatable(release_pods(state, [running, starting]))
    assert released["memory"] == str(288 * 1024), "the second pod is not in the report"
    assert released["esp32.io/gpio"] == "34"
    assert allocatable(state)["memory"] == "248Ki", "the input state must not change"


def test_remaining_pods_are_not_counted_twice_after_release() -> None:
    """The adjusted report includes all running pods, even those written after the real report."""
    remaining, replaced = pod_claiming("a", "b0", 9, memory="40Ki"), pod_claiming("b", "b0", 8, memory="40Ki")
    state = ClusterState([board("b0", memory="208Ki")], [remaining])
    place = create_placer("kube32", release_pods(state, [replaced]), [])
    assert place(CandidatePod(unstored_pod("c", memory="248Ki"))) == "b0"


def test_both_profiles_count_existing_pods_once() -> None:
    state = ClusterState([board("b0", memory="248Ki")], [pod_claiming("a", "b0", memory="40Ki")])
    assert allocatable(release_pods(state, []))["memory"] == "248Ki"
    assert allocatable(release_pods(state, state.pods))["memory"] == str(288 * 1024)
    candidates = [CandidatePod(pod_claiming("new", memory="248Ki")), CandidatePod(pod_claiming("more", memory="1"))]
    for profile in ("kube32", "kestrel"):
        assert list(map(create_placer(profile, state, candidates), candidates)) == ["b0", ""]


def build_newer_board() -> JsonObject:
    node = board("b0", memory="107Ki", gpio="32")
    node["metadata"]["annotations"] = {"kube32.io/memory-free": "43Ki"}
    return node


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_running_pods_are_subtracted_from_the_constant_memory_of_newer_firmware(profile: str) -> None:
    state = ClusterState([build_newer_board()], [pod_claiming("a", "b0", memory="64Ki", gpio="2")])
    released = allocatable(release_pods(state, state.pods))
    assert (released["memory"], released["esp32.io/gpio"]) == ("107Ki", "34")
    candidates = [
        CandidatePod(pod_claiming("large", memory="48Ki")),
        CandidatePod(pod_claiming("small", memory="43Ki")),
    ]
    assert list(map(create_placer(profile, state, candidates), candidates)) == ["", "b0"]


async def test_simulated_kubelet_keeps_the_memory_of_newer_firmware_constant() -> None:
    state = ClusterState([build_newer_board()], [pod_claiming("a", "b0", memory="48Ki")])
    pods = [unstored_pod(name, memory="25Ki") for name in "bcd"]
    assert [node for node, _ in await simulate_pods(state, *pods)] == ["b0", "b0", ""]


def test_release_does_not_change_allocatable_of_ordinary_node() -> None:
    resources = {"memory": "100Mi", "cpu": "1"}
    node = objects.node("vm", metadata={"resourceVersion": "5"}, capacity=resources, allocatable=resources)
    state = ClusterState([node], [pod_claiming("a", "vm", memory="40Mi")])
    assert allocatable(release_pods(state, state.pods))["memory"] == "100Mi"
    place = create_placer("kube32", release_pods(ClusterState([node], []), state.pods), [])
    assert place(CandidatePod(pod_claiming("b", memory="120Mi"))) == ""


@pytest.mark.parametrize(
    ("amounts", "reason"),
    [
        ({"gpio_99": "1"}, "Security Violation: GPIO 99 is reserved or absent on the esp32-s3 board"),
        ({"gpio_5": "1"}, "Hardware Collision: GPIO 5 already claimed by default/holds"),
        ({"gpio_6": "1"}, ""),
        ({"memory": "1Ki"}, ""),
    ],
)
async def test_simulation_and_search_report_the_same_kubelet_rejection(amounts: dict[str, str], reason: str) -> None:
    state = ClusterState(
        [board("b0")],
        [pod_claiming("holds", "b0", gpio_5="1"), pod_claiming("done", "b0", phase="Succeeded", gpio_6="1")],
    )
    note = f"b0 rejects the pod: CapabilityAdmissionFailed ({reason})" if reason else ""
    assert create_dry_run(state, "kube32", []).find_kubelet_rejection(pod_claiming("new", **amounts), "b0") == note
    ((node, simulated),) = await simulate_pods(state, unstored_pod("new", **amounts))
    assert node == "b0"
    assert bool(simulated) == bool(reason)
    assert reason in simulated


async def test_pod_that_is_stuck_in_terminating_does_not_hide_a_rejection() -> None:
    holder = pod_claiming("holds", "b0", gpio_5="1")
    stuck = objects.with_metadata(holder, deletionTimestamp="2020-01-01T00:00:00Z", deletionGracePeriodSeconds=30)
    ((_, rejection),) = await simulate_pods(ClusterState([board("b0")], [stuck]), unstored_pod("new", gpio_5="1"))
    assert "GPIO 5 already claimed by default/holds" in rejection


def with_grant(pod: JsonObject, address: str) -> JsonObject:
    return objects.with_metadata(pod, annotations={"kube32.io/i2c-device": f"bus=0,addr={address}"})


@pytest.mark.parametrize(
    ("new", "reason"),
    [
        (unstored_pod("new", i2c_bus_0="1"), "BusInUse"),
        (with_grant(unstored_pod("new"), "0x77"), "BusInUse"),
        (unstored_pod("new", gpio_8="1"), "CapabilityAdmissionFailed"),
        (with_grant(unstored_pod("new"), "0x26"), ""),
    ],
)
async def test_simulation_and_search_agree_on_a_shared_bus(new: JsonObject, reason: str) -> None:
    state = ClusterState([board("b0")], [with_grant(pod_claiming("driver", "b0"), "0x77")])
    searched = create_dry_run(state, "kube32", []).find_kubelet_rejection(new, "b0")
    ((_, simulated),) = await simulate_pods(state, new)
    for rejection in (searched, simulated):
        assert bool(rejection) == bool(reason)
        assert reason in rejection


def test_releasing_the_pods_of_a_shared_bus_returns_it_once() -> None:
    drivers = [with_grant(pod_claiming(address, "b0"), address) for address in ("0x77", "0x26")]
    released = allocatable(release_pods(ClusterState([board("b0", gpio="32", i2c="1")], []), drivers))
    assert (released["esp32.io/i2c"], released["esp32.io/gpio"]) == ("2", "34")


def test_pod_of_a_search_holds_its_pin_until_it_is_rolled_back() -> None:
    scheduler = create_dry_run(ClusterState([board("b0")], []), "kube32", [])
    with scheduler.cache.transaction():
        assert scheduler.schedule(pod_claiming("a", gpio_5="1")).node == "b0"
        assert "GPIO 5 already claimed by default/a" in scheduler.schedule(pod_claiming("b", gpio_5="1"))
    assert scheduler.schedule(pod_claiming("b", gpio_5="1")).node == "b0"


async def test_check_of_containers_calls_a_refusal_of_hardware_by_its_name() -> None:
    pod = objects.with_kind("Pod", unstored_pod("second", gpio_5="1"))
    state = ClusterState([board("b0")], [pod_claiming("first", "b0", gpio_5="1")])
    async with open_copy(state, "kube32", PreviewControlPlane) as copy:
        (placement,) = (await predict(copy, to_manifests(pod))).placements
        (failure,) = await check_containers(copy, [placement.final_pod])
    assert failure.startswith("Pod/second: its board would refuse a pod: ")
    assert failure.endswith("GPIO 5 already claimed by default/first")


async def test_pod_with_node_name_bypasses_scheduler_and_uses_resources() -> None:
    state = ClusterState([board("b0", memory="100Ki")], [pod_claiming("old", "b0", memory="188Ki")])
    pods = [
        unstored_pod("a", node="b0", memory="80Ki"),
        unstored_pod("b", memory="30Ki"),
        unstored_pod("c", node="b0", memory="1Mi"),
    ]
    manifests = to_manifests(*(objects.with_kind("Pod", item) for item in pods))
    bound, pending, too_large = (await simulate(state, manifests)).placements
    assert bound.would_run
    assert bound.message == "spec.nodeName is set: the pod bypasses the scheduler"
    assert pending.node == ""
    assert too_large.note.startswith("b0 rejects the pod: OutOfmemory")


async def test_cluster_without_boards_causes_warning() -> None:
    node = {"metadata": {"name": "vm"}, "status": {"allocatable": {"memory": "100Mi", "cpu": "1"}}}
    (warning,) = (await simulate(ClusterState([node], []), [])).warnings
    assert (warning.kind, warning.objects) == (Kind.NO_BOARDS, ("vm",))


@pytest.mark.parametrize("revision", [0, 5])
async def test_simulation_agrees_when_pod_and_node_have_equal_revisions(revision: int) -> None:
    """Revisions are equal if a file omits them or if the report was adjusted for replaced pods."""
    nodes = [board("b0", revision, memory="100Ki"), board("b1", revision, memory="90Ki")]
    state = ClusterState(nodes, [pod_claiming("stays", "b0", revision, memory="40Ki")])
    new = unstored_pod("new", memory="80Ki")
    search = create_dry_run(state, "kube32", [])
    score, node = search.algorithm.select_node(search.get_spec(new))
    (simulated,) = (await simulate(state, to_manifests(objects.with_kind("Pod", new)))).placements
    assert (simulated.node, simulated.score) == (node.name, score)
    assert node.name == "b0"


async def test_pod_with_unknown_node_name_is_rescheduled() -> None:
    assert await simulate_pods(ClusterState([board("b0")], []), unstored_pod("a", node="nowhere")) == [("b0", "")]


@pytest.mark.parametrize(("memory", "exit_code"), [("80Ki", 0), ("81Ki", 1)])
def test_strict_preview_counts_the_runtime_on_a_real_board_once(preview_files, memory, exit_code):
    existing = [objects.with_kind("Node", board("b0", memory="100Ki")), *exports.running("old", ["b0"])]
    echo = objects.container(image="wasm://embedded/echo", resources={"requests": {"memory": memory}})
    result = preview_files(existing, [objects.named_pod("p", containers=[echo])], "--strict")
    assert result.exit_code == exit_code


ECHO = [objects.container(image="wasm://embedded/echo", resources={"requests": {"memory": "16Ki"}})]
NO_NEW_PODS = quota(pods="0")  # A pod that moves keeps running, whereas one that is deleted gets no replacement.


def real_board(name: str) -> JsonObject:
    node = exports.updated(board(name), "status", nodeInfo={"containerRuntimeVersion": "wasm3://0.5.0"})
    del node["metadata"]["resourceVersion"]
    return {"apiVersion": "v1", "kind": "Node", **node}


def test_drain_of_a_real_cluster_moves_a_pod(preview_files) -> None:
    existing = [real_board("b0"), real_board("b1"), *exports.running("web", ["b0"], containers=ECHO), NO_NEW_PODS]
    result = preview_files(existing, [], "--drain", "b0")
    assert status_of(result)["drain"]["stranded"] == []


def test_drain_of_a_simulator_deletes_the_pod_of_a_real_worker(run_cli) -> None:
    with Cluster(nodes=0, clock="virtual") as cluster:
        cluster.create(real_board("b0"))
        cluster.create(exports.workload("web", containers=ECHO))
        cluster.advance(2)
        [name] = [pod["metadata"]["name"] for pod in cluster.list("pods")]
        running = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        cluster.patch(f"pod/{name}", {"status": running}, subresource="status")
        cluster.create(real_board("b1"))
        cluster.create(NO_NEW_PODS)
        cluster.advance(2)
        result = run_cli("preview", "--server", cluster.url, "--drain", "b0", "-o", "json")
    assert status_of(result)["drain"]["stranded"] == [f"default/{name}"]
