"""The rules that a kubelet script must follow. Each check begins once `join` has seen the script's node Ready.

The checks look at what a script writes, and not at how it does so, so that any style of client can pass.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from math import inf

from kube32_sim.apimachinery.group_resources import JOBS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_name, get_nested, is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, MEMORY_FREE_ANNOTATION, has_kube32_kubelet, is_node_ready
from kube32_sim.apis.core.taints import NO_EXECUTE, UNREACHABLE
from kube32_sim.features.faults.scenario import MAX_LATENCY, VERBS
from kube32_sim.features.why.diagnosis import reports_first_container_ready
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from kube32_sim.testing.kubelet_checks.bench import MAX_LEASE_SECONDS, Bench, CheckError, CheckSkippedError
from kube32_sim.testing.kubelet_checks.evidence import (
    explain_misplaced_status,
    explain_rejected_write,
    explain_unparsed_request,
)
from kube32_sim.testing.kubelet_checks.firmware import check_firmware
from kube32_sim.testing.kubelet_checks.manifests import LABELS, build_job_spec, build_pod, build_template
from kube32_sim.testing.kubelet_checks.node_memory import (
    ECHO_MEMORY,
    KIB,
    MIN_NODE_MEMORY,
    NOMINAL_MEMORY_OF_EIGHT,
    choose_memory,
    describe_memory,
    has_psram,
    holds_eight_modules,
    read_allocatable,
    read_free_memory,
    sum_eight_pods,
)

OUTAGE_SECONDS = 8
EXPIRY_MARGIN = 2  # seconds for the node controller to act on an expired Lease
OTHER_NAMESPACE = "kube-system"
LONG_NAME = "from-a-deployment-with-a-long-name-7d4b9c6f8-x2x9z"
LAST_APPLIED = {"kubectl.kubernetes.io/last-applied-configuration": '{"metadata":{"annotations":{}},"spec":{}}\n'}

RENEW_LEASE = (
    "renew the Lease about three times per leaseDurationSeconds, with a new spec.renewTime or a PUT without one"
)
REPORT_READY = (
    "report the condition Ready=True in the Node's status after each Lease renewal, with PATCH /api/v1/nodes/NAME"
)
RUN_PODS = (
    "list or watch the node's pods, and report phase Running, the condition Ready=True and containerStatuses with "
    "PATCH /api/v1/namespaces/NAMESPACE/pods/NAME/status"
)
READ_ALL_PODS = (
    "read the whole list, which can exceed 20 KiB, or follow each metadata.continue, and run every pod in it"
)
REMEMBER_UIDS = "remember pods by metadata.uid, not by name"


async def join(bench: Bench) -> None:
    """Start, register a Node under any name, and report it Ready."""
    if bench.script:
        await bench.start_script()
    if not await bench.expect("a Node is registered", lambda: bench.node):
        raise explain_rejected_write(bench, NODES) or explain_unparsed_request(bench) or _explain_missing_node(bench)
    bench.name = get_name(bench.node)
    await _expect_ready_node(bench)
    bench.idle_node = bench.node


async def check_lease(bench: Bench) -> None:
    """Keep the node Ready for longer than one Lease's duration."""
    await _expect_lease(bench)
    seconds = _compute_expiry_wait(bench)
    bench.expected = f"the node stays Ready for {seconds}s"
    has_failed = await bench.poll(lambda: not is_node_ready(bench.node), seconds)
    if has_failed or await _has_node_failed(bench) or bench.exit_code is not None:
        is_self_reported = find_condition(bench.node, "Ready").get("status") in ("False", None)
        seen = f"node {bench.name} did not stay Ready with a Lease of {bench.lease_seconds}s"
        raise CheckError(seen, REPORT_READY if is_self_reported else RENEW_LEASE)


async def check_pod(bench: Bench) -> None:
    """Make a pod Ready, give its container a status, and finish its deletion."""
    await _run_pod(bench)
    if not await bench.expect("its container is ready", lambda: _has_ready_container(bench.find_pod())):
        remedy = 'report status.containerStatuses: [{"name": "main", "ready": true, "state": {"running": {}}}]'
        seen = "container main is not reported as ready and running, so kubectl shows READY 0/1"
        raise explain_rejected_write(bench, PODS) or CheckError(seen, f"{remedy}, with the container's own name")
    await _delete_and_expect_no_pod(bench, "pod/check")


async def check_pods(bench: Bench) -> None:
    """Make eight pods Ready at once, run a pod that replaces another of the same name, and keep the node Ready.

    The pods arrive in steps, so that a failure has only one likely cause. The unusual ones come in a list no longer
    than one that the script has read, and the last comes alone, so that a list that is too long is noticed before the
    replacement.
    """
    _skip_unless_eight_pods_fit(bench)
    memory = await _try_ordinary_pods(bench)
    other = build_pod("twin", memory, namespace=OTHER_NAMESPACE)
    remedy = f"use the metadata.namespace of each pod, and GET /api/v1/pods, which has all namespaces: {RUN_PODS}"
    await _run_pods(bench, [(other, remedy)])
    default = f"{bench.firmware.default_memory // KIB}Ki"
    remedy = f"accept a pod without labels and without resources.requests.memory, and count {default} for it"
    await _run_pods(bench, [(build_pod("no-resources", None, labels={}), remedy)])
    applied = build_pod(LONG_NAME, memory, annotations=LAST_APPLIED)
    await _run_pods(
        bench,
        [
            *((build_pod(f"web-{number}", memory), READ_ALL_PODS) for number in (3, 2, 1)),
            (applied, f"accept long names, and annotations that contain JSON; also {READ_ALL_PODS}"),
            (build_pod("twin", memory), f"{REMEMBER_UIDS}, because two namespaces can use one name"),
        ],
    )
    await _run_pods(bench, [(build_pod("web-4", memory), READ_ALL_PODS)])

    def count_ready() -> int:
        return sum(_is_running_and_ready(each.get_object()) for each in bench.cluster.store.list(PODS))

    if not await bench.expect("eight pods are Ready at once", lambda: count_ready() == 8):
        raise CheckError(f"only {count_ready()} of 8 pods stayed Ready", "keep each pod running until it is deleted")
    await _replace_pod(bench, "web-4", memory)
    bench.expected = "the node stays Ready while its pods start"
    if await _has_node_failed(bench):
        raise CheckError(
            f"node {bench.name} did not stay Ready while it started its pods, with a Lease of {bench.lease_seconds}s",
            "renew the Lease between the starts of two pods, or start them without blocking",
        )


async def check_memory(bench: Bench) -> None:
    """Report less allocatable memory while a pod runs, and more after a deletion, a forced deletion and a Job."""
    if not read_free_memory(bench.node):
        raise CheckSkippedError(
            f"node {bench.name} reports the free memory of its computer, in which no pod shows; give it --psram 0"
        )
    await bench.wait_for_main_loop()
    if bench.script is None:  # A board's first report may still count the pods of the previous check.
        await bench.wait_for_main_loop()
    busy = await _run_counted_pod(bench, "check")
    await bench.api.delete("pod/check")
    remedy = "finish the pod's deletion, and add its memory back to status.allocatable.memory or to the annotation"
    await _expect_more_memory(bench, busy, "its deletion", remedy)

    busy = await _run_counted_pod(bench, "forced")
    await bench.api.delete("pod/forced", grace_period=0)
    remedy = "stop a pod that has vanished from the list or has a DELETED event, and add its memory back"
    await _expect_more_memory(bench, busy, "its forced deletion", remedy)

    try:
        await _run_job(bench)
    except CheckError as error:
        seen = f"cannot check that a finished pod's memory is freed, because the Job did not complete: {error.seen}"
        raise CheckError(seen, error.remedy) from error
    await bench.wait_for_node_report()  # The last report may be older than the Job.
    remedy = "add back the memory of a pod that has Succeeded or Failed, although it stays in the list"
    await _expect_more_memory(bench, busy, "a Job's pod has finished", remedy)


async def check_daemonset(bench: Bench) -> None:
    """Make a DaemonSet's pod Ready. That pod selects its node by the hostname label."""

    def get_hostname() -> object:
        return (get_nested(bench.node, "metadata.labels") or {}).get(HOSTNAME_LABEL)

    template = build_template(choose_memory(bench.idle_node))
    await _create(bench, "apps/v1", "DaemonSet", {"selector": {"matchLabels": LABELS}, "template": template})
    if not await bench.expect("the DaemonSet's pod can select the node", lambda: get_hostname() == bench.name):
        label = f"the label {HOSTNAME_LABEL}={get_hostname()}" if get_hostname() else f"no label {HOSTNAME_LABEL}"
        raise CheckError(f"node {bench.name} has {label}", "set it to the node's name when you register")
    await _expect_ready_pod(bench, RUN_PODS)


async def check_job(bench: Bench) -> None:
    """Complete a Job, and leave its pod finished."""
    await _run_job(bench)
    await bench.wait_for_main_loop()
    start = bench.requests.count
    await bench.wait_for_main_loop()
    bench.expected = "the Job's pod stays Succeeded"
    # A script that runs the pod again may also finish it again between two polls, but its requests remain.
    objects = [bench.find_pod(), *(each.body for each in bench.list_writes(PODS, start))]
    if not bench.find_pod() or any(get_nested(each, "status.phase") == "Running" for each in objects):
        seen = f"the Job's finished pod was {'started again' if bench.find_pod() else 'deleted'}"
        raise CheckError(seen, "leave a pod alone once it has Succeeded or Failed, until it has a deletionTimestamp")
    if bench.exit_code is not None:
        raise CheckError("the Job's pod had just finished", "skip the pods in the list that have Succeeded or Failed")


async def check_endpoints(bench: Bench) -> None:
    """Have a pod appear among the ready addresses of a Service."""
    await _create(bench, "v1", "Service", {"selector": LABELS, "ports": [{"port": 80}]})
    await _run_pod(bench)

    def get_address() -> object:
        return get_nested(bench.find_pod(), "status.podIP")

    await bench.expect("the pod is a ready address of its Service", get_address)
    endpoints = await bench.api.get("endpoints/check")
    if not any(subset.get("addresses") for subset in endpoints.get("subsets", ())):
        seen = f"the Service has no ready address, and the pod's IP is {get_address() or 'unset'}"
        raise CheckError(seen, "report the node's IPv4 address as the status.podIP of each Ready pod")


async def check_reboot(bench: Bench) -> None:
    """Renew the Lease, run a new pod and count the memory of an earlier one after being killed and started again."""
    assert bench.script is not None
    await bench.wait_for_main_loop()
    with_one_pod = await _run_counted_pod(bench, "earlier")
    await bench.script.kill()
    await bench.start_script()
    remedy = "keep the node's name, and if registering returns 409, PATCH the existing Node and carry on"
    await _expect_renewal(bench, "the script was killed and started again", remedy)
    await _run_pod(bench, READ_ALL_PODS)
    if with_one_pod and not await bench.expect("both pods use memory", lambda: _has_less_memory(bench, with_one_pod)):
        free = min(with_one_pod.values())
        raise CheckError(
            f"node {bench.name} had {free} bytes free with one pod, and no less with two after a reboot",
            "start the pods that are already listed as Running too, and subtract the memory of all pods",
        )


async def check_outage(bench: Bench) -> None:
    """Renew the Lease and run a new pod after the server has reset all connections for eight seconds."""
    await bench.wait_for_main_loop()
    # An open watch would start the outage at once, and it could then end before the script's next request.
    requests = {"verbs": [verb for verb in VERBS if verb != "watch"]}
    bench.cluster.faults.add_rule({"match": requests, "effect": {"outage": f"{OUTAGE_SECONDS}s"}, "times": 1})
    await _expect_injection(bench)
    faults = bench.cluster.faults
    await bench.poll(lambda: faults.active is None or not faults.active.has_outage, inf)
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
    spec = build_template(choose_memory(bench.idle_node))["spec"]
    await _create(bench, "v1", "Pod", spec | {"tolerations": [toleration]})
    await _expect_ready_pod(bench, RUN_PODS)
    # The node fault `partitioned` would still let most scripts list their pods, and so learn of the eviction.
    await bench.api.api_fault("*", "*", 503, times=None)
    seconds = _compute_expiry_wait(bench) + bench.timeout
    if not await bench.expect(
        "a partition evicts the pod", lambda: not get_nested(bench.find_pod(), "spec.nodeName"), seconds
    ):
        raise CheckError("the pod was not evicted", "retry after a 503, which every request gets during the partition")
    await bench.api.clear_api_faults()
    await _expect_renewal(bench, "a partition", "retry every few seconds after a 503")
    await _expect_ready_node(bench)
    remedy = (
        "start every Pending pod even if you have run it before, because an evicted pod returns with the same UID; and "
        "run only the pods of this node, with fieldSelector=spec.nodeName=NAME"
    )
    await _expect_ready_pod(bench, remedy)


async def check_rejoin(bench: Bench) -> None:
    """Register again after the server has forgotten the Node and its Lease."""
    await bench.wait_for_main_loop()
    if bench.lease:
        await bench.api.delete(f"lease/{bench.name}", namespace=LEASE_NAMESPACE)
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
    "pods": check_pods,
    "memory": check_memory,
    "daemonset": check_daemonset,
    "job": check_job,
    "endpoints": check_endpoints,
    "reboot": check_reboot,
    "outage": check_outage,
    "no-response": check_no_response,
    "eviction": check_eviction,
    "rejoin": check_rejoin,
    "firmware": check_firmware,
}
# These checks ask for nothing before their first pod, so one that fails without it shows that the script starts none.
BEGIN_WITH_POD = frozenset(("pod", "pods", "memory", "job", "endpoints", "reboot", "eviction"))
NEED_POD = BEGIN_WITH_POD | {"daemonset", "outage"}


def _explain_missing_node(bench: Bench) -> CheckError:
    if bench.script is None:
        return CheckError(
            "the board did not register again with the next check's cluster",
            "retry after a connection error, and register again if the Node or the Lease returns 404; until then, "
            "select one check with --only, and reset the board for each",
        )
    has_connected = bench.cluster.get_last_request_time() > -inf
    if not has_connected and not bench.script.gets_url:
        return CheckError(
            "no request arrived, so no node registered",
            "add {url} to the command, which becomes the server's URL, or load the kubeconfig that KUBECONFIG names",
        )
    if bench.exit_code is not None:
        return CheckError("no node registered", "fix any error in its output, and keep it running in the foreground")
    if not has_connected:
        return CheckError("no request arrived, so no node became Ready", f"connect to {{url}} ({bench.cluster.url})")
    return CheckError("no node registered, so none became Ready", "POST a Node to {url}/api/v1/nodes")


async def _expect_ready_node(bench: Bench) -> None:
    if not await bench.expect("the node is Ready", lambda: is_node_ready(bench.node)):
        status = find_condition(bench.node, "Ready").get("status", "missing")
        remedy = _add_list_remedy(bench, REPORT_READY) if bench.exit_code is not None else REPORT_READY
        raise (
            explain_rejected_write(bench, NODES)
            or _explain_spelling(f"the Ready condition of node {bench.name}", status, "True")
            or CheckError(f"the Ready condition of node {bench.name} is {status}", remedy)
        )


async def _has_node_failed(bench: Bench) -> bool:
    # A status report can make the node Ready again between two polls, but the Event remains.
    has_expired = any(event.get("reason") == "NodeNotReady" for event in await bench.api.events("nodes"))
    return has_expired or not is_node_ready(bench.node)


async def _expect_lease(bench: Bench) -> None:
    if not await bench.expect("the node has a Lease", lambda: bench.lease):
        path = f"/apis/coordination.k8s.io/v1/namespaces/{LEASE_NAMESPACE}/leases/{bench.name}"
        seen = f"node {bench.name} has no Lease"
        raise explain_rejected_write(bench, LEASES) or CheckError(seen, f"create and renew it with PUT {path}")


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


def _has_less_memory(bench: Bench, earlier: Mapping[str, int]) -> bool:
    return any(free < earlier.get(place, free) for place, free in read_free_memory(bench.node).items())


def _has_more_memory(bench: Bench, earlier: Mapping[str, int]) -> bool:
    return any(free > earlier.get(place, free) for place, free in read_free_memory(bench.node).items())


async def _run_counted_pod(bench: Bench, name: str) -> dict[str, int]:
    """Run a pod, wait until the node reports less free memory, and return that report. See `read_free_memory`."""
    idle = read_free_memory(bench.node)
    await _run_pod(bench, name=name)
    if idle and not await bench.expect("free memory falls", lambda: _has_less_memory(bench, idle)):
        place = f"the annotation {MEMORY_FREE_ANNOTATION}"
        if not bench.firmware.has_constant_memory:
            place = f"status.allocatable.memory, or from {place}"
        raise explain_rejected_write(bench, NODES) or CheckError(
            f"node {bench.name} reports {min(idle.values())} bytes free without a pod, and no less with one",
            f"subtract running pods from {place}",
        )
    return read_free_memory(bench.node)


async def _expect_more_memory(bench: Bench, busy: Mapping[str, int], event: str, remedy: str) -> None:
    if not await bench.expect("free memory rises again", lambda: _has_more_memory(bench, busy)):
        seen = f"node {bench.name} reports {min(busy.values())} bytes free with a pod, and no more after {event}"
        raise CheckError(seen, remedy)


async def _create(bench: Bench, api_version: str, kind: str, spec: JsonObject) -> None:
    metadata = {"name": "check", "labels": LABELS}
    await bench.api.create({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})


async def _run_job(bench: Bench) -> None:
    """Complete a Job.

    A kubelet that really runs modules ignores the command, and `echo` never ends. It then gets a Job whose module does.
    That one cannot come first, because a script may know no image but `echo`.
    """
    memory = choose_memory(bench.idle_node)
    await _create(bench, "batch/v1", "Job", build_job_spec(memory))
    if memory == ECHO_MEMORY and await _does_job_keep_running(bench):
        await _delete_and_expect_no_pod(bench, "job/check")
        await _create(bench, "batch/v1", "Job", build_job_spec(memory, inline_module=True))
        if not await bench.expect("the Job ends", lambda: _is_job_complete(bench) or _has_crashed(bench.find_pod())):
            raise _explain_job(bench)
        if _has_crashed(bench.find_pod()) and not has_psram(bench.node):
            raise CheckSkippedError(f"node {bench.name} has no PSRAM, which a board needs for a module that ends")
    if not await bench.expect("the Job is Complete", lambda: _is_job_complete(bench)):
        raise _explain_job(bench)


async def _does_job_keep_running(bench: Bench) -> bool:
    """Expect the Job's pod to start. Return whether it is still running after a step's time.

    For kube32's own kubelet, in which `echo` never ends, wait only for a Lease's duration, which spans several syncs.
    """

    def is_running() -> bool:
        return bool(get_nested(bench.find_pod(), "status.phase") == "Running")

    if not await bench.expect("the Job's pod starts", lambda: is_running() or _is_job_complete(bench)):
        raise _explain_job(bench)
    seconds = min(bench.timeout, bench.lease_seconds) if has_kube32_kubelet(bench.node) else bench.timeout
    await bench.poll(lambda: not is_running(), seconds)
    return is_running()


def _is_job_complete(bench: Bench) -> bool:
    return is_condition_true(bench.find(JOBS), "Complete")


def _explain_job(bench: Bench) -> CheckError:
    remedy = "to complete a Job, report phase Succeeded when a pod whose restartPolicy is not Always has ended"
    return _explain_pod(bench, bench.find_pod(), remedy if bench.has_started_pod else RUN_PODS)


async def _delete_and_expect_no_pod(bench: Bench, reference: str) -> None:
    await bench.api.delete(reference)
    if not await bench.expect("the deleted pod is removed", lambda: not bench.find_pod()):
        remedy = "stop a pod that has a metadata.deletionTimestamp, and DELETE it with ?gracePeriodSeconds=0"
        raise CheckError(f"pod {get_name(bench.find_pod())} is still Terminating", remedy)


async def _run_pod(bench: Bench, remedy: str = RUN_PODS, *, name: str = "check") -> None:
    await _run_pods(bench, [(build_pod(name, choose_memory(bench.idle_node)), remedy)])


async def _run_pods(bench: Bench, pods: Sequence[tuple[JsonObject, str]]) -> None:
    """Create pods together, each with the remedy for its failure. Each has a step's time, as they may start in turn."""
    for pod, _ in pods:
        await bench.api.create(pod)
    for pod, remedy in pods:
        await _expect_ready_pod(bench, remedy, get_name(pod), pod["metadata"]["namespace"])


def _skip_unless_eight_pods_fit(bench: Bench) -> None:
    """Skip the check if the firmware counts more for eight pods than the node has. A node below the minimum fails."""
    needed = sum_eight_pods(NOMINAL_MEMORY_OF_EIGHT, bench.firmware)
    if MIN_NODE_MEMORY <= read_allocatable(bench.idle_node) < needed:
        reason = f"eight pods take {needed // KIB}Ki under --firmware {bench.firmware.name}"
        raise CheckSkippedError(f"{describe_memory(bench.idle_node)}, but {reason}")


async def _run_first_of_eight_pods(bench: Bench, name: str) -> int:
    """Run a pod, and return the request with which it runs.

    The smallest request comes first. A script may add any overhead to each pod, so its node's memory does not show that
    eight larger pods would fit. Only a kubelet that really loads the module, which then crashes, gets larger ones.
    """
    can_grow = choose_memory(bench.idle_node) == ECHO_MEMORY
    await bench.api.create(build_pod(name, NOMINAL_MEMORY_OF_EIGHT))

    def is_too_small() -> bool:
        return can_grow and _has_crashed(bench.find_pod(name))

    def has_result() -> bool:
        return _is_running_and_ready(bench.find_pod(name)) or is_too_small()

    if not await bench.expect("the pod is Running and Ready", has_result):
        raise _explain_pod(bench, bench.find_pod(name), RUN_PODS)
    if not is_too_small():
        return NOMINAL_MEMORY_OF_EIGHT
    if not holds_eight_modules(bench.idle_node, bench.firmware):
        raise CheckSkippedError(f"{describe_memory(bench.idle_node)}, which cannot hold the modules of eight pods")
    await _delete_and_expect_no_pod(bench, f"pod/{name}")
    await _run_pod(bench, name=name)
    return ECHO_MEMORY


async def _try_ordinary_pods(bench: Bench) -> int:
    """Show that the script runs pods at all, and can read a list of two. Leave no pod behind, and return their size."""
    memory = await _run_first_of_eight_pods(bench, "ordinary-1")
    await _run_pods(bench, [(build_pod("ordinary-2", memory), READ_ALL_PODS)])
    for name in ("ordinary-1", "ordinary-2"):
        await bench.api.delete(f"pod/{name}", grace_period=0)
    # The second pod's status has made the list longer. If that has crashed the script, no unusual pod must be blamed.
    remedy = f"{READ_ALL_PODS}; also carry on when a pod vanishes from it"
    await _run_pods(bench, [(build_pod("ordinary-3", memory), remedy)])
    await bench.api.delete("pod/ordinary-3", grace_period=0)
    return memory


async def _replace_pod(bench: Bench, name: str, memory: int) -> None:
    """Replace a pod so quickly that a script which polls never misses its name, and expect the new one to run."""
    replacement = build_pod(name, memory)
    replacement["spec"]["nodeName"] = bench.name  # The scheduler might wait for the memory of the old pod.
    await bench.api.delete(f"pod/{name}", grace_period=0)
    await bench.api.create(replacement)
    await bench.poll(lambda: not (pod := bench.find_pod(name)) or _is_running_and_ready(pod), bench.timeout / 2)
    if not bench.find_pod(name):  # A script that watches may have deleted it, to finish the deletion of the old one.
        # That deletion causes another event, and so another DELETE. Run one more pod, to let the script get past both.
        interim = build_pod("interim", memory)
        interim["spec"]["nodeName"] = bench.name
        await _run_pods(bench, [(interim, RUN_PODS)])
        await bench.api.delete("pod/interim", grace_period=0)
        await bench.api.create(replacement)
    remedy = f"{REMEMBER_UIDS}, and forget those that have vanished, because this pod has replaced one of the same name"
    await _expect_ready_pod(bench, remedy, name)


def _is_running_and_ready(pod: JsonObject) -> bool:
    is_running = get_nested(pod, "spec.nodeName") and get_nested(pod, "status.phase") == "Running"
    return bool(is_running) and is_condition_true(pod, "Ready")


def _has_ready_container(pod: JsonObject) -> bool:
    return bool(pod) and reports_first_container_ready(pod)


def _has_crashed(pod: JsonObject) -> bool:
    """Return whether a container has ended with an error, as one does whose module cannot start."""
    statuses = get_nested(pod, "status.containerStatuses") or ()
    return any(
        get_nested(each, f"{state}.terminated.exitCode") for each in statuses for state in ("state", "lastState")
    )


async def _expect_ready_pod(bench: Bench, remedy: str, name: str = "", namespace: str = "default") -> None:
    find_pod = partial(bench.find_pod, name, namespace)
    if not await bench.expect("the pod is Running and Ready", lambda: _is_running_and_ready(find_pod())):
        raise _explain_pod(bench, find_pod(), remedy)


def _explain_pod(bench: Bench, pod: JsonObject, remedy: str) -> CheckError:
    """Describe a pod that did not reach the expected state. `remedy` applies only if the pod is on the node."""
    if not pod:
        return CheckError("the pod is gone", "DELETE only the pods that have a metadata.deletionTimestamp")
    subject = f"pod {pod['metadata']['namespace']}/{get_name(pod)}"
    phase = get_nested(pod, "status.phase")
    if not pod["spec"].get("nodeName"):
        reason = find_condition(pod, "PodScheduled").get("message", phase)
        return CheckError(f"{subject} was not scheduled ({reason})", _choose_scheduling_remedy(bench))
    readiness = "Ready" if is_condition_true(pod, "Ready") else "not Ready"
    return (
        explain_misplaced_status(bench, pod)
        or explain_rejected_write(bench, PODS)
        or _explain_spelling(f"the phase of {subject}", phase, "Running", "Succeeded")
        or _explain_spelling(f"the Ready condition of {subject}", find_condition(pod, "Ready").get("status"), "True")
        or CheckError(f"{subject} is {phase} and {readiness}", _add_list_remedy(bench, remedy))
    )


def _choose_scheduling_remedy(bench: Bench) -> str:
    if not is_node_ready(bench.node):
        return f"{RENEW_LEASE}, and {REPORT_READY}"
    if bench.firmware.has_constant_memory and read_allocatable(bench.node) < read_allocatable(bench.idle_node):
        return (
            "keep status.allocatable.memory constant, because this firmware's scheduler subtracts the pods itself, and "
            f"report the free memory in the annotation {MEMORY_FREE_ANNOTATION}"
        )
    return "keep the node schedulable, with at least 32Ki in status.allocatable.memory while it has no pods"


def _explain_spelling(subject: str, actual: str | None, *choices: str) -> CheckError | None:
    """Explain a value that differs from one of the choices only in case."""
    if actual and actual not in choices and actual.capitalize() in choices:
        return CheckError(f'{subject} is "{actual}"', f'write "{actual.capitalize()}", because the case matters')
    return None


def _add_list_remedy(bench: Bench, remedy: str) -> str:
    """Extend a remedy if the script has been sent a list, and has never shown that it can read a pod."""
    has_listed = any((each.verb, each.resource) == ("list", "pods") for each in bench.requests.list_requests())
    if not has_listed or bench.list_writes(PODS):
        return remedy
    if bench.cluster.options.strict:
        return f"read and decode the whole list, which a board sends with Transfer-Encoding: chunked; then {remedy}"
    return f"{remedy}; read the whole list, in which one pod can take 3 KiB" if bench.find_pod() else remedy
