"""The example kubelets run pods on a cluster that imitates kube32 0.2, and adapt their reports to the firmware."""

import asyncio
import runpy
from functools import partial

import aiohttp
import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.quantity import parse_value
from tests.support.objects import pod, with_kind
from tests.support.servers import CLONE

pytestmark = pytest.mark.parametrize("strict", [False, True], ids=["default", "strict"])

CONTAINER = {"name": "main", "image": "wasm://embedded/echo", "resources": {"requests": {"memory": "16Ki"}}}


def join_blocking(connect, kube32):
    """Register a node, and return a function that does one round of its kubelet."""
    kubelet = connect(f"127.0.0.1:{kube32.port}")
    kubelet.register()

    def poll():
        kubelet.sync()
        kubelet.heartbeat()

    return poll


def join_aiohttp(kube32):
    """Return a function that does one round of the aiohttp kubelet."""
    board_type = runpy.run_path(str(CLONE / "examples/aiohttp_kubelet/three_boards.py"))["Board"]

    async def poll():
        async with aiohttp.ClientSession(kube32.url) as session:
            board = board_type(session, "desk", "192.168.4.2")
            await board.register()
            await board.heartbeat(await board.sync())

    return lambda: asyncio.run(poll())


def read_allocatable_and_free_kib(node):
    free = get_annotations(node).get("kube32.io/memory-free")
    return parse_value(node["status"]["allocatable"]["memory"]) // 1024, free and parse_value(free) // 1024


def check_lives_of_pods(kube32, poll):
    """Run a server and a task on a registered node, whose kubelet does one round in each call of `poll`."""
    poll()
    for name, policy in (("server", "Always"), ("task", "Never")):
        kube32.apply(with_kind("Pod", pod(name, spec={"containers": [CONTAINER], "restartPolicy": policy})))
    poll()
    poll()
    kube32.wait_for("pod/server", "condition=Ready", timeout=0)
    assert kube32.get("pod/task")["status"]["phase"] == "Succeeded"
    kube32.delete("pod/server")
    poll()
    assert [each["metadata"]["name"] for each in kube32.list("pods")] == ["task"]


def test_blocking_kubelet_runs_pods(connect_kubelet, strict):
    with Cluster(nodes=0, clock="virtual", firmware="0.2", strict=strict) as kube32:
        check_lives_of_pods(kube32, join_blocking(connect_kubelet, kube32))


def test_aiohttp_kubelet_runs_pods(strict):
    with Cluster(nodes=0, clock="virtual", firmware="0.2", strict=strict) as kube32:
        check_lives_of_pods(kube32, join_aiohttp(kube32))


@pytest.mark.parametrize(("firmware", "report"), [("baseline", (240, None)), ("0.1", (256, 240)), ("0.2", (256, 240))])
def test_kubelets_subtract_a_pod_only_if_the_scheduler_does_not(connect_kubelet, strict, firmware, report):
    for join in (partial(join_blocking, connect_kubelet), join_aiohttp):
        with Cluster(nodes=0, clock="virtual", firmware=firmware, strict=strict) as kube32:
            poll = join(kube32)
            poll()
            kube32.apply(with_kind("Pod", pod("server", spec={"containers": [CONTAINER]})))
            poll()
            assert read_allocatable_and_free_kib(kube32.get("node/desk")) == report


def test_autoscaler_follows_the_readings_of_the_standard_library_kubelet(strict):
    container = CONTAINER | {"resources": {"requests": {"cpu": "50m", "memory": "16Ki"}}}
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    workload = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    cpu = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    scaling = {"scaleTargetRef": target, "maxReplicas": 2, "metrics": [{"type": "Resource", "resource": cpu}]}
    kubelet_type = runpy.run_path(str(CLONE / "examples/esp32_kubelet.py"))["Kubelet"]
    name = {"metadata": {"name": "web"}}
    with Cluster(nodes=0, clock="virtual", firmware="0.2", strict=strict) as kube32:
        poll = join_blocking(partial(kubelet_type, name="desk"), kube32)
        poll()
        kube32.apply({"apiVersion": "apps/v1", "kind": "Deployment", **name, "spec": workload})
        kube32.apply({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", **name, "spec": scaling})
        for _ in range(4):
            poll()
            kube32.advance("10s")
        assert kube32.get("deployment/web")["spec"]["replicas"] == 2
