"""The Deployment controller."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import (
    DEPLOYMENTS,
    NODES,
    PODS,
    get_condition,
    get_name,
    is_terminating,
    manifest,
    node,
    pod,
    workload,
)
from tests.conformance.kube32.scenario import BEFORE_0_2, scenario
from tests.conformance.kube32.server import Server, Setup
from tests.conformance.kube32.workloads import Workload, describe_pod


def create_deployment(server: Server, name: str = "web", **spec: Any) -> Workload:
    return Workload(server, DEPLOYMENTS, workload("Deployment", name, **spec))


@scenario()
def creation_and_deletion(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=4)
    web.note("created")
    web.note_pod_metadata()
    for ready in (1, 2, 3, 4):
        web.report("ready", count=1)
        web.note(f"{ready} of 4 ready")
    server.note("ReplicaSets", len(server.get("/apis/apps/v1/replicasets")["items"] or []))
    server.delete(f"{PODS}/{get_name(web.list_pods()[0])}")
    web.note("a pod is deleted")
    server.delete(web.path)
    web.note("the Deployment is deleted")


@scenario()
def scaling(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=4)
    web.report("ready")
    server.report(get_name(web.list_pods()[1]), "unready")
    server.settle()
    scale = server.get(f"{web.path}/scale")
    server.note("read the scale", [scale["kind"], scale["spec.replicas"], scale["status.replicas"]])
    server.note("patch the scale", server.patch(f"{web.path}/scale", {"spec": {"replicas": 2}})["spec.replicas"])
    web.note("scaled down")
    web.finish_deletions()
    server.settle()
    three = manifest("Scale", "web", apiVersion="autoscaling/v1", spec={"replicas": 3})
    server.note("put the scale", server.put(f"{web.path}/scale", three)["spec.replicas"])
    web.note("scaled up")
    server.note("generation after two changes", server.get(web.path)["metadata.generation"])
    server.patch(web.path, {"metadata": {"labels": {"key": "value"}}})
    server.note("generation after a label", server.get(web.path)["metadata.generation"])
    server.patch(web.path, {"metadata": {"annotations": {"key": "value"}}})
    server.note("generation after an annotation", server.get(web.path)["metadata.generation"])
    create_deployment(server, "unset").note("without replicas")
    create_deployment(server, "zero", replicas=0).note("no replicas")


@scenario(firmwares=BEFORE_0_2)
def order_of_deletion(server: Server) -> None:
    """Release 0.2 goes by age instead of by name, so its answer depends on the pods' random names."""
    server.create(NODES, node())
    web = create_deployment(server, replicas=4)
    web.report("ready")
    server.report(get_name(web.list_pods()[1]), "unready")
    web.patch_spec(replicas=2)
    server.note("which pods go, if the second is unready", [is_terminating(each) for each in web.list_pods()])


@scenario()
def outdated_surplus(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=2)
    metadata = web.list_pods()[0]["metadata"]
    labels = metadata["labels"] | {"pod-template-hash": "outdated"}
    # By its name alone, this pod would be the last to go.
    server.create(PODS, pod("first", metadata={"labels": labels, "ownerReferences": metadata["ownerReferences"]}))
    server.note("which pods go, if the first is outdated", [is_terminating(each) for each in web.list_pods()])


@scenario(Setup(reconcile_interval=None))
def default_pace(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=5)
    server.wait_for(lambda: len(server.list_pods("web")) == 5)
    web.change_template("v2")

    def are_all_replaced(found: dict[str, JsonObject]) -> bool:
        return [describe_pod(each) for each in found.values()].count("a Pending v2") == 5

    server.note_times({"five pods are replaced": are_all_replaced}, since=server.now(), until=30, step=5)


@scenario()
def rollout(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=3)
    web.report("ready")
    server.settle()
    listed = server.get(PODS)
    old = [get_name(each) for each in listed["items"]]
    with server.watch(f"{PODS}?resourceVersion={listed['metadata.resourceVersion']}") as watch:
        web.change_template("v2")
        web.note("no new pod is ready")
        server.create(PODS, pod("last"))
        events = [event.split() for event in watch.read_until("last")[:-1]]
    steps = [f"{kind} pod {old.index(name)} of the list" if name in old else kind for kind, name in events]
    server.note("order of the changes", steps)
    web.finish_deletions()
    web.report("ready")
    web.note("finished")
    server.note("Events", server.list_events("web"))


@scenario()
def ignored_settings(server: Server) -> None:
    """Only release 0.2 honors these."""
    server.create(NODES, node())
    settings: dict[str, dict[str, Any]] = {
        "paused": {"paused": True},
        "recreate": {"strategy": {"type": "Recreate"}},
        "slow": {"minReadySeconds": 60, "progressDeadlineSeconds": 61},
        "careful": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}},
    }
    for name, spec in settings.items():
        deployment = create_deployment(server, name, replicas=2, **spec)
        deployment.report("ready")
        deployment.note(name)
        deployment.change_template("v2")
        deployment.note(f"{name}, with a new template")


@scenario()
def availability(server: Server) -> None:
    server.create(NODES, node())
    for name, limit in {"half": "50%", "third": "34%", "three": 3}.items():
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": limit}}
        deployment = create_deployment(server, name, replicas=4, strategy=strategy)
        available = []
        for _ in range(3):
            deployment.report("ready", count=1)
            server.settle()
            available.append(get_condition(server.get(deployment.path).body, "Available")["status"])
        server.note(f"1, 2 and 3 of 4 ready, with maxUnavailable {limit}", available)


@scenario()
def ownership(server: Server) -> None:
    server.create(NODES, node())
    web = create_deployment(server, replicas=2)
    web.report("failed", count=1)
    web.note("a pod has failed")
    lone = create_deployment(server, "lone", replicas=1)
    lone.report("ready")
    server.create(PODS, pod("stray", metadata={"labels": {"app": "lone"}}))
    lone.note("another pod matches the selector")
    server.remove_pod("stray")
    server.patch(f"{PODS}/{get_name(lone.list_pods()[0])}", {"metadata": {"labels": {"app": "other"}}})
    lone.note("its pod no longer matches the selector")
