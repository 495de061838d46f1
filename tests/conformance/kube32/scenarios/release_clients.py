"""What kubectl, Helm and the official Python client get from release 0.2, with each server's own kubelets."""

import json
from collections.abc import Callable
from concurrent import futures
from functools import partial
from subprocess import CompletedProcess
from typing import Any

import kubernetes

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    DAEMON_SETS,
    DEPLOYMENTS,
    NODES,
    PODS,
    config_map,
    container,
    get_name,
    get_node,
    inline_pod,
    is_terminating,
    manifest,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.release_objects import (
    BUDGETS,
    STATEFUL_SETS,
    autoscaler,
    budget,
    claim,
    cron_job,
    job,
    quota,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.kubelets import (
    FIRST_NODE,
    MEMORY,
    ON_FIRST_NODE,
    WITH_KUBELETS,
    describe_outcome,
    echo_pod,
    run_pod,
    wait_for_nodes,
)
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.wasm import build_module
from tests.support.helm import Helm
from tests.support.programs import HELM

SECOND_NODE = "esp32-node-02"


def run_to_end(server: Server, command: Callable[[], CompletedProcess[str]]) -> CompletedProcess[str]:
    """Let the server's time pass while a command waits for the cluster."""
    with futures.ThreadPoolExecutor(1) as pool:
        result = pool.submit(command)
        while futures.wait([result], timeout=0.1).not_done:
            server.wait(server.poll_seconds)
    return result.result()


def versioned(version: str) -> JsonObject:
    return {"containers": [container(MEMORY, env=[{"name": "VERSION", "value": version}])]}


def describe_pods(server: Server, app: str) -> list[str]:
    """Return the version and outcome of a workload's pods, once none is terminating."""
    server.settle()
    server.wait_for(lambda: not any(map(is_terminating, server.list_pods(app))))
    return [f"{pick(each, 'spec.containers.0.env.0.value')} {describe_outcome(each)}" for each in server.list_pods(app)]


def note_rollouts(server: Server, collection: str, body: JsonObject) -> None:
    wait_for_nodes(server)
    kubectl = server.build_kubectl()
    target = f"{body['kind'].lower()}/web"

    def note_result(label: str) -> None:
        status = run_to_end(server, partial(kubectl.run, "rollout", "status", target))
        server.note(f"{label}: status", [status.returncode, status.stderr])
        server.note(f"{label}: pods", describe_pods(server, "web"))

    server.create(collection, body)
    server.settle()
    server.patch(f"{collection}/web", {"spec": {"template": {"spec": versioned("v2")}}})
    note_result("changed")
    old = {each["metadata"]["uid"] for each in server.list_pods("web")}
    server.note("restart", kubectl("rollout", "restart", target))
    note_result("restarted")
    server.note("pods that were kept", sum(each["metadata"]["uid"] in old for each in server.list_pods("web")))
    server.note("undo", kubectl("rollout", "undo", target, "--to-revision=1"))
    note_result("undone")
    server.note("history", kubectl("rollout", "history", target).split())


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def deployment_rollouts(server: Server) -> None:
    note_rollouts(server, DEPLOYMENTS, workload("Deployment", "web", versioned("v1"), replicas=2))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def stateful_set_rollouts(server: Server) -> None:
    note_rollouts(server, STATEFUL_SETS, stateful_set("web", versioned("v1"), replicas=2))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def daemon_set_rollouts(server: Server) -> None:
    note_rollouts(server, DAEMON_SETS, workload("DaemonSet", "web", versioned("v1")))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def drain(server: Server) -> None:
    wait_for_nodes(server)
    kubectl = server.build_kubectl()
    server.patch(f"{NODES}/{FIRST_NODE}", {"spec": {"unschedulable": True}})
    small = {"containers": [container({"memory": "8Ki"})]}
    server.create(DEPLOYMENTS, workload("Deployment", "web", small, replicas=1))
    server.create(STATEFUL_SETS, stateful_set("db", small, replicas=1))
    pinned = small | {"nodeSelector": {"kubernetes.io/hostname": SECOND_NODE}}
    server.create(DAEMON_SETS, workload("DaemonSet", "agent", pinned))
    server.create(BUDGETS, budget("web", minAvailable=1))
    apps = ("agent", "db", "web")
    assert server.wait_for(lambda: list(map(describe_outcome, server.list_items(PODS))) == ["Running ready"] * 3)
    server.patch(f"{NODES}/{FIRST_NODE}", {"spec": {"unschedulable": False}})
    server.settle()

    def note_drain(label: str, *options: str) -> None:
        result = run_to_end(server, partial(kubectl.run, "drain", SECOND_NODE, *options))
        server.wait(3)
        server.settle()
        server.note(f"{label}: exit code", result.returncode)
        server.note(f"{label}: names the budget", "disruption budget" in result.stderr)
        # A module that kube32 has moved sometimes crashes once, so its readiness varies.
        places = {app: [[get_node(each), each["status"]["phase"]] for each in server.list_pods(app)] for app in apps}
        server.note(f"{label}: pods", places)

    note_drain("with a DaemonSet")
    note_drain("dry run", "--ignore-daemonsets", "--dry-run=server", "--pod-selector=app=db")
    note_drain("beyond the budget", "--ignore-daemonsets", "--pod-selector=app=web", "--timeout=2s")
    server.patch(f"{BUDGETS}/web", {"spec": {"minAvailable": 0}})
    server.settle()
    note_drain("within the budget", "--ignore-daemonsets")


def write_chart(server: Server, major: int, *bodies: JsonObject) -> Helm:
    """Write the chart `./shop`, and return the Helm that finds it."""
    templates = server.directory / "shop" / "templates"
    templates.mkdir(parents=True, exist_ok=True)
    (templates.parent / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n")
    for body in bodies:
        (templates / f"{body['kind']}.yaml").write_text(json.dumps(body))
    return Helm(HELM[major].path(), major, server.build_kubectl().kubeconfig, server.directory, "default")


def note_helm_release(server: Server, major: int) -> None:
    wait_for_nodes(server)
    pod_spec = versioned("{{ .Values.version }}")
    probed = {"containers": [pod_spec["containers"][0] | {"readinessProbe": {"httpGet": {"port": 7000}}}]}
    bodies = [
        workload("Deployment", "web", probed, replicas=2),
        stateful_set("db", pod_spec, replicas=1),
        workload("DaemonSet", "agent", pod_spec, updateStrategy={"rollingUpdate": {"maxUnavailable": 1}}),
        config_map("settings"),
        service("db", {"app": "db"}, clusterIP="None"),
    ]
    helm = write_chart(server, major, *bodies)
    commands = {
        "install": ["shop", "./shop", "--set=version=v1"],
        "upgrade": ["shop", "./shop", "--set=version=v2"],
        "rollback": ["shop", "1"],
        "uninstall": ["shop"],
    }
    for command, arguments in commands.items():
        result = run_to_end(server, partial(helm.run, command, *arguments, "--wait", "--timeout=25s"))
        server.note(f"{command}: exit code", result.returncode)
        server.note(f"{command}: pods", {app: describe_pods(server, app) for app in ("agent", "db", "web")})


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, is_slow=True)
def helm_3(server: Server) -> None:
    note_helm_release(server, 3)


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, is_slow=True)
def helm_4(server: Server) -> None:
    note_helm_release(server, 4)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def helm_with_a_service(server: Server) -> None:
    for major in HELM:
        helm = write_chart(server, major, service(f"web-{major}", {"app": "web"}))
        result = helm.run("install", f"shop-{major}", "./shop", "--wait", "--timeout=10s")
        server.note(f"exit code of Helm {major}", result.returncode)


@scenario(firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def helm_with_a_plain_daemon_set(server: Server) -> None:
    helm = write_chart(server, 3, workload("DaemonSet", "agent"))
    result = run_to_end(server, partial(helm.run, "install", "shop", "./shop", "--wait", "--timeout=10s"))
    server.note("Helm 3 panics", "panic:" in result.stderr)


def note_call(server: Server, label: str, call: Callable[..., object], *arguments: Any, **options: Any) -> None:
    try:
        call(*arguments, **options)
    except ValueError:  # A model has rejected the response.
        server.note(label, "ValueError")
    except kubernetes.client.ApiException as error:
        server.note(label, error.status)
    else:
        server.note(label, "returns")


def connect(server: Server) -> kubernetes.client.ApiClient:
    return kubernetes.client.ApiClient(kubernetes.client.Configuration(host=f"http://127.0.0.1:{server.port}"))


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def python_pod_models(server: Server) -> None:
    wait_for_nodes(server)
    completed = inline_pod("completed", build_module(), restartPolicy="Never", **ON_FIRST_NODE)
    completed["metadata"]["annotations"] |= {"sim.kube32.io/run-seconds": "0"}
    crashing = inline_pod("crashing", build_module(traps=True), **ON_FIRST_NODE)
    crashing["metadata"]["annotations"] |= {"sim.kube32.io/run-seconds": "0", "sim.kube32.io/exit-code": "1"}
    bodies = [
        echo_pod("running"),
        completed,
        crashing,
        echo_pod("without-module", container(MEMORY, image="wasm://sd/missing")),
        echo_pod("unconfigured", container(MEMORY, envFrom=[{"configMapRef": {"name": "missing"}}])),
    ]
    with connect(server) as client:
        read_pod = kubernetes.client.CoreV1Api(client).read_namespaced_pod
        for body in bodies:
            run_pod(server, body)
            note_call(server, get_name(body), read_pod, get_name(body), "default")
        server.create(PODS, pod("unscheduled", {"memory": "1Gi"}))
        note_call(server, "unscheduled", read_pod, "unscheduled", "default")


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2, modes=STRICT_ONLY, is_slow=True)
def python_workloads(server: Server) -> None:
    wait_for_nodes(server)
    with connect(server) as client:
        apis = kubernetes.client
        core = apis.CoreV1Api(client)
        apps = apis.AppsV1Api(client)
        batch = apis.BatchV1Api(client)
        kinds = {
            "deployment": (apps, workload("Deployment", "web", replicas=1)),
            "replica_set": (apps, workload("ReplicaSet", "bare", replicas=1)),
            "stateful_set": (apps, stateful_set("db", replicas=1)),
            "daemon_set": (apps, workload("DaemonSet", "agent")),
            "job": (batch, job("task", suspend=True)),
            "cron_job": (batch, cron_job("yearly")),
            "horizontal_pod_autoscaler": (apis.AutoscalingV2Api(client), autoscaler("absent")),
            "pod_disruption_budget": (apis.PolicyV1Api(client), budget("web", minAvailable=1)),
            "persistent_volume_claim": (core, claim("data")),
            "resource_quota": (core, quota("few", {"pods": "20"})),
            "config_map": (core, config_map("settings")),
            "service_account": (core, manifest("ServiceAccount", "robot")),
        }
        for kind, (api, body) in kinds.items():
            note_call(server, f"create {kind}", getattr(api, f"create_namespaced_{kind}"), "default", body)
        assert server.wait_for(lambda: list(map(describe_outcome, server.list_items(PODS))) == ["Running ready"] * 5)
        server.settle()
        replica = get_name(server.list_pods("web")[0])
        eviction = manifest("Eviction", replica, apiVersion="policy/v1")
        note_call(server, "evict beyond the budget", core.create_namespaced_pod_eviction, replica, "default", eviction)
        note_call(server, "list pods", core.list_namespaced_pod, "default")
        note_call(server, "list revisions", apps.list_namespaced_controller_revision, "default")
        note_call(server, "read a log", core.read_namespaced_pod_log, replica, "default")
        note_call(server, "scale", apps.patch_namespaced_stateful_set_scale, "db", "default", {"spec": {"replicas": 0}})
        server.settle()
        web = apps.read_namespaced_deployment("web", "default")
        note_call(server, "replace", apps.replace_namespaced_deployment, "web", "default", web)
        server.settle()
        server.note("that keeps the pod", [get_name(each) == replica for each in server.list_pods("web")])
        events = kubernetes.watch.Watch().stream(apps.list_namespaced_deployment, "default")
        server.note("watch", next(events)["type"])
        events.close()
        for kind, (api, body) in kinds.items():
            name, label = get_name(body), {"metadata": {"labels": {"key": "value"}}}
            note_call(server, f"list {kind}", getattr(api, f"list_namespaced_{kind}"), "default")
            note_call(server, f"patch {kind}", getattr(api, f"patch_namespaced_{kind}"), name, "default", label)
            note_call(server, f"delete {kind}", getattr(api, f"delete_namespaced_{kind}"), name, "default")
