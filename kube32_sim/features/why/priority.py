"""Say what a pending pod's priority has done, or why it can do nothing."""

from collections.abc import Iterator

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_names, pluralize
from kube32_sim.apis.kube32.memory import compute_charge
from kube32_sim.features.amounts import format_quantity
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm


def describe_priority(algorithm: SchedulingAlgorithm, pod: JsonObject, *, may_name_pods: bool) -> Iterator[str]:
    """Yield a line about preemption if a pod fits on no node, and either has a priority or outranks another pod.

    Victims can be in any namespace, so they are only counted unless `may_name_pods` is set.
    """
    cache = algorithm.cache
    info = cache.waiting.get(get_namespaced_name(pod))
    priority = pod["spec"].get("priority") or 0
    outranks_others = min(cache.priorities, default=priority) < priority
    if info is None or not (priority or outranks_others) or algorithm.find_unsupported_reason(info):
        return
    decision = algorithm.schedule(info)
    if decision.node is not None:
        return
    if node := decision.nominated:
        victims = _list_victims(algorithm, decision, priority)
        names = format_names(victims) if may_name_pods else pluralize(len(victims), "pod")
        awaited = f"{names} to stop on {node}" if victims else f"{node} to report the freed resources"
        yield f"with its priority of {priority}, the pod preempts pods of a lower priority, and waits for {awaited}"
        return
    if not algorithm.model.policy.preemption:
        obstacle = f"the {algorithm.name} scheduler never preempts; use --profile kestrel"
    elif pod["spec"].get("preemptionPolicy") == "Never":
        obstacle = "its preemptionPolicy is Never"
    elif info.is_requeued:
        obstacle = "it was preempted itself, and a victim never preempts"
    elif not outranks_others:
        obstacle = "no pod on a node has a lower priority"
    else:
        obstacle = "it would fit on no node even if pods of a lower priority were evicted"
        if algorithm.model.counts_charges:
            obstacle += _describe_charge(algorithm, info, pod)
    yield f"the pod's priority of {priority} cannot make room by preemption: {obstacle}"


def _describe_charge(algorithm: SchedulingAlgorithm, info: PodInfo, pod: JsonObject) -> str:
    """Return a clause if a board lacks memory for a pod, and would charge it more memory than it requests."""
    spec = info.requirements.spec
    charge = compute_charge(pod["spec"], overhead=None).memory
    exceeds_request = charge > spec.request.amounts[algorithm.model.resources.index("memory")]
    full = (name for name, resources in algorithm.list_shortages(spec).items() if "memory" in resources)
    if not exceeds_request or not any(map(algorithm.cache.is_board, full)):
        return ""
    amount = format_quantity("memory", charge)
    return f"; a preemption counts the {amount} that a board charges, based on the pod's memory limit or the default"


def _list_victims(algorithm: SchedulingAlgorithm, decision: Decision, priority: int) -> list[str]:
    """Return the keys of the pods that are about to be evicted from the nominated node, or are already stopping."""
    cache = algorithm.cache
    neighbors = (cache.pods[key] for key in cache.bindings.get_pods_on_node(decision.nominated))
    stopping = (other.key for other in neighbors if other.terminating and other.requirements.spec.priority < priority)
    return sorted({*decision.victims, *stopping})
