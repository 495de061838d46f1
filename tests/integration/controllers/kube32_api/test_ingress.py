"""Ingresses get the address of the control plane."""

from kube32_sim.client import INGRESSES, NODES
from tests.integration.controllers.kube32_api.helpers import also_strict


@also_strict
async def test_only_ingress_of_kube32_or_no_class_gets_control_plane_address(cluster):
    backend = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    for name, spec in (("a", {}), ("b", {"ingressClassName": "kube32"}), ("c", {"ingressClassName": "nginx"})):
        await cluster.client.create(INGRESSES, "default", {"metadata": {"name": name}, "spec": backend | spec})
    await cluster.advance(1)
    node = await cluster.client.get(NODES, "", "esp32-node-01")
    expected = {"ingress": [{"ip": node["status"]["addresses"][0]["address"]}]}
    ingresses = (await cluster.client.list(INGRESSES)).items
    assert [ingress["status"]["loadBalancer"] for ingress in ingresses] == [expected, expected, {}]
