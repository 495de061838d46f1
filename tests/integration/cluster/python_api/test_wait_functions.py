"""Test how the handle treats the test's own functions, and what they raise."""

import asyncio
import copy
import json
import pprint
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import orjson
import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.objects import deployment_manifest, named_pod

NODE = "node/esp32-node-01"


class EmptyError(Exception):
    """An exception that is false, which a future of the standard library takes for none."""

    def __len__(self) -> int:
        return 0


ERRORS = [SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError, StopAsyncIteration, EmptyError]


def test_second_wait_replaces_a_call_from_a_function() -> None:
    with Cluster(clock="virtual") as cluster:
        with pytest.raises(RuntimeError, match="give each object its own wait_for"):
            cluster.wait_for("node/esp32-node-01", lambda _: cluster.get("node/esp32-node-02"))
        assert cluster.wait_for("node/esp32-node-01", lambda node: node["status"])
        assert cluster.wait_for("node/esp32-node-02", lambda node: node["status"])


def is_ready(obj: dict[str, Any]) -> bool:
    return next(each for each in obj["status"]["conditions"] if each["type"] == "Ready")["status"] == "True"


@pytest.mark.parametrize("reference", ["pod/p", "pods"])
def test_stop_iteration_counts_as_false(kube32: Kube32, reference: str) -> None:
    kube32.create(named_pod("p", nodeSelector={"room": "nowhere"}))
    with pytest.raises(TimeoutError, match=r"last seen: StopIteration; status is .*\n  raised at: .*test_wait_func"):
        kube32.wait_for(reference, is_ready, timeout="5s")


def test_function_that_searches_with_next_ends_the_wait_once_it_is_true(kube32: Kube32) -> None:
    (pod,) = kube32.wait_for(kube32.create(named_pod("p")), is_ready)
    assert pod["status"]["phase"] == "Running"


@pytest.mark.parametrize("error", ERRORS)
def test_wait_raises_what_its_function_raises(kube32: Kube32, error: type[BaseException]) -> None:
    with pytest.raises(error):
        kube32.wait_for(NODE, mock.Mock(side_effect=error))
    assert kube32.wait_for(NODE, "condition=Ready")


@pytest.mark.parametrize("error", ERRORS)
async def test_awaited_wait_raises_what_its_function_raises(kube32: Kube32, error: type[BaseException]) -> None:
    with pytest.raises(error):
        await kube32.aio.wait_for(NODE, mock.Mock(side_effect=error))
    assert await kube32.aio.wait_for(NODE, "condition=Ready")


def test_exit_of_a_matcher_or_of_a_generator_of_manifests_is_raised(kube32: Kube32) -> None:
    def iter_manifests() -> Iterator[dict[str, Any]]:
        yield named_pod("p")
        sys.exit(3)

    matcher = mock.MagicMock()
    matcher.__eq__.side_effect = SystemExit(2)
    with pytest.raises(SystemExit, match="2"):
        kube32.assert_object(NODE, {"kind": matcher})
    with pytest.raises(SystemExit, match="3"):
        kube32.apply(iter_manifests())
    assert kube32.list("pods") == []


def test_documented_function_waits_for_a_number_of_pods(kube32: Kube32) -> None:
    kube32.apply(deployment_manifest("web", 3))
    kube32.wait_for("deployment/web", lambda web: web["status"]["readyReplicas"] >= 3)
    assert [pod["status"]["phase"] for pod in kube32.list("pods")] == ["Running"] * 3


def test_function_that_finds_its_item_at_once_ends_the_wait(kube32: Kube32) -> None:
    assert len(kube32.wait_for("nodes", is_ready)) == 2


LIST_IDIOMS: dict[str, Callable[[Any], object]] = {
    "len": lambda pods: len(pods) >= 3,
    "len and a field": lambda pods: len(pods) >= 3 and pods["status"],
    "len of list": lambda pods: len(list(pods)) >= 3,
    "len of items": lambda pods: len(pods.items()) >= 3,
    "sum": lambda pods: sum(1 for _ in pods) >= 3,
    "all": lambda pods: all(pod["status"]["phase"] == "Running" for pod in pods),
    "get in a loop": lambda pods: all(pod.get("status") for pod in pods),
    "attribute in a loop": lambda pods: all(pod.status for pod in pods),
    "index": lambda pods: pods[0]["status"],
    "items": lambda pods: len(pods["items"]) >= 3,
    "no items": lambda pods: not pods.get("items"),
}


@pytest.mark.parametrize("function", LIST_IDIOMS.values(), ids=LIST_IDIOMS)
def test_function_that_expects_a_list_fails_at_once(kube32: Kube32, function: Callable[[Any], object]) -> None:
    kube32.create(named_pod("p"))
    with pytest.raises(TypeError, match=r"one object at a time.*readyReplicas"):
        kube32.wait_for("pods", function)


def has_name(obj: Any) -> bool:
    match obj:
        case {"metadata": {"name": "p"}}:
            return True
    return False


OBJECT_IDIOMS: dict[str, Callable[[Any], object]] = {
    "truth": lambda pod: pod and isinstance(pod, dict),
    "len of a field": lambda pod: len(pod["spec"]["containers"]) == 1,
    "json": lambda pod: json.loads(json.dumps(pod)) == json.loads(json.dumps(pod, indent=1, sort_keys=True)) == pod,
    "sorted": lambda pod: sorted(pod)[0] == "apiVersion",
    "keys": lambda pod: pod.keys() >= {"spec"} and "spec" in list(pod),
    "subset": lambda pod: {"kind": "Pod"}.items() <= pod.items() and not pod.items() <= {"kind": "Pod"}.items(),
    "copies": lambda pod: len(copy.deepcopy(pod)) == len(dict(pod)) == len({**pod}) == 5,
    "pprint": lambda pod: "'spec'" in pprint.pformat(pod),
    "prefix of a key": lambda pod: any(key.startswith("stat") for key in pod),
    "yaml": lambda pod: "name: p" in yaml.safe_dump(pod),
    "orjson": lambda pod: b'"spec"' in orjson.dumps(pod),
    "match": has_name,
}


@pytest.mark.parametrize("function", OBJECT_IDIOMS.values(), ids=OBJECT_IDIOMS)
def test_function_for_a_type_can_use_its_object_as_a_dict(kube32: Kube32, function: Callable[[Any], object]) -> None:
    kube32.create(named_pod("p"))
    (pod,) = kube32.wait_for("pods", function, timeout="1s")
    assert type(pod) is dict


@pytest.mark.parametrize(
    ("kind", "fields", "shown"),
    [
        ("ConfigMap", {"data": {"mode": "früh"}}, 'data is {"mode": "früh"}'),
        ("ConfigMap", {"data": {"text": "x" * 5000}}, "xxx..."),
        ("ConfigMap", {}, "the object has only metadata"),
        ("Secret", {"stringData": {"password": "hunter2"}}, 'data has the keys ["password"]'),
    ],
)
def test_failed_wait_shows_the_content_of_an_object_without_a_status(kube32: Kube32, kind, fields, shown) -> None:
    obj = kube32.create({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, **fields})
    with pytest.raises(TimeoutError) as caught:
        kube32.wait_for(obj, lambda _: False, timeout="1s")
    assert str(caught.value).endswith(shown)
