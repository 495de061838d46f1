"""The ignored fields whose effect a client can see, and the warning that each gets.

The modules of the scheduler, the workloads and the kubelets have the most common ones.
"""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import (
    DAEMON_SETS,
    JOBS,
    NODES,
    PODS,
    SERVICES,
    get_name,
    get_node,
    is_terminating,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.placement import describe_placement
from tests.conformance.kube32.scenario import BEFORE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.endpoints import WEB, add_pod, note_endpoints
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.workloads import Workload

DRY_RUN = "?dryRun=All"


def create_warned_workload(server: Server, collection: str, body: JsonObject, *, warning: str) -> Workload:
    server.expect_warning(server.post(collection + DRY_RUN, body), warning, firmwares=BEFORE_0_2)
    return Workload(server, collection, body)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def pod_fields(server: Server) -> None:
    """Kubernetes would bind none of these pods."""
    server.create(NODES, node())
    large = {"requests": {"memory": "1Gi"}}
    fields: dict[str, Any] = {
        "resources": large,
        "initContainers": [{"name": "first", "image": "wasm://embedded/echo", "resources": large}],
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "missing"}],
        "schedulingGroup": {"podGroupName": "missing"},
    }
    for field, value in fields.items():
        response = server.post(PODS, pod(field.lower(), **{field: value}))
        server.expect_warning(response, f"spec.{field}")
        server.note(field, describe_placement(response.body))


@scenario(modes=STRICT_ONLY)
def own_taint(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    response = server.patch(f"{NODES}/a", {"spec": {"taints": [{"key": "mine", "effect": "NoExecute"}]}})
    server.expect_warning(response, "evicts no pods", firmwares=BEFORE_0_2)
    server.settle()
    stored = server.get_pod("p")
    server.note("the pod's node", get_node(stored))
    server.note("the pod is terminating", is_terminating(stored))


@scenario(firmwares=BEFORE_0_2, modes=STRICT_ONLY)
def job_fields(server: Server) -> None:
    server.create(NODES, node())

    def create_job(field: str, pod_spec: JsonObject | None = None, **spec: Any) -> Workload:
        body = workload("Job", field.lower(), {"restartPolicy": "Never", **(pod_spec or {})}, **spec)
        return create_warned_workload(server, JOBS, body, warning=field)

    create_job("managedBy", managedBy="example.com/other").note("managedBy")

    fail_at_once = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}}
    job = create_job("podFailurePolicy", podFailurePolicy={"rules": [fail_at_once]})
    job.report("failed")
    job.note("podFailurePolicy, after a failure")

    indexed: dict[str, Any] = {"completionMode": "Indexed", "completions": 2}
    job = create_job("backoffLimitPerIndex", backoffLimitPerIndex=0, maxFailedIndexes=0, **indexed)
    job.report("failed")
    job.note("maxFailedIndexes, after a failure")

    job = create_job("successPolicy", successPolicy={"rules": [{"succeededCount": 1}]}, **indexed)
    job.report("succeeded")
    job.note("successPolicy, after a success")

    job = create_job("podReplacementPolicy", podReplacementPolicy="Failed")
    job.report("ready")
    server.delete(f"{PODS}/{get_name(job.list_pods()[0])}")
    job.note("podReplacementPolicy, while a pod terminates")

    server.create(NODES, node("small", {"memory": "128Ki"}))
    create_job("nodeName", {"nodeName": "small"}).note("nodeName small")


@scenario(modes=STRICT_ONLY)
def daemon_set_fields(server: Server) -> None:
    server.create(NODES, node("a"), node("b"))
    pinned = workload("DaemonSet", "pinned", {"nodeName": "b"})
    create_warned_workload(server, DAEMON_SETS, pinned, warning="nodeName").note("nodeName b")
    slow = workload("DaemonSet", "slow", minReadySeconds=3600)
    daemon_set = create_warned_workload(server, DAEMON_SETS, slow, warning="minReadySeconds")
    daemon_set.report("ready")
    daemon_set.note("minReadySeconds")


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def service_fields(server: Server) -> None:
    server.create(NODES, node())
    add_pod(server, "first", "unready")
    body = service("eager", WEB, publishNotReadyAddresses=True)
    server.expect_warning(server.post(SERVICES + DRY_RUN, body), "publishNotReadyAddresses")
    note_endpoints(server, body)
