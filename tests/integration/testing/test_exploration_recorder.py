"""Test what an exploration records about pods, writes and local programs."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from threading import Thread, Timer
from typing import Any
from unittest.mock import ANY, AsyncMock, Mock

import httpx
import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_all_container_statuses
from kube32_sim.client import PODS
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.sync.operations import ClusterOperations
from kube32_sim.testing.exploration import observer
from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.outcome import TEST_THREAD, LoggedError, Outcome
from kube32_sim.testing.exploration.recorder import Recorder
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod

WRITES_AND_CRASHES = """
import http.client, json, os, ssl
config = json.load(open(os.environ["KUBECONFIG"]))
address = config["clusters"][0]["cluster"]["server"].removeprefix("https://")
server = http.client.HTTPSConnection(address, context=ssl._create_unverified_context())
headers = {"Authorization": "Bearer " + config["users"][0]["user"]["token"], "Content-Type": "application/json"}
server.request("POST", "/api/v1/namespaces/default/configmaps", '{"metadata": {"name": "a"}}', headers)
server.getresponse()
os.write(2, b"KeyError: 'spec'\\n")
os._exit(1)
"""
PROGRAM = {"name": "program", "image": IMAGE, "command": [sys.executable, "-ISc", WRITES_AND_CRASHES]}
IDLE = {"name": "idle", "image": "registry.k8s.io/pause:3.10"}


@asynccontextmanager
async def recording(**options: Any) -> AsyncIterator[Recorder]:
    async with Cluster(**OPTIONS | options) as cluster:
        outcome = Outcome()
        recorder = Recorder(cluster, outcome, observer.TestObserver(), ErrorRecorder(outcome), spares_fixtures=False)
        recorder.start()
        yield recorder


async def run_until_crash(cluster: Cluster, **spec: Any) -> None:
    await ClusterOperations(cluster).run_locally(image=IMAGE)
    await cluster.client.create(PODS, "default", build_local_pod("", **spec))
    await cluster.wait_for("pod/p", lambda pod: "exitCode" in str(list_all_container_statuses(pod)))


@pytest.mark.parametrize(
    ("toleration", "can_lose_node"),
    [
        ({"operator": "Exists"}, False),
        ({"operator": "Exists", "effect": "NoSchedule"}, True),
        ({"key": "node.kubernetes.io/unreachable", "value": "other", "effect": "NoExecute"}, True),
    ],
)
async def test_node_loss_is_left_out_only_if_the_pod_tolerates_it(toleration: JsonObject, can_lose_node: bool) -> None:
    async with recording() as recorder:
        pod = await recorder.cluster.client.create(PODS, "default", build_local_pod("", tolerations=[toleration]))
        stored = recorder.cluster.store.get_by_uid(pod["metadata"]["uid"])
        assert stored is not None
        recorder.objects.add(stored, is_client=True, may_be_target=True)
        assert ("node-lost" not in recorder.objects.records[stored.uid].inapplicable) == can_lose_node


@pytest.mark.parametrize(
    ("prefix", "name", "expected"),
    [
        ("web-", "web-24567", "web-<suffix>"),
        ("w" * 60, "w" * 58 + "bcdfg", "w" * 58 + "<suffix>"),
        ("database-", "database-0", "database-0"),
        ("web-", "chosen", "chosen"),
    ],
)
async def test_only_random_suffixes_are_masked(prefix: str, name: str, expected: str) -> None:
    async with recording() as recorder:
        pod = build_local_pod("") | {"metadata": {"name": name, "generateName": prefix}}
        await recorder.cluster.client.create(PODS, "default", pod)
        recorder.objects.take_final_state(())
        [final] = (each for each in recorder.outcome.final_state if each.resource == "pods")
        assert json.loads(final.fields["metadata", "name"]) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("profile", "spec"),
    [
        ("kube32", {"containers": [PROGRAM], "restartPolicy": "Always"}),
        ("kubernetes", {"containers": [PROGRAM]}),
        ("kubernetes", {"containers": [IDLE], "initContainers": [PROGRAM]}),
    ],
)
async def test_only_the_error_before_a_programs_exit_is_fatal(profile: str, spec: JsonObject) -> None:
    async with recording(profile=profile) as recorder:
        await run_until_crash(recorder.cluster, **spec)
        recorder.outcome.errors.append(LoggedError("later", "later"))
        await recorder.cluster.client.patch(PODS, "default", "p", {"metadata": {"labels": {"changed": "yes"}}})
        assert [error.is_fatal for error in recorder.outcome.errors] == [True, False]


@pytest.mark.slow
@pytest.mark.parametrize(("pod_policy", "own_policy"), [("Never", "Always"), ("Always", "Never")])
async def test_containers_own_restart_policy_decides_whether_it_can_be_killed(pod_policy: str, own_policy: str) -> None:
    async with recording() as recorder:
        containers = [PROGRAM | {"restartPolicy": own_policy}]
        await run_until_crash(recorder.cluster, containers=containers, restartPolicy=pod_policy)
        assert recorder.outcome.requests[0].is_restartable == (own_policy == "Always")


@pytest.mark.slow
async def test_write_is_attributed_to_the_regular_container_instead_of_its_sidecar() -> None:
    sidecar = {"name": "sidecar", "image": IMAGE, "command": ["sleep", "600"], "restartPolicy": "Always"}
    async with recording() as recorder:
        recorder.listener = listener = Mock(on_local_write=AsyncMock(), on_request=Mock(return_value=False))
        await run_until_crash(recorder.cluster, containers=[PROGRAM], initContainers=[sidecar], restartPolicy="Always")
        listener.on_local_write.assert_any_await("create-configmaps-1", ANY, "program")


def wrap_in_files(function: Any, files: list[str]) -> Any:
    """Return a callable that calls a function through a frame in each of the files."""
    for file in reversed(files):
        function = partial(exec, compile("function()", file, "exec"), {"function": function})
    return function


@pytest.mark.parametrize(
    ("is_timer", "sender_files", "test_calls", "author"),
    [
        (True, [], [], "test"),
        (True, [__file__], [], "test"),
        (True, ["app.py"], [], "unknown"),
        (False, ["app.py"], [], "code"),
        (False, [], ["app.py"], "unknown"),
        (False, [__file__], [], "unknown"),
        (False, [__file__], ["app.py"], "test"),
        (False, [__file__, "app.py"], ["app.py"], "unknown"),
    ],
)
async def test_write_is_attributed_by_the_thread_that_sends_it(
    is_timer: bool, sender_files: list[str], test_calls: list[str], author: str
) -> None:
    def run_test() -> None:
        with (
            httpx.Client(base_url=recorder.cluster.url, verify=False, timeout=None) as client,
            recorder.test.observe_call(),
        ):
            client.headers["Authorization"] = f"Bearer {recorder.cluster.access.token}"
            post = partial(client.post, "/api/v1/namespaces/default/configmaps", json={"metadata": {"name": "a"}})
            send = wrap_in_files(post, sender_files)
            thread = Timer(0, send) if is_timer else Thread(target=send)
            wrap_in_files(partial(run_thread, thread), test_calls)()

    def run_thread(thread: Thread) -> None:
        thread.start()
        thread.join()

    async with recording() as recorder:
        recorder.test.code = run_test.__code__
        recorder.listener = Mock(on_request=Mock(return_value=True))
        await asyncio.to_thread(run_test)
        assert {write.author for write in recorder.outcome.writes} == {author}
        assert [request.is_own for request in recorder.outcome.disrupted] == [author == "test"]


@pytest.mark.parametrize(
    ("starter_files", "disrupted_thread", "author"),
    [
        pytest.param([], TEST_THREAD, "test", id="the fault hit code that the test called"),
        pytest.param(
            [str(Path(__file__).with_name("base_test.py"))], TEST_THREAD, "test", id="a base class started this thread"
        ),
        pytest.param([], 1, "code", id="the fault hit this thread"),
        pytest.param([], 2, "unknown", id="the fault hit another of the test's threads"),
        pytest.param([], 0, "unknown", id="the fault hit a thread of the code"),
        pytest.param(["app.py"], TEST_THREAD, "code", id="the code started this thread"),
    ],
)
async def test_author_of_a_write_depends_on_who_started_its_thread(
    starter_files: list[str], disrupted_thread: int, author: str
) -> None:
    def run_test() -> None:
        url = f"{recorder.cluster.url}/api/v1/namespaces/default/configmaps"
        headers = {"Authorization": f"Bearer {recorder.cluster.access.token}"}
        post = partial(httpx.post, url, json={"metadata": {"name": "a"}}, headers=headers, verify=False, timeout=None)
        with recorder.test.observe_call():
            thread = Thread(target=wrap_in_files(post, ["app.py"]))
            wrap_in_files(thread.start, starter_files)()
            thread.join()

    async with recording() as recorder:
        recorder.test.code = run_test.__code__
        recorder.test.disrupted_threads.add(disrupted_thread)
        await asyncio.to_thread(run_test)
        assert {write.author for write in recorder.outcome.writes} == {author}
