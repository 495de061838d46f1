"""What strict mode imitates, in the order of its section in docs/reference/profiles.md.

kube32's host simulator has higher limits than a board for headers, open watches, logs and the whole store. For those,
a scenario can only check the answer beyond both limits.
"""

import json
from contextlib import ExitStack

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import PROTOBUF, pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DEPLOYMENTS,
    ENDPOINTS,
    EVENTS,
    LEASES,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    SLICES,
    config_map,
    event,
    get_name,
    get_node,
    is_terminating,
    lease,
    manifest,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.scenario import STRICT_ONLY, scenario
from tests.conformance.kube32.server import NEVER, WITHOUT_RETRIES, Server, Setup

DEVICES = "/apis/kube32.io/v1/namespaces/default/devices"
ROLLOUTS = "/apis/kube32.io/v1/firmwarerollouts"
DIGEST = "ab" * 32
WITH_KUBE32_GROUP = ("0.1", "0.2")
"""The real baseline has neither Devices nor FirmwareRollouts."""


def read_version(server: Server) -> str:
    version: str = server.get(CONFIG_MAPS)["metadata.resourceVersion"]
    return version


def add_updated_node(server: Server, state: str = "Confirmed") -> None:
    """Add a node that already runs the image of `rollout`. If that is confirmed, a rollout is complete at once."""
    board = node()
    board["metadata"]["annotations"] = {"kube32.io/firmware-sha256": DIGEST, "kube32.io/firmware-state": state}
    server.create(NODES, board)


def rollout(name: str) -> JsonObject:
    return manifest("FirmwareRollout", name, apiVersion="kube32.io/v1", spec={"sha256": DIGEST})


def set_label(server: Server, name: str, value: str) -> None:
    server.patch(f"{CONFIG_MAPS}/{name}", {"metadata": {"labels": {"key": value}}})


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def served_resources(server: Server) -> None:
    groups = ["apps", "batch", "coordination.k8s.io", "discovery.k8s.io", "events.k8s.io", "networking.k8s.io"]
    groups += ["authorization.k8s.io", "kube32.io", "policy", "rbac.authorization.k8s.io", "apiextensions.k8s.io"]
    for path in ("/api/v1", "/apis/metrics.k8s.io/v1beta1", *(f"/apis/{group}/v1" for group in groups)):
        server.note(path, sorted(resource["name"] for resource in server.get(path)["resources"] or []))
    server.note("Kubernetes version", server.get("/version")["gitVersion"])
    for path in ("/openapi/v2", "/api/v1/serviceaccounts", "/apis/apps/v1/statefulsets", "/apis/batch/v1/cronjobs"):
        server.note(f"GET {path}", server.get(path).code)
    server.note("OpenAPI schemas", len(server.get("/openapi/v3/api/v1")["components.schemas"] or {}))
    server.create(PODS, pod())
    for subresource in ("exec", "attach", "binding", "ephemeralcontainers"):
        server.note(f"POST pods/{subresource}", server.post(f"{PODS}/p/{subresource}", {}).code)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def refused_requests(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("c"))
    applied = server.patch(f"{CONFIG_MAPS}/c?fieldManager=test", config_map("c"), "application/apply-patch+yaml")
    server.note("server-side apply", applied.code)
    only_a_name = b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\x12\x05\x0a\x03\x0a\x01p"
    server.note("a ConfigMap in protobuf", server.send("POST", CONFIG_MAPS, only_a_name, content_type=PROTOBUF).code)
    only_a_name = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x05\x0a\x03\x0a\x01p"
    server.note("a pod in protobuf", server.send("POST", PODS, only_a_name, content_type=PROTOBUF).code)
    server.note("delete a collection", server.delete(CONFIG_MAPS).code)
    for kind, path in {"Endpoints": ENDPOINTS, "slices": SLICES}.items():
        server.note(f"watch {kind}", server.get(f"{path}?watch=true&timeoutSeconds=1").code)
    server.note("YAML", server.send("POST", CONFIG_MAPS, b"metadata: {name: a}", content_type="application/yaml").code)
    server.note("generateName", server.post(CONFIG_MAPS, config_map("", generateName="c-")).code)
    server.note("an Event without a name", server.post(EVENTS, event("", "Nameless")).code)


@scenario(Setup(reconcile_interval=NEVER, is_persistent=True), modes=STRICT_ONLY)
def limits(server: Server) -> None:
    for kibibytes in (60, 70, 2049):
        large = manifest("ConfigMap", f"c{kibibytes}", data={"key": "x" * kibibytes * 1024})
        server.note(f"an object of {kibibytes} KiB", server.post(CONFIG_MAPS, large).code)
    for size in (3800, 17000):
        server.note(f"{size} bytes of headers", server.send("GET", NODES, headers={"X-Filler": "x" * size}).code)
    for index in range(70):
        server.post(EVENTS, event(f"e{index}", f"Reason{index}"))
    server.note("Events that are kept, of 70", len(server.list_items(EVENTS)))
    with ExitStack() as stack:
        codes = [stack.enter_context(server.watch(NODES)).response.status for _ in range(17)]
    server.note("the 8th and the 17th open watch", [codes[7], codes[16]])


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def watch_history(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("c"))
    for changes in (16, 32, 33):
        version = read_version(server)
        for index in range(changes - 1):
            set_label(server, "c", f"{changes}-{index}")
        server.create(CONFIG_MAPS, config_map(f"last-{changes}"))
        with server.watch(f"{CONFIG_MAPS}?resourceVersion={version}") as watch:
            events = watch.read_until(f"last-{changes}")
        server.note(f"{changes} changes behind", [len(events), events[-1]])


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def watch_with_selector(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("c"))
    with server.watch(f"{CONFIG_MAPS}?labelSelector=key%3Dselected&resourceVersion={read_version(server)}") as watch:
        set_label(server, "c", "selected")
        set_label(server, "c", "other")
        server.create(CONFIG_MAPS, config_map("last", labels={"key": "selected"}))
        server.note("an object starts and stops to match", watch.read_until("last"))


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def unchecked_writes(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("c"))
    old = server.get(f"{CONFIG_MAPS}/c").body
    set_label(server, "c", "new")
    server.note("PUT with a stale version", server.put(f"{CONFIG_MAPS}/c", old).code)
    server.note("PATCH with a stale version", server.patch(f"{CONFIG_MAPS}/c", old | {"data": {"key": "2"}}).code)
    server.note("missing namespace", server.post(f"{NAMESPACES}/missing/configmaps", config_map("c")).code)
    server.note("missing ServiceAccount", server.post(PODS, pod("a", serviceAccountName="missing")).code)
    server.note("missing PriorityClass", server.post(PODS, pod("b", priorityClassName="missing")).code)


@scenario(modes=STRICT_ONLY)
def dependents(server: Server) -> None:
    server.create(NODES, node())
    server.create(CONFIG_MAPS, config_map("held", finalizers=["example.com/hold"]), config_map("owner"))
    uid = server.get(f"{CONFIG_MAPS}/owner")["metadata.uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
    server.create(CONFIG_MAPS, config_map("owned", ownerReferences=[owner]))
    server.create(NAMESPACES, manifest("Namespace", "brief"))
    server.create(f"{NAMESPACES}/brief/configmaps", config_map("c"))
    server.create(DEPLOYMENTS, workload("Deployment", "web", replicas=1))
    server.settle()
    for path in (f"{CONFIG_MAPS}/held", f"{CONFIG_MAPS}/owner", f"{NAMESPACES}/brief"):
        server.delete(path)
    server.delete(f"{DEPLOYMENTS}/web", {"propagationPolicy": "Orphan"})
    server.wait(10)  # A namespace's cleanup takes longer than a controller's pass.
    server.note("an object with a finalizer", server.get(f"{CONFIG_MAPS}/held").code)
    server.note("a deleted ConfigMap's dependent", server.get(f"{CONFIG_MAPS}/owned").code)
    server.note("a deleted namespace", server.get(f"{NAMESPACES}/brief").code)
    server.note("an object in that namespace", server.get(f"{NAMESPACES}/brief/configmaps/c").code)
    server.note("an orphaned pod is terminating", [is_terminating(each) for each in server.list_pods("web")])


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def responses(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    for path in (PODS, NODES, CONFIG_MAPS, DEPLOYMENTS, f"{PODS}/p"):
        server.note(f"Transfer-Encoding of {path}", server.get(path).headers["Transfer-Encoding"])
    server.note("managedFields", server.get(f"{PODS}/p")["metadata.managedFields"])
    server.create(SERVICES, service("web", {"app": "web"}, type="NodePort"))
    stored = server.get(f"{SERVICES}/web")
    server.note("cluster IP and node port", [stored["spec.clusterIP"], stored["spec.ports.0.nodePort"]])
    server.report("p", "ready")
    lines = [json.dumps({"m": f"{index:099}", "seq": index, "epoch": 1}) + "\n" for index in range(1, 301)]
    server.post(f"{PODS}/p/log", "".join(lines).encode())
    kept = [int(line) for line in server.get(f"{PODS}/p/log").data.split()]
    server.note("the first and last of 300 long log lines are kept", [1 in kept, 300 in kept])


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def scripted_statuses(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    server.report("p", "ready")
    status = server.get(f"{NODES}/a")["status"]
    server.note("fields of a node's status", sorted(status))
    server.note("fields of its condition", sorted(status["conditions"][0]))
    status = server.get(f"{PODS}/p")["status"]
    for condition in status["conditions"]:
        if "lastTransitionTime" in condition:
            condition["lastTransitionTime"] = "set"
    server.note("a pod's status", status)


@scenario(Setup(reconcile_interval=NEVER, is_persistent=True), modes=STRICT_ONLY)
def exemptions_from_limits(server: Server) -> None:
    annotations = {"filler": "x" * 70 * 1024}
    server.note("an Event of 70 KiB", server.post(EVENTS, event("e", "Large", annotations=annotations)).code)
    large_lease = lease("large") | {"metadata": {"name": "large", "annotations": annotations}}
    server.note("a Lease of 70 KiB", server.post(LEASES, large_lease).code)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def slow_watcher(server: Server) -> None:
    server.create(CONFIG_MAPS, manifest("ConfigMap", "c", data={"key": "x" * 60 * 1024}))
    with server.watch(CONFIG_MAPS) as watch:
        for index in range(120):  # enough to fill Linux's socket buffers, which hold about 4 MiB
            set_label(server, "c", str(index))
        server.create(CONFIG_MAPS, config_map("last"))
        server.note("the last event", watch.read_until("last")[-1])


@scenario(firmwares=WITH_KUBE32_GROUP, modes=STRICT_ONLY)
def device_dependents(server: Server) -> None:
    server.create(NODES, node())
    spec = {"driver": "chip-temp", "nodeName": "a", "activation": "Always"}
    server.create(DEVICES, manifest("Device", "probe", apiVersion="kube32.io/v1", spec=spec))
    server.wait_for(lambda: server.list_items(PODS))
    server.note("pods", [[get_name(each), get_node(each)] for each in server.list_items(PODS)])
    server.note("its Service", server.get(f"{SERVICES}/probe").code)
    server.delete(f"{DEVICES}/probe")
    server.wait(5)
    server.note("pods are terminating after its deletion", [is_terminating(each) for each in server.list_items(PODS)])
    server.note("its Service after its deletion", server.get(f"{SERVICES}/probe").code)


@scenario(firmwares=WITH_KUBE32_GROUP, modes=STRICT_ONLY)
def second_rollout(server: Server) -> None:
    add_updated_node(server)
    for name in ("v9", "w", "v10"):
        server.create(ROLLOUTS, rollout(name))
        server.wait(5)
        phases = {get_name(each): pick(each, "status.phase") for each in server.list_items(ROLLOUTS)}
        server.note(f"after creating {name}", dict(sorted(phases.items())))
