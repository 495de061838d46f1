"""What the controllers of release 0.2.0 do about failed pods, existing claims and disturbed workloads."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    NODES,
    PODS,
    config_map,
    container,
    get_condition,
    get_name,
    is_terminating,
    list_conditions,
    node,
    pod,
    workload,
)
from tests.conformance.kube32.release_objects import (
    CLAIMS,
    CRON_JOBS,
    REPLICA_SETS,
    STATEFUL_SETS,
    claim,
    cron_job,
    job,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.claims import board
from tests.conformance.kube32.scenarios.release_workloads import (
    delete_first_pod,
    evict,
    finish_rollout,
    note_members,
    note_pods,
    note_status,
    start,
)
from tests.conformance.kube32.server import Server
from tests.conformance.kube32.workloads import Workload

ORIGIN = "kube32.io/stateful-claim"
MOUNTS = [{"name": "data", "mountPath": "/data"}]


def stateful_set_with_claim(name: str, size: str = "32Ki", **claim_spec: Any) -> JsonObject:
    main = container({"memory": "16Ki"}, volumeMounts=MOUNTS)
    template = claim("data", resources={"requests": {"storage": size}}, **claim_spec)
    return stateful_set(name, {"containers": [main]}, replicas=1, volumeClaimTemplates=[template])


def measure_stay_of_failed_pod(owner: Workload) -> int:
    """Fail a workload's only pod, and return after how many seconds it is replaced, to the nearest five."""
    server = owner.server
    [failed] = owner.list_pods()
    server.report(get_name(failed), "failed")
    since = server.now()
    server.wait_for(lambda: pick(server.get_pod(get_name(failed)), "metadata.uid") != failed["metadata"]["uid"])
    return round((server.now() - since) / 5) * 5


@scenario(firmwares=SINCE_0_2)
def failed_tied_pods(server: Server) -> None:
    server.create(NODES, node())
    owners = {
        "StatefulSet": Workload(server, STATEFUL_SETS, stateful_set("db")),
        "DaemonSet": Workload(server, DAEMON_SETS, workload("DaemonSet", "agent")),
    }
    for kind, owner in owners.items():
        server.note(f"{kind}: seconds that failed pods stay", [measure_stay_of_failed_pod(owner) for _ in range(2)])
        owner.report("failed")
        note_status(owner, f"{kind}: status during a backoff", "replicas", "currentNumberScheduled")
        owner.change_template("v2")
        note_pods(owner, f"{kind}: a new template")


@scenario(firmwares=SINCE_0_2)
def existing_claims(server: Server) -> None:
    server.create(NODES, board("a", "flash"))

    def note_outcome(label: str, owner: Workload) -> None:
        is_refused = len(owner.list_pods()) == 0 and "Warning FailedCreate" in server.list_events(owner.name)
        server.note(f"{label}: pods, and whether they are refused", [len(owner.list_pods()), is_refused])

    server.create(CLAIMS, claim("data-early-0"))
    early = Workload(server, STATEFUL_SETS, stateful_set_with_claim("early"))
    note_outcome("made in advance", early)
    server.patch(f"{CLAIMS}/data-early-0", {"metadata": {"annotations": {ORIGIN: "early/data"}}})
    note_outcome("annotated", early)

    changes: dict[str, JsonObject] = {
        "larger": {"size": "64Ki"},
        "smaller": {"size": "16Ki"},
        "card": {"storageClassName": "kube32-sd"},
        "exclusive": {"accessModes": ["ReadWriteOncePod"]},
    }
    for name, change in changes.items():
        first = Workload(server, STATEFUL_SETS, stateful_set_with_claim(name))
        server.settle()
        server.delete(first.path)
        first.finish_deletions()
        note_outcome(f"{name} template", Workload(server, STATEFUL_SETS, stateful_set_with_claim(name, **change)))
    metadata = server.get(f"{CLAIMS}/data-larger-0")["metadata"]
    server.note("a claim's origin and labels", [metadata["annotations"][ORIGIN], metadata["labels"]])


def start_unfinished_rollout(server: Server, name: str) -> Workload:
    """Leave two old pods ready, beside a new one that is not."""
    owner = start(server, DEPLOYMENTS, "Deployment", name, replicas=2)
    owner.change_template("v2")
    return owner


@scenario(firmwares=SINCE_0_2)
def disturbed_rollouts(server: Server) -> None:
    server.create(NODES, node())
    recreated = start_unfinished_rollout(server, "recreated")
    recreated.patch_spec(replicas=3, strategy={"type": "Recreate", "rollingUpdate": None})
    recreated.finish_deletions()
    note_pods(recreated, "scaled and changed to Recreate at once")

    grown = start_unfinished_rollout(server, "grown")
    grown.patch_spec(replicas=4)
    note_pods(grown, "scaled up")

    shrunk = start_unfinished_rollout(server, "shrunk")
    shrunk.patch_spec(replicas=1)
    shrunk.finish_deletions()
    note_pods(shrunk, "scaled down")

    bereft = start_unfinished_rollout(server, "bereft")
    old = next(each for each in bereft.list_pods() if pick(each, "status.phase") == "Running")
    server.remove_pod(get_name(old))
    note_pods(bereft, "an old pod is lost")


@scenario(firmwares=SINCE_0_2)
def stateful_updates(server: Server) -> None:
    server.create(NODES, node())
    manual = start(
        server, STATEFUL_SETS, "StatefulSet", "manual", serviceName="db", updateStrategy={"type": "OnDelete"}
    )
    manual.change_template("v2")
    for label in ("outdated", "replaced"):
        server.settle()
        status = server.get(manual.path)["status"]
        server.note(
            f"OnDelete, {label}: the revisions are equal", status["currentRevision"] == status["updateRevision"]
        )
        delete_first_pod(manual)
        note_status(manual, f"OnDelete, {label}: a pod is terminating", "readyReplicas", "availableReplicas")
        finish_rollout(manual, steps=1)

    spec = {"serviceName": "db", "replicas": 3, "podManagementPolicy": "Parallel"}
    plain = start(server, STATEFUL_SETS, "StatefulSet", "plain", updateStrategy={"type": "RollingUpdate"}, **spec)
    plain.change_template("v2")
    plain.finish_deletions()
    server.remove_pod("plain-0")
    note_members(plain, "a pod is lost before its turn")

    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 2}}
    quick = start(server, STATEFUL_SETS, "StatefulSet", "quick", updateStrategy=strategy, **spec)
    quick.change_template("v2")
    server.note("pods that maxUnavailable 2 replaces at once", sum(map(is_terminating, quick.list_pods())))

    unready = start(server, STATEFUL_SETS, "StatefulSet", "unready", serviceName="db", replicas=2)
    server.report("unready-0", "unready")
    unready.patch_spec(replicas=1)
    server.note("it shrinks while its first pod is unready", any(map(is_terminating, unready.list_pods())))


@scenario(firmwares=SINCE_0_2)
def ownership(server: Server) -> None:
    server.create(NODES, node())
    owners = {
        "DaemonSet": Workload(server, DAEMON_SETS, workload("DaemonSet", "agent")),
        "StatefulSet": Workload(server, STATEFUL_SETS, stateful_set("db")),
        "Job": Workload(server, JOBS, job("task")),
    }
    for kind, owner in owners.items():
        [found] = owner.list_pods()
        labels = {key: "other" for key in found["metadata"]["labels"] if key == "app" or "controller-uid" in key}
        server.patch(f"{PODS}/{get_name(found)}", {"metadata": {"labels": labels}})
        server.settle()
        server.note(f"{kind} keeps a relabeled pod", "ownerReferences" in server.get_pod(get_name(found))["metadata"])

    for kind, collection, body in (
        ("DaemonSet", DAEMON_SETS, workload("DaemonSet", "finder")),
        ("StatefulSet", STATEFUL_SETS, stateful_set("keeper")),
    ):
        name = get_name(body)
        server.create(PODS, pod(f"{name}-0", metadata={"labels": {"app": name}}))
        Workload(server, collection, body).list_pods()
        server.note(f"{kind} adopts a pod", "ownerReferences" in server.get_pod(f"{name}-0")["metadata"])

    bare = workload("ReplicaSet", "web", replicas=1)
    bare["metadata"]["labels"] = {"app": "web"}
    server.create(REPLICA_SETS, bare)
    Workload(server, DEPLOYMENTS, workload("Deployment", "web", replicas=1)).list_pods()
    server.note(
        "Deployment adopts a ReplicaSet", server.get(f"{REPLICA_SETS}/web")["metadata.ownerReferences"] is not None
    )

    server.create(CRON_JOBS, cron_job("tick"))
    server.build_kubectl().run("create", "job", "by-hand", "--from=cronjob/tick")
    server.settle()
    server.note("active Jobs after one by hand", len(server.get(f"{CRON_JOBS}/tick")["status.active"] or ()))


@scenario(firmwares=SINCE_0_2)
def stopping_pods(server: Server) -> None:
    server.create(NODES, node())
    hasty = start(server, DEPLOYMENTS, "Deployment", "hasty", pod_spec={"terminationGracePeriodSeconds": 0}, replicas=1)
    hasty.patch_spec(replicas=0)
    note_pods(hasty, "a controller deletes a pod without a grace period")

    db = start(server, STATEFUL_SETS, "StatefulSet", "db", serviceName="db")
    evict(server, "db-0")
    server.note("an evicted pod has DisruptionTarget", bool(get_condition(db.list_pods()[0], "DisruptionTarget")))

    web = start(server, REPLICA_SETS, "ReplicaSet", replicas=1)
    server.report(get_name(web.list_pods()[0]), "failed")
    server.wait(1)
    server.note("a ReplicaSet's conditions during a backoff", list_conditions(server.get(web.path).body))

    server.create(NODES, board("b", "flash"))
    server.create(CLAIMS, claim("data"))
    user = pod("user", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    user["spec"]["containers"][0]["volumeMounts"] = MOUNTS
    server.create(PODS, user)
    server.settle()
    server.report("user", "succeeded")
    server.delete(f"{CLAIMS}/data")
    server.settle()
    server.note("a deleted claim of a finished pod", server.get(f"{CLAIMS}/data").code)


@scenario(firmwares=SINCE_0_2)
def deleted_owners(server: Server) -> None:
    server.create(NODES, node())
    web = start(server, DEPLOYMENTS, "Deployment", replicas=1)
    server.delete(web.path, {"propagationPolicy": "Orphan"})
    note_pods(web, "an orphaned pod")

    task = Workload(server, JOBS, job("task"))
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "task", "uid": server.get(task.path)["metadata.uid"]}
    server.create(CONFIG_MAPS, config_map("result", ownerReferences=[owner]))
    server.delete(task.path)
    server.settle()
    server.note("a ConfigMap after its Job", server.get(f"{CONFIG_MAPS}/result").code)
