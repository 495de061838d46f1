"""The workload controllers of release 0.2.0, where they follow Kubernetes and where they do not."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import Response, pick
from tests.conformance.kube32.objects import (
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    container,
    get_condition,
    get_name,
    get_node,
    is_terminating,
    manifest,
    node,
    pod,
    workload,
)
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.node_lifecycle import (
    QUICK_FAILURES,
    STEP,
    add_live_node,
    send_last_heartbeat,
    tolerate,
    wait_for_taint,
)
from tests.conformance.kube32.server import Server
from tests.conformance.kube32.workloads import Workload, describe_pod

APPS = "/apis/apps/v1/namespaces/default"
REPLICA_SETS = f"{APPS}/replicasets"
STATEFUL_SETS = f"{APPS}/statefulsets"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
WITHOUT_SURGE = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
NEVER_RESTART = {"restartPolicy": "Never"}


def note_pods(owner: Workload, label: str) -> None:
    owner.server.note(label, sorted(map(describe_pod, owner.list_pods())))


def note_members(owner: Workload, label: str) -> None:
    owner.server.note(label, {get_name(each): describe_pod(each) for each in owner.list_pods()})


def note_status(owner: Workload, label: str, *fields: str) -> None:
    owner.server.settle()
    found = owner.server.get(owner.path)
    owner.server.note(label, {field: found[f"status.{field}"] or 0 for field in fields})


def start(server: Server, collection: str, kind: str, name: str = "web", **spec: Any) -> Workload:
    """Create a workload, and report its pods as ready, even if it creates them one by one."""
    owner = Workload(server, collection, workload(kind, name, **spec))
    for _ in range(spec.get("replicas", 1)):
        owner.report("ready")
    return owner


def delete_first_pod(owner: Workload) -> None:
    owner.server.delete(f"{PODS}/{get_name(owner.list_pods()[0])}")


def finish_rollout(owner: Workload, steps: int) -> None:
    for _ in range(steps):
        owner.finish_deletions()
        owner.report("ready")


def evict(server: Server, name: str) -> Response:
    return server.post(f"{PODS}/{name}/eviction", manifest("Eviction", name, apiVersion="policy/v1"))


def list_revisions(server: Server) -> list[list[Any]]:
    server.settle()
    return sorted(
        [each["metadata"]["annotations"]["deployment.kubernetes.io/revision"], each["spec"]["replicas"]]
        for each in server.list_items(REPLICA_SETS)
    )


@scenario(firmwares=SINCE_0_2)
def terminating_pods_keep_their_places(server: Server) -> None:
    server.create(NODES, node())
    owners = {
        "without surge": start(server, DEPLOYMENTS, "Deployment", "exact", replicas=2, strategy=WITHOUT_SURGE),
        "with surge": start(server, DEPLOYMENTS, "Deployment", "surging", replicas=2),
        "ReplicaSet": start(server, REPLICA_SETS, "ReplicaSet", "bare", replicas=2),
    }
    for label, owner in owners.items():
        delete_first_pod(owner)
        note_pods(owner, f"{label}: a pod is terminating")
        owner.finish_deletions()
        note_pods(owner, f"{label}: it is gone")


@scenario(firmwares=SINCE_0_2)
def rollout_and_history(server: Server) -> None:
    server.create(NODES, node())
    web = start(server, DEPLOYMENTS, "Deployment", replicas=2)
    owners = web.list_pods()[0]["metadata"]["ownerReferences"]
    server.note("a pod's owners", [[owner["kind"], owner.get("controller")] for owner in owners])
    web.change_template("v2")
    note_pods(web, "the template has changed")
    for step in (1, 2):
        web.report("ready")
        note_pods(web, f"new pod {step} is ready")
        web.finish_deletions()
        note_pods(web, f"old pod {step} is gone")
    server.note("revisions", list_revisions(server))
    server.note("undo", server.build_kubectl().run("rollout", "undo", "deployment/web").returncode)
    finish_rollout(web, steps=3)
    note_pods(web, "undone")
    server.note("revisions after the undo", list_revisions(server))


@scenario(firmwares=SINCE_0_2)
def pause(server: Server) -> None:
    server.create(NODES, node())
    web = start(server, DEPLOYMENTS, "Deployment", replicas=2)
    web.patch_spec(paused=True)
    web.patch_spec(replicas=3)
    note_pods(web, "scaled while paused")
    delete_first_pod(web)
    web.finish_deletions()
    note_pods(web, "a pod is deleted while paused")
    web.patch_spec(paused=False)
    note_pods(web, "resumed")


@scenario(firmwares=SINCE_0_2)
def failed_replica(server: Server) -> None:
    server.create(NODES, node())
    web = start(server, DEPLOYMENTS, "Deployment", replicas=1)
    web.report("failed")
    server.wait(STEP)
    note_pods(web, "after the backoff")


@scenario(firmwares=SINCE_0_2)
def stateful_set(server: Server) -> None:
    server.create(NODES, node())
    db = Workload(server, STATEFUL_SETS, workload("StatefulSet", "db", replicas=2, serviceName="db"))
    note_members(db, "created")
    finish_rollout(db, steps=2)
    note_members(db, "ready")
    db.change_template("v2")
    db.finish_deletions()
    note_members(db, "stuck on an unready pod")
    server.note("undo", server.build_kubectl().run("rollout", "undo", "statefulset/db").returncode)
    note_members(db, "after the undo")
    finish_rollout(db, steps=1)
    db.patch_spec(updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"partition": 1}})
    db.change_template("v3")
    finish_rollout(db, steps=2)
    note_members(db, "updated down to the partition")
    note_status(db, "status", "replicas", "readyReplicas", "updatedReplicas", "currentReplicas")


@scenario(firmwares=SINCE_0_2)
def daemon_set(server: Server) -> None:
    taint = {"key": "dedicated", "effect": "NoSchedule"}
    server.create(NODES, node("a"), node("full", {"memory": "1Ki"}), node("tainted", taints=[taint]))
    agent = start(server, DAEMON_SETS, "DaemonSet", "agent")
    pins = [[pick(each, "spec.nodeSelector"), pick(each, "spec.affinity")] for each in agent.list_pods()]
    server.note("how the pods are pinned", pins)
    counts = ("desiredNumberScheduled", "currentNumberScheduled", "updatedNumberScheduled", "numberReady")
    note_status(agent, "status with a pod that has no room", *counts)
    server.delete(f"{NODES}/a")
    server.wait(STEP)
    note_pods(agent, "a node is deleted")


@scenario(firmwares=SINCE_0_2)
def deleted_job_pod(server: Server) -> None:
    server.create(NODES, node())
    task = start(server, JOBS, "Job", "task", pod_spec=NEVER_RESTART, backoffLimit=0)
    delete_first_pod(task)
    note_pods(task, "its pod is terminating")
    task.finish_deletions()
    note_pods(task, "its pod is gone")
    task.report("succeeded")
    task.note("complete")
    late = start(server, JOBS, "Job", "late", pod_spec=NEVER_RESTART, activeDeadlineSeconds=STEP)
    server.wait(STEP)
    late.finish_deletions()
    late.note("past its deadline")


@scenario(firmwares=SINCE_0_2)
def indexed_job(server: Server) -> None:
    server.create(NODES, node())
    spec = {"completionMode": "Indexed", "completions": 3, "parallelism": 2}
    task = Workload(server, JOBS, workload("Job", "task", NEVER_RESTART, **spec))
    for step in (1, 2):
        annotations = [each["metadata"]["annotations"] for each in task.list_pods()]
        server.note(f"indexes {step}", sorted(each["batch.kubernetes.io/job-completion-index"] for each in annotations))
        task.report("succeeded")
        note_status(task, f"status {step}", "succeeded", "completedIndexes")


@scenario(firmwares=SINCE_0_2)
def cron_job(server: Server) -> None:
    server.create(NODES, node())
    template = {"spec": workload("Job", "tick", NEVER_RESTART)["spec"]}
    spec = {"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": template}
    server.create(CRON_JOBS, manifest("CronJob", "tick", apiVersion="batch/v1", spec=spec))
    server.wait(130)
    jobs = server.list_items(JOBS)
    server.note("owners of the Jobs after two minutes", [pick(job, "metadata.ownerReferences.0.kind") for job in jobs])
    server.note("active Jobs", len(server.get(f"{CRON_JOBS}/tick")["status.active"]))
    server.delete(f"{CRON_JOBS}/tick")
    server.settle()
    server.note("Jobs after the deletion", len(server.list_items(JOBS)))


@scenario(firmwares=SINCE_0_2)
def disruption_budget(server: Server) -> None:
    server.create(NODES, node())
    # A named pin keeps an eviction from moving the pod, which only a real kubelet could do.
    server.create(NODES, node("b", {"memory": "4Mi", "esp32.io/gpio": "8"}))
    pinned = {"containers": [container({"memory": "16Ki", "esp32.io/gpio": "1"})]}
    web = start(server, DEPLOYMENTS, "Deployment", pod_spec=pinned, replicas=2)
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    server.create(BUDGETS, manifest("PodDisruptionBudget", "web", apiVersion="policy/v1", spec=spec))
    names = [get_name(each) for each in web.list_pods()]
    server.note("disruptions allowed", server.get(f"{BUDGETS}/web")["status.disruptionsAllowed"])
    for number, name in enumerate(names, 1):
        server.note(f"eviction {number} is refused", evict(server, name).code == 429)
        server.settle()


@scenario(firmwares=SINCE_0_2)
def quota(server: Server) -> None:
    server.create(NODES, node())
    quotas = f"{NAMESPACES}/default/resourcequotas"
    server.create(quotas, manifest("ResourceQuota", "few", spec={"hard": {"pods": "2"}}))
    server.settle()
    web = start(server, DEPLOYMENTS, "Deployment", replicas=3)
    note_pods(web, "pods")
    server.note("ReplicaFailure", get_condition(server.get(web.path).body, "ReplicaFailure").get("status"))
    server.note("used", server.get(f"{quotas}/few")["status.used"])


def describe_fate(found: JsonObject) -> list[Any]:
    ready = get_condition(found, "Ready")
    return [get_node(found), ready.get("status"), ready.get("reason"), is_terminating(found)]


@scenario(QUICK_FAILURES, firmwares=SINCE_0_2)
def lost_node(server: Server) -> None:
    add_live_node(server, "a")
    impatient = {"tolerations": [tolerate(0)]}
    owners = {
        "Deployment": start(server, DEPLOYMENTS, "Deployment", pod_spec=impatient, replicas=1),
        "StatefulSet": start(server, STATEFUL_SETS, "StatefulSet", "db", pod_spec=impatient, serviceName="db"),
        "patient Deployment": start(server, DEPLOYMENTS, "Deployment", "patient", replicas=1),
    }
    uid = server.list_pods("web")[0]["metadata"]["uid"]
    add_live_node(server, "b")
    send_last_heartbeat(server, "a")
    wait_for_taint(server, "NoExecute")
    server.wait(STEP)
    for label, owner in owners.items():
        server.note(f"{label}, on a lost node", [describe_fate(each) for each in owner.list_pods()])
    server.note("the moved pod keeps its UID", server.list_pods("web")[0]["metadata"]["uid"] == uid)
    server.delete(f"{NODES}/a")
    server.wait(STEP)
    for label, owner in owners.items():
        server.note(f"{label}, on a deleted node", [get_node(each) for each in owner.list_pods()])


@scenario(firmwares=SINCE_0_2)
def users_taint(server: Server) -> None:
    server.create(NODES, node())
    tolerations = {"none": [], "short": [tolerate(2 * STEP, key="repair")], "forever": [tolerate(key="repair")]}
    for name, entries in tolerations.items():
        server.create(PODS, pod(name, tolerations=entries))
        server.report(name, "ready")
    server.patch(f"{NODES}/a", {"spec": {"taints": [{"key": "repair", "effect": "NoExecute"}]}})
    milestones = {f"{name} is deleted": lambda found, name=name: is_terminating(found[name]) for name in tolerations}
    server.note_times(milestones, since=server.now(), until=3 * STEP, step=STEP)


@scenario(firmwares=SINCE_0_2)
def rollout_without_ready_pods(server: Server) -> None:
    server.create(NODES, node())
    web = Workload(server, DEPLOYMENTS, workload("Deployment", "web", replicas=3))
    web.change_template("v2")
    for step in (1, 2, 3):
        note_pods(web, f"step {step}")
        web.finish_deletions()
    note_pods(web, "at the end")
