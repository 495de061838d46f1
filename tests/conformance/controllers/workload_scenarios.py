"""Scenarios for the controllers of ReplicaSets, Deployments, StatefulSets and DaemonSets."""

from tests.conformance.controllers.lockstep import Lockstep, scenario
from tests.support.objects import (
    claim_manifest,
    container,
    deployment,
    manifest,
    pod,
    pod_template,
    replica_set,
    workload,
)

WEB = {"app": "web"}


async def set_image(both: Lockstep, kind: str, image: str) -> None:
    await both.patch(kind, "web", spec={"template": {"spec": {"containers": [container(image=image)]}}})


def daemon_set(**spec):
    return workload("web", template=pod_template("web", nodeSelector={"scenario": "$NS"}), **spec)


@scenario
async def replica_set_adoption(both: Lockstep) -> None:
    await both.create("Pod", pod("stray", labels=WEB))
    await both.run_pods()
    await both.create("ReplicaSet", replica_set("web", 3))
    await both.run_pods()
    await both.patch("Pod", "stray", wait=1, metadata={"labels": {"app": "other"}})
    await both.exit_pod(1, "web-*", wait=1)
    await both.patch("ReplicaSet", "web", spec={"replicas": 1})
    await both.delete("ReplicaSet", "web", propagationPolicy="Orphan")
    await both.create("ReplicaSet", replica_set("web"))
    await both.delete("ReplicaSet", "web", propagationPolicy="Foreground")
    await both.run_pods()


@scenario
async def replication_controller(both: Lockstep) -> None:
    await both.create("ReplicationController", workload("web", replicas=2, selector=WEB, minReadySeconds=1))
    await both.start_pod(wait=2)
    await both.patch("ReplicationController", "web", spec={"replicas": 1})
    await both.delete("ReplicationController", "web")


@scenario
async def deployment_rollback(both: Lockstep) -> None:
    await both.create("Deployment", deployment("web", 2, revisionHistoryLimit=1))
    await both.run_pods()
    annotations = {"kubernetes.io/change-cause": "test", "kubectl.kubernetes.io/last-applied-configuration": "{}"}
    await both.patch("Deployment", "web", metadata={"annotations": annotations})
    await set_image(both, "Deployment", "v2")
    await both.run_pods()
    await both.patch("Deployment", "web", spec={"replicas": 0})
    await both.patch("Deployment", "web", spec={"minReadySeconds": 5})
    await set_image(both, "Deployment", "i")
    await set_image(both, "Deployment", "v3")
    await both.delete("Deployment", "web", propagationPolicy="Orphan")
    await both.create("Deployment", deployment("web"))


@scenario
async def deployment_recreate_and_pause(both: Lockstep) -> None:
    await both.create("Deployment", deployment("web", strategy={"type": "Recreate"}))
    await both.run_pods()
    await both.patch("Deployment", "web", spec={"paused": True})
    await set_image(both, "Deployment", "v2")
    await both.patch("Deployment", "web", spec={"replicas": 2})
    await both.patch("Deployment", "web", spec={"paused": False})
    await both.run_pods()


@scenario
async def deployment_proportional_scaling(both: Lockstep) -> None:
    await both.create("Deployment", deployment("web", 4))
    await both.run_pods()
    await set_image(both, "Deployment", "v2")
    await both.patch("Deployment", "web", spec={"replicas": 7})
    await both.patch("Deployment", "web", spec={"replicas": 8})
    await both.patch("Deployment", "web", wait=3, spec={"progressDeadlineSeconds": 1})


@scenario
async def rejected_pods(both: Lockstep) -> None:
    template = pod_template("web", serviceAccountName="missing")
    await both.create("Deployment", deployment("web", template=template))
    await both.create("StatefulSet", workload("web", template=template))
    await both.create(
        "DaemonSet", workload("web", template=pod_template("web", serviceAccountName="missing", nodeName="$NS-a"))
    )
    template = pod_template("web", serviceAccountName="missing", restartPolicy="Never")
    await both.create("Job", manifest("Job", "web", spec={"template": template}))


@scenario
async def stateful_set_rolling_update(both: Lockstep) -> None:
    await both.create("StatefulSet", workload("web", replicas=2, serviceName="web", revisionHistoryLimit=1))
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"updateStrategy": {"rollingUpdate": {"partition": 1}}})
    await set_image(both, "StatefulSet", "v2")
    await both.run_pods()
    await both.delete("Pod", "web-0")
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"updateStrategy": {"rollingUpdate": {"partition": 0}}})
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"replicas": 1})
    for image in ("i", "v3"):
        await set_image(both, "StatefulSet", image)
        await both.run_pods()


@scenario
async def stateful_set_claims(both: Lockstep) -> None:
    policy = {"whenScaled": "Delete", "whenDeleted": "Delete"}
    spec = {"volumeClaimTemplates": [claim_manifest("data")], "persistentVolumeClaimRetentionPolicy": policy}
    await both.create("StatefulSet", workload("web", replicas=2, ordinals={"start": 3}, **spec))
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"replicas": 1})
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain"}})
    await both.delete("StatefulSet", "web")
    await both.run_pods()


@scenario
async def stateful_set_parallel_on_delete(both: Lockstep) -> None:
    owner = workload("web", replicas=2, podManagementPolicy="Parallel", updateStrategy={"type": "OnDelete"})
    await both.create("StatefulSet", owner)
    await both.run_pods()
    await set_image(both, "StatefulSet", "v2")
    await both.exit_pod(1, "web-0", wait=1)
    await both.exit_pod(0, "web-1", wait=1)
    await both.run_pods()
    await both.patch("Pod", "web-0", metadata={"labels": {"statefulset.kubernetes.io/pod-name": None}})
    await both.delete("StatefulSet", "web", propagationPolicy="Orphan")
    await both.create("StatefulSet", owner)


@scenario
async def daemon_set_eligibility(both: Lockstep) -> None:
    await both.create("DaemonSet", daemon_set(updateStrategy={"type": "OnDelete"}))
    await both.add_node("b")
    await both.run_pods()
    await both.patch("Node", "$NS-a", spec={"unschedulable": True})
    await both.exit_pod(1)
    await both.exit_pod(0)
    await both.run_pods()
    both.ignored = ["DaemonSet/web .status"]  # Upstream recounts only after the next change.
    await both.patch("Node", "$NS-b", spec={"taints": [{"key": "k", "effect": "NoSchedule"}]})
    both.ignored = []
    await set_image(both, "DaemonSet", "v2")
    await both.patch("Node", "$NS-b", metadata={"labels": {"scenario": None}})
    await both.run_pods()
    await both.delete("DaemonSet", "web", propagationPolicy="Foreground")
    await both.run_pods()


@scenario
async def daemon_set_rolling_update(both: Lockstep) -> None:
    await both.create("DaemonSet", daemon_set(revisionHistoryLimit=1))
    await both.run_pods()
    await set_image(both, "DaemonSet", "v2")
    await both.run_pods()
    await both.patch(
        "DaemonSet", "web", spec={"updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}}
    )
    # The status describes each node's oldest pod, and pods created in the same second are ordered by random names.
    both.ignored = ["DaemonSet/web .status"]
    for image in ("i", "v3"):
        await set_image(both, "DaemonSet", image)
        await both.run_pods()
    both.ignored = []
    await both.delete("DaemonSet", "web", propagationPolicy="Orphan")
    await both.create("DaemonSet", daemon_set())


@scenario
async def rejected_pod_deletions(both: Lockstep) -> None:
    await both.create("DaemonSet", daemon_set())
    await both.create("Job", manifest("Job", "work", spec={"template": pod_template("work", restartPolicy="Never")}))
    await both.run_pods()
    await both.deny("DELETE", "pods")
    both.ignored = ["Job/work .status.ready"]  # Upstream subtracts the pod although its deletion failed.
    await both.patch("Job", "work", spec={"parallelism": 0})
    await set_image(both, "DaemonSet", "v2")


@scenario
async def unscheduled_terminating_pod_fails(both: Lockstep) -> None:
    await both.create("Pod", pod("held", finalizers=["example.com/hold"]))
    await both.delete("Pod", "held", wait=30)
