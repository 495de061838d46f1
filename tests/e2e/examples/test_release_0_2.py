"""The example kubelets run pods on a cluster that imitates kube32 0.2."""

import asyncio
import runpy

import aiohttp
import pytest

from kube32_sim import Cluster
from tests.support.objects import pod, with_kind
from tests.support.servers import CLONE

pytestmark = pytest.mark.parametrize("strict", [False, True], ids=["default", "strict"])


def check_lives_of_pods(kube32, poll):
    """Run a server and a task on a registered node, whose kubelet does one round in each call of `poll`."""
    poll()
    for name, policy in (("server", "Always"), ("task", "Never")):
        container = {"name": "main", "image": "wasm://embedded/echo", "resources": {"requests": {"memory": "16Ki"}}}
        kube32.apply(with_kind("Pod", pod(name, spec={"containers": [container], "restartPolicy": policy})))
    poll()
    poll()
    kube32.wait_for("pod/server", "condition=Ready", timeout=0)
    assert kube32.get("pod/task")["status"]["phase"] == "Succeeded"
    kube32.delete("pod/server")
    poll()
    assert [each["metadata"]["name"] for each in kube32.list("pods")] == ["task"]


def test_blocking_kubelet_runs_pods(connect_kubelet, strict):
    with Cluster(nodes=0, clock="virtual", firmware="0.2", strict=strict) as kube32:
        kubelet = connect_kubelet(f"127.0.0.1:{kube32.port}")
        kubelet.register()

        def poll():
            kubelet.sync()
            kubelet.heartbeat()

        check_lives_of_pods(kube32, poll)


def test_aiohttp_kubelet_runs_pods(strict):
    board_type = runpy.run_path(str(CLONE / "examples/aiohttp_kubelet/three_boards.py"))["Board"]
    with Cluster(nodes=0, clock="virtual", firmware="0.2", strict=strict) as kube32:

        async def poll():
            async with aiohttp.ClientSession(kube32.url) as session:
                board = board_type(session, "desk", "192.168.4.2")
                await board.register()
                await board.heartbeat(await board.sync())

        check_lives_of_pods(kube32, lambda: asyncio.run(poll()))
