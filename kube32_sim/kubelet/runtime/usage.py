"""Derive the resource usage of simulated nodes and their pods from annotations, behaviors and requests."""

from collections.abc import Callable, Iterable, Mapping

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, is_node_ready
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.apis.kube32.memory import read_overhead
from kube32_sim.apis.sim.annotations import CPU_USAGE, MEMORY_USAGE, is_non_negative_quantity
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.container_ids import WASM_ID_PREFIX
from kube32_sim.kubelet.runtime.interface import is_wasm_container
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.storage.interface import Store

_ANNOTATIONS = {"cpu": CPU_USAGE, "memory": MEMORY_USAGE}
# A container's default usage is capped at this percentage of its limit, because some programs that launch pods kill a
# pod whose usage reaches its limit.
_MAX_PERCENT_OF_LIMIT = 90
_IDLE_NANOCORES = 10**6

PodUsage = dict[str, dict[str, int]]
"""Amounts by container and resource. CPU is in nanocores, and memory and PSRAM are in bytes."""


def simulate_usage(
    store: Store, resource: GroupResource, obj: JsonObject, behaviors: BehaviorSet, firmware: Firmware = BASELINE
) -> dict[str, dict[str, int]]:
    """Return the simulated resource usage of a node or pod.

    The result maps the node's name, or the name of each running container of the pod, to amounts by resource.
    CPU is in nanocores, and memory and PSRAM are in bytes. The result is empty unless the node is simulated and Ready.
    """
    if resource == PODS:
        node = store.get(NODES, obj["spec"].get("nodeName", ""))
        if node is None or not is_reporting_usage(node.get_object()):
            return {}
        return simulate_pod_usage(obj, behaviors, node.labels, firmware)
    if not is_reporting_usage(obj):
        return {}
    pods = store.list_by_field(PODS, "spec.nodeName", get_name(obj))
    usages = (simulate_pod_usage(pod.get_object(), behaviors, get_labels(obj), firmware) for pod in pods)
    containers = [container for usage in usages for container in usage.values()]
    return {
        get_name(obj): {name: sum(usage[name] for usage in containers) for name in _ANNOTATIONS} | _parse_overrides(obj)
    }


def is_reporting_usage(node: JsonObject) -> bool:
    """Return whether a node is simulated and Ready."""
    return is_node_ready(node) and has_simulated_kubelet(node)


def create_usage_reader(
    objects: Iterable[JsonObject],
    labels_by_node: Mapping[str, Mapping[str, str]],
    *,
    firmware: Firmware = BASELINE,
    only_declared: bool = False,
) -> Callable[[JsonObject], PodUsage]:
    """Return a pure function that gives a pod's usage, until the ContainerBehaviors `objects` or the labels change.

    With `only_declared`, the function returns nothing for a pod whose usage no annotation or behavior sets.
    """
    behaviors = BehaviorSet()
    behaviors.replace_all(objects)
    read_usage = _read_declared_usage if only_declared else simulate_pod_usage
    return lambda pod: read_usage(pod, behaviors, labels_by_node.get(pod["spec"].get("nodeName", ""), {}), firmware)


def simulate_pod_usage(
    pod: JsonObject, behaviors: BehaviorSet, node_labels: Mapping[str, str], firmware: Firmware = BASELINE
) -> PodUsage:
    """Return the usage of a pod's running containers, regardless of the state of its node.

    The pod's annotations take precedence over a container's behavior, and that over the default.
    """
    spec = pod["spec"]
    statuses = list_container_statuses(pod.get("status") or {})
    running = {item["name"]: item for item in statuses if "running" in item.get("state", ())}
    containers = {}
    overrides = _parse_overrides(pod)
    for container in (*spec["containers"], *spec.get("initContainers", ())):
        if container["name"] in running:
            described = _find_described_usage(pod, container, behaviors, node_labels)
            default = _compute_default_usage(pod, container, running[container["name"]], firmware)
            containers[container["name"]] = default | described | overrides
            overrides = dict.fromkeys(overrides, 0)  # The annotation is the pod's total, so count it only once.
    return containers


def _read_declared_usage(
    pod: JsonObject, behaviors: BehaviorSet, node_labels: Mapping[str, str], firmware: Firmware
) -> PodUsage:
    containers = pod["spec"]["containers"]
    is_described = any(_find_described_usage(pod, container, behaviors, node_labels) for container in containers)
    return simulate_pod_usage(pod, behaviors, node_labels, firmware) if is_described or _parse_overrides(pod) else {}


def _find_described_usage(
    pod: JsonObject, container: JsonObject, behaviors: BehaviorSet, node_labels: Mapping[str, str]
) -> dict[str, int]:
    behavior = behaviors.find(pod, container, node_labels)
    return {name: _parse_amount(name, text) for name, text in behavior.usage.items()} if behavior else {}


def _compute_default_usage(
    pod: JsonObject, container: JsonObject, status: JsonObject, firmware: Firmware
) -> dict[str, int]:
    """Return the usage of a running container, whose status is given, if no test has set it.

    On a Linux node it is idle, so that no autoscaler scales it up. On a board, it uses what it requests, and any
    overhead that the firmware sets. If the firmware manages CPU, its CPU is idle there too.
    """
    resources = container.get("resources", {})
    amounts = resources.get("limits", {}) | resources.get("requests", {})
    usage = {name: _parse_amount(name, amounts.get(name, "0")) for name in _ANNOTATIONS}
    if psram := amounts.get("esp32.io/psram") or amounts.get("esp.io/psram"):
        usage["esp32.io/psram"] = quantity.parse_value(psram)
    # Usage is cached with the pod, so it cannot depend on the Node. The container's ID shows which runtime started it,
    # and only a board may omit that.
    is_on_board = status.get("containerID", WASM_ID_PREFIX).startswith(WASM_ID_PREFIX)
    if is_on_board and firmware.sets_overhead:
        usage["memory"] = (usage["memory"] or firmware.default_memory) + read_overhead(pod["spec"])
    if not is_on_board or firmware.board.manages_cpu:
        usage["cpu"] = _IDLE_NANOCORES
    if not is_on_board:
        usage["memory"] //= 2
    elif is_wasm_container(pod, container):  # A board reserves a module's memory in full, so that much is in use.
        return usage
    limits = pod["spec"].get("resources", {}).get("limits", {}) | resources.get("limits", {})
    for name in _ANNOTATIONS.keys() & limits.keys():
        if limit := _parse_amount(name, limits[name]):  # As upstream, a limit of 0 means that there is none.
            usage[name] = min(usage[name], limit * _MAX_PERCENT_OF_LIMIT // 100)
    return usage


def _parse_overrides(obj: JsonObject) -> dict[str, int]:
    values = get_annotations(obj)
    return {
        name: _parse_amount(name, values[key])
        for name, key in _ANNOTATIONS.items()
        if key in values and is_non_negative_quantity(values[key])
    }


def _parse_amount(resource: str, text: str) -> int:
    return quantity.parse(text).nanos if resource == "cpu" else quantity.parse_value(text)
