"""Nodes: their failures, maintenance and firmware."""

import hashlib
from contextlib import closing
from http.client import HTTPConnection

from benchmarks.growth.api import PODS
from benchmarks.growth.case import Profile, Run, case, case_in_each_profile, check, send
from benchmarks.growth.objects import build_object, build_template, build_workload
from kube32_sim.testing import Kube32


def list_node_names(kube32: Kube32) -> list[str]:
    return [node["metadata"]["name"] for node in kube32.list("nodes")]


def start_pods(kube32: Kube32, replicas: int) -> None:
    kube32.apply(build_workload("Deployment", build_template(memory="64Mi"), replicas=replicas))
    kube32.wait_for("deployment/app", "rollout")


@case_in_each_profile("outage", 30, "nodes")
def lose_a_third_of_the_nodes(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes=f"linux={run.size}") as kube32:
        start_pods(kube32, 3 * run.size)
        names = list_node_names(kube32)[1::3]
        with run.timed():
            for name in names:
                kube32.fault(name)
            kube32.advance("1h")
            for name in names:
                kube32.heal(name)
            kube32.advance("10m")


@case_in_each_profile("reboots", 20, "nodes")
def reboot_each_node_in_turn(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes=f"linux={run.size}") as kube32:
        kube32.apply(build_workload("DaemonSet", build_template()))
        kube32.wait_for("daemonset/app", "rollout")
        with run.timed():
            for name in list_node_names(kube32)[1:]:
                kube32.fault(name, "stopped", "1m")
                kube32.advance("2m")


@case_in_each_profile("drain", 20, "nodes")
def drain_each_node_in_turn(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes=f"linux={run.size}") as kube32:
        start_pods(kube32, 2 * run.size)
        # Evict only the original pods. The replacements gather on the drained nodes, or on those that are next.
        pods_by_node: dict[str, list[str]] = {}
        for pod in kube32.list("pods"):
            pods_by_node.setdefault(pod["spec"]["nodeName"], []).append(pod["metadata"]["name"])
        with run.timed():
            for node, names in pods_by_node.items():
                kube32.patch(f"node/{node}", {"spec": {"unschedulable": True}})
                for name in names:
                    send(kube32, "POST", f"{PODS}/{name}/eviction", build_object("policy/v1", "Eviction", name))
                kube32.advance("1m")
                kube32.patch(f"node/{node}", {"spec": {"unschedulable": False}})


@case("behavior-by-node", 40, "nodes")
def give_each_node_a_behavior(run: Run) -> None:
    with run.cluster(nodes=run.size, board="generic") as kube32, run.timed():
        for name in list_node_names(kube32):
            kube32.set_behavior(node=name, log=name)
        kube32.apply(build_workload("DaemonSet", build_template(memory="8Ki")))
        kube32.wait_for("daemonset/app", "rollout")


@case("behavior-by-node-label", 40, "nodes")
def select_each_node_by_its_label(run: Run) -> None:
    with run.cluster(nodes=run.size, board="generic") as kube32, run.timed():
        for name in list_node_names(kube32):
            kube32.set_behavior(node_labels=f"kubernetes.io/hostname={name}", usage={"cpu": "5m"})
        kube32.apply(build_workload("DaemonSet", build_template(memory="8Ki")))
        kube32.wait_for("daemonset/app", "rollout")
        send(kube32, "GET", "/apis/metrics.k8s.io/v1beta1/pods")


@case("probes-by-node", 20, "nodes")
def fail_the_probes_on_each_node(run: Run) -> None:
    template = build_template()
    template["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}}
    with run.cluster(profile="kubernetes", nodes=run.size) as kube32:
        kube32.apply(build_workload("DaemonSet", template))
        kube32.wait_for("daemonset/app", "rollout")
        with run.timed():
            for name in list_node_names(kube32):
                kube32.set_behavior(node=name, probes={"readiness": False})
            kube32.advance("1m")
        check(not kube32.get("daemonset/app")["status"].get("numberReady"), "a pod is still ready")


def upload_firmware(kube32: Kube32) -> str:
    """Upload an image, and return its SHA-256 digest."""
    image = b"kube32-version:v2.0.0\0"
    digest = hashlib.sha256(image).hexdigest()
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        connection.request(
            "PUT", f"/apis/kube32.io/v1/firmware/image?offset=0&size={len(image)}&sha256={digest}", image
        )
        check(connection.getresponse().status < 300, "the upload failed")
    return digest


@case("firmware", 20, "boards")
def roll_out_firmware(run: Run) -> None:
    with run.cluster(nodes=run.size) as kube32:
        digest = upload_firmware(kube32)
        with run.timed():
            kube32.apply(build_object("kube32.io/v1", "FirmwareRollout", "v2", spec={"sha256": digest}))
            kube32.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete", timeout="24h")


@case("flapping", 20, "boards")
def let_all_boards_flap(run: Run) -> None:
    with run.cluster(nodes=run.size, board="generic") as kube32:
        kube32.apply(build_workload("DaemonSet", build_template(memory="8Ki")))
        with run.timed():
            for name in list_node_names(kube32)[1:]:
                kube32.fault(name, "flapping", "1m")
            kube32.advance("6m")


@case("idle-nodes", 20, "nodes")
def advance_beside_idle_nodes(run: Run) -> None:
    """Ten times the nodes run for ten times as long. Idle nodes should cost nothing, so only the time counts."""
    with run.cluster(profile="kubernetes", nodes=run.size) as kube32:
        kube32.apply(build_workload("Deployment", build_template("sleep 10; exit 1")))
        with run.timed():
            kube32.advance(f"{10 * run.size}m")
