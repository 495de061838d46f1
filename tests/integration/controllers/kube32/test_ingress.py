"""Ingresses get the address of the control plane."""

from kube32_sim.client import INGRESSES, NODES
from tests.support.kube32_api import also_strict


@also_strict
async def test_only_ingress_of_kube32_or_no_class_gets_control_plane_address(cluster, caplog):
    backend = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    for name, spec in (("a", {}), ("b", {"ingressClassName": "kube32"}), ("c", {"ingressClassName": "nginx"})):
        await cluster.client.create(INGRESSES, "default", {"metadata": {"name": name}, "spec": backend | spec})
        await cluster.advance(1)
    node = await cluster.client.get(NODES, "", "esp32-node-01")
    expected = {"ingress": [{"ip": node["status"]["addresses"][0]["address"]}]}
    ingresses = (await cluster.client.list(INGRESSES)).items
    assert [ingress["status"]["loadBalancer"] for ingress in ingresses] == [expected, expected, {}]
    moved = {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.9"}]}}
    await cluster.client.patch(NODES, "", "esp32-node-01", moved, subresource="status")
    await cluster.advance(1)
    status = (await cluster.client.get(INGRESSES, "default", "b"))["status"]
    assert status["loadBalancer"] == {"ingress": [{"ip": "192.0.2.9"}]}
    await cluster.client.delete(INGRESSES, "default", "b")
    await cluster.advance(1)
    assert "Traceback" not in caplog.text
