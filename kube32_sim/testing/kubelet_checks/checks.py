"""The rules that a kubelet script must follow. Each check begins once `join` has seen the script's node Ready.

The checks look at the objects that a script writes, and not at its requests, so that any style of client can pass.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf
from operator import gt, lt

from kube32_sim.apimachinery.group_resources import JOBS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_name, get_nested, is_condition_true
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, MEMORY_FREE_ANNOTATION, is_node_ready
from kube32_sim.apis.core.taints import NO_EXECUTE, UNREACHABLE
from kube32_sim.features.faults.scenario import MAX_LATENCY
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from kube32_sim.testing.kubelet_checks.bench import MAX_LEASE_SECONDS, Bench, CheckError

OUTAGE_SECONDS = 8
EXPIRY_MARGIN = 2  # seconds for the node controller to act on an expired Lease
POD_MEMORY = "4Ki"  # small enough for any board
LABELS = {"app": "check"}
WRITE_METHODS = {"create": "POST", "update": "PUT", "patch": "PATCH"}

RENEW_LEASE = (
    "renew the Lease about three times per leaseDurationSeconds, with a new spec.renewTime or a PUT without one"
)
REPORT_READY = (
    "report the condition Ready=True in the Node's status after each Lease renewal, with PATCH /api/v1/nodes/NAME"
)
RUN_PODS = (
    "list or watch the node's pods, and report phase Running and the condition Ready=True with "
    "PATCH /api/v1/namespaces/default/pods/NAME/status (add containerStatuses, or kubectl shows READY 0/1)"
)


async def join(bench: Bench) -> None:
    """Start, register a Node under any name, and report it Ready."""
    await _start_script(bench)
    if not await bench.expect("a Node is registered", lambda: bench.node):
        if remedy := _explain_rejection(bench, NODES):
            raise CheckError("no node registered, so none became Ready", remedy)
        if bench.script.exit_code is not None:
            raise CheckError("no node registered", "fix any error in its output, and keep it running in the foreground")
        if bench.cluster.get_last_request_time() == -inf:
            raise CheckError("no request arrived, so no node became Ready", f"connect to {{url}} ({bench.cluster.url})")
        raise CheckError("no node registered, so none became Ready", "POST a Node to {url}/api/v1/nodes")
    bench.name = get_name(bench.node)
    await _expect_ready_node(bench)


async def check_lease(bench: Bench) -> None:
    """Keep the node Ready for longer than one Lease's duration."""
    await _expect_lease(bench)
    seconds = _compute_expiry_wait(bench)
    bench.expected = f"the node stays Ready for {seconds}s"
    has_failed = await bench.poll(lambda: not is_node_ready(bench.node), seconds)
    # A status report can make the node Ready again between two polls, but the Event remains.
    has_expired = any(event.get("reason") == "NodeNotReady" for event in await bench.api.events("nodes"))
    if has_failed or has_expired or bench.script.exit_code is not None:
        is_self_reported = find_condition(bench.node, "Ready").get("status") in ("False", None)
        seen = f"node {bench.name} did not stay Ready with a Lease of {bench.lease_seconds}s"
        raise CheckError(seen, REPORT_READY if is_self_reported else RENEW_LEASE)


async def check_pod(bench: Bench) -> None:
    """Make a pod Ready, and finish its deletion."""
    await _run_pod(bench)
    await bench.api.delete("pod/check")
    if not await bench.expect("the deleted pod is removed", lambda: not bench.pod):
        remedy = "stop a pod that has a metadata.deletionTimestamp, and DELETE it with ?gracePeriodSeconds=0"
        raise CheckError("pod check is still Terminating", remedy)


async def check_memory(bench: Bench) -> None:
    """Report less allocatable memory while a pod runs, and more again afterwards."""
    await bench.wait_for_main_loop()
    idle = _read_free_memory(bench)
    await _run_pod(bench)
    if not await bench.expect("free memory falls", lambda: any(map(lt, _read_free_memory(bench), idle))):
        raise CheckError(
            f"node {bench.name} reports {min(idle)} bytes free without a pod, and no less with one",
            f"subtract running pods from status.allocatable.memory, or from the annotation {MEMORY_FREE_ANNOTATION}",
        )
    busy = _read_free_memory(bench)
    if bench.pod:
        await bench.api.delete("pod/check")
    if not await bench.expect("free memory rises again", lambda: any(map(gt, _read_free_memory(bench), busy))):
        raise CheckError(
            f"node {bench.name} reports {min(busy)} bytes free with a pod, and no more after its deletion",
            "finish the pod's deletion, and add its memory back to status.allocatable.memory or to the annotation",
        )


async def check_daemonset(bench: Bench) -> None:
    """Make a DaemonSet's pod Ready. That pod selects its node by the hostname label."""

    def get_hostname() -> object:
        return (get_nested(bench.node, "metadata.labels") or {}).get(HOSTNAME_LABEL)

    await _create(bench, "apps/v1", "DaemonSet", {"selector": {"matchLabels": LABELS}, "template": _build_template()})
    if not await bench.expect("the DaemonSet's pod can select the node", lambda: get_hostname() == bench.name):
        label = f"the label {HOSTNAME_LABEL}={get_hostname()}" if get_hostname() else f"no label {HOSTNAME_LABEL}"
        raise CheckError(f"node {bench.name} has {label}", "set it to the node's name when you register")
    await _expect_ready_pod(bench, RUN_PODS)


async def check_job(bench: Bench) -> None:
    """Complete a Job."""
    await _create(bench, "batch/v1", "Job", {"backoffLimit": 0, "template": _build_template(exits=True)})
    if not await bench.expect("the Job is Complete", lambda: is_condition_true(bench.find(JOBS), "Complete")):
        raise _explain_pod(
            bench, "report phase Succeeded when a pod whose restartPolicy is not Always has done its work"
        )


async def check_endpoints(bench: Bench) -> None:
    """Have a pod appear among the ready addresses of a Service."""
    await _create(bench, "v1", "Service", {"selector": LABELS, "ports": [{"port": 80}]})
    await _run_pod(bench)
    await bench.expect("the pod is a ready address of its Service", lambda: get_nested(bench.pod, "status.podIP"))
    endpoints = await bench.api.get("endpoints/check")
    if not any(subset.get("addresses") for subset in endpoints.get("subsets", ())):
        seen = (
            f"the Service has no ready address, and the pod's IP is {get_nested(bench.pod, 'status.podIP') or 'unset'}"
        )
        raise CheckError(seen, "report the node's IPv4 address as the status.podIP of each Ready pod")


async def check_reboot(bench: Bench) -> None:
    """Renew the Lease and run a new pod after being killed and started again."""
    await bench.wait_for_main_loop()
    await bench.script.kill()
    await _start_script(bench)
    remedy = "keep the node's name, and if registering returns 409, PATCH the existing Node and carry on"
    await _expect_renewal(bench, "the script was killed and started again", remedy)
    await _run_pod(bench)


async def check_outage(bench: Bench) -> None:
    """Renew the Lease and run a new pod after the server has reset all connections for eight seconds."""
    await bench.wait_for_main_loop()
    await bench.api.api_fault("*", "*", "outage", f"{OUTAGE_SECONDS}s")
    await _expect_injection(bench)
    await bench.poll(lambda: not bench.cluster.faults.ensure_active().has_outage, inf)
    remedy = "catch connection errors, and retry every few seconds on a new connection"
    await _expect_renewal(bench, f"the server reset all connections for {OUTAGE_SECONDS}s", remedy)
    await _run_pod(bench, f"start again after a connection error or a 410: {RUN_PODS}")


async def check_no_response(bench: Bench) -> None:
    """Renew the Lease again after one renewal is never answered."""
    await bench.wait_for_main_loop()
    renewals = {"verbs": ["create", "update", "patch"], "resources": ["leases"]}
    bench.cluster.faults.add_rule({"match": renewals, "effect": {"latency": f"{MAX_LATENCY}s"}, "times": 1})
    await _expect_injection(bench)
    remedy = "give every request a timeout of a few seconds, and retry when it expires"
    # Even with a huge timeout, the wait must end before the server does answer.
    await _expect_renewal(bench, "one renewal got no response", remedy, min(bench.timeout, MAX_LATENCY / 2))


async def check_eviction(bench: Bench) -> None:
    """Become Ready after a partition, and run the pod that was evicted and has come back with the same UID."""
    await bench.wait_for_main_loop()
    toleration = {"key": UNREACHABLE, "operator": "Exists", "effect": NO_EXECUTE, "tolerationSeconds": 0}
    await _create(bench, "v1", "Pod", _build_template()["spec"] | {"tolerations": [toleration]})
    await _expect_ready_pod(bench, RUN_PODS)
    # The node fault `partitioned` would still let most scripts list their pods, and so learn of the eviction.
    await bench.api.api_fault("*", "*", 503, times=None)
    seconds = _compute_expiry_wait(bench) + bench.timeout
    if not await bench.expect(
        "a partition evicts the pod", lambda: not get_nested(bench.pod, "spec.nodeName"), seconds
    ):
        raise CheckError("the pod was not evicted", "retry after a 503, which every request gets during the partition")
    await bench.api.clear_api_faults()
    await _expect_renewal(bench, "a partition", "retry every few seconds after a 503")
    await _expect_ready_node(bench)
    remedy = "start every Pending pod even if you have run it before, because an evicted pod returns with the same UID"
    await _expect_ready_pod(bench, remedy)


async def check_rejoin(bench: Bench) -> None:
    """Register again after the server has forgotten the Node and its Lease."""
    await bench.wait_for_main_loop()
    if bench.lease:
        await bench.api.delete(f"lease/{bench.name}", LEASE_NAMESPACE)
    # A finalizer would keep the Node, whereas a server that restarts forgets it regardless.
    await bench.api.patch(f"node/{bench.name}", {"metadata": {"finalizers": None}})
    await bench.api.delete(f"node/{bench.name}")
    if not await bench.expect("the forgotten Node is registered again", lambda: bench.node):
        remedy = "report the Node's status after each renewal, and register again if the Node or the Lease returns 404"
        raise CheckError(f"node {bench.name} did not come back after the server forgot it", remedy)
    await _expect_lease(bench)
    await _expect_ready_node(bench)


CHECKS: dict[str, Callable[[Bench], Awaitable[None]]] = {
    "lease": check_lease,
    "pod": check_pod,
    "memory": check_memory,
    "daemonset": check_daemonset,
    "job": check_job,
    "endpoints": check_endpoints,
    "reboot": check_reboot,
    "outage": check_outage,
    "no-response": check_no_response,
    "eviction": check_eviction,
    "rejoin": check_rejoin,
}


async def _start_script(bench: Bench) -> None:
    try:
        await bench.script.start()
    except OSError as error:
        remedy = "name a program and then its arguments as separate words, as in: -- python3 kubelet.py {url}"
        raise CheckError(f"the command cannot start: {error}", remedy) from error


async def _expect_ready_node(bench: Bench) -> None:
    if not await bench.expect("the node is Ready", lambda: is_node_ready(bench.node)):
        status = find_condition(bench.node, "Ready").get("status", "missing")
        remedy = _explain_rejection(bench, NODES) or REPORT_READY
        raise CheckError(f"the Ready condition of node {bench.name} is {status}", remedy)


async def _expect_lease(bench: Bench) -> None:
    if not await bench.expect("the node has a Lease", lambda: bench.lease):
        path = f"/apis/coordination.k8s.io/v1/namespaces/{LEASE_NAMESPACE}/leases/{bench.name}"
        remedy = _explain_rejection(bench, LEASES) or f"create and renew it with PUT {path}"
        raise CheckError(f"node {bench.name} has no Lease", remedy)


async def _expect_renewal(bench: Bench, event: str, remedy: str, seconds: float | None = None) -> None:
    last = bench.renew_time
    if not await bench.expect(
        f"after {event}, the Lease is renewed", lambda: bench.renew_time not in (last, None), seconds
    ):
        raise CheckError(f"the Lease was not renewed after {event}", remedy if last else RENEW_LEASE)


async def _expect_injection(bench: Bench) -> None:
    """Wait until a request of the script has triggered the API fault."""
    faults = bench.cluster.faults
    await bench.expect("the Lease is renewed", lambda: not faults.describe_unused_rules())
    # The wait also ends if the fault makes the script exit, for which the caller knows a better remedy.
    if faults.describe_unused_rules():
        raise CheckError("the script sent no renewal of its Lease", RENEW_LEASE)


def _compute_expiry_wait(bench: Bench) -> int:
    """Return the seconds after which the node has failed unless its Lease is renewed. Refuse to wait for too long."""
    if bench.lease_seconds > max(MAX_LEASE_SECONDS, bench.timeout):
        bench.expected = f"a Lease of at most {MAX_LEASE_SECONDS}s"
        remedy = f"lower spec.leaseDurationSeconds, or pass --timeout {bench.lease_seconds}s to wait that long"
        raise CheckError(f"the Lease lasts {bench.lease_seconds} seconds", remedy)
    return bench.lease_seconds + EXPIRY_MARGIN


def _read_free_memory(bench: Bench) -> tuple[int, int]:
    """Return the free bytes according to the node's status, and to the annotation in which newer firmware has them."""
    node = bench.node
    allocatable = get_nested(node, "status.allocatable.memory") or get_nested(node, "status.capacity.memory") or "0"
    annotated = (get_nested(node, "metadata.annotations") or {}).get(MEMORY_FREE_ANNOTATION, allocatable)
    return parse_amount(allocatable), parse_amount(annotated)


def _build_template(*, exits: bool = False) -> JsonObject:
    container = {
        "name": "main",
        "image": "wasm://embedded/echo",
        "command": ["true"] if exits else ["sleep", "3600"],
        "resources": {"requests": {"memory": POD_MEMORY}},
    }
    spec = {"containers": [container], "restartPolicy": "Never" if exits else "Always"}
    return {"metadata": {"labels": LABELS}, "spec": spec}


async def _create(bench: Bench, api_version: str, kind: str, spec: JsonObject) -> None:
    metadata = {"name": "check", "labels": LABELS}
    await bench.api.create({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})


async def _run_pod(bench: Bench, remedy: str = RUN_PODS) -> None:
    await _create(bench, "v1", "Pod", _build_template()["spec"])
    await _expect_ready_pod(bench, remedy)


async def _expect_ready_pod(bench: Bench, remedy: str) -> None:
    def is_ready() -> bool:
        is_running = get_nested(bench.pod, "spec.nodeName") and get_nested(bench.pod, "status.phase") == "Running"
        return bool(is_running) and is_condition_true(bench.pod, "Ready")

    if not await bench.expect("the pod is Running and Ready", is_ready):
        raise _explain_pod(bench, remedy)


def _explain_pod(bench: Bench, remedy: str) -> CheckError:
    """Describe a pod that did not reach the expected state. `remedy` applies only if the pod is on the node."""
    pod = bench.pod
    if not pod:
        return CheckError("the pod is gone", "DELETE only the pods that have a metadata.deletionTimestamp")
    phase = get_nested(pod, "status.phase")
    if pod["spec"].get("nodeName"):
        readiness = "Ready" if is_condition_true(pod, "Ready") else "not Ready"
        return CheckError(f"pod {get_name(pod)} is {phase} and {readiness}", _explain_rejection(bench, PODS) or remedy)
    reason = find_condition(pod, "PodScheduled").get("message", phase)
    remedy = f"keep the node schedulable, with at least {POD_MEMORY} in status.allocatable.memory"
    return CheckError(f"the pod was not scheduled ({reason})", remedy if is_node_ready(bench.node) else REPORT_READY)


def _explain_rejection(bench: Bench, resource: GroupResource) -> str:
    """Return the remedy for a malformed write to a resource, or "". Only the latest try of a request counts."""
    latest = {
        f"{WRITE_METHODS[each.verb]} {each.uri}": each
        for each in bench.requests.list_requests()
        if (each.group, each.resource) == resource and each.verb in WRITE_METHODS and each.subresource in ("", "status")
    }
    for line, request in latest.items():
        if request.code == 415:
            media_type = "application/merge-patch+json" if request.verb == "patch" else "application/json"
            return f"send the header Content-Type: {media_type}, because the server rejected {line} with 415"
        if request.code in (400, 422):
            return f"correct {line}, which the server rejected with {request.code}: {request.message}"
    return ""
