"""What the kubelets of release 0.2.0 have added: probes, CPU admission, image IDs and a fuller Node."""

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import NODES, PODS, container, get_condition, inline_pod, manifest, pod
from tests.conformance.kube32.scenario import SINCE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.kubelets import (
    FIRST_NODE,
    MEMORY,
    WITH_KUBELETS,
    describe_outcome,
    echo_pod,
    run_pod,
    wait_for_nodes,
)
from tests.conformance.kube32.server import Server
from tests.conformance.kube32.wasm import build_module

WITHOUT_HANDLER = "wasm://embedded/tessera-hud"


def probe(**settings: int) -> JsonObject:
    return {"httpGet": {"path": "/", "port": 80}, **settings}


def is_ready(pod: JsonObject) -> bool:
    return get_condition(pod, "Ready").get("status") == "True"


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2)
def passing_probes(server: Server) -> None:
    wait_for_nodes(server)
    probes = {
        "delayed": {"readinessProbe": probe(initialDelaySeconds=5)},
        "repeated": {"readinessProbe": probe(periodSeconds=5, successThreshold=3)},
        "started-late": {"startupProbe": probe(initialDelaySeconds=5), "readinessProbe": probe(initialDelaySeconds=10)},
        "alive": {"livenessProbe": probe(initialDelaySeconds=60)},
    }
    server.create(PODS, *(echo_pod(name, container(MEMORY, **fields)) for name, fields in probes.items()))
    assert server.wait_for(lambda: all(server.get(f"{PODS}/{name}")["status.phase"] == "Running" for name in probes))
    server.note(
        "started", {name: server.get(f"{PODS}/{name}")["status.containerStatuses.0.started"] for name in probes}
    )
    milestones = {f"{name} is ready": lambda found, name=name: is_ready(found[name]) for name in probes}
    server.note_times(milestones, since=server.now(), until=30, step=5)


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2)
def failing_probes(server: Server) -> None:
    wait_for_nodes(server)
    # The simulator runs no module, so it must be told what this one answers. kube32 does not know the type.
    spec = {"match": {"image": WITHOUT_HANDLER}, "probes": {"startup": False, "readiness": False, "liveness": False}}
    behavior = manifest("ContainerBehavior", "silent", apiVersion="sim.kube32.io/v1alpha1", spec=spec)
    server.post("/apis/sim.kube32.io/v1alpha1/containerbehaviors", behavior)
    failing = probe(periodSeconds=1, failureThreshold=2)
    for kind, policy in (("readiness", "Always"), ("liveness", "Always"), ("liveness", "Never"), ("startup", "Never")):
        name = f"{kind}-{policy.lower()}"
        main = container(MEMORY, image=WITHOUT_HANDLER, **{f"{kind}Probe": failing})
        found = run_pod(server, echo_pod(name, main, restartPolicy=policy))
        status = pick(found, "status.containerStatuses.0")
        ended = pick(status, "state.terminated") or pick(status, "lastState.terminated") or {}
        server.note(name, [describe_outcome(found), ended.get("reason"), ended.get("exitCode")])
        server.note(f"{name} is reported as unhealthy", "Warning Unhealthy" in server.list_events(name))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2)
def cpu_admission(server: Server) -> None:
    wait_for_nodes(server)
    cores = int(server.get(f"{NODES}/{FIRST_NODE}")["status.allocatable.cpu"])  # kube32 has those of its host.
    amounts = {
        "most": ({"cpu": f"{cores * 1000 - 500}m", **MEMORY}, None),
        "too-much": ({"cpu": "501m", **MEMORY}, None),
        "too-high-a-limit": (MEMORY, {"cpu": "501m"}),
        "the-rest": ({"cpu": "500m", **MEMORY}, {"cpu": "1"}),
        "none": (MEMORY, None),
    }
    for name, (requests, limits) in amounts.items():
        server.note(name, describe_outcome(run_pod(server, pod(name, requests, limits, nodeName=FIRST_NODE))))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def status_fields(server: Server) -> None:
    wait_for_nodes(server)
    pods = {
        "running": echo_pod("running"),
        "unconfigured": echo_pod("unconfigured", container(MEMORY, envFrom=[{"configMapRef": {"name": "missing"}}])),
        "completed": echo_pod("completed", container(MEMORY, image="wasm://embedded/i2cscan"), restartPolicy="Never"),
    }
    pods["completed"]["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "0"}
    for name, body in pods.items():
        status = run_pod(server, body)["status"]
        server.note(f"{name}: image ID", pick(status, "containerStatuses.0.imageID"))
        server.note(f"{name}: has an image", "image" in status["containerStatuses"][0])
        timed = [condition["type"] for condition in status["conditions"] if "lastTransitionTime" in condition]
        server.note(f"{name}: conditions with a time", timed)


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2)
def node_description(server: Server) -> None:
    wait_for_nodes(server)
    node = server.get(f"{NODES}/{FIRST_NODE}").body
    info, labels = node["status"]["nodeInfo"], node["metadata"]["labels"]
    server.note("modules", {image["names"][0]: image["sizeBytes"] for image in node["status"]["images"]})
    server.note("release", [node["metadata"]["annotations"]["kube32.io/firmware-version"], info["osImage"].split()[:2]])
    server.note("runtime", info["containerRuntimeVersion"])
    server.note("the architecture is that of the label", info["architecture"] == labels["kubernetes.io/arch"])
    server.note("the system is that of the label", info["operatingSystem"] == labels["kubernetes.io/os"])


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def module_references(server: Server) -> None:
    wait_for_nodes(server)
    ticker = build_module(export="k32_tick")
    pods = {name: inline_pod(name, ticker, nodeName=FIRST_NODE) for name in ("unprobed", "probed", "named-like-echo")}
    pods["probed"]["spec"]["containers"][0]["readinessProbe"] = probe(periodSeconds=1)
    pods["named-like-echo"]["spec"]["containers"][0]["image"] = "wasm://inline/echo"
    wrong_digest = container(MEMORY, image=f"embedded/echo@sha256:{'0' * 64}")
    pods["wrong-digest"] = pod("wrong-digest", containers=[wrong_digest], nodeName=FIRST_NODE)
    for name, body in pods.items():
        found = run_pod(server, body)
        image_id = pick(found, "status.containerStatuses.0.imageID") or None
        server.note(
            name, [describe_outcome(found), image_id, pick(found, "spec.overhead.memory") if image_id else None]
        )
