"""Inject faults into pods and nodes through any client, by setting the annotation that their kubelets act on."""

from collections.abc import Sequence

from kube32_sim.apimachinery.errors import ApiError, not_found
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageValueError
from kube32_sim.apis.core.node_state import find_fault_obstacle, has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.core.pod.state import get_default_container, is_critical, is_finished, list_running_containers
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD, get_node_fault, parse_fault, parse_pod_fault
from kube32_sim.client import NODES, PODS, Client, find_object
from kube32_sim.fault_kinds import POD_FAULT_SYNTAX, explain_invalid_node_fault

MAX_CONFLICTS = 10


class FaultError(UsageValueError):
    """A fault is invalid or does not apply to its target. Nothing was changed."""


async def select_nodes(client: Client, selector: str) -> list[str]:
    """Return the names of the nodes that match a label selector. Raise FaultError if there are none."""
    nodes = (await client.list(NODES, label_selector=selector)).items
    if not nodes:
        raise FaultError(f'no node matches the selector "{selector}"')
    return [get_name(node) for node in nodes]


async def inject_node_fault(client: Client, names: Sequence[str], text: str | None) -> None:
    """Give nodes a fault such as `stopped`, or remove their faults if `text` is None. A timed fault starts over.

    Raises:
        FaultError: The fault is invalid, or one of the nodes does not support it.
        ApiError: One of the nodes does not exist. Nothing was changed.
    """
    fault = None if text is None else parse_fault(text)
    if text is not None and parse_pod_fault(text):
        raise FaultError(f"{text} is a fault of pods; name the target as pod/NAME")
    if text is not None and fault is None:
        raise FaultError(f"invalid fault {text!r}: {explain_invalid_node_fault(text)}")
    for name in names:
        node = await find_object(client, NODES, "", name)
        if node is None:
            error = not_found("", "nodes", name)
            suggestion = suggest(name, map(get_name, (await client.list(NODES)).items))
            raise ApiError(error.code, error.reason, error.message + suggestion, error.details)
        if fault is not None and (obstacle := find_fault_obstacle(node, fault)):
            raise FaultError(f"cannot inject {text} into node {name}: {obstacle}")
    for name in names:
        await client.patch(NODES, "", name, {"metadata": {"annotations": {FAULT: text, FAULT_PERIOD: None}}})


async def inject_pod_fault(client: Client, namespace: str, name: str, text: str, container: str = "") -> str:
    """Make a pod's kubelet carry out `crash`, `crash:CODE`, `oom` or `evict`, once.

    `container` defaults to the pod's default container, as in kubectl. Return its name, or "" for `evict`.

    Raises:
        FaultError: The fault is invalid, or does not apply to the pod as it is now.
        ApiError: The pod does not exist.
    """
    fault = parse_pod_fault(text)
    if fault is None or fault.container:
        raise FaultError(f"invalid fault {text!r} for a pod: must be one of {POD_FAULT_SYNTAX}")
    if fault.kind == "evict" and container:
        raise FaultError("evict applies to a whole pod; do not select a container")
    for _ in range(MAX_CONFLICTS):
        pod = await client.get(PODS, namespace, name)
        target = "" if fault.kind == "evict" else container or get_default_container(pod)
        if obstacle := await _find_pod_obstacle(client, pod, target):
            raise FaultError(f"cannot inject {text} into pod {name}: {obstacle}")
        annotations = {FAULT: f"{text}@{target}" if target else text}
        metadata = {"resourceVersion": pod["metadata"]["resourceVersion"], "annotations": annotations}
        try:
            await client.patch(PODS, namespace, name, {"metadata": metadata})
        except ApiError as error:
            if error.code != 409:
                raise
        else:
            return target
    raise FaultError(f"cannot inject {text} into pod {name}: the pod keeps changing; try again")


async def _find_pod_obstacle(client: Client, pod: JsonObject, container: str) -> str:
    """Return why a container cannot be killed or, if `container` is "", why the pod cannot be evicted, or else ""."""
    if is_finished(pod):
        return f"it is not running: its phase is {pod['status']['phase']}"
    if not pod["spec"].get("nodeName"):
        return "it is not running: it has not been scheduled"
    if pending := get_annotations(pod).get(FAULT):
        return f"its kubelet has not yet carried out the fault {pending}"
    node = await find_object(client, NODES, "", pod["spec"]["nodeName"])
    if node is None:
        return f"its node {pod['spec']['nodeName']} does not exist"
    if not has_simulated_kubelet(node):
        return f"the simulator does not run the kubelet of its node {get_name(node)}"
    if get_node_fault(node).silences_node:
        return f"its node {get_name(node)} is {get_node_fault(node).kind}"
    if container:
        return _find_container_obstacle(pod, container)
    if reports_free_resources(node):
        return f"its node {get_name(node)} is a board, and kube32's kubelet never evicts pods; use crash or oom"
    return "a kubelet never evicts a pod with a critical priority" if is_critical(pod) else ""


def _find_container_obstacle(pod: JsonObject, container: str) -> str:
    sections = ("containers", "initContainers", "ephemeralContainers")
    names = [spec["name"] for section in sections for spec in pod["spec"].get(section) or ()]
    if container not in names:
        return f'it has no container "{container}"; choose one of: {", ".join(names)}'
    running = list_running_containers(pod)
    if container in running:
        return ""
    advice = f"choose one that is: {', '.join(running)}" if running else "wait until it is"
    return f'container "{container}" is not running; {advice}'
