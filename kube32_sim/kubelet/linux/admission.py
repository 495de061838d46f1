"""Admit a pod to a Linux node, and give it its resources and its address.

The rules are in `eviction.check_node_condition`, the node's ledger (`predicates.py`) and `start_checks/`.
"""

from kube32_sim.apimachinery.meta import get_annotations, get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.annotations import MIRROR_POD_ANNOTATION
from kube32_sim.apis.core.taints import is_tolerated
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.linux import eviction, pod_lifecycle
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.state.pod import AdvanceResult, ContainerState, PodLifecycleEvent, PodState, create_pod_state
from kube32_sim.kubelet.state.rejection import (
    CONFIG_ERROR,
    CREATE_ERROR,
    FAILED_SANDBOX,
    Rejection,
    build_admission_rejection,
)

_OS_LABEL = "kubernetes.io/os"


def admit(worker: PodWorker, problems: StartProblems, context: NodeContext, now: float) -> AdvanceResult:
    """Admit or reject a pod, or check a waiting one again.

    The first of these that fails decides: the node's conditions, its resources, the pod's volumes, devices and
    sandbox, and its address. The errors in a container's configuration hold back only that container.
    """
    entry = worker.entry
    pod = worker.pod
    is_new = entry.state is None
    state = entry.state or create_pod_state(pod, now)
    if is_new and (refusal := eviction.check_node_condition(pod, context.status.fault)):
        return reject_pod(state, refusal, now)
    if is_new and context.rules.checks_placement and (refusal := check_os_and_taints(pod, context.status.node)):
        return reject_pod(state, refusal, now)
    if entry.grant is None:
        grant = context.pods.ledger.check(pod, context.status.node)
        if isinstance(grant, Rejection):
            return reject_pod(state, grant, now)
        context.pods.set_grant(worker, grant)
    if is_new:
        worker.runtime.notices.warn_about_memory_limits()
    if error := problems.pod_error or assign_address(worker, context):
        return reject_pod(state, error, now)
    worker.runtime.record.start_failures = problems.failures or None
    for name, clauses in problems.assumptions.items():
        # Keep the notice from the pod's first check, which the user has seen as an Event. Later checks skip the volumes
        # and the sandbox, so their notice could list fewer assumptions.
        if (name, unsimulated.START) not in worker.runtime.record.notices:
            worker.runtime.notices.add(name, unsimulated.START, unsimulated.format_start_notice(clauses))
    if is_new or state.blocked is not None:
        result = pod_lifecycle.create_sandbox(state, problems.config_errors, context.rules.pod_start_latency, now)
        return result._replace(events=problems.warnings)
    return AdvanceResult(pod_lifecycle.admit_pod(state, problems.config_errors, now))


def check_os_and_taints(pod: JsonObject, node: JsonObject | None) -> Rejection | None:
    """Return a rejection if a pod's own OS label contradicts its node, or it does not tolerate a NoExecute taint."""
    if node is None:
        return None
    if get_labels(pod).get(_OS_LABEL) not in (None, get_labels(node).get(_OS_LABEL, "linux")):
        message = f"Failed to admit pod as the `{_OS_LABEL}` label doesn't match node label"
        return build_admission_rejection("PodOSSelectorNodeLabelDoesNotMatch", message)
    for taint in (node.get("spec") or {}).get("taints") or ():
        is_exempt = taint.get("effect") != "NoExecute" or MIRROR_POD_ANNOTATION in get_annotations(pod)
        if not is_exempt and not is_tolerated(taint, pod["spec"].get("tolerations")):
            problem = "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate"
            return build_admission_rejection("TaintToleration", problem)
    return None


def needs_another_check(worker: PodWorker, state: PodState) -> bool:
    """Return whether a new spec or a pending start requires another check of an admitted pod's containers."""
    if state.is_terminal or state.blocked is not None or state.stopping_since is not None:
        return False
    # `start_failures` holds the failures that the previous check predicted. Check again, because their cause may have
    # been corrected while the container was waiting to start.
    if worker.entry.needs_resize or worker.runtime.record.start_failures:
        return True
    if state.admit_at is None and any(container.waiting for container in state.all_containers):
        return True
    # A real kubelet reads the ConfigMaps and Secrets for each attempt, and they may have changed since the last check.
    record = worker.runtime.record
    if not (record.environment_sources or record.held_sources or state.config_errors):
        return False
    if not state.is_initialized:
        return bool(record.attempts)
    can_restart = worker.pod["spec"].get("restartPolicy") != "Never"
    return can_restart and any(_may_exit_now(worker, container) for container in state.all_containers)


def _may_exit_now(worker: PodWorker, container: ContainerState) -> bool:
    """Return whether the current sync may end a container's attempt, and so begin the next one."""
    attempt = container.running
    if attempt is None:
        return False
    if container.stop is not None or FAULT in get_annotations(worker.pod):
        return True
    return attempt.started_at + worker.runtime.get_plan(attempt).duration <= worker.runtime.clock.now()


def list_wait_events(state: PodState) -> tuple[PodLifecycleEvent, ...]:
    """Return the warnings of a pod that waits for its volumes or sandbox, or whose containers cannot be created."""
    if state.is_terminal or state.stopping_since is not None:
        return ()
    if (blocked := state.blocked) is not None:
        return () if blocked.awaits_attachment else (PodLifecycleEvent("Warning", blocked.reason, blocked.message),)
    events = []
    for section, containers in (
        ("initContainers", state.init_containers),
        ("containers", state.containers),
        ("ephemeralContainers", state.ephemeral_containers),
    ):
        for container in containers:
            if container.waiting is not None and container.waiting.reason in (CONFIG_ERROR, CREATE_ERROR):
                field = f"spec.{section}{{{container.name}}}"
                events.append(PodLifecycleEvent("Warning", "Failed", f"Error: {container.waiting.message}", field))
    return tuple(events)


def assign_address(worker: PodWorker, context: NodeContext) -> Rejection | None:
    """Give a pod an address unless it has one. Return a rejection if the node's subnet is exhausted."""
    record = worker.runtime.record
    if worker.pod["spec"].get("hostNetwork"):
        record.pod_ip = worker.runtime.host_ip
    if record.pod_ip:
        return None
    subnet = addresses.compute_node_cidr_index(context.name, linux=True)
    in_use = context.state.pod_addresses
    record.pod_ip = (worker.pod.get("status") or {}).get("podIP") or addresses.allocate_pod_ip(subnet, in_use)
    if not record.pod_ip:
        return Rejection(FAILED_SANDBOX, addresses.format_exhaustion_message(subnet))
    in_use[record.pod_ip] = worker.runtime.key
    return None
