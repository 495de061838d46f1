"""Scenarios for Endpoints, EndpointSlices and topology hints."""

from tests.conformance.controllers.lockstep import Lockstep, scenario
from tests.support.objects import container, manifest, node, pod, service

WEB = {"app": "web"}
ZONE = "topology.kubernetes.io/zone"
UNREADY = {"conditions": [{"type": "Ready", "status": "False"}]}


@scenario
async def endpoints_of_pods(both: Lockstep) -> None:
    ports = [
        {"name": "a", "port": 80, "targetPort": "http", "appProtocol": "http"},
        {"name": "b", "port": 53, "protocol": "UDP"},
    ]
    await both.create("Service", service("web", WEB, ports=ports), service("named", WEB, ports=ports[:1]))
    await both.create("Service", manifest("Service", "headless", spec={"selector": WEB, "clusterIP": "None"}))
    spec = {
        "hostname": "h",
        "subdomain": "headless",
        "containers": [container(ports=[{"name": "http", "containerPort": 8}])],
    }
    await both.create("Pod", pod("a", labels=WEB, spec=spec), pod("b", labels=WEB))
    await both.run_pods()
    await both.patch("Pod", "b", status=UNREADY)
    await both.delete("Pod", "a")
    await both.patch("Service", "web", metadata={"labels": {"a": "b"}}, spec={"publishNotReadyAddresses": True})
    await both.exit_pod(0, "a")
    await both.run_pods()
    await both.delete("EndpointSlice", "web-*")
    await both.delete("Service", "web")


@scenario
async def endpoints_mirroring(both: Lockstep) -> None:
    subset = {
        "addresses": [{"ip": "10.0.0.1", "hostname": "h"}],
        "notReadyAddresses": [{"ip": "fd00::1"}],
        "ports": [{"port": 1}],
    }
    await both.create(
        "Endpoints", manifest("Endpoints", "web", subsets=[subset, subset, {"addresses": [{"ip": "10.0.0.2"}]}])
    )
    await both.create("Service", service("web", None))
    metadata = {"name": "own", "labels": {"kubernetes.io/service-name": "web"}}
    await both.create("EndpointSlice", {"metadata": metadata, "addressType": "IPv4"})
    annotations = {"c": "d", "kubectl.kubernetes.io/last-applied-configuration": "{}"}
    await both.patch("Endpoints", "web", metadata={"labels": {"a": "b"}, "annotations": annotations})
    for skip in ("true", None):
        await both.patch("Endpoints", "web", metadata={"labels": {"endpointslice.kubernetes.io/skip-mirror": skip}})
    await both.patch("Service", "web", spec={"selector": WEB})
    await both.create("Pod", pod("a", labels=WEB))
    await both.run_pods()
    await both.patch("Service", "web", spec={"selector": None})
    await both.delete("Service", "web")
    await both.create("Service", service("external", WEB, type="ExternalName", externalName="example.com"))


@scenario
async def traffic_distribution(both: Lockstep) -> None:
    await both.patch("Node", "$NS-a", metadata={"labels": {ZONE: "east"}})
    await both.add_node("b")
    await both.create("Pod", pod("a", labels=WEB), pod("b", labels=WEB, spec={"nodeName": "$NS-b"}))
    await both.run_pods()
    await both.create("Service", service("web", WEB, trafficDistribution="PreferClose"))
    for value in (None, "PreferSameZone", "PreferSameNode"):
        await both.patch("Service", "web", spec={"trafficDistribution": value})
    await both.patch("Pod", "a", status=UNREADY)


@scenario
async def topology_aware_hints(both: Lockstep) -> None:
    for zone in ("east", "west"):
        await both.create(
            "Node", node(f"$NS-{zone}", metadata={"labels": {ZONE: zone}}, allocatable={"cpu": "4"}), wait=1
        )
    await both.create("Service", service("web", WEB, trafficDistribution="PreferSameNode"))
    await both.patch("Service", "web", metadata={"annotations": {"service.kubernetes.io/topology-mode": "Auto"}})
    for number, zone in enumerate(("east", "west", "east", "west")):
        await both.create("Pod", pod(f"p{number}", labels=WEB, spec={"nodeName": f"$NS-{zone}"}))
        await both.run_pods()
    await both.patch("Pod", "p0", status=UNREADY)
    await both.patch("Service", "web", metadata={"annotations": None})


@scenario
async def service_cidr_protection(both: Lockstep) -> None:
    subnet = f"10.5.{int(both.namespace[-3:]) % 256}"  # A repeated attempt must not overlap an earlier one.
    await both.create("ServiceCIDR", {"metadata": {"name": "$NS-extra"}, "spec": {"cidrs": [f"{subnet}.0/24"]}})
    spec = {"clusterIP": f"{subnet}.9", "ports": [{"port": 80}]}
    await both.create("Service", {"metadata": {"name": "web"}, "spec": spec})
    await both.delete("ServiceCIDR", "$NS-extra")
    await both.delete("Service", "web", wait=10)


@scenario
async def rejected_endpoints(both: Lockstep) -> None:
    await both.create("Service", service("web", WEB))
    await both.create("Pod", pod("a", labels=WEB))
    await both.run_pods()
    await both.deny("UPDATE", "endpoints", "endpointslices")
    await both.patch("Pod", "a", status=UNREADY)
    await both.deny("CREATE", "endpoints", "endpointslices")
    await both.create("Service", service("$NS-new", WEB))  # Its Event has no namespace.
