"""Test importing Services whose cluster IPs conflict."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.options import CommandError
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import load_objects


def service(name: str, address: str) -> dict[str, Any]:
    spec = {"clusterIP": address, "clusterIPs": [address], "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"}, "spec": spec}


@pytest.mark.parametrize(("address", "holder"), [("10.96.0.1", "kubernetes"), ("10.96.0.77", "first")])
async def test_cluster_ip_conflict_aborts_import(address: str, holder: str) -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        objects = [namespaced_config_map("a"), service("first", "10.96.0.77"), service("second", address)]
        message = f"Service default/second: Service default/{holder} already has cluster IP {address}"
        with pytest.raises(CommandError, match=message):
            await load_objects(cluster, objects)
        assert cluster.store.get(("", "configmaps"), "default/a") is None
        await load_objects(cluster, objects[:2])
        assert cluster.store.get(("networking.k8s.io", "ipaddresses"), "10.96.0.77") is not None
