"""The API of release 0.2: how to recognize it, its new kinds, and the oddities that it has lost or kept."""

import json

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import JSON, Response, pick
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
    config_map,
    container,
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
from tests.conformance.kube32.release_objects import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    LIMIT_RANGES,
    QUOTAS,
    REPLICA_SETS,
    REVISIONS,
    ROLE_BINDINGS,
    ROLES,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
    autoscaler,
    budget,
    claim,
    cron_job,
    job,
    limit_range,
    quota,
    role_binding,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.strict_mode import ROLLOUTS, add_updated_node, rollout
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server, Setup

APPLY = "application/apply-patch+yaml"
PSRAM = "esp32.io/psram"
HOLD = ["example.com/hold"]
# We leave out the credentials of workers, and kube32 serves the proxy without listing it.
UNCOMPARED_RESOURCES = {"workercredentials", "nodes/proxy"}
SAMPLES = {
    PODS: pod("x"),
    DEPLOYMENTS: workload("Deployment", "x", replicas=0),
    DAEMON_SETS: workload("DaemonSet", "x"),
    JOBS: job("x", parallelism=0),
    REPLICA_SETS: workload("ReplicaSet", "x", replicas=0),
    STATEFUL_SETS: stateful_set("x", replicas=0),
    CRON_JOBS: cron_job("x", suspend=True),
    AUTOSCALERS: autoscaler("x"),
    BUDGETS: budget("x", minAvailable=1),
    QUOTAS: quota("x", {"pods": "10"}),
    LIMIT_RANGES: limit_range("x", max={"memory": "1Mi"}),
    CLAIMS: claim("x"),
    SERVICE_ACCOUNTS: manifest("ServiceAccount", "x"),
    ROLES: manifest("Role", "x", apiVersion="rbac.authorization.k8s.io/v1"),
    ROLE_BINDINGS: role_binding("x"),
}


def apply(server: Server, path: str, body: JsonObject, manager: str = "a", query: str = "") -> Response:
    return server.patch(f"{path}/{get_name(body)}?fieldManager={manager}{query}", body, APPLY)


def list_managers(response: Response) -> list[str]:
    return sorted(f"{entry['manager']} {entry['operation']}" for entry in response["metadata.managedFields"] or ())


@scenario(Setup(has_kubelets=True), firmwares=SINCE_0_2, modes=STRICT_ONLY)
def versions(server: Server) -> None:
    version = server.get("/version")
    server.note("gitVersion", version["gitVersion"])
    server.note("kube32Version", version["kube32Version"].partition("-")[0])
    board = server.wait_for(lambda: [each for each in server.list_items(NODES) if pick(each, "status.nodeInfo")])[0]
    server.note("kubeletVersion", pick(board, "status.nodeInfo.kubeletVersion"))
    server.note("annotation", board["metadata"]["annotations"]["kube32.io/firmware-version"].partition("-")[0])
    server.note("osImage names the release", "0.2.0" in pick(board, "status.nodeInfo.osImage"))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def discovery(server: Server) -> None:
    groups = [version["groupVersion"] for group in server.get("/apis")["groups"] for version in group["versions"]]
    for group in sorted({"v1", *groups} - {"sim.kube32.io/v1alpha1"}):
        resources = server.get("/api/v1" if group == "v1" else f"/apis/{group}")["resources"]
        server.note(group, sorted({resource["name"] for resource in resources} - UNCOMPARED_RESOURCES))
    for path in (
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
        "/api/v1/persistentvolumes",
        "/apis/storage.k8s.io/v1/storageclasses",
        "/apis/scheduling.k8s.io/v1/priorityclasses",
        "/apis/autoscaling/v1/horizontalpodautoscalers",
        "/openapi/v2",
    ):
        server.note(path, server.get(path).code)
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    server.note("SelfSubjectReview", server.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", review).code)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def kinds(server: Server) -> None:
    for path, sample in SAMPLES.items():
        codes = {
            "create": server.post(path, sample).code,
            "patch": server.patch(f"{path}/x", {"metadata": {"labels": {"key": "value"}}}).code,
            "apply": apply(server, path, sample).code,
            "read status": server.get(f"{path}/x/status").code,
            "write status": server.patch(f"{path}/x/status", {"status": {}}).code,
            "read scale": server.get(f"{path}/x/scale").code,
            "delete all": server.delete(path).code,
            "delete": server.delete(f"{path}/x?gracePeriodSeconds=0").code,
        }
        if path == LIMIT_RANGES:  # kube32 takes a subresource for a part of the name, and answers 422.
            codes = {step: code for step, code in codes.items() if not step.endswith(("status", "scale"))}
        server.note(sample["kind"], codes)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def objects_of_controllers(server: Server) -> None:
    server.create(DEPLOYMENTS, workload("Deployment", "web", replicas=1))
    server.create(STATEFUL_SETS, stateful_set("db", replicas=0))
    for kind, path in (("ReplicaSet", REPLICA_SETS), ("ControllerRevision", REVISIONS)):
        (owned,) = server.wait_for(lambda path=path: server.list_items(path))
        item = f"{path}/{get_name(owned)}"
        copy = owned | {"metadata": {"name": "copy", "ownerReferences": owned["metadata"]["ownerReferences"]}}
        codes = {
            "create": server.post(path, copy).code,
            "patch": server.patch(item, {"metadata": {"labels": {"key": "value"}}}).code,
            "scale": server.patch(f"{item}/scale", {"spec": {"replicas": 2}}).code,
            "delete": server.delete(item).code,
        }
        server.note(kind, codes)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def server_side_apply(server: Server) -> None:
    def settings(value: str) -> JsonObject:
        return config_map("c") | {"data": {"key": value}}

    server.note("managers of a created object", list_managers(server.post(CONFIG_MAPS, settings("created"))))
    first = apply(server, CONFIG_MAPS, settings("first"))
    server.note("first apply", [first.code, first["data"], list_managers(first)])
    server.note("another manager", apply(server, CONFIG_MAPS, settings("second"), "b").code)
    forced = apply(server, CONFIG_MAPS, settings("second"), "b", "&force=true")
    server.note("with force", [forced.code, forced["data"]])
    edited = server.patch(f"{CONFIG_MAPS}/c?fieldManager=editor", {"data": {"key": "edited"}})
    server.note("a later edit is tracked", "editor Update" in list_managers(edited))
    server.note("apply after that edit", apply(server, CONFIG_MAPS, settings("second"), "b").code)
    created = apply(server, CONFIG_MAPS, config_map("new"))
    server.note("apply creates", [created.code, list_managers(created)])
    server.note("apply removes a field", apply(server, CONFIG_MAPS, manifest("ConfigMap", "new"))["data"] or None)
    yaml = b"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: yaml\n"
    server.note("indented YAML", server.patch(f"{CONFIG_MAPS}/yaml?fieldManager=a", yaml, APPLY).code)
    for path, body in ((NODES, node()), (LEASES, lease("a")), (EVENTS, event("e", "Reason"))):
        server.note(body["kind"], apply(server, path, body).code)
    server.create(PODS, pod())
    server.note("a subresource", server.patch(f"{PODS}/p/status?fieldManager=a", pod(), APPLY).code)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def quotas_and_limit_ranges(server: Server) -> None:
    defaults = {"default": {"memory": "64Ki"}, "defaultRequest": {"memory": "32Ki"}, "max": {"memory": "128Ki"}}
    server.create(LIMIT_RANGES, limit_range("sizes", **defaults))
    server.create(QUOTAS, quota("counts", {"pods": "2", "count/secrets": "0"}))
    server.note("defaults", server.post(PODS, pod("first"))["spec.containers.0.resources"])
    server.note("above the maximum", server.post(PODS, pod("large", limits={"memory": "256Ki"})).code)
    server.note("second pod", server.post(PODS, pod("second")).code)
    server.note("third pod", server.post(PODS, pod("third")).code)
    server.remove_pod("first")
    server.note("third pod, right after a deletion", server.post(PODS, pod("third")).code)
    server.note("a counted kind", server.post(SECRETS, manifest("Secret", "s")).code)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def limit_ranges_of_psram(server: Server) -> None:
    memory = {"memory": "16Ki"}
    ranges = {
        "a pod's maximum": {"type": "Pod", "max": {PSRAM: "64Ki"}},
        "a pod's minimum": {"type": "Pod", "min": {PSRAM: "64Ki"}},
        "a container's maximum": {"type": "Container", "max": {PSRAM: "64Ki"}},
        "a maximum in the other spelling": {"type": "Container", "max": {"esp.io/psram": "64Ki"}},
    }
    pods = {
        "none": pod("p", memory),
        "a small request": pod("p", {PSRAM: "32Ki", **memory}),
        "a large request": pod("p", {PSRAM: "128Ki", **memory}),
        "a small limit": pod("p", limits={PSRAM: "32Ki"}),
        "a large request in the other spelling": pod("p", {"esp.io/psram": "128Ki", **memory}),
    }
    for label, limit in ranges.items():
        server.create(LIMIT_RANGES, manifest("LimitRange", "psram", spec={"limits": [limit]}))
        server.note(label, {name: server.post(f"{PODS}?dryRun=All", body).code for name, body in pods.items()})
        server.delete(f"{LIMIT_RANGES}/psram")


@scenario(firmwares=SINCE_0_2)
def quotas_of_hardware(server: Server) -> None:
    hard = {"requests.esp32.io/gpio": "3", "requests.esp32.io/i2c": "1", "requests.esp.io/psram": "64Ki"}
    server.create(QUOTAS, quota("hardware", {"requests.memory": "1Mi", **hard}))
    requests = {
        "named-pins": {"esp32.io/gpio-4": "1", "esp32.io/gpio-input-5": "1", "esp32.io/gpio-6": "0"},
        "two-more-pins": {"esp32.io/gpio": "2"},
        "one-more-pin": {"esp.io/gpio": "1"},
        "named-bus": {"esp32.io/i2c-bus-0": "1"},
        "another-bus": {"esp32.io/i2c-bus-1": "1"},
        "psram": {PSRAM: "48Ki"},
        "more-psram": {PSRAM: "48Ki"},
    }
    for name, amounts in requests.items():
        server.note(name, server.post(PODS, pod(name, {"memory": "16Ki", **amounts})).code)
    server.wait(15)  # kube32 refreshes a quota's status at intervals.
    server.note("used", server.get(f"{QUOTAS}/hardware")["status.used"])


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def stale_writes(server: Server) -> None:
    for path, body in ((CONFIG_MAPS, config_map("x")), (LEASES, lease("x")), (DEPLOYMENTS, SAMPLES[DEPLOYMENTS])):
        server.create(path, body)
        item = f"{path}/x/scale" if path == DEPLOYMENTS else f"{path}/x"
        stale = server.get(item).body
        server.patch(f"{path}/x", {"metadata": {"labels": {"key": "value"}}})
        unversioned = stale | {"metadata": {"name": "x"}}
        codes = [server.post(path, body).code, server.put(item, stale).code, server.put(item, unversioned).code]
        server.note(f"{stale['kind']}: second create, stale PUT, PUT without a version", codes)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def namespaces_and_finalizers(server: Server) -> None:
    maps = f"{NAMESPACES}/team/configmaps"
    server.note("create in a missing namespace", server.post(maps, config_map("c")).code)
    server.create(NAMESPACES, manifest("Namespace", "team"))
    server.create(maps, config_map("plain"), config_map("held", finalizers=HOLD))
    server.delete(f"{NAMESPACES}/team")
    server.note("create in a terminating namespace", server.post(maps, config_map("late")).code)
    server.wait_for(lambda: [is_terminating(each) for each in server.list_items(maps)] == [True])
    server.note("what is left", [get_name(each) for each in server.list_items(maps)])
    server.note("phase", server.get(f"{NAMESPACES}/team")["status.phase"])
    server.patch(f"{maps}/held", {"metadata": {"finalizers": None}})
    server.note("gone without the finalizer", server.wait_for(lambda: server.get(f"{NAMESPACES}/team").code == 404))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def lost_oddities(server: Server) -> None:
    server.create(CONFIG_MAPS, config_map("c"))
    since = server.get(CONFIG_MAPS)["metadata.resourceVersion"]
    with server.watch(f"{CONFIG_MAPS}?labelSelector=app%3Dweb&resourceVersion={since}") as watch:
        for app in ("web", "db"):
            server.patch(f"{CONFIG_MAPS}/c", {"metadata": {"labels": {"app": app}}})
        server.create(CONFIG_MAPS, config_map("last", labels={"app": "web"}))
        server.note("watch with a selector", watch.read_until("last"))
    bare = server.put(f"{CONFIG_MAPS}/c", {"metadata": {"name": "c"}})
    server.note("kind and namespace after a bare PUT", [bare["kind"], bare["metadata.namespace"]])

    server.create(NODES, node(unschedulable=True))
    server.put(f"{NODES}/a/status", manifest("Node", "a", metadata={"labels": {"new": "x"}}, status=node()["status"]))
    stored = server.get(f"{NODES}/a")
    server.note("a Node after a PUT of its status", [sorted(stored["metadata.labels"]), stored["spec.unschedulable"]])
    server.note("default strategy", server.post(DAEMON_SETS, workload("DaemonSet", "d"))["spec.updateStrategy.type"])

    server.create(NODES, node("b"))
    server.note("node for an unquoted pin", get_node(server.post(PODS, pod("pin", {"esp32.io/gpio": 1})).body))
    server.create(PODS, pod(metadata={"annotations": {"kube32.io/migration": "Never"}}))  # kube32 calls no kubelet.
    eviction = manifest("Eviction", "p", apiVersion="policy/v1", deleteOptions={"dryRun": ["All"]})
    server.note("dry run of an eviction", server.post(f"{PODS}/p/eviction", eviction).code)
    server.note("it evicts", is_terminating(server.get_pod("p")))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def kept_oddities(server: Server) -> None:
    server.note("ServiceAccounts", server.list_items(SERVICE_ACCOUNTS))
    server.note("a pod's account", server.post(PODS, pod())["spec.serviceAccountName"])
    unknown = pod("unknown", serviceAccountName="none", priorityClassName="none")
    server.note("a missing account and class", server.post(PODS, unknown).code)
    server.note("generateName", server.post(CONFIG_MAPS, config_map("", generateName="c-")).code)
    yaml = server.send("POST", CONFIG_MAPS, b"metadata:\n  name: c\n", content_type="application/yaml")
    server.note("YAML", yaml.code)
    server.note("watch of Endpoints", server.get(f"{ENDPOINTS}?watch=true&timeoutSeconds=1", accept=JSON).code)
    server.note("cluster IP", server.post(SERVICES, service("web", {"app": "web"}))["spec.clusterIP"])


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def cascading_deletion(server: Server) -> None:
    server.create(NODES, node())
    owners = {
        DEPLOYMENTS: workload("Deployment", "deployment", replicas=1),
        STATEFUL_SETS: stateful_set("statefulset", replicas=1),
        DAEMON_SETS: workload("DaemonSet", "daemonset"),
        JOBS: job("job"),
        REPLICA_SETS: workload("ReplicaSet", "replicaset", replicas=1),
    }
    for path, owner in owners.items():
        server.create(path, owner)
    server.wait_for(lambda: len(server.list_items(PODS)) == len(owners))
    uid = server.get(f"{DEPLOYMENTS}/deployment")["metadata.uid"]
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "deployment", "uid": uid}
    server.create(CONFIG_MAPS, config_map("owned", ownerReferences=[reference]))
    for path, owner in owners.items():
        server.delete(f"{path}/{get_name(owner)}", {"propagationPolicy": "Orphan"})
    server.settle()
    running = [each for each in server.list_items(PODS) if not is_terminating(each)]
    server.note("orphaned pods", [each["metadata"]["labels"]["app"] for each in running])
    for each in server.list_items(PODS):
        server.remove_pod(get_name(each))
    server.wait_for(lambda: not server.list_items(REPLICA_SETS) + server.list_items(REVISIONS))
    server.note("ReplicaSets and revisions", server.list_items(REPLICA_SETS) + server.list_items(REVISIONS))
    server.note("an owned ConfigMap", server.get(f"{CONFIG_MAPS}/owned").code)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def kubectl_rollout(server: Server) -> None:
    kubectl = server.build_kubectl()
    server.create(NODES, node())

    def finish_rollout() -> None:
        for _ in range(3):
            server.settle()
            for each in server.list_pods("web"):
                if is_terminating(each):
                    server.remove_pod(get_name(each))
                else:
                    server.report(get_name(each), "ready")

    def get_image() -> str:
        return server.get(f"{DEPLOYMENTS}/web")["spec.template.spec.containers.0.image"]

    for image, options in (("wasm://sd/first", ()), ("wasm://sd/second", ("--server-side",))):
        web = workload("Deployment", "web", {"containers": [container({"memory": "16Ki"}, image=image)]}, replicas=1)
        server.note(f"apply {image}", kubectl("apply", *options, "-f", "-", stdin=json.dumps(web)))
        finish_rollout()
    server.note("status", kubectl.run_without_warnings("rollout", "status", "deployment/web", "--watch=false"))
    server.note("history", kubectl.run_without_warnings("rollout", "history", "deployment/web").split())
    server.note("undo", kubectl("rollout", "undo", "deployment/web"))
    server.note("image after undo", get_image())
    server.note("scale", kubectl.run_without_warnings("scale", "deployment/web", "--replicas=2"))
    server.note("replicas", server.get(f"{DEPLOYMENTS}/web")["spec.replicas"])


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def kubectl_with_protobuf(server: Server) -> None:
    kubectl = server.build_kubectl()
    for command in (
        "create job j --image=wasm://embedded/echo",
        "create cronjob c --image=wasm://embedded/echo --schedule=@daily",
        "create quota q --hard=pods=5",
        "create poddisruptionbudget b --selector=app=web --min-available=1",
        "create serviceaccount s",
        "create rolebinding r --role=r --serviceaccount=default:s",
    ):
        server.note(command, kubectl(*command.split()))


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY)
def concurrent_rollouts(server: Server) -> None:
    add_updated_node(server, "Verifying")
    server.create(ROLLOUTS, rollout("first"))
    server.wait(3)
    server.note("while another has not finished", server.post(ROLLOUTS, rollout("second")).code)
    server.delete(f"{ROLLOUTS}/first")
    server.note("after its deletion", server.post(ROLLOUTS, rollout("second")).code)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def tokens_and_held_deletions(server: Server) -> None:
    server.create(SERVICE_ACCOUNTS, manifest("ServiceAccount", "robot"))
    request = manifest("TokenRequest", "robot", apiVersion="authentication.k8s.io/v1", spec={})
    server.note("a token over plain HTTP", server.post(f"{SERVICE_ACCOUNTS}/robot/token", request).code)
    server.create(CONFIG_MAPS, config_map("held", finalizers=HOLD))
    server.note("a deletion that a finalizer holds", server.delete(f"{CONFIG_MAPS}/held").code)
    server.note("the object is terminating", is_terminating(server.get(f"{CONFIG_MAPS}/held").body))
