"""Test that a running Kestrel cluster places its victims again if they have no controller."""

from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.sim.annotations import PREEMPTED
from kube32_sim.testing import Kube32
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import machine
from tests.integration.scheduler import board_memory
from tests.integration.scheduler.harness import HOSTNAME, ZONE, affinity_spec, scheduling_message
from tests.support import objects
from tests.support.explanations import explain
from tests.support.http import Http

OLD = "/api/v1/namespaces/default/pods/old"
PRIORITY_CLASSES = [
    {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": f"p{value}"}, "value": value}
    for value in (0, 10, 100, 1000)
]
POLITE_CLASS = {**PRIORITY_CLASSES[-1], "metadata": {"name": "polite"}, "preemptionPolicy": "Never"}
SLOW_TO_STOP = {"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}
WAITING_HINT = "pod old was preempted by pod default/urgent, and waits for room on a node"
BUS_0 = {"esp32.io/i2c-bus-0": "1"}


def build_pod(name: str, cpu: str, priority: int = 0, *, on: str = "", fields=None, **spec) -> JsonObject:
    """Build a pod with the label `app=NAME`. `on` selects a node, and `fields` extends the container."""
    spec["containers"] = [objects.container(resources={"requests": {"cpu": cpu}}, **(fields or {}))]
    spec["priorityClassName"] = f"p{priority}"
    if on:
        spec["nodeSelector"] = {HOSTNAME: on}
    return objects.with_metadata(objects.named_pod(name, **spec), labels={"app": name})


def build_board_pod(name: str, hardware: JsonObject, priority: int = 0, *, on: str = "") -> JsonObject:
    pod = build_pod(name, "0", priority, on=on)
    limits = {"memory": "3Ki", **hardware}
    pod["spec"]["containers"] = [objects.container(image="wasm://embedded/echo", resources={"limits": limits})]
    return pod


def start(cluster: Kube32, *pods: JsonObject) -> None:
    """Create the pods one after another, and let each of them settle."""
    for pod in pods:
        cluster.create(pod)
        cluster.advance("11s")


def get_places(cluster: Kube32) -> dict[str, str]:
    """Return the node of each running pod, and the state of the others."""

    def get_place(pod: JsonObject) -> str:
        if is_terminating(pod):
            return "Terminating"
        return pod["spec"]["nodeName"] if pod["status"]["phase"] == "Running" else pod["status"]["phase"]

    return {get_name(pod): get_place(pod) for pod in cluster.list("pods", namespace=None)}


@pytest.fixture
def open_cluster() -> Iterator:
    """Yield a function that starts a cluster, by default with two Linux nodes of four CPUs, and stops the last one."""
    with ExitStack() as stack:

        def open_next(**options) -> Kube32:
            stack.close()
            options = {"profile": "kestrel", "clock": "virtual", "nodes": "linux=2", **options}
            cluster = stack.enter_context(Cluster(**options))
            cluster.apply([*PRIORITY_CLASSES, POLITE_CLASS])
            cluster.advance("1s")
            return cluster

        yield open_next


@pytest.fixture
def cluster(open_cluster) -> Kube32:
    return open_cluster()


@pytest.fixture
def preempting(cluster: Kube32) -> Kube32:
    """Return a cluster in which `urgent` waits for `old` to stop on linux-0, which takes 20 seconds."""
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP))
    cluster.create(build_pod("urgent", "3", 1000, on="linux-0"))
    cluster.advance("2s")
    assert get_places(cluster) == {"old": "Terminating", "urgent": "Pending"}
    return cluster


# The rules


def test_example_of_the_specification_leaves_the_older_pod_pending(cluster: Kube32) -> None:
    taint = {"key": "dedicated", "value": "x", "effect": "NoSchedule"}
    cluster.patch("node/linux-1", {"spec": {"taints": [taint]}})
    start(cluster, build_pod("old", "2500m"), build_pod("new", "500m"), build_pod("urgent", "2", 100))
    assert get_places(cluster) == {"old": "Pending", "new": "linux-0", "urgent": "linux-0"}
    reasons = ("Scheduled", "Preempted", "Requeued")
    events = sorted(cluster.events(), key=lambda event: int(event["metadata"]["resourceVersion"]))
    assert [(event["reason"], event["involvedObject"]["name"]) for event in events if event["reason"] in reasons] == [
        ("Scheduled", "old"),
        ("Scheduled", "new"),
        ("Preempted", "old"),
        ("Requeued", "old"),
        ("Scheduled", "urgent"),
    ]

    cluster.delete("pod/urgent")
    cluster.advance("5s")
    assert get_places(cluster) == {"old": "linux-0", "new": "linux-0"}


@pytest.mark.parametrize("grace_period", [0, 30])
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_moved_victim_keeps_its_definition_and_is_no_disruption_target(open_cluster, profile, grace_period) -> None:
    cluster = open_cluster(profile=profile, scheduler_profile="kestrel")
    start(cluster, build_pod("old", "3", terminationGracePeriodSeconds=grace_period))
    before = cluster.get("pod/old")
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))
    after = cluster.get("pod/old")
    assert get_places(cluster) == {"old": "linux-1", "urgent": "linux-0"}
    assert after["spec"] == {**before["spec"], "nodeName": "linux-1"}
    assert after["metadata"]["labels"] == before["metadata"]["labels"]
    assert after["metadata"]["creationTimestamp"] == before["metadata"]["creationTimestamp"]
    assert not find_condition(after, "DisruptionTarget")


def test_victim_gets_its_grace_period_and_the_preemptor_waits(preempting: Kube32) -> None:
    preempting.advance("15s")
    assert get_places(preempting) == {"old": "Terminating", "urgent": "Pending"}
    assert explain(preempting, "Pod", "urgent")["problems"][-1].endswith("waits for default/old to stop on linux-0")
    preempting.advance("10s")
    assert get_places(preempting) == {"old": "linux-1", "urgent": "linux-0"}


def test_victim_with_a_controller_is_replaced(cluster: Kube32) -> None:
    template = objects.pod_template("web", **build_pod("web", "3")["spec"])
    start(cluster, objects.deployment_manifest("web", template=template))
    (victim,) = get_places(cluster)
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))
    assert victim not in get_places(cluster)
    assert sorted(get_places(cluster).values()) == ["linux-0", "linux-1"]


def test_kubernetes_scheduler_deletes_a_pod_that_kestrel_has_moved(open_cluster) -> None:
    cluster = open_cluster(profile="kubernetes")
    record = {PREEMPTED: "by default/other at 2026-01-01T00:00:00Z started 2026-01-01T00:00:00Z revision 1"}
    start(cluster, objects.with_metadata(build_pod("old", "3"), annotations=record))
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))
    assert get_places(cluster) == {"urgent": "linux-0"}


def test_victim_that_is_preempted_twice_moves_twice(open_cluster) -> None:
    cluster = open_cluster(nodes="linux=3")
    start(cluster, build_pod("old", "3"))
    start(cluster, build_pod("first", "3", 1000, on="linux-0"), build_pod("second", "3", 1000, on="linux-1"))
    assert get_places(cluster) == {"old": "linux-2", "first": "linux-0", "second": "linux-1"}
    assert cluster.get("pod/old")["metadata"]["annotations"][PREEMPTED].startswith("by default/second ")


def test_pod_that_is_created_from_an_exported_victim_may_preempt(cluster: Kube32) -> None:
    start(cluster, build_pod("low", "3", on="linux-0"))
    record = {PREEMPTED: "by default/other at 2026-01-01T00:00:00Z started 2026-01-01T00:00:00Z revision 1"}
    start(cluster, objects.with_metadata(build_pod("copy", "3", 100, on="linux-0"), annotations=record))
    assert get_places(cluster) == {"copy": "linux-0", "low": "Pending"}


def test_moved_victim_may_preempt_after_its_node_has_failed(open_cluster) -> None:
    cluster = open_cluster(nodes="linux=3")
    start(cluster, build_pod("low", "3", on="linux-2"), build_pod("old", "3", 100))
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))
    cluster.fault("linux-1", "stopped")
    cluster.advance("7m")
    assert get_places(cluster) == {"low": "Pending", "old": "linux-2", "urgent": "linux-0"}


# The order


def test_victim_goes_before_a_pod_that_was_already_waiting(cluster: Kube32) -> None:
    """The waiting pod has the higher priority, and fits on linux-1 as soon as the victim has left the zone."""
    for node in ("linux-0", "linux-1"):
        cluster.patch(f"node/{node}", {"metadata": {"labels": {ZONE: "a"}}})
    waiting = build_pod("waiting", "3", on="linux-1", **affinity_spec(ZONE, app="old"))
    waiting["spec"]["priorityClassName"] = "polite"
    start(cluster, build_pod("old", "3"), waiting, build_pod("urgent", "3", 100, on="linux-0"))
    assert get_places(cluster) == {"old": "linux-1", "urgent": "linux-0", "waiting": "Pending"}


def test_victim_goes_before_a_waiting_pod_that_needs_the_preemptor(cluster: Kube32) -> None:
    for node in ("linux-0", "linux-1"):
        cluster.patch(f"node/{node}", {"metadata": {"labels": {ZONE: "a"}}})
    follower = build_pod("follower", "3", **affinity_spec(ZONE, "podAffinity", app="urgent"))
    follower["spec"]["priorityClassName"] = "polite"
    start(cluster, build_pod("old", "3"), follower, build_pod("urgent", "3", 100, on="linux-0"))
    assert get_places(cluster) == {"follower": "Pending", "old": "linux-1", "urgent": "linux-0"}


def test_more_important_victim_gets_the_room_although_it_stops_last(cluster: Kube32) -> None:
    start(cluster, build_pod("filler", "2", 1000, on="linux-1"))
    slow = build_pod("slow", "2", 10, fields=SLOW_TO_STOP)
    quick = build_pod("quick", "2")
    slow["spec"]["nodeName"] = quick["spec"]["nodeName"] = "linux-0"
    start(cluster, quick, slow, build_pod("urgent", "4", 1000, on="linux-0"))
    cluster.advance("20s")
    assert get_places(cluster) == {"filler": "linux-1", "quick": "Pending", "slow": "linux-1", "urgent": "linux-0"}


@pytest.mark.parametrize("seconds", [0, 2], ids=["before the eviction", "while the victim stops"])
def test_new_pod_does_not_take_the_room_of_a_victim(cluster: Kube32, seconds: int) -> None:
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP))
    cluster.create(build_pod("urgent", "3", 1000, on="linux-0"))
    cluster.advance(seconds)
    late = cluster.create(build_pod("late", "2"))
    assert scheduling_message(late) == "waiting until the pods that are being preempted have been placed again"
    cluster.advance("30s")
    assert get_places(cluster) == {"late": "Pending", "old": "linux-1", "urgent": "linux-0"}


def test_new_pod_does_not_take_the_room_of_the_more_important_victim(cluster: Kube32) -> None:
    """linux-1 has three free CPUs. If the minor victim went there first, the new pod would fit beside it."""
    start(cluster, build_pod("filler", "1", 1000, on="linux-1"))
    start(cluster, build_pod("minor", "1", nodeName="linux-0"), build_pod("important", "3", 10, nodeName="linux-0"))
    cluster.create(build_pod("urgent", "4", 1000, on="linux-0"))
    start(cluster, build_pod("late", "2"))
    assert get_places(cluster) == {
        "filler": "linux-1",
        "important": "linux-1",
        "late": "Pending",
        "minor": "Pending",
        "urgent": "linux-0",
    }


def test_new_pod_that_leaves_room_for_the_victim_is_bound_at_once(preempting: Kube32) -> None:
    assert preempting.create(build_pod("small", "1"))["spec"]["nodeName"] == "linux-1"


def test_new_pods_take_the_nodes_that_the_victim_will_not_need(open_cluster) -> None:
    cluster = open_cluster(nodes="linux=4")
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP), build_pod("urgent", "3", 1000, on="linux-0"))
    nodes = [cluster.create(build_pod(name, "2"))["spec"].get("nodeName") for name in ("first", "second")]
    assert nodes == ["linux-2", "linux-3"]


def test_new_pod_leaves_room_for_a_victim_that_avoids_its_own_kind(cluster: Kube32) -> None:
    """While the victim is stopping, its anti-affinity seems to rule out its whole zone."""
    for node in ("linux-0", "linux-1"):
        cluster.patch(f"node/{node}", {"metadata": {"labels": {ZONE: "a"}}})
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP, **affinity_spec(ZONE, app="old")))
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"), build_pod("late", "2"))
    cluster.advance("10s")
    assert get_places(cluster) == {"late": "Pending", "old": "linux-1", "urgent": "linux-0"}


def test_older_victim_gets_the_room_although_it_stops_last(cluster: Kube32) -> None:
    start(cluster, build_pod("filler", "2", 1000, on="linux-1"))
    # The newer pod is created first, but is bound later.
    start(cluster, build_pod("newer", "2", nodeSelector={"open": "yes"}), build_pod("older", "2", fields=SLOW_TO_STOP))
    for node in ("linux-0", "linux-1"):
        cluster.patch(f"node/{node}", {"metadata": {"labels": {"open": "yes"}}})
    cluster.advance("11s")
    assert get_places(cluster) == {"filler": "linux-1", "newer": "linux-0", "older": "linux-0"}
    start(cluster, build_pod("urgent", "4", 1000, on="linux-0"))
    cluster.advance("20s")
    assert get_places(cluster) == {"filler": "linux-1", "newer": "Pending", "older": "linux-1", "urgent": "linux-0"}


def test_waiting_pods_keep_their_order_after_the_victim(cluster: Kube32) -> None:
    """Both waiting pods need the victim on linux-1, where only one of them fits beside it."""
    near_victim = affinity_spec(HOSTNAME, "podAffinity", app="old")
    important = build_pod("z-important", "2", on="linux-1", **near_victim)
    important["spec"]["priorityClassName"] = "polite"
    start(cluster, build_pod("old", "2", 10), build_pod("a-minor", "2", on="linux-1", **near_victim), important)
    start(cluster, build_pod("urgent", "3", 100, on="linux-0"))
    assert get_places(cluster) == {
        "a-minor": "Pending",
        "old": "linux-1",
        "urgent": "linux-0",
        "z-important": "linux-1",
    }


def test_held_pods_are_released_by_priority(cluster: Kube32) -> None:
    """The victim finds no node, so nothing changes between its turn and theirs."""
    important = build_pod("z-important", "3", nodeSelector={"open": "yes"})
    important["spec"]["priorityClassName"] = "polite"
    start(cluster, build_pod("a-minor", "3", nodeSelector={"open": "yes"}), important)
    start(cluster, build_pod("old", "3", on="linux-0", fields=SLOW_TO_STOP))
    start(cluster, build_pod("urgent", "3", 100, on="linux-0"))
    cluster.delete("pod/urgent")
    cluster.patch("node/linux-0", {"spec": {"unschedulable": True}})
    cluster.patch("node/linux-1", {"metadata": {"labels": {"open": "yes"}}})
    cluster.advance("20s")
    assert get_places(cluster) == {"a-minor": "Pending", "old": "Pending", "z-important": "linux-1"}


def test_series_of_preemptions_holds_a_waiting_pod_back_only_for_a_while(open_cluster) -> None:
    cluster = open_cluster(nodes="linux=5")
    start(cluster, *(build_pod(f"old-{node}", "3", on=f"linux-{node}", fields=SLOW_TO_STOP) for node in range(4)))
    start(cluster, build_pod("waiting", "3", nodeSelector={"open": "yes"}))
    cluster.patch("node/linux-4", {"metadata": {"labels": {"open": "yes"}}})
    for node in range(3):
        cluster.create(build_pod(f"urgent-{node}", "3", 100, on=f"linux-{node}"))
        cluster.advance("12s")
    assert scheduling_message(cluster.get("pod/waiting")).startswith("waiting until the pods that are being preempted")
    start(cluster, build_pod("urgent-3", "3", 100, on="linux-3"))
    assert get_places(cluster)["old-3"] == "Terminating"
    assert get_places(cluster)["waiting"] == "linux-4"


def test_victim_on_a_silent_node_holds_other_pods_back_only_for_a_while(preempting: Kube32) -> None:
    preempting.fault("linux-0", "partitioned")
    preempting.create(build_pod("late", "2"))
    preempting.advance("30s")
    assert get_places(preempting)["late"] == "Pending"
    preempting.advance("15s")
    assert get_places(preempting)["late"] == "linux-1"


def fail_node_of(cluster: Kube32, name: str) -> None:
    """Stop the node of a pod, and wait until 11 seconds after the pod's eviction."""
    node = get_places(cluster)[name]
    cluster.fault(node, "stopped")
    cluster.wait_for(f"pod/{name}", lambda pod: pod["spec"].get("nodeName") != node, timeout="7m")
    cluster.advance("11s")


def test_former_preemptor_is_not_held_back_after_its_board_has_failed(open_cluster, run_cli) -> None:
    cluster = open_cluster(nodes="esp32=3")
    cluster.apply([board_memory.build_pod(name, "60") for name in "abc"])
    start(cluster, board_memory.build_pod("urgent", "150", 100))
    assert get_places(cluster) == {"a": "esp32-1", "b": "esp32-1", "c": "esp32-2", "urgent": "esp32-0"}
    assert run_cli("preview", "--server", cluster.url, "--survive", "node", "--workers-only").exit_code == 0
    fail_node_of(cluster, "urgent")
    assert get_places(cluster)["urgent"] == "esp32-2"


@pytest.mark.parametrize("is_bound_by_client", [False, True])
def test_pod_that_was_bound_before_it_evicted_is_not_held_back_later(open_cluster, is_bound_by_client: bool) -> None:
    cluster = open_cluster(nodes="linux=3")
    start(cluster, build_pod("a", "3"), build_pod("b", "3", 10), build_pod("c", "3", 10))
    assert cluster.create(build_pod("urgent", "3", 100))["status"]["nominatedNodeName"] == "linux-0"
    cluster.delete("pod/c", grace_period=0)
    if is_bound_by_client:
        with closing(Http(cluster.url)) as http:
            binding = {"metadata": {"name": "urgent"}, "target": {"kind": "Node", "name": "linux-2"}}
            http.post("/api/v1/namespaces/default/pods/urgent/binding", binding)
    cluster.advance("11s")
    assert get_places(cluster) == {"a": "linux-0", "b": "linux-1", "urgent": "linux-2"}
    fail_node_of(cluster, "urgent")
    assert get_places(cluster) == {"a": "Pending", "b": "linux-1", "urgent": "linux-0"}


def test_victim_of_an_earlier_preemption_holds_no_pod_back_during_the_next(open_cluster) -> None:
    """The second victim, `slow`, has a controller, so no pod has to wait until it has stopped."""
    cluster = open_cluster(nodes="linux=3")
    start(cluster, build_pod("old", "1500m"), build_pod("waiting", "500m", nodeSelector={"disk": "ssd"}))
    start(cluster, build_pod("peer", "2", 100, on="linux-1"))
    start(cluster, board_memory.replicate(build_pod("slow", "3", 10, on="linux-2", fields=SLOW_TO_STOP), 1))
    start(cluster, build_pod("urgent", "3", 100))
    assert get_places(cluster)["old"] == "linux-1"
    fail_node_of(cluster, "urgent")
    cluster.patch("node/linux-1", {"metadata": {"labels": {"disk": "ssd"}}})
    cluster.advance("2s")
    assert cluster.get("pod/urgent")["status"]["nominatedNodeName"] == "linux-2"
    assert cluster.get("pod/waiting")["spec"].get("nodeName") == "linux-1"


# What survives a restart and a snapshot


@pytest.fixture(params=["running", "restarted", "snapshot"])
def restartable(request, open_cluster, tmp_path, run_cli):
    """Return a cluster, and a function that returns the cluster with which a test continues."""
    store = f"sqlite:{tmp_path}/store"
    first = open_cluster(store=store, nodes="linux=3")

    def carry_over() -> Kube32:
        if request.param == "restarted":
            return open_cluster(store=store, nodes="linux=3")
        if request.param == "snapshot":
            assert run_cli("snapshot", "save", tmp_path / "saved.jsonl", "--server", first.url).exit_code == 0
            second = open_cluster(nodes=0)
            load = ("snapshot", "load", tmp_path / "saved.jsonl", "--on-conflict", "skip")
            assert run_cli(*load, "--server", second.url).exit_code == 0
            return second
        return first

    return first, carry_over


@pytest.mark.parametrize("has_waited", [False, True])
def test_moved_victim_keeps_its_age(restartable, has_waited: bool, tmp_path, run_cli) -> None:
    """`first` was bound before `second`, even if `second` was created earlier and had to wait."""
    cluster, carry_over = restartable
    cluster.patch("node/linux-2", {"spec": {"taints": [{"key": "closed", "effect": "NoSchedule"}]}})
    second = build_pod("second", "2", nodeSelector={"open": "yes"})
    start(cluster, *([second] if has_waited else []), build_pod("first", "2"))
    cluster.patch("node/linux-1", {"metadata": {"labels": {"open": "yes"}}})
    cluster.advance("11s")
    start(cluster, *([] if has_waited else [second]), build_pod("urgent", "4", 1000, on="linux-0"))
    assert get_places(cluster) == {"first": "linux-1", "second": "linux-1", "urgent": "linux-0"}

    cluster = carry_over()
    pod = build_pod("next", "2", 1000, on="linux-1")
    for others in ([], [objects.config_map_manifest()]):  # The preview of a bare pod alone takes a shortcut.
        manifests = write_export(tmp_path / "pods.json", [pod, *others])
        assert "evicts 1: default/second" in run_cli("preview", "--server", cluster.url, "-f", manifests).stdout
    start(cluster, pod)
    assert get_places(cluster) == {"first": "linux-1", "next": "linux-1", "second": "Pending", "urgent": "linux-0"}


def test_waiting_victim_does_not_preempt(restartable, tmp_path, run_cli) -> None:
    cluster, carry_over = restartable
    start(cluster, build_pod("old", "3", 100), build_pod("low-1", "3"), build_pod("low-2", "3"))
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))

    cluster = carry_over()
    cluster.advance("1m")
    assert get_places(cluster) == {"low-1": "linux-1", "low-2": "linux-2", "old": "Pending", "urgent": "linux-0"}
    manifests = write_export(tmp_path / "pods.json", [build_pod("next", "3", 10, on="linux-1")])
    assert "evicts 1: default/low-1" in run_cli("preview", "--server", cluster.url, "-f", manifests).stdout


def test_preemption_that_is_under_way_is_finished(restartable) -> None:
    cluster, carry_over = restartable
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP), build_pod("urgent", "3", 1000, on="linux-0"))
    cluster = carry_over()
    cluster.advance("1m")
    assert get_places(cluster) == {"old": "linux-1", "urgent": "linux-0"}


# Hardware


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
@pytest.mark.parametrize("held", [BUS_0, {"esp32.io/gpio-2": "1"}], ids=["pins of its bus", "named pin"])
def test_victim_waits_for_its_hardware_instead_of_failing(open_cluster, firmware, held) -> None:
    cluster = open_cluster(nodes="cardputer=1", firmware=firmware)
    start(cluster, build_board_pod("old", held), build_board_pod("urgent", {"esp32.io/gpio": "11"}, 1000))
    cluster.advance("1m")
    assert get_places(cluster) == {"old": "Pending", "urgent": "cardputer-0"}
    cluster.delete("pod/urgent")
    cluster.advance("21s")
    assert get_places(cluster) == {"old": "cardputer-0"}


def test_victim_that_lacks_pins_can_be_explained(open_cluster, run_cli) -> None:
    cluster = open_cluster(nodes="cardputer=1")
    start(cluster, build_board_pod("old", BUS_0), build_board_pod("urgent", {"esp32.io/gpio": "11"}, 1000))
    assert [node["reason"] for node in explain(cluster, "Pod", "old")["nodes"]] == ["Insufficient esp32.io/gpio"]
    result = run_cli("preview", "--server", cluster.url, "--explain", "default/old")
    assert result.exit_code == 1
    assert "Insufficient esp32.io/gpio" in result.stdout


def test_victim_avoids_a_board_on_which_another_pod_names_its_pin(open_cluster) -> None:
    cluster = open_cluster(nodes="cardputer=2")
    pin = {"esp32.io/gpio-2": "1"}
    start(cluster, build_board_pod("old", {**pin, "memory": "60Ki"}), build_board_pod("rival", pin, on="cardputer-1"))
    start(cluster, build_board_pod("urgent", {"memory": "60Ki"}, 1000, on="cardputer-0"))
    assert get_places(cluster) == {"old": "Pending", "rival": "cardputer-1", "urgent": "cardputer-0"}
    cluster.delete("pod/rival")
    cluster.advance("21s")
    assert get_places(cluster) == {"old": "cardputer-1", "urgent": "cardputer-0"}


def test_new_pod_leaves_the_victim_the_only_board_on_which_its_pin_is_free(open_cluster) -> None:
    cluster = open_cluster(nodes="cardputer=3")
    pin = {"esp32.io/gpio-2": "1"}
    start(cluster, build_board_pod("old", {**pin, "memory": "60Ki"}), build_board_pod("rival", pin, on="cardputer-1"))
    start(cluster, build_board_pod("filler", {"memory": "9Ki"}, on="cardputer-2"))
    cluster.create(build_board_pod("urgent", {"memory": "60Ki"}, 1000, on="cardputer-0"))
    start(cluster, build_board_pod("late", {"memory": "60Ki"}))
    assert get_places(cluster)["old"] == "cardputer-2"
    assert get_places(cluster)["late"] == "cardputer-1"


def test_pod_that_never_preempts_is_filtered_like_any_new_pod(open_cluster) -> None:
    cluster = open_cluster(nodes="cardputer=1")
    start(cluster, build_board_pod("pins", {"esp32.io/gpio": "11"}))
    pod = build_board_pod("bus", BUS_0)
    pod["spec"]["priorityClassName"] = "polite"
    assert cluster.create(pod)["spec"]["nodeName"] == "cardputer-0"


# Deletions


@pytest.mark.parametrize("query", ["", "?gracePeriodSeconds=0"])
@pytest.mark.parametrize("seconds", [0, 30], ids=["stopping", "moved"])
def test_victim_that_a_user_deletes_stays_deleted(preempting: Kube32, seconds: int, query: str) -> None:
    preempting.advance(seconds)
    with closing(Http(preempting.url)) as http:
        http("DELETE", OLD + query)
    preempting.advance("1m")
    assert get_places(preempting) == {"urgent": "linux-0"}


def test_update_of_a_stopping_victim_does_not_lose_it(preempting: Kube32) -> None:
    preempting.patch("pod/old", {"metadata": {"annotations": None}})
    preempting.advance("1m")
    assert get_places(preempting) == {"old": "linux-1", "urgent": "linux-0"}


def test_update_from_an_old_copy_does_not_undo_a_deletion(open_cluster) -> None:
    cluster = open_cluster(profile="kubernetes", scheduler_profile="kestrel")
    start(cluster, build_pod("old", "3", fields=SLOW_TO_STOP), build_pod("urgent", "3", 1000, on="linux-0"))
    annotations = cluster.get("pod/old")["metadata"]["annotations"]
    cluster.delete("pod/old")
    cluster.patch("pod/old", {"metadata": {"annotations": annotations}})
    cluster.advance("1m")
    assert get_places(cluster) == {"urgent": "linux-0"}


def test_moved_victim_that_has_got_a_controller_is_deleted_by_its_next_preemption(preempting: Kube32) -> None:
    preempting.advance("30s")
    owner = preempting.create(objects.config_map_manifest())["metadata"]
    reference = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "name": owner["name"],
        "uid": owner["uid"],
        "controller": True,
    }
    preempting.patch("pod/old", {"metadata": {"ownerReferences": [reference]}})
    start(preempting, build_pod("next", "3", 1000, on="linux-1"))
    preempting.advance("20s")
    assert get_places(preempting) == {"next": "linux-1", "urgent": "linux-0"}


def test_dry_run_of_a_deletion_changes_nothing(preempting: Kube32) -> None:
    with closing(Http(preempting.url)) as http:
        http("DELETE", f"{OLD}?dryRun=All")
    preempting.advance("1m")
    assert get_places(preempting) == {"old": "linux-1", "urgent": "linux-0"}


def test_victim_with_a_finalizer_moves_and_keeps_it(cluster: Kube32) -> None:
    start(cluster, objects.with_metadata(build_pod("old", "3"), finalizers=["example.com/keep"]))
    start(cluster, build_pod("urgent", "3", 1000, on="linux-0"))
    assert get_places(cluster) == {"old": "linux-1", "urgent": "linux-0"}
    cluster.delete("pod/old")
    cluster.advance("1m")
    assert get_places(cluster) == {"old": "Terminating", "urgent": "linux-0"}
    cluster.patch("pod/old", {"metadata": {"finalizers": None}})
    assert get_places(cluster) == {"urgent": "linux-0"}


@pytest.mark.parametrize("seconds", [1, 18], ids=["emptied before the victim stops", "emptied afterwards"])
def test_victim_is_deleted_with_its_namespace(cluster: Kube32, seconds: int) -> None:
    cluster.create(objects.manifest("Namespace", "lab"))
    start(cluster, objects.with_metadata(build_pod("old", "3", fields=SLOW_TO_STOP), namespace="lab"))
    cluster.create(build_pod("urgent", "3", 1000, on="linux-0"))
    cluster.advance(seconds)
    cluster.delete("namespace/lab")
    cluster.wait_for("namespace/lab", "delete")
    cluster.advance("5s")
    assert get_places(cluster) == {"urgent": "linux-0"}


def test_victim_moves_if_its_node_is_deleted_while_it_stops(preempting: Kube32) -> None:
    preempting.delete("node/linux-0")
    preempting.advance("2m")
    assert get_places(preempting) == {"old": "linux-1", "urgent": "Pending"}


def test_victim_moves_if_its_node_fails_while_it_stops(preempting: Kube32) -> None:
    preempting.fault("linux-0", "stopped")
    preempting.advance("7m")
    assert get_places(preempting) == {"old": "linux-1", "urgent": "Pending"}


def test_victim_returns_if_the_preemptor_is_deleted_before_it_is_bound(preempting: Kube32) -> None:
    preempting.delete("pod/urgent")
    preempting.advance("30s")
    assert get_places(preempting) == {"old": "linux-0"}


# Nodes that a script runs


@pytest.fixture
def script(open_cluster) -> Iterator[tuple[Kube32, Http]]:
    """Yield a cluster whose only node is a script's, on which `old` is being preempted, and the script's client."""
    cluster = open_cluster(nodes=0, controllers="scheduler")
    cluster.create(machine("desk"))
    cluster.patch("node/desk", {"spec": {"taints": None}})
    with closing(Http(cluster.url)) as http:
        start(cluster, build_pod("old", "3"))
        http("PATCH", f"{OLD}/status", {"status": {"phase": "Running"}})
        start(cluster, build_pod("urgent", "3", 1000))
        assert get_places(cluster) == {"old": "Terminating", "urgent": "Pending"}
        yield cluster, http


def test_script_that_finishes_the_deletion_requeues_the_victim(script) -> None:
    cluster, http = script
    assert "nodeName" not in cluster.get("pod/urgent")["spec"]
    http("DELETE", f"{OLD}?gracePeriodSeconds=0")
    cluster.advance("2s")
    assert cluster.get("pod/urgent")["spec"]["nodeName"] == "desk"
    assert get_places(cluster)["old"] == "Pending"


def test_script_that_sends_the_uid_cannot_delete_or_fail_the_requeued_victim(script) -> None:
    cluster, http = script
    uid = cluster.get("pod/old")["metadata"]["uid"]
    report = {"metadata": {"uid": uid}, "status": {"phase": "Failed"}}
    deletion = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
    http("PATCH", f"{OLD}/status", report)
    http("DELETE", OLD, deletion)
    deletion_code, _ = http.request("DELETE", OLD, deletion)
    assert deletion_code == 409
    report_code, _ = http.request("PATCH", f"{OLD}/status", report)
    assert report_code == 422
    assert get_places(cluster)["old"] == "Pending"


def test_dry_run_of_the_deletion_by_a_script_does_not_requeue_the_victim(script) -> None:
    cluster, http = script
    before = cluster.get("pod/old")
    http("DELETE", f"{OLD}?gracePeriodSeconds=0&dryRun=All")
    assert cluster.get("pod/old") == before


def test_script_that_calls_itself_a_kubelet_needs_no_grace_period_of_zero(script) -> None:
    cluster, http = script
    http.request("DELETE", OLD, headers={"User-Agent": "kubelet/v1.33.0"})
    assert get_places(cluster)["old"] == "Pending"


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("DELETE", OLD, None),
        ("DELETE", OLD, {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}),
        ("DELETE", "/api/v1/namespaces/default/pods?labelSelector=app%3Dold&gracePeriodSeconds=0", None),
        ("POST", f"{OLD}/eviction", {"metadata": {"name": "old"}, "deleteOptions": {"gracePeriodSeconds": 0}}),
    ],
    ids=["plain", "forced by kubectl", "collection", "eviction"],
)
def test_victim_that_a_user_deletes_on_the_node_of_a_script_stays_deleted(script, method, path, body) -> None:
    cluster, http = script
    http(method, path, body)
    http.request("DELETE", f"{OLD}?gracePeriodSeconds=0")
    assert "old" not in get_places(cluster)


@pytest.mark.parametrize("path", [OLD, f"{OLD}/status"])
@pytest.mark.parametrize("phase", ["Running", "Failed"])
def test_late_report_of_a_script_does_not_change_a_waiting_victim(script, path: str, phase: str) -> None:
    cluster, http = script
    http("DELETE", f"{OLD}?gracePeriodSeconds=0")
    http("PATCH", path, {"status": {"phase": phase}})
    assert get_places(cluster)["old"] == "Pending"


def test_late_report_that_names_the_earlier_uid_does_not_change_a_moved_victim(script) -> None:
    cluster, http = script
    uid = http("DELETE", f"{OLD}?gracePeriodSeconds=0")["metadata"]["uid"]
    cluster.create(machine("bench"))
    cluster.patch("node/bench", {"spec": {"taints": None}})
    cluster.advance("2s")
    http.request("PATCH", f"{OLD}/status", {"metadata": {"uid": uid}, "status": {"phase": "Failed"}})
    assert cluster.get("pod/old")["spec"]["nodeName"] == "bench"
    assert get_places(cluster)["old"] == "Pending"


# What the user is told


@pytest.fixture
def stranded(cluster: Kube32) -> Kube32:
    """Return a cluster in which `old` has been preempted by `urgent`, and has found no other node."""
    start(cluster, build_pod("old", "3", 100, on="linux-0"), build_pod("urgent", "3", 1000, on="linux-0"))
    return cluster


def test_why_names_the_preemptor_of_a_waiting_victim(stranded: Kube32) -> None:
    explanation = explain(stranded, "Pod", "old")
    assert explanation["summary"] == "Pending without a node"
    assert explanation["hints"][0].startswith(WAITING_HINT)
    assert explanation["problems"][-1].endswith("it was preempted itself, and a victim never preempts")


def test_why_names_the_preemptor_of_a_moved_victim(preempting: Kube32) -> None:
    preempting.advance("30s")
    explanation = explain(preempting, "Pod", "old")
    causes = {cause["reason"]: cause["message"] for cause in explanation["causes"]}
    assert causes["Preempted"].endswith("for the higher-priority pod default/urgent")
    assert "hints" not in explanation


def test_wait_for_a_waiting_victim_names_its_preemptor(stranded: Kube32) -> None:
    with pytest.raises(TimeoutError, match=f"hint: {WAITING_HINT}"):
        stranded.wait_for("pod/old", "condition=Ready", timeout="10s")


def test_wait_for_the_deletion_of_a_waiting_victim_says_that_it_stays(stranded: Kube32) -> None:
    with pytest.raises(TimeoutError, match="pod default/urgent preempted it, but Kestrel keeps a victim"):
        stranded.wait_for("pod/old", "delete", timeout="10s")


def test_wait_does_not_give_up_on_a_victim_that_has_stopped(script) -> None:
    cluster, http = script
    http("PATCH", f"{OLD}/status", {"status": {"phase": "Failed"}})
    with pytest.raises(TimeoutError) as caught:
        cluster.wait_for("pod/old", "condition=Ready", timeout="10s")
    assert "can no longer be met" not in str(caught.value)


def test_preview_does_not_call_a_replaced_victim_deleted_for_good(cluster: Kube32, tmp_path, run_cli) -> None:
    """`urgent` preempts the pod of `middle`, whose replacement preempts the pod of `low`."""
    for name, priority in (("middle", 100), ("low", 0)):
        template = objects.pod_template(name, **build_pod(name, "3", priority)["spec"])
        start(cluster, objects.deployment_manifest(name, template=template))
    manifests = write_export(tmp_path / "pods.json", [build_pod("urgent", "3", 1000, on="linux-0")])
    warnings = run_cli("preview", "--server", cluster.url, "-f", manifests).stderr
    assert "deleted for good" not in warnings
    assert "preempted pods would get no new node: default/low-" in warnings


def test_preview_says_that_a_victim_fails_on_its_next_board(open_cluster, tmp_path, run_cli) -> None:
    """Only the kubelet knows that the three pins of `pins` include those of the bus."""
    cluster = open_cluster(nodes="cardputer=2")
    start(cluster, build_board_pod("old", BUS_0), build_board_pod("pins", {"esp32.io/gpio": "3"}, on="cardputer-1"))
    manifests = write_export(tmp_path / "pods.json", [build_board_pod("urgent", BUS_0, 1000, on="cardputer-0")])
    assert "evicts 1: default/old (failed)" in run_cli("preview", "--server", cluster.url, "-f", manifests).stdout
