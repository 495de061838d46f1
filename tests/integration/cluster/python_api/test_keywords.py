"""Test the error for a keyword-only argument that is passed by position."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import AsyncKube32, Kube32, Program


@pytest.fixture(scope="module")
def handle() -> Iterator[Kube32]:
    with Cluster(nodes=1, clock="virtual") as cluster:
        yield cluster


@pytest.mark.parametrize("owner", [Kube32, AsyncKube32, Program])
def test_namespace_and_timeout_are_keyword_only_in_every_method(owner: type) -> None:
    positional = [
        (name, parameter.name)
        for name, method in inspect.getmembers(owner, inspect.isfunction)
        for parameter in inspect.signature(method).parameters.values()
        if parameter.name in ("namespace", "timeout") and parameter.kind is not parameter.KEYWORD_ONLY
    ]
    assert positional == []


@pytest.mark.parametrize(
    ("method", "args", "right_call"),
    [
        ("get", ("pod/web", "shop"), 'get("pod/web", namespace="shop")'),
        ("list", ("pods", None), 'list("pods", namespace=None)'),
        ("list", ("pods", "app=web"), 'list("pods", labels="app=web")'),
        (
            "list",
            ("pods", "shop", "status.phase=Failed"),
            'list("pods", namespace="shop", fields="status.phase=Failed")',
        ),
        ("apply", ("kind: Secret", "shop"), 'apply(..., namespace="shop")'),
        ("patch", ("pod/web", {}, "status"), 'patch("pod/web", ..., subresource="status")'),
        ("wait_for", ("pod/web", "delete", "30s"), 'wait_for("pod/web", "delete", timeout="30s")'),
        ("wait_for_watch", ("pods", 5), 'wait_for_watch("pods", timeout=5)'),
    ],
)
async def test_both_handles_show_the_right_call(
    handle: Kube32, method: str, args: tuple[object, ...], right_call: str
) -> None:
    expected = re.escape(f"did you mean {right_call}?")
    with pytest.raises(TypeError, match=expected):
        getattr(handle, method)(*args)
    with pytest.raises(TypeError, match=expected):
        await getattr(handle.aio, method)(*args)


def test_reason_of_an_event_is_not_suggested_as_a_namespace(handle: Kube32) -> None:
    with pytest.raises(TypeError, match=r'takes namespace= only by keyword\n.*\n.*each has \["reason"\]'):
        handle.events("nodes", "NodeNotReady")  # type: ignore[call-arg]


def test_wait_of_a_program_shows_the_right_call() -> None:
    with pytest.raises(TypeError, match=re.escape('did you mean wait(timeout="30s")?')):
        Program(Mock()).wait("30s")  # type: ignore[call-arg]
