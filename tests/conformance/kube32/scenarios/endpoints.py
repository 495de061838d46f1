"""Endpoints and EndpointSlices."""

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    ENDPOINTS,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    SLICES,
    PodState,
    container,
    manifest,
    node,
    pod,
    service,
)
from tests.conformance.kube32.scenario import scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server

WEB = {"app": "web"}


def add_pod(server: Server, name: str, state: PodState | None = "ready", *, port: int | None = None) -> None:
    """Add a pod with the labels `app: web` and `name: NAME`. Its port, if any, is named `http`."""
    ports = [] if port is None else [{"name": "http", "containerPort": port}]
    server.create(PODS, pod(name, metadata={"labels": {"name": name, **WEB}}, containers=[container(ports=ports)]))
    if state is not None:
        server.report(name, state, address=f"192.0.2.{len(server.list_items(PODS))}")


def describe_group(group: JsonObject, members: list[str]) -> str:
    """Describe a subset or a slice, as in `7000/TCP: first ready, second`."""
    ports = " ".join(sorted(f"{port['port']}/{port['protocol']}" for port in group.get("ports") or []))
    return f"{ports or 'no ports'}: {', '.join(sorted(members))}"


def describe_subset(subset: JsonObject) -> str:
    ready = [f"{address['targetRef']['name']} ready" for address in subset.get("addresses", [])]
    unready = [address["targetRef"]["name"] for address in subset.get("notReadyAddresses", [])]
    return describe_group(subset, ready + unready)


def describe_slice(endpoint_slice: JsonObject) -> str:
    members = []
    for endpoint in endpoint_slice["endpoints"]:
        conditions = [name for name in ("ready", "serving", "terminating") if pick(endpoint, f"conditions.{name}")]
        members.append(" ".join([endpoint["targetRef"]["name"], *conditions]))
    return describe_group(endpoint_slice, members)


def note_endpoints(server: Server, body: JsonObject) -> None:
    server.create(SERVICES, body)
    name = body["metadata"]["name"]
    endpoints = server.get(f"{ENDPOINTS}/{name}")
    subsets = sorted(map(describe_subset, endpoints["subsets"] or []))
    server.note(f"{name}: Endpoints", subsets if endpoints.code == 200 else endpoints.code)
    slices = server.list_items(f"{SLICES}?labelSelector=kubernetes.io/service-name%3D{name}")
    server.note(f"{name}: slices", sorted(describe_slice(each) for each in slices if each.get("endpoints")))


@scenario(WITHOUT_RETRIES)
def readiness(server: Server) -> None:
    server.create(NODES, node())
    states: list[PodState] = ["ready", "unready", "starting", "succeeded", "failed"]
    for state in states:
        add_pod(server, state, state)
    add_pod(server, "no-address", None)
    note_endpoints(server, service("all", WEB))
    note_endpoints(server, service("publishing", {"name": "unready"}, publishNotReadyAddresses=True))
    add_pod(server, "terminating")
    server.delete(f"{PODS}/terminating")
    note_endpoints(server, service("terminating", {"name": "terminating"}))


@scenario(WITHOUT_RETRIES)
def selectors(server: Server) -> None:
    server.create(NODES, node())
    add_pod(server, "first")
    add_pod(server, "second")
    note_endpoints(server, service("two-labels", {"name": "first", **WEB}))
    note_endpoints(server, service("no-match", {"app": "other"}))
    note_endpoints(server, service("no-selector", None))
    note_endpoints(server, service("empty-selector", {}))
    note_endpoints(server, service("headless", WEB, clusterIP="None"))
    note_endpoints(server, service("alias", WEB, type="ExternalName", externalName="example.invalid"))
    server.create(NAMESPACES, manifest("Namespace", "other"))
    server.create(f"{NAMESPACES}/other/services", service("web", WEB))
    server.note("subsets in another namespace", len(server.get(f"{NAMESPACES}/other/endpoints/web")["subsets"] or []))


@scenario(WITHOUT_RETRIES)
def ports(server: Server) -> None:
    server.create(NODES, node())
    for name, port in {"first": 8080, "second": 8080, "other": 9090, "portless": None}.items():
        add_pod(server, name, port=port)
    first = {"name": "first"}
    note_endpoints(server, service("named", WEB, ports=[{"name": "web", "port": 80, "targetPort": "http"}]))
    note_endpoints(server, service("numbered", first, ports=[{"name": "web", "port": 80, "targetPort": 8080}]))
    udp = {"name": "dns", "port": 53, "protocol": "UDP"}
    note_endpoints(server, service("no-target", first, ports=[{"name": "web", "port": 80}, udp]))


@scenario(WITHOUT_RETRIES)
def read_only(server: Server) -> None:
    server.create(SERVICES, service("web", WEB))
    server.note("create", server.post(ENDPOINTS, manifest("Endpoints", "mine")).code)
    server.note("patch", server.patch(f"{ENDPOINTS}/web", {"subsets": []}).code)
    server.note("delete", server.delete(f"{ENDPOINTS}/web").code)
    own_slice = manifest("EndpointSlice", "mine", apiVersion="discovery.k8s.io/v1", addressType="IPv4")
    server.note("create a slice", server.post(SLICES, own_slice).code)
    server.delete(f"{SERVICES}/web")
    server.note("read after the Service is deleted", server.get(f"{ENDPOINTS}/web").code)
