"""The names, numbers and combinations that Kubernetes accepts and release 0.2 refuses, each beside an accepted one."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import JSON_PATCH, STRATEGIC_PATCH
from tests.conformance.kube32.objects import (
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    config_map,
    container,
    manifest,
    pod,
    workload,
)
from tests.conformance.kube32.release_objects import (
    AUTOSCALERS,
    CLAIMS,
    CRON_JOBS,
    LIMIT_RANGES,
    QUOTAS,
    REPLICA_SETS,
    ROLE_BINDINGS,
    ROLES,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
    autoscaler,
    claim,
    cron_job,
    job,
    limit_range,
    quota,
    role_binding,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.release_refusals import CLAIM, MOUNT, mounting, note_verdicts
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server

CORE = f"{NAMESPACES}/default"
RBAC = "rbac.authorization.k8s.io/v1"
LONG_NAME = "n" * 64
OWNER = {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "1"}


def with_template_metadata(obj: JsonObject, **metadata: Any) -> JsonObject:
    obj["spec"]["template"]["metadata"] |= metadata
    return obj


def selecting(obj: JsonObject, label: str) -> JsonObject:
    obj["spec"]["selector"] = {"matchLabels": {label: "a"}}
    return with_template_metadata(obj, labels={label: "a"})


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def metadata(server: Server) -> None:
    finalizers = {
        "with a domain": ["example.com/a"],
        "foregroundDeletion": ["foregroundDeletion"],
        "twice": ["example.com/a"] * 2,
    }
    for label, names in finalizers.items():
        note_verdicts(server, f"{CORE}/configmaps", {f"a finalizer {label}": config_map("c", finalizers=names)})
    note_verdicts(server, NODES, {"a Node's finalizer": manifest("Node", "n", metadata={"finalizers": ["orphan"]})})
    tracking = ["batch.kubernetes.io/job-tracking"]
    pods = {
        "the Jobs' finalizer": pod(metadata={"finalizers": tracking}),
        "the scheduler's annotation": pod(metadata={"annotations": {"kube32.io/volume-uid": "1"}}),
    }
    note_verdicts(server, PODS, pods)
    templates = {
        "a template's finalizer": {"finalizers": ["example.com/a"]},
        "a template's finalizer without a domain": {"finalizers": ["cleanup"]},
        "the Jobs' finalizer in a template": {"finalizers": tracking},
        "a template that is being deleted": {"deletionTimestamp": "2026-01-01T00:00:00Z"},
    }
    for label, fields in templates.items():
        note_verdicts(
            server, DEPLOYMENTS, {label: with_template_metadata(workload("Deployment", "d", replicas=1), **fields)}
        )
    subject = {"kind": "Pod", "name": "p", "namespace": "default"}
    events = {
        "an Event": manifest("Event", "e", involvedObject=subject),
        "an Event's finalizer": manifest(
            "Event", "e", involvedObject=subject, metadata={"finalizers": ["example.com/a"]}
        ),
    }
    for label, event in events.items():
        server.note(f"{label} is refused", server.post(f"{CORE}/events", event).verdict >= 400)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def pods(server: Server) -> None:
    def compared_with(value: str) -> JsonObject:
        terms = [{"matchExpressions": [{"key": "floor", "operator": "Gt", "values": [value]}]}]
        return pod(
            affinity={"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}
        )

    def spread_by(*keys: str) -> JsonObject:
        rule = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
        return pod(
            topologySpreadConstraints=[rule | {"labelSelector": {"matchLabels": {"app": "a"}}, "matchLabelKeys": keys}]
        )

    large = container({"memory": "2Gi"})
    cases = {
        "a memory limit of 0": pod(limits={"memory": "0"}),
        "a CPU limit of 0": pod(limits={"cpu": "0"}),
        "requests of 0": pod("p", {"cpu": "0", "memory": "0"}),
        "two containers of 2Gi": pod(containers=[large, large | {"name": "second"}]),
        "half a pin": pod("p", {"esp32.io/gpio": "0.5"}),
        "equal pins in two spellings": pod("p", {"esp32.io/gpio": "1"}, {"esp.io/gpio": "1"}),
        "unequal pins in two spellings": pod("p", {"esp32.io/gpio": "1"}, {"esp.io/gpio": "2"}),
        "unequal PSRAM in two spellings": pod("p", {"esp32.io/psram": "1Ki"}, {"esp.io/psram": "2Ki"}),
        "a negative grace period": pod(terminationGracePeriodSeconds=-1),
        "a grace period of 2^32 - 1": pod(terminationGracePeriodSeconds=2**32 - 1),
        "a grace period of 2^32": pod(terminationGracePeriodSeconds=2**32),
        "a relative mount": mounting(CLAIM, MOUNT | {"mountPath": "data"}),
        "a dot in a claim's name": mounting({"persistentVolumeClaim": {"claimName": "a.b"}}),
        "a long name of a card's claim": mounting({"kube32.io/sd": {"claim": "n" * 33}}),
        "a card without a claim": mounting({"kube32.io/sd": {}}),
        "Gt with a number": compared_with("2"),
        "Gt with a word": compared_with("two"),
        "matchLabelKeys": spread_by("version"),
        "a key twice in matchLabelKeys": spread_by("version", "version"),
    }
    digest = "sha256:" + "a" * 64
    for image in (
        "embedded/echo:v1",
        f"embedded/echo@{digest}",
        "embedded/echo@sha256:ab",
        "embedded/a/b",
        "embedded/echo:",
    ):
        cases[image] = pod(containers=[container(image=image)])
    note_verdicts(server, PODS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def workloads(server: Server) -> None:
    def with_claim(template: JsonObject, *mounts: JsonObject) -> JsonObject:
        return stateful_set(
            "s", {"containers": [container(volumeMounts=mounts or [MOUNT])]}, volumeClaimTemplates=[template]
        )

    def on_delete(**strategy: Any) -> JsonObject:
        return workload("DaemonSet", "d", updateStrategy={"type": "OnDelete", **strategy})

    deployments = {
        "a Deployment selects its hash": selecting(workload("Deployment", "d", replicas=1), "pod-template-hash")
    }
    note_verdicts(server, DEPLOYMENTS, deployments)
    note_verdicts(
        server,
        REPLICA_SETS,
        {"a ReplicaSet's long name": workload("ReplicaSet", "r") | {"metadata": {"name": LONG_NAME}}},
    )
    daemon_sets = {
        "OnDelete": on_delete(),
        "OnDelete with the default rollingUpdate": on_delete(rollingUpdate={"maxUnavailable": 1}),
        "OnDelete with another rollingUpdate": on_delete(rollingUpdate={"maxUnavailable": 2}),
        "a DaemonSet selects its hash": selecting(workload("DaemonSet", "d"), "controller-revision-hash"),
    }
    note_verdicts(server, DAEMON_SETS, daemon_sets)
    shadowed = with_claim(claim("data"))
    shadowed["spec"]["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    stateful_sets = {
        "a pod's name of 63 characters": stateful_set("n" * 61),
        "a pod's name of 64 characters": stateful_set("n" * 61, replicas=11),
        "a StatefulSet selects an index": selecting(stateful_set("s"), "apps.kubernetes.io/pod-index"),
        "a negative history": stateful_set("s", revisionHistoryLimit=-1),
        "maxUnavailable 50%": stateful_set(
            "s", updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "50%"}}
        ),
        "maxUnavailable 0": stateful_set(
            "s", updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0}}
        ),
        "a claim template's owner": with_claim(
            claim("data") | {"metadata": {"name": "data", "ownerReferences": [OWNER]}}
        ),
        "a claim template's limit": with_claim(
            claim("data", resources={"requests": {"storage": "1Ki"}, "limits": {"storage": "2Ki"}})
        ),
        "two mounts of a claim template": with_claim(claim("data"), MOUNT, MOUNT | {"mountPath": "/other"}),
        "a volume with a claim template's name": shadowed,
    }
    note_verdicts(server, STATEFUL_SETS, stateful_sets)
    note_verdicts(server, CLAIMS, {"a dot in the name of a claim": claim("a.b")})


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def jobs(server: Server) -> None:
    def with_job_template(**fields: Any) -> JsonObject:
        return cron_job("c", jobTemplate={"spec": job("c")["spec"], **fields})

    note_verdicts(server, JOBS, {"an Indexed Job without completions": job("j", completionMode="Indexed")})
    schedules = (
        "0 0 31 2 *",
        "0 0 29 2 *",
        "0 0 31 2 1",
        "0 0 31 2,3 *",
        "0 0 30 feb ?",
        "1,,2 * * * *",
        "+5 * * * *",
        "5/10 1-5/2 * JAN-jun mon",
    )
    cases = {schedule: cron_job("c", schedule=schedule) for schedule in schedules} | {
        "a schedule of 259 characters": cron_job("c", schedule=",".join(["10"] * 84) + " * * * *"),
        "a dot in the name": cron_job("c") | {"metadata": {"name": "a.b"}},
        "a Job's label": with_job_template(metadata={"labels": {"job-name": "a"}}),
        "a Job's finalizer": with_job_template(metadata={"finalizers": ["example.com/a"]}),
        "a generated label of the pods": with_job_template(
            spec=with_template_metadata(job("c"), labels={"job-name": "a"})["spec"]
        ),
    }
    note_verdicts(server, CRON_JOBS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def autoscalers(server: Server) -> None:
    def metric(name: str, kind: str = "AverageValue", **target: Any) -> JsonObject:
        return {"type": "Resource", "resource": {"name": name, "target": {"type": kind, **target}}}

    cpu = metric("cpu", "Utilization", averageUtilization=50)
    metrics = {
        "CPU and memory": [cpu, metric("memory", averageValue="4095Mi")],
        "CPU twice": [cpu, metric("cpu", averageValue="10m")],
        "another resource": [metric("ephemeral-storage", averageValue="1Ki")],
        "4Gi on average": [metric("memory", averageValue="4Gi")],
        "a fraction of a millicore": [metric("cpu", averageValue="1500u")],
        "a target of the type Value": [metric("cpu", "Value", averageValue="1")],
        "the field of another type": [metric("cpu", averageUtilization=50)],
    }
    cases = {label: autoscaler("a", metrics=each) for label, each in metrics.items()} | {
        "a tolerance of 0.005": autoscaler("a", behavior={"scaleUp": {"tolerance": "0.005"}}),
        "a tolerance of 0.0005": autoscaler("a", behavior={"scaleUp": {"tolerance": "0.0005"}}),
        "an older API": autoscaler(
            "a", scaleTargetRef={"apiVersion": "apps/v1beta2", "kind": "Deployment", "name": "a"}
        ),
        "a target in upper case": autoscaler(
            "a", scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "A"}
        ),
    }
    note_verdicts(server, AUTOSCALERS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def quotas_and_limits(server: Server) -> None:
    amounts = {
        "count/leases.coordination.k8s.io": "1",
        "count/endpoints": "1",
        "count/widgets.example.com": "1",
        "requests.cpu": "1500u",
        "requests.memory": "1500m",
        "requests.esp32.io/gpio": "1500m",
    }
    note_verdicts(server, QUOTAS, {f"{name}: {amount}": quota("q", {name: amount}) for name, amount in amounts.items()})
    storage = {"storage": "1Mi"}
    cases = {
        "an item without limits": limit_range("l"),
        "another type": limit_range("l", type="example.com/board", max={"cpu": "1"}),
        "a container's storage": limit_range("l", max=storage),
        "a claim's storage": limit_range("l", type="PersistentVolumeClaim", max={"storage": "8Gi"}),
        "a claim's memory": limit_range("l", type="PersistentVolumeClaim", max=storage | {"memory": "1Ki"}),
        "a claim's default": limit_range("l", type="PersistentVolumeClaim", max=storage, default=storage),
        "a maximum of 4Gi": limit_range("l", max={"memory": "4Gi"}),
        "a minimum of 1500u": limit_range("l", min={"cpu": "1500u"}),
        "a default of 0": limit_range("l", default={"memory": "0"}),
        "a default of no PSRAM": limit_range("l", default={"esp32.io/psram": "0"}),
        "PSRAM in both spellings": limit_range("l", max={"esp32.io/psram": "1Ki", "esp.io/psram": "1Ki"}),
        "a ratio of 1.0005": limit_range("l", maxLimitRequestRatio={"cpu": "1.0005"}),
    }
    for ratio in ("4", "3"):
        defaults = {"default": {"memory": "64Ki"}, "defaultRequest": {"memory": "16Ki"}}
        cases[f"defaults beside a ratio of {ratio}"] = limit_range(
            "l", maxLimitRequestRatio={"memory": ratio}, **defaults
        )
    note_verdicts(server, LIMIT_RANGES, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def access(server: Server) -> None:
    def binding_of(**subject: str) -> JsonObject:
        return role_binding("r") | {"subjects": [{"kind": "ServiceAccount", "name": "s", **subject}]}

    note_verdicts(server, SERVICE_ACCOUNTS, {"an account's long name": manifest("ServiceAccount", LONG_NAME)})
    note_verdicts(
        server, ROLES, {f"the Role {name}": manifest("Role", name, apiVersion=RBAC) for name in ("a:B", "a b")}
    )
    bindings = {
        "a subject's long name": binding_of(name=LONG_NAME),
        "a subject's invalid namespace": binding_of(namespace="A"),
    }
    note_verdicts(server, ROLE_BINDINGS, bindings)
    policy = manifest("NetworkPolicy", "n", apiVersion="networking.k8s.io/v1", spec={"policyTypes": ["Egress"] * 2})
    note_verdicts(
        server, "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", {"a policy type twice": policy}
    )


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def updates(server: Server) -> None:
    def note(label: str, path: str, patch: Any, content_type: str = STRATEGIC_PATCH) -> None:
        server.note(label, server.patch(f"{path}?dryRun=All", patch, content_type).verdict)

    tuned = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 2}}
    server.create(DAEMON_SETS, workload("DaemonSet", "plain"), workload("DaemonSet", "tuned", updateStrategy=tuned))
    for name in ("plain", "tuned"):
        note(
            f"OnDelete for the {name} DaemonSet",
            f"{DAEMON_SETS}/{name}",
            {"spec": {"updateStrategy": {"type": "OnDelete"}}},
        )
    alone = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}}
    note("OnDelete, and no more rollingUpdate", f"{DAEMON_SETS}/tuned", alone)
    edited = server.get(f"{DAEMON_SETS}/plain").body
    edited["spec"]["updateStrategy"]["type"] = "OnDelete"
    del edited["metadata"]["resourceVersion"]
    server.note("OnDelete in a PUT", server.put(f"{DAEMON_SETS}/plain?dryRun=All", edited).verdict)

    server.create(STATEFUL_SETS, stateful_set("n" * 61, replicas=0))
    for replicas in (10, 11):
        note(
            f"a long name is scaled to {replicas}",
            f"{STATEFUL_SETS}/{'n' * 61}/scale",
            {"spec": {"replicas": replicas}},
        )

    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "n" * 61, "controller": True}
    owner["uid"] = server.get(f"{STATEFUL_SETS}/{'n' * 61}")["metadata.uid"]
    server.create(
        PODS,
        pod(metadata={"ownerReferences": [owner], "labels": {"app": "n" * 61, "apps.kubernetes.io/pod-index": "0"}}),
    )
    note("a new label on a StatefulSet's pod", f"{PODS}/p", {"metadata": {"labels": {"a": "b"}}})
    note("another index", f"{PODS}/p", {"metadata": {"labels": {"apps.kubernetes.io/pod-index": "1"}}})
    note("no owner", f"{PODS}/p", [{"op": "remove", "path": "/metadata/ownerReferences"}], JSON_PATCH)
    note("the scheduler's annotation", f"{PODS}/p", {"metadata": {"annotations": {"kube32.io/volume-uid": "1"}}})
