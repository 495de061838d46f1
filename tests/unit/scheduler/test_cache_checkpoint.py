"""Test that a checkpoint restores what the scheduler cache knows about a board's report, which its Node cannot tell."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from tests.support.scheduling_objects import defaulted_pod, stored_node

KI = 1024
POD = defaulted_pod("led", {"memory": "64Ki"}, phase="Running", node_name="desk")


def build_board(*, free: str, **labels: str) -> JsonObject:
    return stored_node("desk", allocatable={"memory": free}, labels={"kube32.io/board": "diy", **labels})


def get_free_memory(cache: SchedulerCache) -> int:
    return cache.table.nodes["desk"].free[cache.model.resources.index("memory")]


@pytest.fixture
def cache() -> SchedulerCache:
    return KestrelAlgorithm().cache


def test_board_keeps_the_credit_for_a_pod_that_left_after_its_report(cache: SchedulerCache) -> None:
    cache.put_pod(POD, revision=1)
    cache.put_node(build_board(free="36Ki"), revision=2)
    cache.drop_pod("default/led")
    assert get_free_memory(cache) == 100 * KI

    with cache.checkpoint():
        cache.put_node(build_board(free="100Ki"), revision=3)
        cache.put_node(build_board(free="36Ki"), revision=2)
    assert get_free_memory(cache) == 100 * KI


def test_board_that_was_labeled_after_its_report_is_still_charged_for_a_newer_pod(cache: SchedulerCache) -> None:
    cache.put_node(build_board(free="100Ki"), revision=1)
    cache.put_pod(POD, revision=2)
    cache.put_node(build_board(free="100Ki", room="hall"), revision=3)
    assert get_free_memory(cache) == 36 * KI

    with cache.checkpoint():
        cache.drop_node("desk")
        cache.put_node(build_board(free="100Ki", room="hall"), revision=3)
    assert get_free_memory(cache) == 36 * KI


def test_board_gets_no_second_credit_for_a_pod_that_left_and_returned(cache: SchedulerCache) -> None:
    cache.put_pod(POD, revision=1)
    cache.put_node(build_board(free="36Ki"), revision=2)
    assert get_free_memory(cache) == 36 * KI

    with cache.checkpoint():
        cache.drop_pod("default/led")
        cache.put_node(build_board(free="100Ki"), revision=3)
        cache.put_node(build_board(free="36Ki"), revision=2)
        cache.put_pod(POD, revision=1)
    assert get_free_memory(cache) == 36 * KI
