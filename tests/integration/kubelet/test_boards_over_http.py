"""Kubelet processes that are killed, stopped, paused or restarted, or that lose their server."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from tests.support.objects import pod
from tests.support.ports import reserve_port
from tests.support.rules.environment import condition, events_of, is_ready, record, taints
from tests.support.rules.processes import BOARD_OPTIONS, SERVER_OPTIONS, Boards, ProcessEnv, running_boards
from tests.support.servers import running_server
from tests.support.waiting import NEVER

in_processes = pytest.mark.parametrize("make_env", ["processes"], indirect=True)

MEMORY = {"limits": {"memory": "32Ki"}}


async def run(env: ProcessEnv, name: str) -> JsonObject:
    """Create a pod and return it once it is Ready."""
    spec = {"containers": [{"name": "c", "image": "i", "resources": MEMORY}]}
    await env.client.create(PODS, env.namespace, pod(name, spec=spec))
    return await running(env, name)


async def running(env: ProcessEnv, name: str, *, away_from: str = "") -> JsonObject:
    async def check() -> JsonObject | None:
        current = await env.client.get(PODS, env.namespace, name)
        return current if is_ready(current) and current["spec"].get("nodeName", "") != away_from else None

    current = await env.until(check, f"pod {name} is Ready", env.timings.reconcile)
    assert current is not None
    return current


async def ready_status(env: ProcessEnv, node: str, status: str) -> JsonObject:
    """Wait until the node's Ready condition has this status, and return the node."""

    async def check() -> JsonObject | None:
        current = await env.client.get(NODES, "", node)
        return current if condition(current, "Ready").get("status") == status else None

    current = await env.until(check, f"Ready of {node} is {status}", env.timings.lease)
    assert current is not None
    return current


async def reports(env: ProcessEnv, node: str, memory: str) -> bool:
    """Return whether the node reports this amount of allocatable memory."""
    current = await env.client.get(NODES, "", node)
    return bool(current["status"]["allocatable"]["memory"] == memory)


async def reasons(env: ProcessEnv, name: str) -> list[str]:
    return [event["reason"] for event in await events_of(env, name)]


@in_processes
@pytest.mark.slow
async def test_killed_kubelet_loses_its_pods_and_recovers_on_restart(env: ProcessEnv) -> None:
    first = await run(env, "a")
    lost = first["spec"]["nodeName"]
    nodes, pods = await record(env, NODES), await record(env, PODS)
    env.boards[lost].kill()
    await env.expire_lease(lost)

    node = await ready_status(env, lost, "Unknown")
    assert condition(node, "Ready")["reason"] == "NodeStatusUnknown"

    moved = await running(env, "a", away_from=lost)
    assert next(list(taints(state[lost])) for state in await nodes() if taints(state[lost])) == ["NoSchedule"]
    unready = next(state["a"] for state in await pods() if not is_ready(state["a"]))
    assert (unready["spec"].get("nodeName"), unready["status"]["phase"]) == (None, "Pending")
    assert moved["metadata"]["uid"] == first["metadata"]["uid"]
    assert condition(unready, "DisruptionTarget")["reason"] == "EvictionByNodeLifecycleController"
    node = await env.client.get(NODES, "", lost)
    assert list(taints(node)) == ["NoSchedule", "NoExecute"]

    env.boards[lost].start()
    node = await ready_status(env, lost, "True")

    async def clean() -> bool:
        return taints(await env.client.get(NODES, "", lost)) == {}

    await env.until(clean, "the taints are gone", env.timings.lease_check)
    assert (await env.client.get(PODS, env.namespace, "a"))["spec"] == moved["spec"]
    event_reasons = await reasons(env, lost)
    assert event_reasons.index("NodeNotReady") < event_reasons.index("NodeReady")


@in_processes
@pytest.mark.slow
async def test_resumed_kubelet_does_not_update_pod_that_was_moved(env: ProcessEnv) -> None:
    node = (await run(env, "a"))["spec"]["nodeName"]
    await env.until(lambda: reports(env, node, "256Ki"), "the pod is in the report", 1)
    await env.unplug(node)
    moved = await running(env, "a", away_from=node)
    await env.plug_in(node)
    await ready_status(env, node, "True")
    await env.until(lambda: reports(env, node, "288Ki"), "the board has ended the pod", 1)
    now = await env.client.get(PODS, env.namespace, "a")
    assert (now["spec"], now["status"]) == (moved["spec"], moved["status"])


@pytest.mark.slow
@in_processes
async def test_gracefully_restarted_kubelet_keeps_its_node_and_pods(env: ProcessEnv) -> None:
    before = await run(env, "a")
    node = before["spec"]["nodeName"]
    uid = (await env.client.get(NODES, "", node))["metadata"]["uid"]
    env.boards[node].stop()
    assert is_ready(await env.client.get(NODES, "", node))
    lease = await env.client.get(LEASES, "kube-node-lease", node)
    assert lease["spec"]["leaseDurationSeconds"] == NEVER

    env.boards[node].start()

    async def started() -> bool:
        return (await reasons(env, node)).count("Starting") == 2

    await env.until(started, "the board is back", 1)
    await ready_status(env, node, "True")
    assert (await env.client.get(NODES, "", node))["metadata"]["uid"] == uid
    after = await env.client.get(PODS, env.namespace, "a")
    assert (after["spec"], after["status"]) == (before["spec"], before["status"])


@pytest.mark.slow
async def test_kubelets_reregister_with_replacement_server(tmp_path: Path) -> None:
    port = reserve_port()
    url, uids = f"http://127.0.0.1:{port}", set()
    with running_boards(url, tmp_path, ("bench-0", "bench-1"), *BOARD_OPTIONS, "--board", "esp32-s3") as boards:
        for start in ("first", "second"):
            (tmp_path / start).mkdir()
            with running_server(tmp_path / start, "--nodes", "0", "--port", str(port), *SERVER_OPTIONS):
                uids.add(await run_on_empty_boards(url, boards))
    assert len(uids) == 2


async def run_on_empty_boards(url: str, boards: Boards) -> str:
    """Assert that the nodes register without pods, run a pod, and return the first node's UID."""
    async with HttpClient(Access(url)) as client:
        env = ProcessEnv(client, "default", boards)
        await env.ready()
        assert (await client.list(PODS)).items == []
        assert [await reports(env, node, "288Ki") for node in env.nodes] == [True, True]
        assert (await run(env, "a"))["spec"]["nodeName"] == "bench-0"
        await env.until(lambda: reports(env, "bench-0", "256Ki"), "the pod is in the report", 1)
        uid: str = (await client.get(NODES, "", "bench-0"))["metadata"]["uid"]
        return uid
