"""Example: test against an in-process cluster with a virtual clock, using any client.

    python3 run.py test examples/operators/test_with_cluster.py

Outside the clone, first run `pip install PATH-OF-THE-CLONE kubernetes pytest pytest-asyncio`. The cluster runs in a
background thread, so blocking clients work. Run a program under test as a subprocess with $KUBECONFIG.
"""

from __future__ import annotations

from typing import Any

import pytest
from kubernetes import client, config

from kube32_sim import Cluster

POD: Any = {"metadata": {"name": "led"}, "spec": {"containers": [{"name": "led", "image": "blinky:1.4"}]}}


@pytest.mark.asyncio
async def test_a_pod_runs() -> None:
    async with Cluster(nodes=2, clock="virtual", tls_self_signed=True) as cluster:
        with config.new_client_from_config(cluster.kubeconfig) as api:
            core = client.CoreV1Api(api)
            core.create_namespaced_pod("default", POD)
            await cluster.advance("10s")
            pod = core.read_namespaced_pod("led", "default")
            assert pod.status is not None
            assert pod.status.phase == "Running"
