"""Test the web UI's resource accounting by running its modules in Node.js."""

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kube32_sim.options import get_firmware
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.scheduler.kube32.model import KUBE32
from tests.e2e.ui.module_proxy import Modules
from tests.support import objects
from tests.support.summaries import with_summary

pytestmark = pytest.mark.slow

RESOURCES = ("memory", "esp32.io/psram", "esp32.io/gpio")
RESOURCE_INDEXES = [KUBE32.fitted.index(name) for name in RESOURCES]
HYPOTHESIS_SETTINGS = settings(
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow], max_examples=150, deadline=None
)


def replay(modules: Modules, events: list[list[Any]], firmware: str | None = None) -> Any:
    """Return each node's free resources after some [method, type, object] events."""
    kinds = {"nodeEvent": "Node", "podEvent": "Pod"}
    summarized = [[method, kind, with_summary(kinds[method], obj, firmware)] for method, kind, obj in events]
    return modules("", "replayEvents", summarized)


pods = st.fixed_dictionaries(
    {
        "what": st.just("pod"),
        "name": st.sampled_from("pqrs"),
        "gone": st.booleans(),
        "node": st.sampled_from(["", "a", "b"]),
        "phase": st.sampled_from(["Pending", "Running", "Running", "Succeeded", "Failed"]),
        "memory": st.sampled_from(["10Ki", "32Ki"]),
    }
)
nodes = st.fixed_dictionaries(
    {
        "what": st.just("node"),
        "name": st.sampled_from("ab"),
        "gone": st.sampled_from([False, False, False, True]),
        "memory": st.sampled_from(["300Ki", "200Ki", "130Ki"]),
        "capacity": st.sampled_from(["300Ki", "32Gi"]),
        "labels": st.sampled_from([{}, {"kubernetes.io/os": "linux"}, {"kube32.io/board": "generic"}]),
    }
)


def build_object(step: dict[str, Any], revision: int) -> dict[str, Any]:
    metadata = {"name": step["name"], "resourceVersion": str(revision)}
    if step["what"] == "node":
        amounts = {"memory": step["memory"], "esp32.io/gpio": "30"}
        metadata["labels"] = step["labels"]
        return {"metadata": metadata, "status": {"capacity": {"memory": step["capacity"]}, "allocatable": amounts}}
    container = {"name": "c", "resources": {"requests": {"memory": step["memory"], "esp32.io/gpio": "1"}}}
    metadata |= {"namespace": "d", "uid": step["name"], "creationTimestamp": "2026-01-01T00:00:00Z"}
    return {
        "metadata": metadata,
        "spec": {"nodeName": step["node"], "containers": [container]},
        "status": {"phase": step["phase"], "containerStatuses": [{"name": "c", "state": {"running": {}}}]},
    }


@HYPOTHESIS_SETTINGS
@given(steps=st.lists(pods | nodes, max_size=14), firmware=st.sampled_from([None, "0.1"]))
def test_free_resources_match_scheduler_cache(
    modules: Modules, steps: list[dict[str, Any]], firmware: str | None
) -> None:
    """The scheduler also counts pods that wait or do not fit, and edited ones twice. The next tests cover those."""
    cache, events = SchedulerCache(Kube32Algorithm(get_firmware(firmware)).model), []
    bound: dict[str, str] = {}
    started: set[str] = set()
    for revision, step in enumerate(map(dict, steps), 1):
        if step["what"] == "pod":
            has_ended = step["gone"] or step["phase"] in ("Succeeded", "Failed")
            if step["name"] in started and not has_ended:
                continue
            started.discard(step["name"])
            if step["phase"] != "Pending" and not step["gone"]:
                started.add(step["name"])
            step["node"] = bound.setdefault(step["name"], step["node"]) or step["node"]
            bound[step["name"]] = "" if step["gone"] else step["node"]  # a bound pod never changes nodes
        obj = build_object(step, revision)
        events.append([f"{step['what']}Event", "DELETED" if step["gone"] else "MODIFIED", obj])
        if step["what"] == "pod":
            cache.drop_pod(f"d/{step['name']}") if step["gone"] else cache.put_pod(obj, revision)
        else:
            cache.drop_node(step["name"]) if step["gone"] else cache.put_node(obj, revision)
    expected = {
        name: [node.free[RESOURCE_INDEXES[0]], node.free[RESOURCE_INDEXES[2]]]
        for name, node in cache.table.nodes.items()
    }
    actual = replay(modules, events, firmware)
    assert {name: [free[0], free[2]] for name, free in actual.items()} == expected


@pytest.mark.parametrize(("firmware", "free"), [(None, 64 * 1024), ("0.1", 16 * 1024)])
def test_size_of_a_pod_without_a_request_follows_the_firmware(
    modules: Modules, firmware: str | None, free: int
) -> None:
    node = objects.node("a", allocatable={"memory": "80Ki"})
    pod = objects.stored_pod("p", spec={"nodeName": "a"})
    events = [["nodeEvent", "ADDED", node], ["podEvent", "ADDED", pod]]
    assert replay(modules, events, firmware)["a"][0] == free


def board_pod(name: str, memory: str, revision: int, **status: Any) -> dict[str, Any]:
    pod = objects.stored_pod(name, requests={"memory": memory}, spec={"nodeName": "a"}, status=status)
    pod["metadata"]["resourceVersion"] = str(revision)
    return pod


def compute_free_kib(modules: Modules, *pods: dict[str, Any], annotations: dict[str, str] | None = None) -> float:
    """Return the free memory of a board that reported 80Ki at revision 10, after events for some pods."""
    metadata = {"resourceVersion": "10", "annotations": annotations or {}}
    node = objects.node("a", metadata=metadata, allocatable={"memory": "80Ki"})
    events = [["nodeEvent", "ADDED", node], *(["podEvent", "MODIFIED", pod] for pod in pods)]
    return float(replay(modules, events)["a"][0] / 1024)


@pytest.mark.parametrize("reason", ["InsufficientMemory", "BusInUse", "CrashLoopBackOff", "ContainerCreating"])
def test_waiting_container_uses_no_memory_of_its_board(modules: Modules, reason: str) -> None:
    statuses = [{"state": {"waiting": {"reason": reason}}}]
    assert compute_free_kib(modules, board_pod("p", "16Ki", 11, containerStatuses=statuses)) == 80


def test_new_pod_uses_memory_only_if_it_fits(modules: Modules) -> None:
    assert compute_free_kib(modules, board_pod("p", "64Ki", 11), board_pod("q", "64Ki", 12)) == 16


def test_cpu_request_does_not_keep_a_pod_off_its_board(modules: Modules) -> None:
    node = objects.node("a", metadata={"resourceVersion": "10"}, allocatable={"memory": "80Ki", "cpu": "1"})
    pod = board_pod("p", "16Ki", 11)
    pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "8"
    assert replay(modules, [["nodeEvent", "ADDED", node], ["podEvent", "ADDED", pod]])["a"][0] == 64 * 1024


@pytest.mark.parametrize(("memory", "free_gib"), [("1Gi", 3), ("5Gi", -1)])
def test_linux_node_counts_a_waiting_pod_even_if_it_does_not_fit(modules: Modules, memory: str, free_gib: int) -> None:
    metadata = {"resourceVersion": "10", "labels": {"kubernetes.io/os": "linux"}}
    node = objects.node("a", metadata=metadata, allocatable={"memory": "4Gi"})
    pod = board_pod("p", memory, 11, containerStatuses=[{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}])
    assert replay(modules, [["nodeEvent", "ADDED", node], ["podEvent", "ADDED", pod]])["a"][0] == free_gib << 30


def test_edited_pod_does_not_count_twice(modules: Modules) -> None:
    before, after = (board_pod("p", "16Ki", revision, phase="Running") for revision in (9, 11))
    assert compute_free_kib(modules, before, after) == 80


def test_free_memory_of_newer_firmware_comes_from_its_annotation(modules: Modules) -> None:
    running = board_pod("p", "16Ki", 9, phase="Running")
    assert compute_free_kib(modules, running, annotations={"kube32.io/memory-free": "12Ki"}) == 12


def test_bytes_are_formatted_with_binary_suffixes(modules: Modules) -> None:
    expected = {0: "0", 1023: "1023", 1024: "1Ki", 245760: "240Ki", 1572864: "1.5Mi", -1024: "-1Ki"}
    assert {amount: modules("quantities.js", "formatBytes", amount) for amount in expected} == expected
