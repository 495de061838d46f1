"""Decide whether the disruption budgets allow a board to reboot, which disrupts all its pods at once.

Follows `src/controller/disruption_budget.cpp` of kube32 0.2.0.
"""

from kube32_controllers.common.disruption import summarize_pod
from kube32_sim.apimachinery.meta import find_condition, get_namespaced_name, get_nested
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import BUDGETS, PODS
from kube32_sim.client.runtime.controller import Lister


def find_broken_budget(lister: Lister, node: str) -> str | None:
    """Return why a budget forbids the reboot of a node, or None if none does."""
    return next(filter(None, (_check_budget(budget, lister, node) for budget in lister.list(BUDGETS))), None)


def _check_budget(budget: JsonObject, lister: Lister, node: str) -> str | None:
    spec = budget["spec"]
    status = budget.get("status") or {}
    selector = compile_label_selector(spec.get("selector"))
    pods = [pod for pod in lister.select(PODS, budget["metadata"]["namespace"]) if selector.matches(pod.labels)]
    staying = [pod for pod in pods if not pod.deleting]
    on_node = [pod for pod in staying if pod.get_field_value("spec.nodeName") == node]
    # The pods are counted here, because the budget's status can be one step behind them.
    healthy = sum(pod.summarize(summarize_pod).ready for pod in staying)
    lost = sum(pod.summarize(summarize_pod).ready for pod in on_node)
    is_running = any(get_nested(pod.get_object(), "status.phase") == "Running" for pod in on_node)
    if not lost and (not is_running or spec.get("unhealthyPodEvictionPolicy") == "AlwaysAllow"):
        return None
    subject = f"PodDisruptionBudget {get_namespaced_name(budget)}"
    if status.get("observedGeneration") != budget["metadata"].get("generation"):
        return f"waiting for the status of {subject}"
    needs_scale = not isinstance(spec.get("minAvailable"), int)
    has_unmanaged_pod = any(pod.summarize(summarize_pod).owner is None for pod in pods)
    if needs_scale and (has_unmanaged_pod or find_condition(budget, "DisruptionAllowed").get("reason") == "SyncFailed"):
        return (
            f"{subject} cannot tell how many pods to expect; for pods without a workload, use a number in minAvailable"
        )
    desired = status.get("desiredHealthy", 0)
    if healthy - lost < desired:
        return f"{subject} needs {desired} healthy pod(s), but would have {healthy - lost} while node {node} reboots"
    return None
