"""Test what an exploration records about pods, writes and local programs, and how it injects a fault."""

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
from kube32_sim.client import CONFIG_MAPS, JOBS, PODS, ApiError
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.testing.exploration import observer
from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.injector import Injector
from kube32_sim.testing.exploration.outcome import TEST_THREAD, Fault, LoggedError, Outcome
from kube32_sim.testing.exploration.recorder import Recorder
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod
from tests.support.objects import config_map, job, named_pod, pod_template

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
async def recording(fault: Fault | None = None, **options: Any) -> AsyncIterator[Recorder]:
    async with Cluster(**OPTIONS | options) as cluster:
        await cluster.settle()
        outcome = Outcome()
        recorder = Recorder(cluster, outcome, observer.TestObserver(), ErrorRecorder(outcome), spares_fixtures=False)
        recorder.listener = Injector(fault, recorder) if fault else None
        recorder.start()
        yield recorder


async def run_until_crash(cluster: Cluster, **spec: Any) -> None:
    await ClusterOperations(cluster).run_locally(image=IMAGE)
    await cluster.client.create(PODS, "default", build_local_pod("", **spec))
    await cluster.wait_for("pod/p", lambda pod: "exitCode" in str(list_all_container_statuses(pod)))


def connect(recorder: Recorder) -> HttpClient:
    return HttpClient(recorder.cluster.access, program="app")  # The default program is exempt from faults.


def list_timeline(recorder: Recorder) -> list[str]:
    return [entry.text.strip() for entry in recorder.outcome.timeline]


@pytest.mark.parametrize(
    ("options", "tolerations", "inapplicable"),
    [
        ({}, [{"operator": "Exists"}], {"node-lost"}),
        ({}, [{"operator": "Exists", "effect": "NoSchedule"}], set()),
        ({}, [{"key": "node.kubernetes.io/unreachable", "value": "other", "effect": "NoExecute"}], set()),
        ({"clock": "real"}, [], {"node-lost"}),
        ({"profile": "kube32"}, [], {"evicted"}),
        ({"profile": "kube32", "nodes": "linux=1"}, [], set()),
    ],
)
async def test_pod_is_spared_the_faults_that_would_not_remove_it(options, tolerations, inapplicable) -> None:
    async with recording(**options) as recorder, connect(recorder) as client:
        pod = await client.create(PODS, "default", named_pod("p", tolerations=tolerations))
        assert recorder.objects.records[pod["metadata"]["uid"]].inapplicable == inapplicable


@pytest.mark.parametrize(
    ("name", "timeline"),
    [
        ("deleted", ["FAULT: the pod is deleted", "pods/p is Terminating", "pods/p is Gone"]),
        ("evicted", ["FAULT: the pod is evicted", "pods/p is Failed (Evicted)"]),
        (
            "node-lost",
            ["FAULT: the pod's node is lost", "pods/p is Terminating", "node linux-0 returns", "pods/p is Gone"],
        ),
    ],
)
async def test_pod_fault_hits_only_its_target(name: str, timeline: list[str]) -> None:
    fault = Fault("pod-2-running", name, delay=5)
    async with recording(fault, nodes=2) as recorder, connect(recorder) as client:
        await client.create(PODS, "default", named_pod("other", nodeName="linux-1"))
        await client.create(PODS, "default", named_pod("p", nodeName="linux-0"))
        await recorder.cluster.advance("7m")
        await recorder.listener.end_lasting_fault()
        await recorder.cluster.advance("1m")
        assert list_timeline(recorder)[recorder.outcome.fault_step :] == timeline
        assert [record.name for record in recorder.outcome.objects if record.is_victim] == ["p"]
        recorder.objects.take_final_state(["nodes"])
        assert list(map(str, recorder.outcome.final_state)) == ["pods/other", "nodes/linux-0", "nodes/linux-1"]


@pytest.mark.parametrize(("command", "ending"), [("true", "Succeeded"), ("false", "Failed")])
async def test_job_is_followed_and_two_of_its_pods_are_targets(command: str, ending: str) -> None:
    template = pod_template("j", restartPolicy="Never", containers=[IDLE | {"image": "busybox", "command": [command]}])
    async with recording() as recorder, connect(recorder) as client:
        await client.create(JOBS, "default", job("j", template, parallelism=3, backoffLimit=0, suspend=True))
        await client.patch(JOBS, "default", "j", {"spec": {"suspend": False}})
        await recorder.cluster.advance("1m")
        record, *pods = recorder.outcome.objects
        assert [change.state for change in record.history] == ["Suspended", "Running", ending]
        assert [pod.target for pod in pods] == ["pod-1", "pod-2", ""]
        assert pods[0].aliases >= {pods[0].name, "linux-0"}
        assert [each for each in recorder.outcome.objects if each.is_collected] == pods
        assert (pods[0].success_step is not None) == (ending == "Succeeded")


async def test_request_fault_hits_only_its_target_and_the_retry_is_recorded() -> None:
    async with recording(Fault("patch-configmaps-1", "500")) as recorder, connect(recorder) as client:
        created = await client.create(CONFIG_MAPS, "default", config_map("a", color="red", size="1"))
        with pytest.raises(ApiError):
            await client.patch(CONFIG_MAPS, "default", "a", {})
        await client.patch(CONFIG_MAPS, "default", "a", created | {"data": {"color": "blue"}})
        await client.delete(CONFIG_MAPS, "default", "a")
    outcome = recorder.outcome
    assert [request.code for request in outcome.requests] == [201, 500, 200, 200]
    assert [request.target for request in outcome.requests if request.is_conditional] == ["patch-configmaps-2"]
    assert list_timeline(recorder)[outcome.disrupted[0].retry_step] == "patch configmaps/a in default: 200"
    assert outcome.written_resources == {"configmaps"}
    changes = [(write.path, write.value) for write in outcome.writes if outcome.is_after_fault(write.step)]
    assert changes == [(("data", "color"), '"blue"'), ((), None)]


async def test_watch_closes_just_before_the_targeted_event() -> None:
    async with (
        recording(Fault("watch-configmaps-deleted-1", "close-before")) as recorder,
        connect(recorder) as client,
    ):
        await client.create(CONFIG_MAPS, "default", config_map("a"))
        async with client.watch(CONFIG_MAPS, "default", field_selector="metadata.name=a") as events:
            assert (await anext(events)).type == "ADDED"
            assert recorder.open_streams == 1
            await client.patch(CONFIG_MAPS, "default", "a", {"data": {"color": "blue"}})
            await client.delete(CONFIG_MAPS, "default", "a")
            assert (await anext(events)).type == "MODIFIED"
            assert await anext(events, None) is None
    assert recorder.outcome.watch_events == ["watch-configmaps-modified-1", "watch-configmaps-deleted-1"]
    assert list_timeline(recorder)[recorder.outcome.fault_step - 1] == "delete configmaps/a in default: 200"
    assert [request.resource for request in recorder.outcome.disrupted] == ["configmaps"]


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
