"""Test that a huge count of nodes or pods is refused, with the name of its limit."""

import sys
from typing import Any

import pytest

from kube32_sim import kestrel
from tests.support.capped import run_capped, run_capped_command

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a cap on CPU time")


BULK_NODES = {"prefix": "n", "zones": 1, "cpu": 1, "mem": 1}
BULK_PODS = {"prefix": "p", "seed": 1, "groups": 1, "cpu": 1, "mem": 1, "priorities": [0]}


def run_operations(operations: list[Any]) -> Any:
    return kestrel.run(operations)


def test_bulk_operation_past_its_limit_returns_an_error_and_changes_nothing() -> None:
    operations = [
        ["bulk_nodes", BULK_NODES | {"count": 999_999_999}],
        ["bulk_submit", BULK_PODS | {"count": 999_999_999}],
        ["bulk_submit", BULK_PODS | {"count": 1_000_000, "prefix": "p" * 10_000}],
        ["node_status", "n-0"],
    ]
    assert run_capped(run_operations, operations) == [
        "error: count exceeds the limit of 200000",
        "error: count exceeds the limit of 1000000",
        "error: count times the length of prefix exceeds the limit of 100000000",
        "error: no such node",
    ]


def test_bulk_operations_accept_any_number_of_zones_and_groups() -> None:
    operations = [
        ["bulk_nodes", BULK_NODES | {"count": 1, "zones": 999_999_999}],
        ["bulk_submit", BULK_PODS | {"count": 1, "groups": 999_999_999}],
    ]
    nodes, pods = run_capped(run_operations, operations)
    assert nodes == 1
    assert pods["bound"] + pods["unschedulable"] == 1


def test_kubelet_refuses_more_nodes_than_the_limit() -> None:
    result = run_capped_command("kubelet", "--name", "n", "--count", "999999999")
    assert result.returncode == 2
    assert "must be at most 32768" in result.stderr
