"""Ordinary requests, and those that docs/reference/differences-from-kube32.md describes."""

import json
from typing import Any

from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import JSON, JSON_PATCH, MERGE_PATCH, PROTOBUF, STRATEGIC_PATCH, pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DAEMON_SETS,
    DEPLOYMENTS,
    ENDPOINTS,
    EVENTS,
    JOBS,
    LEASES,
    NAMESPACES,
    NODES,
    PODS,
    SECRETS,
    SERVICES,
    PodState,
    config_map,
    container,
    event,
    get_name,
    is_terminating,
    lease,
    manifest,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.scenario import STRICT_ONLY, scenario
from tests.conformance.kube32.server import NEVER, WITHOUT_RETRIES, Server

SAMPLES = {
    NODES: node("x"),
    NAMESPACES: manifest("Namespace", "x"),
    PODS: pod("x"),
    CONFIG_MAPS: config_map("x"),
    SECRETS: manifest("Secret", "x", data={"key": "dg=="}),
    SERVICES: service("x", {"app": "x"}),
    DEPLOYMENTS: workload("Deployment", "x", replicas=0),
    DAEMON_SETS: workload("DaemonSet", "x"),
    JOBS: workload("Job", "x", {"restartPolicy": "Never"}, parallelism=0),
    LEASES: lease("x"),
}
LABEL = {"metadata": {"labels": {"key": "value"}}}


def list_names(server: Server, path: str) -> list[str]:
    return [get_name(item) for item in server.list_items(path)]


@scenario(WITHOUT_RETRIES)
def verbs(server: Server) -> None:
    for collection, body in SAMPLES.items():
        kind, path = body["kind"], f"{collection}/x"
        missing = [server.get(path), server.patch(path, LABEL), server.delete(path)]
        server.note(f"get, patch and delete a missing {kind}", [response.code for response in missing])
        creates = [server.post(f"{collection}?dryRun=All", body), *(server.post(collection, body) for _ in range(2))]
        server.note(f"create a {kind} as a dry run, and twice", [response.code for response in creates])
        server.note(f"patch a {kind}", server.patch(path, LABEL)["metadata.labels.key"])
        deleted = server.delete(path)
        server.note(f"delete a {kind}", [deleted.code, deleted["kind"]])


@scenario(WITHOUT_RETRIES)
def malformed_requests(server: Server) -> None:
    bodies = {
        "nothing": b"",
        "no name": b"{}",
        "no containers": b'{"metadata": {"name": "p"}, "spec": {}}',
        "text for containers": b'{"metadata": {"name": "p"}, "spec": {"containers": "text"}}',
        "truncated JSON": b'{"kind": "Pod", "metadata": {"na',
        "binary data": b"\0\xff\xfe",
    }
    responses = {f"a pod with {label}": server.post(PODS, body) for label, body in bodies.items()}
    server.create(NODES, node())
    responses |= {
        "an unknown resource": server.get(f"{NAMESPACES}/default/unknown"),
        "the scale of a missing Deployment": server.get(f"{DEPLOYMENTS}/missing/scale"),
        "PUT to a collection": server.put(NODES, {"kind": "NodeList"}),
        "POST to an object": server.post(f"{NODES}/a", node()),
        "POST to /version": server.post("/version", {}),
        "DELETE of discovery": server.delete("/apis"),
    }
    for label, response in responses.items():
        server.note(label, [response.code, response["reason"]])


@scenario(WITHOUT_RETRIES)
def validation(server: Server) -> None:
    invalid = {
        "a name in upper case": (CONFIG_MAPS, config_map("Bad_Name")),
        "a label with a space": (PODS, pod(metadata={"labels": {"key": "a b"}})),
        "a number as a variable": (PODS, pod(containers=[container(env=[{"name": "N", "value": 1}])])),
        "negative replicas": (DEPLOYMENTS, workload("Deployment", "web", replicas=-1)),
        "another selector": (DEPLOYMENTS, workload("Deployment", "web", selector={"matchLabels": {"app": "other"}})),
        "a Secret that is not in base64": (SECRETS, manifest("Secret", "s", data={"key": "not base64!"})),
    }
    for label, (path, body) in invalid.items():
        server.note(label, server.post(f"{path}?dryRun=All", body).code)


@scenario(WITHOUT_RETRIES)
def small_http_clients(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    for content_type in (JSON, "application/x-www-form-urlencoded", "text/plain", None):
        responses = [
            server.send("POST", f"{NODES}?dryRun=All", node("b"), content_type=content_type),
            server.patch(f"{NODES}/a", {"status": {"allocatable": {"memory": "3Mi"}}}, content_type),
            server.patch(f"{PODS}/p/status", {"status": {"phase": "Running"}}, content_type),
        ]
        server.note(f"register and report as {content_type}", [response.code for response in responses])
    server.note("PUT of a new Lease", server.renew_lease("a", NEVER).code)
    server.note("a chunked body", server.post(CONFIG_MAPS, iter([json.dumps(config_map("c")).encode()])).code)
    server.note("the connection is closed", server.get(NODES).headers["Connection"] == "close")
    server.note("YAML is requested", server.get(NODES, accept="application/yaml").headers.get_content_type())
    server.note("an escape in a path", server.get(f"{NODES}/%61").code)
    server.create(CONFIG_MAPS, manifest("ConfigMap", "emoji", data={"key": "\N{THERMOMETER}"}))
    server.note("an escaped emoji survives", "\N{THERMOMETER}".encode() in server.get(f"{CONFIG_MAPS}/emoji").data)


@scenario(WITHOUT_RETRIES)
def lists(server: Server) -> None:
    server.create(PODS, *(pod(name) for name in ("web-b", "db", "web-a", "cache")))
    server.note("order of a list", list_names(server, PODS))
    page = server.get(f"{PODS}?limit=2")
    server.note("first page", [get_name(item) for item in page["items"]])
    server.remove_pod("web-a")
    server.note(
        "next page, after a deletion", list_names(server, f"{PODS}?limit=2&continue={page['metadata.continue']}")
    )
    server.note("kind of an item", server.get(PODS)["items.0.kind"])
    server.clear()
    server.create(NODES, node())
    server.create(PODS, *(pod(name, metadata={"labels": {"app": name, "n": n}}) for name, n in ("a1", "b5")))
    server.create(PODS, pod("c", nodeSelector={"missing": "label"}))
    server.report("a", "ready")
    for selector in ("app=a", "app!=a", "app", "!app", "app+in+(a,b)", "app+notin+(a)", "app=a,n=5", "n>2"):
        server.note(f"labels {selector}", list_names(server, f"{PODS}?labelSelector={selector}"))
    for selector in ("metadata.name=a", "spec.nodeName=a", "spec.nodeName=", "status.phase!=Running"):
        server.note(f"fields {selector}", list_names(server, f"{PODS}?fieldSelector={selector}"))
    for selector in ("spec.unschedulable=false", "spec.unschedulable!=true"):
        server.note(f"fields {selector}", list_names(server, f"{NODES}?fieldSelector={selector}"))


@scenario(WITHOUT_RETRIES)
def watches(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod("old"))
    for label, query in {"no version": "", "version 0": "?resourceVersion=0"}.items():
        with server.watch(PODS + query) as watch:
            server.note(label, watch.read_until("old"))
    version = server.get(PODS)["metadata.resourceVersion"]
    with server.watch(f"/api/v1/pods?fieldSelector=spec.nodeName%3Da&resourceVersion={version}") as watch:
        server.create(PODS, pod("p"))
        server.report("p", "ready")
        server.delete(f"{PODS}/p")
        server.remove_pod("p")
        server.note("a pod's life, as its kubelet sees it", watch.read_until("DELETED p"))


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def watch_after_deletion(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("old"), config_map("busy"))
    for index in range(40):  # more than the changes that kube32 keeps
        server.patch(f"{CONFIG_MAPS}/busy", {"data": {"key": str(index)}})
    with server.watch(f"{CONFIG_MAPS}?resourceVersion={server.get(CONFIG_MAPS)['metadata.resourceVersion']}") as watch:
        server.delete(f"{CONFIG_MAPS}/old")
        deletion = json.loads(watch.response.readline())
    server.create(CONFIG_MAPS, config_map("last"))
    with server.watch(f"{CONFIG_MAPS}?resourceVersion={pick(deletion, 'object.metadata.resourceVersion')}") as watch:
        server.note(f"resume from {deletion['type']}", watch.read_until("last"))


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def protobuf_template(server: Server) -> None:
    main = container({"memory": "16Ki"}, env=[{"name": "A", "value": "1"}], ports=[{"containerPort": 7000}])
    body = workload("Deployment", "web", {"containers": [main], "nodeSelector": {"zone": "x"}}, replicas=0)
    body["metadata"]["ownerReferences"] = [{"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "1"}]
    data = protobuf.encode("apps/v1", "Deployment", body)
    server.note("code", server.send("POST", DEPLOYMENTS, data, content_type=PROTOBUF).code)
    stored = server.get(f"{DEPLOYMENTS}/web")
    server.note("keeps ownerReferences", bool(stored["metadata.ownerReferences"]))
    for field in ("nodeSelector", *(f"containers.0.{name}" for name in ("image", "ports", "env", "resources"))):
        server.note(f"keeps {field}", bool(stored[f"spec.template.spec.{field}"]))


@scenario(WITHOUT_RETRIES)
def versions(server: Server) -> None:
    path = f"{CONFIG_MAPS}/c"
    server.note(
        "a create returns a version", bool(server.post(CONFIG_MAPS, config_map("c"))["metadata.resourceVersion"])
    )
    returned = server.patch(path, LABEL)["metadata.resourceVersion"]
    stored = server.get(path)["metadata.resourceVersion"]
    server.note("a patch returns the new version", returned == stored)
    server.patch(path, LABEL)
    server.note("a patch without a change advances the version", server.get(path)["metadata.resourceVersion"] != stored)


@scenario()
def stored_fields(server: Server) -> None:
    server.create(PODS, pod())
    server.note("nodeName of an unschedulable pod", server.get(f"{PODS}/p")["spec.nodeName"])
    fields = {
        PODS: ["spec.restartPolicy"],
        NAMESPACES: ["metadata.labels"],
        SERVICES: ["status"],
        DEPLOYMENTS: ["spec.strategy"],
        JOBS: ["spec.selector", "metadata.labels"],
    }
    for collection, paths in fields.items():
        server.create(collection, SAMPLES[collection])
        stored = server.get(f"{collection}/x")
        server.note(f"a {stored['kind']} has", {path: stored[path] is not None for path in paths})
    scale = server.get(f"{DEPLOYMENTS}/x/scale")
    paths = ["metadata.uid", "metadata.resourceVersion", "status.selector"]
    server.note("a Scale has", {path: scale[path] is not None for path in paths})
    server.note("Endpoints have a uid", bool(server.get(f"{ENDPOINTS}/x")["metadata.uid"]))
    server.create(PODS, pod("copy", metadata={"uid": "mine"}, nodeName="a") | {"status": {"phase": "Succeeded"}})
    copy = server.get(f"{PODS}/copy")
    server.note("a create keeps uid and status", [copy["metadata.uid"] == "mine", copy["status.phase"] == "Succeeded"])
    review = manifest("SelfSubjectRulesReview", "", apiVersion="authorization.k8s.io/v1", spec={"namespace": "default"})
    reviewed = server.post("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", review)
    server.note("a review's response has a spec", reviewed["spec"] is not None)


@scenario(WITHOUT_RETRIES)
def events(server: Server) -> None:
    server.create(EVENTS, event("mine", "Tested", labels={"key": "value"}))
    [stored] = server.list_items(EVENTS)
    server.note("keeps its name and labels", [get_name(stored) == "mine", bool(pick(stored, "metadata.labels"))])
    server.note("has an eventTime", bool(server.get("/apis/events.k8s.io/v1/events")["items.0.eventTime"]))
    server.create(EVENTS, event("second", "Tested"), event("third", "Tested"))
    server.note("Events after three equal ones", len(server.list_items(EVENTS)))
    subject = {"involvedObject": {"kind": "Pod", "name": "subject", "namespace": "kube-system"}}
    server.create(f"{NAMESPACES}/kube-system/events", event("lost", "Elsewhere", namespace=None) | subject)
    found = server.get("/api/v1/events?fieldSelector=reason%3DElsewhere")
    server.note("namespace, if only the path has one", found["items.0.metadata.namespace"])


def template_patch(**fields: Any) -> JsonObject:
    return {"spec": {"template": {"spec": {"containers": [{"name": "main", **fields}]}}}}


@scenario(WITHOUT_RETRIES)
def patches(server: Server) -> None:
    main = container({"memory": "16Ki"}, env=[{"name": "A", "value": "1"}], image="old")
    image = "/spec/template/spec/containers/0/image"
    cases = {
        "strategic, of the image": (STRATEGIC_PATCH, template_patch(image="new")),
        "strategic, of a new variable": (STRATEGIC_PATCH, template_patch(env=[{"name": "B", "value": "2"}])),
        "strategic, with a deletion": (STRATEGIC_PATCH, template_patch(env=[{"name": "A", "$patch": "delete"}])),
        "strategic, of a new container": (STRATEGIC_PATCH, template_patch(name="other", image="new")),
        "merge, of the image": (MERGE_PATCH, template_patch(image="new")),
        "plain JSON, of the image": (JSON, template_patch(image="new")),
        "JSON Patch of the image": (JSON_PATCH, [{"op": "replace", "path": image, "value": "new"}]),
        "JSON Patch of a default": (JSON_PATCH, [{"op": "remove", "path": "/spec/revisionHistoryLimit"}]),
    }
    for label, (content_type, body) in cases.items():
        server.create(DEPLOYMENTS, workload("Deployment", "web", {"containers": [main]}, replicas=0))
        code = server.patch(f"{DEPLOYMENTS}/web", body, content_type).code
        containers = [
            [
                each["image"],
                *(variable["name"] for variable in each.get("env", [])),
                pick(each, "resources.requests.memory"),
            ]
            for each in server.get(f"{DEPLOYMENTS}/web")["spec.template.spec.containers"]
        ]
        server.note(label, [code, *containers])
        server.delete(f"{DEPLOYMENTS}/web")
    server.create(NODES, node())
    new_address = {"status": {"addresses": [{"type": "Hostname", "address": "a"}]}}
    server.patch(f"{NODES}/a/status", new_address, STRATEGIC_PATCH)
    server.note("addresses after a strategic patch of another", len(server.get(f"{NODES}/a")["status.addresses"]))
    server.patch(f"{NODES}/a/status", {"spec": {"unschedulable": True}})
    server.note("a patch of the status cordons", bool(server.get(f"{NODES}/a")["spec.unschedulable"]))


@scenario()
def replacements(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    code = server.put(f"{PODS}/p", pod()).code
    server.note("PUT of a bound pod's manifest", code)
    server.note("PUT of a missing Service", server.put(f"{SERVICES}/web", service("web", {"app": "web"})).code)
    web, path = workload("Deployment", "web", replicas=1), f"{DEPLOYMENTS}/web"
    server.create(DEPLOYMENTS, web)
    server.settle()
    server.put(path, web | {"spec": json.loads(json.dumps(web["spec"], sort_keys=True))})
    server.settle()
    server.note("reordered keys replace the pods", any(map(is_terminating, server.list_pods("web"))))
    server.put(f"{path}/status", workload("Deployment", "web", replicas=2))
    server.note("replicas after a PUT of the status with 2", server.get(path)["spec.replicas"])
    scale = manifest("Scale", "web", apiVersion="autoscaling/v1", spec={})
    server.note("PUT of a Scale without replicas", server.put(f"{path}/scale", scale).code)
    system = "/apis/apps/v1/namespaces/kube-system/deployments"
    bare = workload("Deployment", "twin", replicas=1) | {"metadata": {"name": "twin"}}
    server.create(system, bare)
    server.settle()
    server.put(f"{system}/twin", bare)
    server.settle()
    server.note("pods in default after a PUT without the namespace", len(server.list_pods("twin")))


@scenario(WITHOUT_RETRIES)
def deletions(server: Server) -> None:
    server.create(NODES, node())
    cases: dict[str, tuple[PodState, str, JsonObject | None]] = {
        "a running pod": ("ready", "", None),
        "a finished pod": ("succeeded", "", None),
        "a grace period of 5": ("ready", "?gracePeriodSeconds=5", None),
        "forced in the query": ("ready", "?gracePeriodSeconds=0", None),
        "forced in the body": ("ready", "", {"gracePeriodSeconds": 0}),
        "forced in the query, but not in the body": ("ready", "?gracePeriodSeconds=0", {"gracePeriodSeconds": 5}),
        "a dry run": ("ready", "?dryRun=All", None),
        "another uid as a precondition": ("ready", "", {"preconditions": {"uid": "other"}}),
    }
    for label, (state, query, options) in cases.items():
        server.create(PODS, pod(terminationGracePeriodSeconds=10))
        server.report("p", state)
        code = server.delete(f"{PODS}/p{query}", options).code
        after = server.get(f"{PODS}/p")
        server.note(label, [code, "gone" if after.code == 404 else after["metadata.deletionGracePeriodSeconds"]])
        server.remove_pod("p")
    server.delete(f"{NODES}/a/status")
    server.note("a Node after a DELETE of its status", server.get(f"{NODES}/a").code)
    server.note("the namespace default", server.delete(f"{NAMESPACES}/default").code)


@scenario(WITHOUT_RETRIES)
def logs_and_metrics(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    server.report("p", "ready")
    lines = [json.dumps({"m": f"line {index}", "seq": index, "epoch": 1, "r": 0}) + "\n" for index in (1, 2)]
    server.note("upload a log", server.post(f"{PODS}/p/log", "".join(lines).encode()).code)
    for query in ("", "tailLines=1", "tailLines=0", "limitBytes=4", "previous=true", "sinceTime=2100-01-01T00:00:00Z"):
        response = server.get(f"{PODS}/p/log?{query}")
        server.note(f"log?{query}", response.data.decode() if response.code == 200 else response.code)
    metrics = "/apis/metrics.k8s.io/v1beta1"
    usage = {"cpu_nanocores": 10**8, "memory_bytes": 65536}
    pods = [{"namespace": "default", "name": "p", "containers": [{"name": "main", **usage}]}]
    sample = {"node": "a", "window_ms": 5000, "usage": usage, "pods": pods}
    server.note("upload metrics", server.post(f"{metrics}/nodes/a", sample).code)
    server.note("a node's usage", server.get(f"{metrics}/nodes/a")["usage"])
    server.note("a pod's usage", server.get(f"{metrics}/namespaces/default/pods/p")["containers.0.usage"])
    server.note("node metrics that match no label", len(server.list_items(f"{metrics}/nodes?labelSelector=missing")))
