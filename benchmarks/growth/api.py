"""The API server, its stores and the Python API's helpers."""

import tempfile
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse

import orjson
import websocket
import yaml

from benchmarks.growth.case import Run, case, check, send
from benchmarks.growth.objects import (
    build_apps,
    build_config_maps,
    build_object,
    build_pod,
    build_pods,
    build_template,
    build_workload,
    count_nodes,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


def open_watch(stack: ExitStack, kube32: Kube32, path: str) -> HTTPResponse:
    connection = stack.enter_context(closing(HTTPConnection("127.0.0.1", kube32.port)))
    connection.request("GET", path)
    return connection.getresponse()


def build_crd(number: int) -> JsonObject:
    schema = {"type": "object", "properties": {"size": {"type": "integer"}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"plural": f"widget{number}s", "kind": f"Widget{number}"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    return build_object(
        "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"widget{number}s.example.com", spec=spec
    )


@case("apply-yaml", 200, "objects")
def apply_twice_and_delete(run: Run) -> None:
    manifests = yaml.safe_dump_all(build_config_maps(run.size))
    with run.cluster() as kube32, run.timed():
        kube32.apply(manifests)
        for obj in kube32.apply(manifests):
            kube32.delete(f"configmap/{obj['metadata']['name']}")


@case("large-object", 500, "keys")
def apply_and_patch_a_large_object(run: Run) -> None:
    template = build_template()
    template["spec"]["containers"][0]["env"] = [{"name": f"KEY_{key}", "value": "1"} for key in range(run.size)]
    with run.cluster(profile="kubernetes") as kube32, run.timed():
        kube32.apply(build_workload("Deployment", template))
        template["spec"]["containers"][0]["env"].reverse()
        kube32.apply(build_workload("Deployment", template))
        kube32.wait_for("deployment/app", "rollout")


@case("delete-collection", 100, "pods")
def create_and_delete_a_collection(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        for pod in build_pods(run.size, build_template()):
            send(kube32, "POST", PODS, pod)
        send(kube32, "DELETE", PODS)
        kube32.wait_for("pods", "delete")


@case("list-pages", 500, "objects")
def list_in_pages(run: Run) -> None:
    with run.cluster() as kube32:
        kube32.apply(build_config_maps(run.size))
        with run.timed():
            page = orjson.loads(send(kube32, "GET", f"{CONFIG_MAPS}?limit=10"))
            while token := page["metadata"].get("continue"):
                page = orjson.loads(send(kube32, "GET", f"{CONFIG_MAPS}?limit=10&continue={token}"))


@case("list-each-app", 50, "apps")
def list_the_pods_and_events_of_each_app(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(2 * run.size)) as kube32:
        kube32.apply(build_apps(run.size, replicas=2))
        kube32.wait_for("deployments", "rollout")
        with run.timed():
            for number in range(run.size):
                send(kube32, "GET", f"{PODS}?labelSelector=app=app-{number}")
                send(kube32, "GET", f"/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=app-{number}")


@case("tables", 100, "nodes")
def read_tables_metrics_and_the_dashboard(run: Run) -> None:
    with run.cluster(nodes=run.size, board="generic") as kube32:
        kube32.apply(build_workload("DaemonSet", build_template(memory="8Ki")))
        kube32.wait_for("daemonset/app", "rollout")
        with run.timed():
            for plural in ("nodes", "pods"):
                send(kube32, "GET", f"/api/v1/{plural}", Accept=TABLE)
                send(kube32, "GET", f"/api/v1/{plural}?simSummary=true")
                send(kube32, "GET", f"/apis/metrics.k8s.io/v1beta1/{plural}")
            send(kube32, "GET", "/metrics")


@case("watch-each", 50, "watches")
def watch_each_object(run: Run) -> None:
    maps = build_config_maps(run.size)
    with run.cluster() as kube32, ExitStack() as stack, run.timed():
        paths = (f"{CONFIG_MAPS}?watch=1&fieldSelector=metadata.name={obj['metadata']['name']}" for obj in maps)
        watches = [open_watch(stack, kube32, path) for path in paths]
        kube32.apply(maps)
        check(all(b"ADDED" in watch.readline() for watch in watches), "an event is missing")


@case("crds", 20, "CRDs")
def define_and_use_crds(run: Run) -> None:
    with run.cluster(profile="kubernetes") as kube32, run.timed():
        for number in range(run.size):
            kube32.apply([build_crd(number), build_object("example.com/v1", f"Widget{number}", "widget", size=1)])
        for path in ("/apis", "/openapi/v2", "/openapi/v3/apis/example.com/v1"):
            send(kube32, "GET", path)
        for number in range(run.size):
            kube32.delete(f"crd/widget{number}s.example.com")
        kube32.wait_for("crds", "delete")


@case("sqlite", 200, "objects")
def write_and_reopen_a_database(run: Run) -> None:
    with tempfile.TemporaryDirectory() as folder, run.timed():
        with run.cluster(store=f"sqlite:{folder}/cluster.db") as kube32:
            kube32.apply(build_config_maps(run.size))
        with run.cluster(store=f"sqlite:{folder}/cluster.db") as kube32:
            kube32.get("configmap/map-0")


@case("copy", 40, "apps")
def copy_a_template(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(2 * run.size)) as kube32:
        kube32.apply(build_apps(run.size, replicas=2))
        kube32.wait_for("deployments", "rollout")
        with run.timed(), kube32.copy() as copy:
            copy.advance("1m")


@case("events-and-logs", 50, "pods")
def read_the_events_and_log_of_each_pod(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32:
        pods = kube32.apply(build_pods(run.size, build_template("echo hello; sleep infinity")))
        kube32.wait_for("pods", "condition=Ready")
        with run.timed():
            for pod in pods:
                reference = f"pod/{pod['metadata']['name']}"
                check(kube32.events(reference) and kube32.logs(reference), f"{reference} has no events or no log")


@case("long-log", 1, "hours")
def follow_a_growing_log(run: Run) -> None:
    with run.cluster(profile="kubernetes") as kube32, run.timed():
        kube32.apply(build_pod("app", build_template("while true; do date; sleep 1; done")))
        for _ in range(60 * run.size):
            kube32.advance("1m")
            send(kube32, "GET", f"{PODS}/app/log?tailLines=10")


@case("behavior-by-image", 40, "pods")
def give_each_pod_a_behavior(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        for number in range(run.size):
            kube32.set_behavior(image=f"task-{number}:*", duration="5s")
            kube32.create(build_pod(f"task-{number}", build_template(image=f"task-{number}:1", restartPolicy="Never")))
        kube32.advance("1m")
        check(not kube32.list("pods", fields="status.phase!=Succeeded"), "the pods did not all succeed")


@case("port-forward", 40, "pods")
def forward_a_port_of_each_pod(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32:
        kube32.set_behavior(http=[{"port": 80, "body": "hello"}])
        pods = kube32.apply(build_pods(run.size, build_template()))
        kube32.wait_for("pods", "condition=Ready")
        with run.timed():
            for pod in pods:
                url = f"ws://127.0.0.1:{kube32.port}{PODS}/{pod['metadata']['name']}/portforward?ports=80"
                with closing(websocket.create_connection(url, subprotocols=["v4.channel.k8s.io"])) as tunnel:
                    tunnel.send_binary(b"\0GET / HTTP/1.1\r\n\r\n")
                    # The data and error channels each announce the port before the reply comes.
                    *_, reply = (tunnel.recv_data()[1] for _ in range(3))
                    check(b"200 OK" in reply, f"the reply was {reply!r}")
