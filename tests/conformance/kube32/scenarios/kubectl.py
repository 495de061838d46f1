"""The kubectl commands that the manual warns about or recommends."""

import json

from tests.conformance.kube32.objects import (
    DEPLOYMENTS,
    JOBS,
    NODES,
    PODS,
    config_map,
    container,
    get_node,
    is_terminating,
    node,
    pod,
    workload,
)
from tests.conformance.kube32.scenario import STRICT_ONLY, scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def tables(server: Server) -> None:
    kubectl = server.build_kubectl()
    server.create(NODES, node(unschedulable=True))
    server.create(PODS, pod(metadata={"labels": {"app": "web"}}))
    server.create(JOBS, workload("Job", "task", {"restartPolicy": "Never"}, parallelism=0))
    pods = kubectl("get", "pods", "--show-labels").splitlines()
    server.note("columns of pods", pods[0].split())
    server.note("--show-labels shows them", "app=web" in pods[1])
    server.note("columns of Jobs", kubectl("get", "jobs").splitlines()[0].split())
    server.note("a cordon is shown", "SchedulingDisabled" in kubectl("get", "nodes"))
    server.note("--sort-by finds the pod", "Pending" in kubectl.run("get", "pods", "--sort-by=.status.phase").stdout)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def edits(server: Server) -> None:
    kubectl = server.build_kubectl()

    def note_container(label: str) -> None:
        stored = server.get(f"{DEPLOYMENTS}/web")["spec.template.spec.containers.0"]
        server.note(label, [stored.get(field) for field in ("image", "env", "resources")])

    main = container({"memory": "16Ki"}, env=[{"name": "A", "value": "1"}])
    for image in ("wasm://sd/first", "wasm://sd/second"):
        web = workload("Deployment", "web", {"containers": [main | {"image": image}]}, replicas=0)
        kubectl("apply", "-f", "-", stdin=json.dumps(web))
    note_container("after apply")
    kubectl("set", "image", "deployment/web", "main=wasm://sd/third")
    note_container("after set image")
    kubectl("apply", "-f", "-", stdin=json.dumps(config_map("c", finalizers=["example.com/a"])))
    changed = kubectl.run("apply", "-f", "-", stdin=json.dumps(config_map("c", finalizers=["example.com/b"])))
    server.note("exit code of applying another finalizer", changed.returncode)
    server.create(NODES, node())
    server.create(PODS, pod())
    kubectl.run("replace", "-f", "-", stdin=json.dumps(pod()))
    server.note("a pod's node after replace", get_node(server.get_pod("p")))


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def drain(server: Server) -> None:
    kubectl = server.build_kubectl()
    server.create(NODES, node())
    unmovable = {"annotations": {"kube32.io/migration": "Never"}}  # kube32 calls no kubelet.
    for option in ("--dry-run=server", "--disable-eviction", "--dry-run=none"):
        server.create(PODS, pod(metadata=unmovable, nodeName="a"))
        # No kubelet finishes the deletion, so the command must not wait for that.
        kubectl.run("drain", "a", "--force", "--timeout=1s", option)
        server.note(f"{option} deletes the pod", is_terminating(server.get_pod("p")))
        server.remove_pod("p")
