"""Find the values in a Node's or Pod's status that the API accepts, but that no controller understands."""

from collections.abc import Iterator

from kube32_sim.apimachinery.meta import find_condition, get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.apiserver.registry.registry import Registry

CONDITION_STATUSES = ("True", "False", "Unknown")
READY_CONDITION = '{"type": "Ready", "status": "True"}'
_PHASES = ("Pending", "Running", "Succeeded", "Failed", "Unknown")


def describe_node_mistakes(registry: Registry, node: JsonObject) -> list[str]:
    """Return what is wrong with a node's status, and with the latest report of it."""
    problems = registry.report_problems.describe(node)
    return [*problems, *_describe_conditions(node), *describe_missing_ready_condition(node)]


def describe_missing_ready_condition(node: JsonObject) -> list[str]:
    """Return a line if a node's kubelet has not reported the Ready condition."""
    if find_condition(node, "Ready"):
        return []
    return [
        f"the node has no Ready condition, so it is not ready; its kubelet must report {READY_CONDITION} in "
        "status.conditions, with these capital letters"
    ]


def describe_pod_mistakes(registry: Registry, pod: JsonObject) -> list[str]:
    """Return what is wrong with a pod's status, and with the latest report of it."""
    lines = [*registry.report_problems.describe(pod), *_describe_conditions(pod)]
    phase = get_nested(pod, "status.phase") or "Pending"
    if phase not in _PHASES:
        lines.append(_describe_value("status.phase", phase, _PHASES))
    elif phase == "Pending" and is_ready(pod):
        lines.append('the pod is Ready, but its kubelet must also report the status.phase "Running"')
    return lines


def _describe_conditions(obj: JsonObject) -> Iterator[str]:
    for condition in get_conditions(obj):
        name = condition.get("type", "")
        if name != "Ready" and name.lower() == "ready":
            yield _describe_value("the type of a condition", name, ("Ready",))
        if (status := condition.get("status", "")) not in CONDITION_STATUSES:
            yield _describe_value(f"the status of the {name} condition", status, CONDITION_STATUSES)


def _describe_value(subject: str, value: str, choices: tuple[str, ...]) -> str:
    remedy = "one of " + ", ".join(f'"{choice}"' for choice in choices)
    if value.capitalize() in choices:
        remedy = f'"{value.capitalize()}", because the case matters'
    return f'{subject} is "{value}", which is not understood; the kubelet must report {remedy}'
