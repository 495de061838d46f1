"""Test the error for a keyword-only argument that is passed by position."""

import inspect
import re
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import AsyncKube32, Kube32, Program
from tests.support.objects import named_pod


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
    ("method", "args", "keywords"),
    [
        ("get", ("pod", "web"), "namespace="),
        ("events", ("pod", "web"), "namespace="),
        ("list", ("pods", "app=web"), "namespace=, labels=, fields="),
        ("apply", ("kind: Secret", "shop"), "namespace="),
        ("patch", ("pod/web", {}, "status"), "namespace=, subresource="),
        ("wait_for", ("pod/web", "delete", "30s"), "namespace=, timeout=, labels="),
        ("wait_for_watch", ("pods", 5), "timeout="),
    ],
)
async def test_both_handles_name_the_keywords_and_guess_no_call(
    handle: Kube32, method: str, args: tuple[object, ...], keywords: str
) -> None:
    expected = re.escape(f"takes {keywords} only by keyword\n  for example:\n    kube32.{method}(")
    with pytest.raises(TypeError, match=expected):
        getattr(handle, method)(*args)
    with pytest.raises(TypeError, match=expected):
        await getattr(handle.aio, method)(*args)


@pytest.mark.parametrize("method", ["get", "events"])
def test_example_in_the_error_finds_the_pod_whose_name_was_passed_separately(handle: Kube32, method: str) -> None:
    handle.wait_for(handle.apply(named_pod("web")), "condition=Ready")
    with pytest.raises(TypeError) as caught:
        getattr(handle, method)("pod", "web")
    example = str(caught.value).splitlines()[-1]
    assert eval(example.strip(), {"kube32": handle})


def test_reason_of_an_event_is_not_suggested_as_a_namespace(handle: Kube32) -> None:
    with pytest.raises(TypeError, match=r'takes namespace= only by keyword\n.*\n.*each has \["reason"\]'):
        handle.events("nodes", "NodeNotReady")  # type: ignore[call-arg]


def test_wait_of_a_program_names_its_keyword() -> None:
    with pytest.raises(TypeError, match=r"takes timeout= only by keyword$"):
        Program(Mock()).wait("30s")  # type: ignore[call-arg]
