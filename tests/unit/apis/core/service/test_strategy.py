"""Tests for Service defaults and updates."""

from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators
from tests.support.objects import service_manifest
from tests.support.services import create_service, patch_service, update_service
from tests.support.strategies import update_errors


def test_service_gets_defaults_and_cluster_ip() -> None:
    spec = create_service()["spec"]
    address = spec["clusterIP"]
    assert address.startswith("10.96.")
    assert spec == {
        "clusterIP": address,
        "clusterIPs": [address],
        "internalTrafficPolicy": "Cluster",
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "SingleStack",
        "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}],
        "sessionAffinity": "None",
        "type": "ClusterIP",
    }


def test_node_port_service_gets_port_and_traffic_defaults() -> None:
    spec = create_service(type="NodePort", sessionAffinity="ClientIP")["spec"]
    assert 30000 <= spec["ports"][0]["nodePort"] <= 32767
    assert spec["externalTrafficPolicy"] == "Cluster"
    assert spec["sessionAffinityConfig"] == {"clientIP": {"timeoutSeconds": 10800}}


def test_external_name_service_gets_no_allocations() -> None:
    spec = create_service(type="ExternalName", externalName="a.example.com", ports=[])["spec"]
    assert spec == {"externalName": "a.example.com", "sessionAffinity": "None", "type": "ExternalName"}


def test_update_preserves_omitted_allocations() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    new = update_service(old, allocators, type="NodePort")
    assert new["spec"] == old["spec"]


def test_type_change_releases_node_ports_and_cluster_ip() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    plain = patch_service(old, allocators, type="ClusterIP")
    assert "nodePort" not in plain["spec"]["ports"][0]
    assert "externalTrafficPolicy" not in plain["spec"]
    allocators.observe(plain, old)
    port = old["spec"]["ports"][0]["nodePort"]
    create_service(allocators, type="NodePort", ports=[{"port": 80, "nodePort": port}])
    external = patch_service(plain, allocators, type="ExternalName", externalName="x.y")
    assert "clusterIP" not in external["spec"]
    assert "ipFamilies" not in external["spec"]


def test_cluster_ip_is_immutable() -> None:
    old = create_service()
    body = service_manifest(**(old["spec"] | {"clusterIP": "10.96.0.250"}))
    assert update_errors(old, body) == ['spec.clusterIPs[0]: Invalid value: ["10.96.0.250"]: may not change once set']
