"""Tests for the cache and text rendering of `top`."""

from __future__ import annotations

import io
from typing import Any

import pytest
from rich.console import Console

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli.top.cache import PINS, ClusterCache
from kube32_sim.cli.top.render import Viewport, count_visible_rows, format_amount, render_plain, render_screen
from kube32_sim.client import WatchEvent
from tests.support import objects


def node(name: str, revision: int = 1, *, memory: str = "300Ki", gpio: str = "30", **fields: Any) -> JsonObject:
    capacity = {"memory": "400Ki", "esp32.io/gpio": "40"}
    ready = {"type": "Ready", "status": fields.pop("ready", "True")}
    labels = {"kube32.io/board": "esp32-s3"}
    metadata = {"resourceVersion": str(revision), "labels": labels, **fields}
    allocatable = {"memory": memory, "esp32.io/gpio": gpio}
    return objects.node(name, metadata=metadata, conditions=[ready], capacity=capacity, allocatable=allocatable)


def pod(name: str, on: str = "", *, revision: int = 1, namespace: str = "default", message: str = "") -> JsonObject:
    conditions = [{"type": "Ready", "status": "True"}] if on else []
    if message:
        conditions.append({"type": "PodScheduled", "status": "False", "message": message})
    spec = {"nodeName": on, "containers": [{"name": "c", "resources": {"requests": {"memory": "100Ki"}}}]}
    status = {"phase": "Running" if on else "Pending", "conditions": conditions}
    return objects.pod(name, namespace=namespace, resourceVersion=str(revision), uid=name, spec=spec, status=status)


def build_cache(nodes: list[JsonObject], pods: list[JsonObject] = [], namespace: str = "") -> ClusterCache:  # noqa: B006
    cache = ClusterCache(namespace)
    cache.replace_nodes(nodes)
    cache.replace_pods(pods)
    return cache


def render_lines(cache: ClusterCache, view: Viewport) -> list[str]:
    console = Console(file=io.StringIO(), width=view.width, height=view.height, color_system=None, markup=False)
    console.print(render_screen(cache, view))
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue().rstrip("\n").split("\n")


def test_plain_output_lists_nodes_and_pending_pods() -> None:
    nodes = [node("esp32-2"), node("esp32-10", ready="Unknown"), node("a")]
    result = render_plain(build_cache(nodes, [pod("p", "a"), pod("vast", message="0/3 nodes")]), "name")
    assert result == (
        "BOARD      STATUS     HEAP-FREE   HEAP%   PSRAM-FREE   PSRAM%   PINS-FREE   PINS%   PODS\n"
        "a          Ready      300Ki       25%     -            -        30          25%     1/1\n"
        "esp32-2    Ready      300Ki       25%     -            -        30          25%     0/0\n"
        "esp32-10   NotReady   300Ki       25%     -            -        30          25%     0/0\n"
        "\n"
        "PENDING        MESSAGE\n"
        "default/vast   0/3 nodes\n"
    )


def linux_node(name: str) -> JsonObject:
    return objects.node(name, capacity={"cpu": "4", "memory": "16Gi"}, allocatable={"cpu": "4", "memory": "15Gi"})


def test_cluster_without_boards_shows_cpu_and_memory() -> None:
    running, finished = pod("running", "b"), pod("finished", "a")
    finished["status"]["phase"] = "Succeeded"
    for item in (running, finished):
        item["spec"]["initContainers"] = [objects.container(resources={"requests": {"cpu": "1200m", "memory": "7Gi"}})]
    cache = build_cache([linux_node("a"), linux_node("b")], [running, finished, pod("orphan", "deleted")])
    assert render_plain(cache, "cpu") == (
        "NODE   STATUS   CPU-FREE   CPU%   MEMORY-FREE   MEMORY%   PODS\n"
        "b      Ready    2800m      30%    8Gi           50%       1/1\n"
        "a      Ready    4          0%     15Gi          6%        0/0\n"
    )
    lines = render_lines(cache, Viewport(100, 10))
    assert "nodes 2/2" in lines[0]
    assert lines[2].split() == ["NODE", "STATUS", "CPU", "MEMORY", "PODS"]


def test_sort_key_cycles_through_displayed_columns() -> None:
    layout = build_cache([linux_node("a")]).select_layout()
    expected = {"name": "cpu", "cpu": "memory", "memory": "pods", "pods": "name", "pins": "name"}
    assert {key: layout.get_next_sort_key(key) for key in expected} == expected
    assert build_cache([linux_node("a"), node("b")]).select_layout().get_next_sort_key("name") == "heap"


def test_plain_output_reports_empty_cluster() -> None:
    assert render_plain(build_cache([]), "name") == "No nodes.\n"


@pytest.mark.parametrize(
    ("sort", "expected"),
    [("name", ["a", "b", "c"]), ("heap", ["b", "a", "c"]), ("pins", ["c", "a", "b"]), ("pods", ["a", "b", "c"])],
)
def test_node_rows_sort_most_loaded_first(sort: str, expected: list[str]) -> None:
    nodes = [node("c", gpio="1"), node("b", memory="10Ki"), node("a")]
    result = build_cache(nodes, [pod("p", "a")]).build_node_rows(sort)
    assert [board.name for board in result] == expected


def test_free_memory_matches_scheduler_accounting() -> None:
    cache = build_cache([node("a", 5)], [pod("p", "a", revision=9)])
    assert cache.build_node_rows()[0].free["memory"] == 200 * 1024
    cache.on_node_event(WatchEvent("MODIFIED", node("a", 10)))
    assert cache.build_node_rows()[0].free["memory"] == 300 * 1024
    cache.on_pod_event(WatchEvent("DELETED", pod("p", "a", revision=11)))
    assert (cache.build_node_rows()[0].free["memory"], cache.build_node_rows()[0].pods) == (300 * 1024, 0)


def test_heartbeat_does_not_trigger_redraw() -> None:
    cache = build_cache([node("a", 5)])
    before = cache.changes
    cache.on_node_event(WatchEvent("MODIFIED", node("a", 6)))
    assert cache.changes == before
    cache.on_node_event(WatchEvent("MODIFIED", node("a", 7, ready="False")))
    assert cache.changes == before + 1


def test_relist_replaces_cached_objects() -> None:
    cache = build_cache([node("a"), node("b")], [pod("p", "a"), pod("q", message="why")])
    cache.replace_nodes([node("b", 9), node("c", 9)])
    cache.replace_pods([])
    assert [board.name for board in cache.build_node_rows()] == ["b", "c"]
    assert (cache.list_pending_pods(), cache.count_pods()) == ([], (0, 0))


def test_namespace_filters_pods_but_not_resource_usage() -> None:
    pods = [pod("p", "a", namespace="x", revision=9), pod("q", "a", revision=9), pod("r", namespace="y", message="m")]
    cache = build_cache([node("a", 5)], pods, "x")
    (board,) = cache.build_node_rows()
    assert (board.pods, cache.list_pending_pods(), board.free["memory"]) == (1, [], 100 * 1024)


def test_status_shows_cordon_and_fault() -> None:
    broken = node("a", annotations={"sim.kube32.io/fault": "stopped"})
    broken["spec"] = {"unschedulable": True}
    assert build_cache([broken]).build_node_rows()[0].status == "Ready,SchedulingDisabled,stopped"


@pytest.mark.parametrize("width", [200, 120, 100, 80, 60, 40, 20])
@pytest.mark.parametrize("height", [50, 24, 8, 3])
def test_screen_fits_viewport(width: int, height: int) -> None:
    nodes = [node(f"esp32-with-a-long-name-{number}") for number in range(40)]
    pods = [pod(f"waiting-{number}", message="0/40 nodes are available: " * 9) for number in range(9)]
    view = Viewport(width, height, clock="2026-01-01T00:00:00Z", error="x" * 300)
    lines = render_lines(build_cache(nodes, pods), view)
    assert max(map(len, lines)) <= width
    assert len(lines) == max(height, 5)
    assert count_visible_rows(view, 9) >= 1


def test_narrow_screens_shrink_bars_and_drop_columns() -> None:
    cache = build_cache([node("a")])
    wide, middle, narrow = (render_lines(cache, Viewport(width, 10)) for width in (120, 60, 50))
    assert "■■········ 300Ki" in wide[3]
    assert wide[3].rstrip().endswith("esp32-s3")
    assert "300Ki" in middle[3]
    assert "■···· 300Ki" in middle[3], "bars shrink before they are dropped"
    assert "PINS" in middle[2]
    assert narrow[2].split() == ["BOARD", "STATUS", "HEAP", "PODS"]


def test_ascii_mode_draws_bars_without_unicode() -> None:
    assert "##........ 300Ki" in render_lines(build_cache([node("a")]), Viewport(120, 10, ascii=True))[3]


def test_offset_scrolls_node_list() -> None:
    cache = build_cache([node(f"n{number}") for number in range(30)])
    lines = render_lines(cache, Viewport(100, 10, offset=4))
    assert [line.split()[0] for line in lines[3:9]] == ["n4", "n5", "n6", "n7", "n8", "n9"]
    assert lines[-1].startswith("5-10 of 30   sorted by name")


def test_control_characters_and_markup_are_escaped() -> None:
    evil = "\x1b[2J[red]x\n\u202ey"
    cache = build_cache([node(evil)], [pod(evil, message=evil)])
    for text in ("\n".join(render_lines(cache, Viewport(100, 10, error=evil))), render_plain(cache, "name")):
        assert "\x1b" not in text
        assert "\u202e" not in text
        assert "[red]" in text, "markup is not interpreted"
    assert len(render_lines(cache, Viewport(100, 10))) == 10


@pytest.mark.parametrize(
    ("value", "text"), [(0, "0"), (1536, "1.5Ki"), (245760, "240Ki"), (8 << 20, "8Mi"), (-1024, "-1Ki")]
)
def test_format_amount_uses_binary_suffixes_for_memory(value: int, text: str) -> None:
    assert format_amount("memory", value) == text
    assert format_amount(PINS, 1536) == "1536"
