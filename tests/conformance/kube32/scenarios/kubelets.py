"""Each server's own kubelets. kube32's really run the modules."""

from functools import partial
from typing import Any

import kubernetes

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    JOBS,
    LEASES,
    NODES,
    PODS,
    SECRETS,
    SERVICES,
    container,
    get_condition,
    get_name,
    inline_pod,
    list_conditions,
    manifest,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.placement import describe_placement
from tests.conformance.kube32.scenario import BEFORE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.server import Server, Setup
from tests.conformance.kube32.wasm import build_module

WITH_KUBELETS = Setup(has_kubelets=True, not_ready_timeout=None, eviction_timeout=None)
FIRST_NODE = "esp32-node-01"
ON_FIRST_NODE: dict[str, Any] = {"nodeSelector": {"kubernetes.io/hostname": FIRST_NODE}}
MEMORY = {"memory": "16Ki"}


def wait_for_nodes(server: Server) -> None:
    def list_readiness() -> list[str | None]:
        return [get_condition(node, "Ready").get("status") for node in server.list_items(NODES)]

    assert server.wait_for(lambda: list_readiness() == ["True", "True"])


def echo_pod(name: str, main: JsonObject | None = None, **spec: Any) -> JsonObject:
    return pod(name, **({"containers": [main or container(MEMORY)]} | ON_FIRST_NODE | spec))


def describe_outcome(pod: JsonObject) -> str:
    """Return a pod's phase, and the reason of its container's state or else of the pod, as in `Failed ErrImagePull`."""
    state = pick(pod, "status.containerStatuses.0.state") or {}
    reason = pick(state, "waiting.reason") or pick(state, "terminated.reason") or pick(pod, "status.reason")
    is_ready = get_condition(pod, "Ready").get("status") == "True"
    return " ".join(filter(None, [pick(pod, "status.phase"), reason, "ready" if is_ready else None]))


def run_pod(server: Server, body: JsonObject, *, warning: str | None = None) -> JsonObject:
    """Create a pod, and return it once the kubelet has started or refused it, and it has had time to exit."""
    name = get_name(body)
    response = server.post(PODS, body)
    if warning is not None:
        server.expect_warning(response, warning)
    server.wait_for(lambda: describe_outcome(server.get_pod(name)) not in ("Pending", "Pending ContainerCreating"))
    server.wait(3)
    started: JsonObject = server.get_pod(name)
    return started


def note_outcome(server: Server, body: JsonObject, *, warning: str | None = None) -> None:
    """Run a pod, note its outcome, and delete it to make room for the next."""
    if server.post(f"{PODS}?dryRun=All", body).verdict == 422:
        server.note(get_name(body), 422)
        return
    path = f"{PODS}/{get_name(body)}"
    server.note(get_name(body), describe_outcome(run_pod(server, body, warning=warning)))
    server.delete(path)
    assert server.wait_for(lambda: server.get(path).code == 404, timeout=60)


@scenario(WITH_KUBELETS)
def heartbeats(server: Server) -> None:
    wait_for_nodes(server)
    server.note("nodes", sorted(map(get_name, server.list_items(NODES))))
    path = f"{LEASES}/{FIRST_NODE}"

    def wait_for_renewal() -> float:
        previous = server.get(path)["spec.renewTime"]
        assert server.wait_for(lambda: server.get(path)["spec.renewTime"] != previous)
        return server.now()

    renewals = [wait_for_renewal() for _ in range(6)]
    server.note("seconds between renewals", round((renewals[-1] - renewals[1]) / 4))
    server.note(
        "holder and duration", [server.get(path)[f"spec.{key}"] for key in ("holderIdentity", "leaseDurationSeconds")]
    )
    server.note("the Lease has an owner", bool(server.get(path)["metadata.ownerReferences"]))


@scenario(WITH_KUBELETS)
def admission(server: Server) -> None:
    wait_for_nodes(server)
    resources = {"pin": "esp32.io/gpio-5", "missing-pin": "esp32.io/gpio-99", "missing-device": "hardware.kube32.io/x"}
    for name, resource in resources.items():
        note_outcome(server, echo_pod(name, container({resource: "1", **MEMORY})))
    pin = container({"esp32.io/gpio-5": "1", **MEMORY})
    run_pod(server, echo_pod("holder", pin))
    note_outcome(server, echo_pod("taken-pin", pin))
    note_outcome(server, echo_pod("missing-config-map", container(MEMORY, envFrom=[{"configMapRef": {"name": "c"}}])))


@scenario(WITH_KUBELETS)
def ignored_fields(server: Server) -> None:
    """Each of these pods would not be Ready on Kubernetes."""
    wait_for_nodes(server)
    missing = container(MEMORY, name="missing", image="wasm://embedded/missing")
    probe = {"httpGet": {"port": 1}, "periodSeconds": 1}
    hook = {"postStart": {"exec": {"command": ["false"]}}}
    volume = {"name": "settings", "configMap": {"name": "missing"}}
    limit = {"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory"}}}
    pods_by_warning = {
        "only a pod's first container": echo_pod("second-container", containers=[container(MEMORY), missing]),
        "initContainers": echo_pod("init-container", initContainers=[missing]),
        "activeDeadlineSeconds": echo_pod("deadline", activeDeadlineSeconds=1),
        "readinessGates": echo_pod("readiness-gate", readinessGates=[{"conditionType": "example.com/gate"}]),
        "lifecycle": echo_pod("hook", container(MEMORY, lifecycle=hook)),
        "without arguments": echo_pod("command", container(MEMORY, command=["false"])),
        "never starts this pod": echo_pod("resource-field", container(MEMORY, env=[limit])),
    }
    for warning, body in pods_by_warning.items():
        note_outcome(server, body, warning=warning)
    pods_by_early_warning = {
        "readinessProbe": echo_pod("probes", container(MEMORY, readinessProbe=probe, livenessProbe=probe)),
        "skips every volume": echo_pod("volume", volumes=[volume]),
    }
    for warning, body in pods_by_early_warning.items():
        server.expect_warning(server.post(f"{PODS}?dryRun=All", body), warning, firmwares=BEFORE_0_2)
        note_outcome(server, body)


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def variables(server: Server) -> None:
    wait_for_nodes(server)
    server.create(CONFIG_MAPS, manifest("ConfigMap", "binary", binaryData={"key": "AA=="}))
    server.create(SECRETS, manifest("Secret", "text", stringData={"key": "value"}))
    sources = {
        "binary-data": {"configMapKeyRef": {"name": "binary", "key": "key"}},
        "string-data": {"secretKeyRef": {"name": "text", "key": "key"}},
        "legacy-host": {"fieldRef": {"fieldPath": "spec.host"}},
    }
    for name, source in sources.items():
        note_outcome(server, echo_pod(name, container(MEMORY, env=[{"name": "A", "valueFrom": source}])))
    from_file = {"fileKeyRef": {"volumeName": "files", "path": "env", "key": "A", "optional": True}}
    main = container(MEMORY, env=[{"name": "A", "valueFrom": from_file}])
    body = echo_pod("file-key", main, volumes=[{"name": "files", "emptyDir": {}}])
    note_outcome(server, body, warning="never starts this pod")


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def warned_resources(server: Server) -> None:
    wait_for_nodes(server)
    claims = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("first", "second")]
    missing_pin = {"esp32.io/gpio-99": "1", **MEMORY}
    pods_by_warning = {
        "unknown resource": echo_pod("misspelled", container({"esp32.io/gpios": "99", **MEMORY})),
        "only in the limits": echo_pod("pin-in-limits", container(MEMORY, missing_pin)),
        "keep one claim": echo_pod("two-claims", volumes=claims),
    }
    for warning, body in pods_by_warning.items():
        note_outcome(server, body, warning=warning)
    response = server.post(PODS, pod("linux", MEMORY, nodeSelector={"kubernetes.io/os": "linux"}))
    server.expect_warning(response, "matches no node")
    server.note("linux", describe_placement(response.body))


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def missing_modules(server: Server) -> None:
    wait_for_nodes(server)
    on_card = echo_pod("on-card", container(MEMORY, image="wasm://sd/missing"))
    note_outcome(server, on_card, warning="ErrImagePull")
    note_outcome(server, inline_pod("malformed", b"no module", **ON_FIRST_NODE), warning="StartError")
    by_digest = echo_pod("by-digest", container(MEMORY, image="wasm://inline"))
    by_digest["metadata"]["annotations"] = {"kube32.io/wasm-sha256": "ab" * 32}
    note_outcome(server, by_digest, warning="names no stored module")


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def container_restart_policy(server: Server) -> None:
    wait_for_nodes(server)
    body = inline_pod("once", build_module(), restartPolicy="Never", **ON_FIRST_NODE)
    body["metadata"]["annotations"]["sim.kube32.io/run-seconds"] = "1"
    body["spec"]["containers"][0]["restartPolicy"] = "Always"
    note_outcome(server, body, warning="only by its pod's policy")


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def previous_log(server: Server) -> None:
    wait_for_nodes(server)
    body = inline_pod("crasher", build_module(traps=True), **ON_FIRST_NODE)
    body["metadata"]["annotations"] |= {
        "sim.kube32.io/run-seconds": "1",
        "sim.kube32.io/exit-code": "1",
        "sim.kube32.io/log": "trap",
    }
    server.create(PODS, body)

    def is_backing_off(restarts: int) -> bool:
        status = server.get(f"{PODS}/crasher")["status.containerStatuses.0"] or {}
        return pick(status, "state.waiting.reason") == "CrashLoopBackOff" and status["restartCount"] >= restarts

    for restarts in (0, 1):
        assert server.wait_for(partial(is_backing_off, restarts), timeout=60)
        server.wait(3)  # The last lines arrive after the status.
        previous, current = (
            server.get(f"{PODS}/crasher/log?timestamps=true&previous={flag}") for flag in ("true", "false")
        )
        server.note(f"back-off {restarts + 1}: code", previous.code)
        server.note(f"back-off {restarts + 1}: equals the current log", previous.data == current.data)


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def images(server: Server) -> None:
    wait_for_nodes(server)
    for name, image in {"placeholder": "nginx", "tagged": "wasm://embedded/echo:v1"}.items():
        note_outcome(server, echo_pod(name, container(MEMORY, image=image)))
    for module in ("missing", "tessera-core", "mosaico-verify"):
        note_outcome(server, echo_pod(module, container(MEMORY, image=f"wasm://embedded/{module}")))
    for size in ("8Ki", "9Ki"):
        note_outcome(server, echo_pod(f"echo-in-{size.lower()}", container({"memory": size}), restartPolicy="Never"))
    modules = {"returns": build_module(), "traps": build_module(traps=True)}
    for name, module_data in modules.items():
        note_outcome(server, inline_pod(name, module_data, restartPolicy="Never", **ON_FIRST_NODE))


@scenario(WITH_KUBELETS, firmwares=BEFORE_0_2, modes=STRICT_ONLY)
def unreleased_function(server: Server) -> None:
    wait_for_nodes(server)
    body = inline_pod("caller", build_module(calls="k32_need", arguments=2), restartPolicy="Never", **ON_FIRST_NODE)
    note_outcome(server, body, warning="k32_need")


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def jobs(server: Server) -> None:
    wait_for_nodes(server)
    endless = workload("Job", "endless", {"restartPolicy": "Never", **ON_FIRST_NODE})
    server.expect_warning(server.post(JOBS, endless), "no entry point")
    finite = inline_pod("", build_module(), restartPolicy="Never", **ON_FIRST_NODE)
    template = {"metadata": {"annotations": finite["metadata"]["annotations"]}, "spec": finite["spec"]}
    server.create(JOBS, workload("Job", "finite", template=template))
    server.note("with an entry point", server.wait_for(lambda: list_conditions(server.get(f"{JOBS}/finite").body)))
    server.wait(10)
    server.note("without an entry point", list_conditions(server.get(f"{JOBS}/endless").body))


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def reported_fields(server: Server) -> None:
    wait_for_nodes(server)
    node = server.get(f"{NODES}/{FIRST_NODE}").body
    server.note("nodeInfo", sorted(node["status"]["nodeInfo"]))
    server.note("a node's Ready condition", sorted(get_condition(node, "Ready")))
    unconfigured = container(MEMORY, envFrom=[{"configMapRef": {"name": "missing"}}])
    absent = container(MEMORY, image="wasm://sd/missing")
    for body in (echo_pod("running"), echo_pod("unconfigured", unconfigured), echo_pod("unstartable", absent)):
        name, status = get_name(body), run_pod(server, body)["status"]
        server.note(f"{name}: status", sorted(status))
        server.note(f"{name}: container", sorted(status["containerStatuses"][0]))
        server.note(f"{name}: conditions", sorted(condition["type"] for condition in status["conditions"]))
    server.note("a running pod's Events", server.list_events("running"))


@scenario(WITH_KUBELETS, modes=STRICT_ONLY)
def python_models(server: Server) -> None:
    wait_for_nodes(server)
    run_pod(server, echo_pod("running"))
    server.create(SERVICES, service("web", {"app": "web"}))
    with kubernetes.client.ApiClient(kubernetes.client.Configuration(host=f"http://127.0.0.1:{server.port}")) as client:
        core = kubernetes.client.CoreV1Api(client)
        calls = {
            "list nodes": core.list_node,
            "list namespaces": core.list_namespace,
            "read a running pod": lambda: core.read_namespaced_pod("running", "default"),
            "list Events": lambda: core.list_namespaced_event("default"),
            "delete a Service": lambda: core.delete_namespaced_service("web", "default"),
        }
        for label, call in calls.items():
            try:
                call()
            except ValueError:
                server.note(label, "ValueError")
            else:
                server.note(label, "returns")
