"""Test how a Service's Endpoints and EndpointSlices are computed."""

import random
import re

import pytest

from tests.support import objects
from tests.support.endpoints import compute_endpoints, compute_slices


def make_service(**spec):
    defaults = {"selector": {"app": "web"}, "clusterIP": "10.96.0.9", "ports": [{"port": 80, "protocol": "TCP"}]}
    metadata = {"name": "web", "namespace": "default", "uid": "uid-web", "labels": {"app": "web"}}
    return {"metadata": metadata, "spec": defaults | spec}


def pod_with_address(name, address=None, *, ready=True, phase="Running", ports=(), deleting=False, **spec):
    number = int(re.sub(r"\D", "", name) or 0)
    pod = objects.stored_pod(
        name,
        spec={"nodeName": "esp32-0", "containers": [{"name": "c", "ports": list(ports)}], **spec},
        status={"phase": phase, "conditions": [{"type": "Ready", "status": "True" if ready else "False"}]},
    )
    address = address or f"10.244.{number // 256}.{number % 256}"
    if address != "none":
        pod["status"]["podIP"] = address
    if deleting:
        pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    return pod


def ips(addresses):
    return [address["ip"] for address in addresses]


def test_ready_pod_becomes_address_with_port_and_target_ref():
    assert compute_endpoints(make_service(), [pod_with_address("pod-7")]) == {
        "metadata": {
            "name": "web",
            "namespace": "default",
            "labels": {"app": "web", "endpoints.kubernetes.io/managed-by": "endpoint-controller"},
        },
        "subsets": [
            {
                "addresses": [
                    {
                        "ip": "10.244.0.7",
                        "nodeName": "esp32-0",
                        "targetRef": {"kind": "Pod", "namespace": "default", "name": "pod-7", "uid": "uid-pod-7"},
                    }
                ],
                "ports": [{"port": 80, "protocol": "TCP"}],
            }
        ],
    }


@pytest.mark.parametrize(
    ("pod", "kind"),
    [
        (pod_with_address("p1"), "addresses"),
        (pod_with_address("p1", ready=False), "notReadyAddresses"),
        (pod_with_address("p1", phase="Pending"), "notReadyAddresses"),
        (pod_with_address("p1", phase="Succeeded"), "notReadyAddresses"),
        (pod_with_address("p1", phase="Failed", ready=False), "notReadyAddresses"),
        (pod_with_address("p1", deleting=True), None),
        (pod_with_address("p1", "none"), None),
    ],
)
def test_pod_state_determines_endpoint_readiness(pod, kind):
    subsets = compute_endpoints(make_service(), [pod]).get("subsets", [])
    assert [key for subset in subsets for key in subset if key != "ports"] == ([kind] if kind else [])
    (endpoint_slice,) = compute_slices(make_service(), [pod])
    flags = [endpoint["conditions"] for endpoint in endpoint_slice["endpoints"]]
    ready = kind == "addresses"
    assert flags == ([{"ready": ready, "serving": ready, "terminating": False}] if kind else [])


def test_publish_not_ready_addresses_is_ignored():
    service, pods = make_service(publishNotReadyAddresses=True), [pod_with_address("p1", ready=False)]
    (subset,) = compute_endpoints(service, pods)["subsets"]
    assert (ips(subset["notReadyAddresses"]), "addresses" in subset) == (["10.244.0.1"], False)
    (endpoint_slice,) = compute_slices(service, pods)
    assert endpoint_slice["endpoints"][0]["conditions"] == {"ready": False, "serving": False, "terminating": False}


def test_named_port_resolves_per_pod_and_splits_subsets():
    service = make_service(ports=[{"name": "http", "port": 80, "targetPort": "web", "protocol": "TCP"}])
    pods = [
        pod_with_address("p1", ports=[{"name": "web", "containerPort": 8080}]),
        pod_with_address("p2", ports=[{"name": "web", "containerPort": 9090}]),
        pod_with_address("p3", ports=[{"name": "web", "containerPort": 8080, "protocol": "TCP"}]),
        pod_with_address("p4", ports=[{"name": "web", "containerPort": 8080, "protocol": "UDP"}]),
    ]
    subsets = compute_endpoints(service, pods)["subsets"]
    assert [(ips(subset["addresses"]), subset.get("ports")) for subset in subsets] == [
        (["10.244.0.4"], None),
        (["10.244.0.1", "10.244.0.3"], [{"name": "http", "port": 8080, "protocol": "TCP"}]),
        (["10.244.0.2"], [{"name": "http", "port": 9090, "protocol": "TCP"}]),
    ]
    numbers = [[port["port"] for port in item["ports"]] for item in compute_slices(service, pods)]
    assert sorted(numbers) == [[], [8080], [9090]]


def test_numbers_and_missing_target_ports_need_no_container_port():
    ports = [
        {"name": "a", "port": 80},
        {"name": "b", "port": 81, "targetPort": 8081, "protocol": "UDP", "appProtocol": "x"},
    ]
    (subset,) = compute_endpoints(make_service(ports=ports), [pod_with_address("p1")])["subsets"]
    assert subset["ports"] == [
        {"name": "a", "port": 80, "protocol": "TCP"},
        {"name": "b", "port": 8081, "protocol": "UDP", "appProtocol": "x"},
    ]


def test_named_port_uses_first_container_with_matching_protocol():
    dns = [{"name": "dns", "containerPort": 53, "protocol": "UDP"}, {"name": "dns", "containerPort": 5353}]
    containers = [
        {"name": "a", "ports": dns},
        {"name": "b", "ports": [{"name": "dns", "containerPort": 9953}, {"name": "late", "containerPort": 7000}]},
    ]
    sidecar = {"name": "s", "restartPolicy": "Always", "ports": [{"name": "proxy", "containerPort": 15001}]}
    init = {"name": "o", "ports": [{"name": "setup", "containerPort": 1}]}
    pod = pod_with_address("p1", containers=containers, initContainers=[init, sidecar])
    targets = (("dns", "TCP"), ("dns", "UDP"), ("late", "TCP"), ("proxy", "TCP"), ("setup", "TCP"))
    ports = [
        {"name": f"{target}-{protocol.lower()}", "port": 80, "targetPort": target, "protocol": protocol}
        for target, protocol in targets
    ]
    (subset,) = compute_endpoints(make_service(ports=ports), [pod])["subsets"]
    assert {port["name"]: port["port"] for port in subset["ports"]} == {
        "dns-tcp": 5353,
        "dns-udp": 53,
        "late-tcp": 7000,
        "proxy-tcp": 15001,
    }


@pytest.mark.parametrize("spec", [{"selector": None}, {"selector": {}}, {"type": "ExternalName"}])
def test_selectorless_and_externalname_services_have_no_endpoints(spec):
    assert compute_endpoints(make_service(**spec), []) is None
    assert compute_slices(make_service(**spec), []) == []


def test_service_without_pods_has_empty_endpoints_and_slice():
    assert "subsets" not in compute_endpoints(make_service(), [])
    (endpoint_slice,) = compute_slices(make_service(), [])
    assert (endpoint_slice["endpoints"], endpoint_slice["ports"]) == ([], [])


def test_headless_service_has_label_and_pod_hostnames():
    service = make_service(clusterIP="None", ports=[])
    pods = [
        pod_with_address("p1", hostname="db-0", subdomain="web"),
        pod_with_address("p2", hostname="db-0", subdomain="other"),
    ]
    endpoints = compute_endpoints(service, pods)
    assert endpoints["metadata"]["labels"]["service.kubernetes.io/headless"] == ""
    (subset,) = endpoints["subsets"]
    assert "ports" not in subset
    assert [address.get("hostname") for address in subset["addresses"]] == ["db-0", None]
    (endpoint_slice,) = compute_slices(service, pods)
    assert [endpoint.get("hostname") for endpoint in endpoint_slice["endpoints"]] == ["db-0", None]


def test_slice_name_labels_and_owner_derive_from_service():
    (endpoint_slice,) = compute_slices(make_service(), [pod_with_address("p1")])
    metadata = endpoint_slice["metadata"]
    assert re.fullmatch("web-[bcdfghjklmnpqrstvwxz2456789]{5}", metadata["name"])
    assert metadata["labels"] == {
        "app": "web",
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        "kubernetes.io/service-name": "web",
    }
    (owner,) = metadata["ownerReferences"]
    assert (owner["kind"], owner["name"], owner["uid"]) == ("Service", "web", "uid-web")
    assert endpoint_slice["addressType"] == "IPv4"
    assert endpoint_slice["ports"] == [{"name": "", "port": 80, "protocol": "TCP"}]
    assert endpoint_slice["endpoints"][0]["addresses"] == ["10.244.0.1"]


def test_each_ip_family_has_its_own_slices():
    pod = pod_with_address("p1")
    pod["status"]["podIPs"] = [{"ip": "10.244.0.1"}, {"ip": "fd00::1"}]
    slices = compute_slices(make_service(ipFamilies=["IPv4", "IPv6"]), [pod])
    actual = [(item["addressType"], item["endpoints"][0]["addresses"]) for item in slices]
    assert actual == [("IPv4", ["10.244.0.1"]), ("IPv6", ["fd00::1"])]


def test_addresses_are_sorted_numerically():
    pods = [
        pod_with_address("a", "10.244.0.10"),
        pod_with_address("b", "10.244.0.9"),
        pod_with_address("c", "10.244.0.100"),
    ]
    for ordering in (pods, pods[::-1]):
        (subset,) = compute_endpoints(make_service(), ordering)["subsets"]
        assert ips(subset["addresses"]) == ["10.244.0.9", "10.244.0.10", "10.244.0.100"]


def layout(slices):
    """Return the pod names in each slice, by slice name."""
    return {item["metadata"]["name"]: [e["targetRef"]["name"] for e in item["endpoints"]] for item in slices}


def make_pods(first, last):
    return [pod_with_address(f"pod-{number}") for number in range(first, last)]


def test_pods_are_split_into_slices_of_at_most_100():
    pods = make_pods(0, 1000)
    slices = compute_slices(make_service(), pods)
    assert [len(members) for members in layout(slices).values()] == [100] * 10
    named = sorted(name for members in layout(slices).values() for name in members)
    assert named == sorted(pod["metadata"]["name"] for pod in pods)
    assert slices == compute_slices(make_service(), pods[::-1])


@pytest.mark.slow
def test_pods_stay_in_their_slices_during_churn():
    rng = random.Random(7)
    service, pods = make_service(), make_pods(0, 1000)
    slices = compute_slices(service, pods)
    for step in range(30):
        pods = [pod for pod in pods if rng.random() < 0.9] + make_pods(1000 * (step + 1), 1000 * (step + 1) + 90)
        before = {pod: name for name, members in layout(slices).items() for pod in members}
        slices = compute_slices(service, pods, slices)
        after = {pod: name for name, members in layout(slices).items() for pod in members}
        assert sorted(after) == sorted(pod["metadata"]["name"] for pod in pods)
        assert all(after[pod] == name for pod, name in before.items() if pod in after)
        assert all(0 < len(members) <= 100 for members in layout(slices).values())


def test_overflow_creates_new_slice_without_changing_full_one():
    full = compute_slices(make_service(), make_pods(0, 100))
    grown = compute_slices(make_service(), make_pods(0, 101), full)
    assert grown[0] == full[0]
    assert [len(members) for members in layout(grown).values()] == [100, 1]
    assert compute_slices(make_service(), make_pods(0, 100), grown) == full


def test_new_pods_fill_fullest_slice_first():
    slices = compute_slices(make_service(), make_pods(0, 250))
    first, second, third = layout(slices)
    remaining = [*make_pods(5, 100), *make_pods(110, 250)]
    slices = compute_slices(
        make_service(), [*remaining, *make_pods(300, 306)], compute_slices(make_service(), remaining, slices)
    )
    members = layout(slices)
    assert [len(members[name]) for name in (first, second, third)] == [100, 91, 50]
    assert "pod-305" in members[second]


def test_empty_placeholder_slice_is_reused():
    service = make_service(ports=[{"name": "http", "port": 80, "targetPort": "web"}])
    empty = compute_slices(service, [])
    pods = [pod_with_address("p1", ports=[{"name": "web", "containerPort": 8080}])]
    filled = compute_slices(service, pods, empty)
    assert list(layout(filled)) == list(layout(empty))
    assert layout(compute_slices(service, [], filled)) == layout(empty)


def test_slices_are_reused_when_target_port_changes():
    before = compute_slices(make_service(), make_pods(0, 150))
    after = compute_slices(make_service(ports=[{"port": 80, "targetPort": 9090}]), make_pods(0, 150), before)
    assert layout(after) == layout(before)
    assert [item["ports"][0]["port"] for item in after] == [9090, 9090]


def test_slice_follows_new_port_of_most_of_its_pods():
    def target(name):
        return make_service(ports=[{"port": 80, "targetPort": name}])

    pods = [
        pod_with_address(
            f"pod-{number}", ports=[{"name": "a", "containerPort": 8080}, {"name": "b", "containerPort": other}]
        )
        for number, other in enumerate((8080, 9090, 9090))
    ]
    before = compute_slices(target("a"), pods)
    (name,) = layout(before)
    after = layout(compute_slices(target("b"), pods, before))
    assert after.pop(name) == ["pod-1", "pod-2"]
    assert list(after.values()) == [["pod-0"]]


def test_pods_with_different_port_get_separate_slice():
    service = make_service(ports=[{"name": "http", "port": 80, "targetPort": "web"}])

    def pods(first, last, number):
        ports = [{"name": "web", "containerPort": number}]
        return [pod_with_address(f"pod-{item}", ports=ports) for item in range(first, last)]

    old = compute_slices(service, pods(0, 10, 8080))
    (name,) = layout(old)
    both = compute_slices(service, pods(0, 4, 8080) + pods(20, 26, 80), old)
    assert layout(both)[name] == ["pod-0", "pod-1", "pod-2", "pod-3"]
    assert [item["ports"][0]["port"] for item in both] == [80, 8080]
    new = compute_slices(service, pods(20, 30, 80), both)
    assert set(layout(new)) == set(layout(both)) - {name}


def test_recreated_service_does_not_reuse_old_slices():
    before = compute_slices(make_service(), make_pods(0, 5))
    service = make_service()
    service["metadata"]["uid"] = "another"
    after = compute_slices(service, make_pods(0, 5), before)
    assert set(layout(after)).isdisjoint(layout(before))
