"""Say what a pending pod's priority has done, or why it can do nothing."""

from collections.abc import Iterator

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.output.terminal import format_names, pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.why.amounts import format_quantity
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
        obstacle += _describe_charge(algorithm, info)
    yield f"the pod's priority of {priority} cannot make room by preemption: {obstacle}"


def _describe_charge(algorithm: SchedulingAlgorithm, info: PodInfo) -> str:
    """Return a clause if a board lacks memory for a pod, and a preemption there counts more than the pod requests.

    If the charges of such boards differ, because only some have separate PSRAM, the clause names the lowest.
    """
    spec = info.requirements.spec
    full = (name for name, resources in algorithm.list_shortages(spec).items() if "memory" in resources)
    charges = (algorithm.get_charge(spec, algorithm.cache.table.nodes[name]) for name in full)
    charge = min(filter(None, charges), default=None)
    if charge is None or charge <= spec.request.amounts[algorithm.model.resources.index("memory")]:
        return ""
    return (
        f"; a preemption counts the {format_quantity('memory', charge)} that a board charges, based on the pod's "
        "limits, its requests or the default, plus any overhead"
    )


def _list_victims(algorithm: SchedulingAlgorithm, decision: Decision, priority: int) -> list[str]:
    """Return the keys of the pods that are about to be evicted from the nominated node, or are already stopping."""
    cache = algorithm.cache
    neighbors = (cache.pods[key] for key in cache.bindings.get_pods_on_node(decision.nominated))
    stopping = (other.key for other in neighbors if other.terminating and other.requirements.spec.priority < priority)
    return sorted({*decision.victims, *stopping})
