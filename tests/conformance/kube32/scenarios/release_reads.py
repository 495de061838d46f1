"""What a program reads from release 0.2.0: each kind's status, also at zero, and the answers to writes."""

import json
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import JSON_PATCH, pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    config_map,
    get_name,
    get_node,
    manifest,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.release_objects import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    LIMIT_RANGES,
    QUOTAS,
    REPLICA_SETS,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
    autoscaler,
    budget,
    claim,
    cron_job,
    job,
    limit_range,
    quota,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.claims import board
from tests.conformance.kube32.server import Server

INGRESSES = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
METRICS = "/apis/metrics.k8s.io/v1beta1"
NEW_EVENTS = "/apis/events.k8s.io/v1/namespaces/default/events"
AUTOSCALER_PERIOD = 15
_NOWHERE = {"nodeSelector": {"no": "node"}}
_BACKEND = {"service": {"name": "idle", "port": {"number": 7000}}}

IDLE_OBJECTS: dict[str, tuple[str, JsonObject]] = {
    "Deployment": (DEPLOYMENTS, workload("Deployment", "idle", replicas=0)),
    "ReplicaSet": (REPLICA_SETS, workload("ReplicaSet", "bare", replicas=0)),
    "StatefulSet": (STATEFUL_SETS, stateful_set("db", replicas=0)),
    "DaemonSet": (DAEMON_SETS, workload("DaemonSet", "agent", _NOWHERE)),
    "Job": (JOBS, job("task", _NOWHERE)),
    "suspended Job": (JOBS, job("later", suspend=True)),
    "indexed Job": (JOBS, job("indexed", _NOWHERE, completionMode="Indexed", completions=1, backoffLimitPerIndex=1)),
    "CronJob": (CRON_JOBS, cron_job("tick")),
    "autoscaler": (AUTOSCALERS, autoscaler("idle")),
    "budget": (BUDGETS, budget("idle", minAvailable=0)),
    "quota": (QUOTAS, quota("few", {"secrets": "2"})),
    "LimitRange": (LIMIT_RANGES, limit_range("small", max={"memory": "1Mi"})),
    "claim": (CLAIMS, claim("data")),
    "Service": (SERVICES, service("idle", {"app": "idle"})),
    "Ingress": (
        INGRESSES,
        manifest("Ingress", "idle", apiVersion="networking.k8s.io/v1", spec={"defaultBackend": _BACKEND}),
    ),
    "ServiceAccount": (SERVICE_ACCOUNTS, manifest("ServiceAccount", "robot")),
    "ConfigMap": (CONFIG_MAPS, config_map("settings")),
    "Namespace": (NAMESPACES, manifest("Namespace", "spare")),
}


def describe_status(obj: JsonObject) -> JsonObject | None:
    """Return a status without what varies: a time or a revision's name is `set`, and a condition is only its type."""

    def describe(key: str, value: Any) -> Any:
        if key == "conditions":
            return sorted(condition["type"] for condition in value)
        return "set" if key.endswith(("Time", "Revision")) else value

    status = obj.get("status")
    return None if status is None else {key: describe(key, value) for key, value in sorted(status.items())}


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def life_of_each_kind(server: Server) -> None:
    for label, (collection, body) in IDLE_OBJECTS.items():
        server.note(f"{label}: new status", describe_status(server.post(collection, body).body))
    server.wait(AUTOSCALER_PERIOD + 2)
    paths = {label: f"{collection}/{get_name(body)}" for label, (collection, body) in IDLE_OBJECTS.items()}
    for label, path in paths.items():
        found = server.get(path)
        server.note(f"{label}: idle status", describe_status(found.body))
        server.note(f"{label}: generation", found["metadata.generation"])
    for label, path in paths.items():
        server.note(f"{label}: answer to its deletion", server.delete(path)["kind"])


@scenario(firmwares=SINCE_0_2)
def zeros_and_progress(server: Server) -> None:
    labels = ("Deployment", "ReplicaSet", "StatefulSet", "suspended Job", "autoscaler")
    for label in labels:
        server.create(*IDLE_OBJECTS[label])
    server.wait(AUTOSCALER_PERIOD + 2)
    paths = {label: f"{IDLE_OBJECTS[label][0]}/{get_name(IDLE_OBJECTS[label][1])}" for label in labels}
    for label in ("Deployment", "ReplicaSet", "StatefulSet"):
        scale = f"{paths[label]}/scale"
        server.note(f"{label}: readyReplicas", server.get(paths[label])["status.readyReplicas"])
        server.note(f"{label}: spec of its Scale", server.get(scale)["spec"])
        steps = [{"op": op, "path": "/spec/replicas", "value": 0} for op in ("test", "replace")]
        patched = server.patch(scale, steps, JSON_PATCH)
        server.note(f"{label}: a JSON Patch that tests for 0", [patched.code, patched["spec"]])
    server.note("suspended Job: active", server.get(paths["suspended Job"])["status.active"])

    server.patch(paths["autoscaler"], {"spec": {"maxReplicas": 5}})
    server.wait(AUTOSCALER_PERIOD + 2)
    found = server.get(paths["autoscaler"])
    fields = ("metadata.generation", "status.observedGeneration", "status.currentReplicas")
    server.note("a changed autoscaler", {field: found[field] for field in fields})


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def node_without_spec(server: Server) -> None:
    bare = node()
    del bare["spec"]
    server.note("spec of a new Node", server.post(NODES, bare)["spec"])
    cordon = [{"op": "add", "path": "/spec/unschedulable", "value": True}]
    server.note("a JSON Patch below the spec", server.patch(f"{NODES}/a", cordon, JSON_PATCH).code)
    server.note("spec after a cordon", server.patch(f"{NODES}/a", {"spec": {"unschedulable": True}})["spec"])
    server.note("spec after an uncordon", server.patch(f"{NODES}/a", {"spec": {"unschedulable": None}})["spec"])
    server.patch(f"{NODES}/a", {"metadata": {"labels": {"room": "cellar"}}})
    server.note("spec after a later change", server.list_items(NODES)[0].get("spec"))


@scenario(firmwares=SINCE_0_2)
def node_without_modules(server: Server) -> None:
    server.create(NODES, node(status={"images": []}))
    server.patch(f"{NODES}/a/status", {"status": {"allocatable": {"memory": "2Mi"}}})
    server.note("images", server.get(f"{NODES}/a")["status.images"])
    server.create(PODS, pod("p"))
    server.note("node of an embedded module's pod", get_node(server.get_pod("p")))
    server.note("log of that pod", server.get(f"{PODS}/p/log").code)
    server.patch(f"{NODES}/a/status", {"status": {"images": None}})
    server.create(PODS, pod("q"))
    server.note("the same, without the list", get_node(server.get_pod("q")))


@scenario(firmwares=SINCE_0_2)
def late_kubelet(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod("p", metadata={"finalizers": ["example.com/hold"]}))
    server.report("p", "ready")
    uids = {"its own UID": server.get_pod("p")["metadata"]["uid"], "another UID": "other"}
    for seq, (label, uid) in enumerate(uids.items(), 1):
        line = json.dumps({"epoch": 1, "seq": seq, "m": label, "uid": uid}).encode()
        server.note(f"a log with {label}", server.post(f"{PODS}/p/log", line).code)
    server.note("the log", server.get(f"{PODS}/p/log").data.decode())
    usage = {"memory_bytes": 1024}
    sample = {
        "name": "p",
        "namespace": "default",
        "uid": uids["its own UID"],
        "containers": [{"name": "main", **usage}],
    }
    server.post(f"{METRICS}/nodes/a", {"node": "a", "usage": usage, "pods": [sample]})
    measured = server.get(f"{METRICS}/namespaces/default/pods/p")
    server.note("its metrics have its UID", measured["metadata.uid"] == uids["its own UID"])
    server.delete(f"{PODS}/p")
    server.note("a report that a deleted pod has ended", server.report("p", "succeeded").code)
    server.note("a report after that", server.report("p", "succeeded").code)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def deleted_pods_and_claims(server: Server) -> None:
    server.create(NODES, board("a", "flash"))
    server.create(CLAIMS, claim("data"))
    user = pod("user", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    user["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    held = pod("held", metadata={"finalizers": ["example.com/hold"]})
    server.create(PODS, user, held, pod("unbound", **_NOWHERE), pod("finished"), pod("running"))
    server.create(JOBS, job("task"))
    server.settle()
    server.report("finished", "succeeded")
    paths = {
        "a claim in use": f"{CLAIMS}/data",
        "an unbound pod": f"{PODS}/unbound",
        "a finished pod": f"{PODS}/finished",
        "a running pod": f"{PODS}/running",
        "that pod, by force": f"{PODS}/running?gracePeriodSeconds=0",
        "a held pod, by force": f"{PODS}/held?gracePeriodSeconds=0",
        "a Job's pod, by force": f"{PODS}/{get_name(server.list_pods('task')[0])}?gracePeriodSeconds=0",
        "a Node": f"{NODES}/a",
    }
    for label, path in paths.items():
        server.note(f"answer for {label}", server.delete(path)["kind"])


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def list_at_a_version(server: Server) -> None:
    version = server.get(CONFIG_MAPS)["metadata.resourceVersion"]
    path = f"{CONFIG_MAPS}?resourceVersionMatch=Exact&resourceVersion={version}"
    server.create(CONFIG_MAPS, config_map("first"))
    server.note("items after one change", len(server.list_items(path)))
    server.create(CONFIG_MAPS, *(config_map(f"more-{number}") for number in range(33)))
    server.note("code after 34 changes", server.get(path).code)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def new_events(server: Server) -> None:
    server.create(PODS, pod("p"))
    server.settle()
    [found] = server.list_items(f"{NEW_EVENTS}?fieldSelector=reason%3DFailedScheduling")
    server.note("a controller's Event has an eventTime", pick(found, "eventTime") is not None)
    path = f"{NEW_EVENTS}/{get_name(found)}"
    server.note("a patch of its labels", server.patch(path, {"metadata": {"labels": {"seen": "yes"}}}).code)
    latest = server.get(path).body
    del latest["metadata"]["resourceVersion"]  # The scheduler may repeat the Event in the meantime.
    server.note("a PUT of it", server.put(path, latest).code)
