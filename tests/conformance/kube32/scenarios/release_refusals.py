"""The fields that release 0.2 refuses, each beside a similar one that it accepts."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import (
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    LEASES,
    PODS,
    container,
    lease,
    manifest,
    pod,
    workload,
)
from tests.conformance.kube32.release_objects import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    LIMIT_RANGES,
    QUOTAS,
    REPLICA_SETS,
    ROLE_BINDINGS,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
    autoscaler,
    budget,
    claim,
    cron_job,
    job,
    limit_range,
    quota,
    role_binding,
    stateful_set,
)
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server

CLAIM = {"persistentVolumeClaim": {"claimName": "data"}}
CARD = {"kube32.io/sd": {"claim": "data"}}
MOUNT = {"name": "data", "mountPath": "/data"}
WEB_PORT = [{"name": "web", "containerPort": 80}]
TCP_PROBE = {"containers": [container(readinessProbe={"tcpSocket": {"port": 80}})]}
HTTP_PROBE = {"httpGet": {"port": 80}}


def note_verdicts(server: Server, path: str, cases: dict[str, JsonObject]) -> None:
    for label, body in cases.items():
        server.note(label, server.post(f"{path}?dryRun=All", body).verdict)


def mounting(source: JsonObject, mount: JsonObject = MOUNT, **spec: Any) -> JsonObject:
    return pod(containers=[container(volumeMounts=[mount])], volumes=[{"name": "data", **source}], **spec)


def probing(ports: list[JsonObject], **probe: Any) -> JsonObject:
    return pod(containers=[container(ports=ports, livenessProbe=probe)])


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def volumes(server: Server) -> None:
    two_mounts = container(volumeMounts=[MOUNT, MOUNT | {"mountPath": "/other"}])
    cases = {
        "a mounted ConfigMap": mounting({"configMap": {"name": "c"}}),
        "a mounted Secret": mounting({"secret": {"secretName": "s"}}),
        "a mounted emptyDir": mounting({"emptyDir": {}}),
        "an emptyDir without a mount": pod(volumes=[{"name": "data", "emptyDir": {}}]),
        "a mounted claim": mounting(CLAIM),
        "a read-only mount": mounting(CLAIM, MOUNT | {"readOnly": True}),
        "a mounted card": mounting(CARD),
        "subPath": mounting(CLAIM, MOUNT | {"subPath": "part"}),
        "a subPath named None": mounting(CLAIM, MOUNT | {"subPath": "None"}),
        "two mounts": pod(containers=[two_mounts], volumes=[{"name": "data", **CLAIM}]),
        "two claims": pod(volumes=[{"name": "data", **CLAIM}, {"name": "card", **CARD}]),
        "a long claim name": mounting({"persistentVolumeClaim": {"claimName": "n" * 33}}),
        "nodeName with a mounted claim": mounting(CLAIM, nodeName="a"),
        "nodeName with a claim that is not mounted": pod(volumes=[{"name": "data", **CLAIM}], nodeName="a"),
        "nodeName with a mounted card": mounting(CARD, nodeName="a"),
    }
    note_verdicts(server, PODS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def probes(server: Server) -> None:
    cases = {
        "HTTP": probing(WEB_PORT, **HTTP_PROBE),
        "HTTP, by the port's name": probing(WEB_PORT, httpGet={"port": "web"}),
        "HTTP, without declared ports": probing([], **HTTP_PROBE),
        "an undeclared port": probing(WEB_PORT, httpGet={"port": 81}),
        "an undeclared name": probing([], httpGet={"port": "web"}),
        "a UDP port": probing([{"containerPort": 80, "protocol": "UDP"}], **HTTP_PROBE),
        "HTTPS": probing(WEB_PORT, httpGet={"port": 80, "scheme": "HTTPS"}),
        "headers": probing(WEB_PORT, httpGet={"port": 80, "httpHeaders": [{"name": "A", "value": "b"}]}),
        "a host": probing(WEB_PORT, httpGet={"port": 80, "host": "localhost"}),
        "a grace period": probing(WEB_PORT, terminationGracePeriodSeconds=5, **HTTP_PROBE),
        "TCP": probing(WEB_PORT, tcpSocket={"port": 80}),
        "exec": probing(WEB_PORT, exec={"command": ["true"]}),
        "gRPC": probing(WEB_PORT, grpc={"port": 80}),
        "no handler": probing(WEB_PORT, periodSeconds=5),
        "a second container": pod(containers=[container(), container(name="second", livenessProbe=HTTP_PROBE)]),
    }
    note_verdicts(server, PODS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def resources(server: Server) -> None:
    memory = {"memory": "16Ki"}
    cases = {
        "one millicore": pod("p", {"cpu": "1m"}),
        "a fraction of a millicore": pod("p", {"cpu": "1500u"}),
        "a pin only in limits": pod("p", limits={"esp32.io/gpio": "1"}),
        "a pin only in limits, beside requests": pod("p", memory, {"esp32.io/gpio": "1"}),
        "PSRAM only in limits, beside requests": pod("p", memory, {"esp32.io/psram": "64Ki"}),
        "a device only in limits, beside requests": pod("p", memory, {"hardware.kube32.io/display": "1"}),
        "PSRAM in both spellings": pod("p", {"esp32.io/psram": "1Ki", "esp.io/psram": "1Ki"}),
        "4095Mi of memory": pod("p", {"memory": "4095Mi"}),
        "4Gi of memory": pod("p", {"memory": "4Gi"}),
        "memory with an unknown suffix": pod("p", {"memory": "64KB"}),
    }
    units = ("gpio-63", "gpio-64", "gpio-input-63", "gpio-x", "adc1-channel-15", "adc1-channel-16", "i2c-bus-2")
    for unit in (*units, "uart-0", "uart-2", "gpio-04"):
        cases[unit] = pod("p", {f"esp32.io/{unit}": "1"})
    note_verdicts(server, PODS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def templates(server: Server) -> None:
    for path, body in (
        (DEPLOYMENTS, workload("Deployment", "w", TCP_PROBE, replicas=1)),
        (REPLICA_SETS, workload("ReplicaSet", "w", TCP_PROBE)),
        (DAEMON_SETS, workload("DaemonSet", "w", TCP_PROBE)),
        (STATEFUL_SETS, stateful_set("w", TCP_PROBE)),
        (JOBS, job("w", TCP_PROBE)),
        (CRON_JOBS, cron_job("w", TCP_PROBE)),
    ):
        note_verdicts(server, path, {body["kind"]: body})


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def jobs(server: Server) -> None:
    ignore_one = {"action": "Ignore", "onExitCodes": {"operator": "In", "values": [1]}}
    indexed = {"completionMode": "Indexed", "completions": 2}
    cases = {
        "an indexed Job": job("j", **indexed),
        "podFailurePolicy": job("j", podFailurePolicy={"rules": [ignore_one]}),
        "successPolicy": job("j", successPolicy={"rules": [{"succeededCount": 1}]}, **indexed),
        "replacement of failed pods": job("j", podReplacementPolicy="Failed"),
        "replacement of terminating pods": job("j", podReplacementPolicy="TerminatingOrFailed"),
        "manualSelector": job("j", manualSelector=True, selector={"matchLabels": {"app": "j"}}),
        "managedBy": job("j", managedBy="example.com/queue"),
    }
    note_verdicts(server, JOBS, cases)
    schedules = ("*/5 * * * *", "@hourly", "@every 5m")
    note_verdicts(server, CRON_JOBS, {schedule: cron_job("c", schedule=schedule) for schedule in schedules})


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def claims(server: Server) -> None:
    cases = {
        "the default class": claim("c"),
        "kube32-sd": claim("c", storageClassName="kube32-sd"),
        "another class": claim("c", storageClassName="standard"),
        "no class": claim("c", storageClassName=""),
        "ReadWriteOncePod": claim("c", accessModes=["ReadWriteOncePod"]),
        "ReadWriteMany": claim("c", accessModes=["ReadWriteMany"]),
        "a block volume": claim("c", volumeMode="Block"),
        "volumeName": claim("c", volumeName="v"),
        "32 characters": claim("n" * 32),
        "33 characters": claim("n" * 33),
    }
    note_verdicts(server, CLAIMS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def stateful_sets(server: Server) -> None:
    def with_claims(name: str, *templates: JsonObject, **spec: Any) -> JsonObject:
        pod_spec = {"containers": [container(volumeMounts=[MOUNT])]}
        return stateful_set(name, pod_spec, volumeClaimTemplates=list(templates), **spec)

    data = claim("data")
    cases = {
        "one claim": with_claims("s", data),
        "two claims": with_claims("s", data, claim("more")),
        "a claim without a mount": stateful_set("s", volumeClaimTemplates=[data]),
        "a claim of another class": with_claims("s", claim("data", storageClassName="standard")),
        "a generated name of 32 characters": with_claims("n" * 25, data),
        "a generated name of 33 characters": with_claims("n" * 25, data, replicas=11),
        "Retain": with_claims("s", data, persistentVolumeClaimRetentionPolicy={"whenDeleted": "Retain"}),
        "Delete": with_claims("s", data, persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"}),
        "no serviceName": stateful_set("s", serviceName=""),
        "nodeName": stateful_set("s", {"nodeName": "a"}),
    }
    note_verdicts(server, STATEFUL_SETS, cases)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def policies(server: Server) -> None:
    target = {"type": "AverageValue", "averageValue": "64Ki"}
    memory = {"type": "Resource", "resource": {"name": "memory", "target": target}}
    external = {"type": "External", "external": {"metric": {"name": "queue"}, "target": target}}
    custom = {"apiVersion": "example.com/v1", "kind": "Fleet", "name": "f"}
    for path, label, body in (
        (AUTOSCALERS, "a memory metric", autoscaler("a", metrics=[memory])),
        (AUTOSCALERS, "an external metric", autoscaler("a", metrics=[external])),
        (AUTOSCALERS, "a custom target", autoscaler("a", scaleTargetRef=custom)),
        (BUDGETS, "a budget of 0", budget("b", maxUnavailable=0)),
        (BUDGETS, "a budget without a number", budget("b")),
        (QUOTAS, "a quota of pins", quota("q", {"requests.esp32.io/gpio": "4", "count/jobs.batch": "1"})),
        (QUOTAS, "a quota of node ports", quota("q", {"services.nodeports": "1"})),
        (QUOTAS, "quota scopes", quota("q", {"pods": "1"}, scopes=["BestEffort"])),
        (LIMIT_RANGES, "a range of CPU", limit_range("l", max={"cpu": "1"})),
        (LIMIT_RANGES, "a range of ephemeral storage", limit_range("l", max={"ephemeral-storage": "1Mi"})),
        (SERVICE_ACCOUNTS, "no token mount", manifest("ServiceAccount", "s", automountServiceAccountToken=False)),
        (SERVICE_ACCOUNTS, "a token mount", manifest("ServiceAccount", "s", automountServiceAccountToken=True)),
        (SERVICE_ACCOUNTS, "pull secrets", manifest("ServiceAccount", "s", imagePullSecrets=[{"name": "s"}])),
        (ROLE_BINDINGS, "a binding to a Role", role_binding("r")),
        (ROLE_BINDINGS, "a binding to a ClusterRole", role_binding("r", role_kind="ClusterRole")),
        (ROLE_BINDINGS, "a binding of a user", role_binding("r", subject_kind="User")),
        (LEASES, "a Lease with a finalizer", lease("l") | {"metadata": {"name": "l", "finalizers": ["example.com/a"]}}),
    ):
        note_verdicts(server, path, {label: body})
