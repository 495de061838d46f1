"""Use the `kube32` fixture with each supported Kubernetes client."""

from __future__ import annotations

import shutil
import subprocess
from typing import Any, cast

import pytest

from kube32_sim.testing import Kube32, matching

POD: Any = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "led"},
    "spec": {"containers": [{"name": "led", "image": "blinky:1.4"}]},
}
RUNNING_POD = matching({"status": {"phase": "Running"}, "spec": {"containers": [{"name": "led"}]}})


def test_official_client_runs_pod(kube32: Kube32) -> None:
    from kubernetes import client, config

    with config.new_client_from_config() as api:
        core = client.CoreV1Api(api)
        core.create_namespaced_pod("default", POD)
        kube32.wait_for("pod/led", "condition=Ready")
        assert core.read_namespaced_pod("led", "default").to_dict()["status"]["phase"] == "Running"


@pytest.mark.asyncio
async def test_kubernetes_asyncio_runs_pod(kube32: Kube32) -> None:
    pytest.importorskip("kubernetes_asyncio")
    from kubernetes_asyncio import client, config

    await config.load_kube_config()
    async with client.ApiClient() as api:
        core = client.CoreV1Api(api)
        await core.create_namespaced_pod("default", POD)
        await kube32.aio.wait_for("pod/led", "condition=Ready")
        assert (await core.read_namespaced_pod("led", "default")).status.phase == "Running"


def test_lightkube_runs_pod(kube32: Kube32) -> None:
    pytest.importorskip("lightkube")
    from lightkube import Client
    from lightkube.resources.core_v1 import Pod

    client = Client()
    client.create(cast("Pod", Pod.from_dict(POD)))
    kube32.wait_for("pod/led", "condition=Ready")
    assert client.get(Pod, "led").to_dict() == RUNNING_POD


def test_kr8s_runs_pod(kube32: Kube32) -> None:
    pytest.importorskip("kr8s")
    from kr8s.objects import Pod

    pod = Pod(POD)
    pod.create()
    kube32.wait_for("pod/led", "condition=Ready")
    pod.refresh()
    assert pod.raw.to_dict() == RUNNING_POD


@pytest.mark.asyncio
async def test_kr8s_asyncio_runs_pod(kube32: Kube32) -> None:
    pytest.importorskip("kr8s")
    from kr8s.asyncio.objects import Pod

    pod = await Pod(POD)
    await pod.create()
    await kube32.aio.wait_for("pod/led", "condition=Ready")
    await pod.refresh()
    assert pod.raw.to_dict() == RUNNING_POD


@pytest.mark.skipif(not shutil.which("kubectl"), reason="needs kubectl on PATH")
def test_kubectl_runs_pod(kube32: Kube32) -> None:
    subprocess.run(["kubectl", "run", "led", "--image=blinky:1.4"], check=True)
    kube32.wait_for("pod/led", "condition=Ready")
    assert kube32.get("pod/led") == RUNNING_POD
