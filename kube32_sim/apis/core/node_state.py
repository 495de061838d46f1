"""Identify node types, and detect kube32 boards, whose `status.allocatable` excludes the resources of running pods."""

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_nested, is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import RUNS_AS, NodeFault
from kube32_sim.fault_kinds import BOARD_FAULT_KINDS, LINUX_FAULT_KINDS
from kube32_sim.version import PROVIDER

BOARD_LABEL = "kube32.io/board"
CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
WORKER_LABEL = "node-role.kubernetes.io/worker"
MEMORY_FREE_ANNOTATION = "kube32.io/memory-free"
MEMORY_RESOURCES = ("memory", "esp32.io/psram", "esp.io/psram")
_MICROCONTROLLER_MEMORY = range(16 << 10, 33 << 20)
"""Memory sizes in bytes that identify a board. An ESP32 has up to 32Mi of PSRAM and under 1Mi of internal memory."""
LEASE_NAMESPACE = "kube-node-lease"


def get_simulated_node_type(node: JsonObject) -> str:
    """Return the node type from a simulated node's `providerID`, or "" if the node is not simulated."""
    provider = str((node.get("spec") or {}).get("providerID") or "")
    return provider.removeprefix(PROVIDER).partition("/")[0] if provider.startswith(PROVIDER) else ""


def get_runs_as(node: JsonObject) -> str | None:
    """Return the annotation that asks for a simulated kubelet: the name of a node type, or resources as JSON."""
    return get_annotations(node).get(RUNS_AS)


def has_simulated_kubelet(node: JsonObject) -> bool:
    """Return whether a simulated kubelet registered a node, or runs it after an import."""
    return bool(get_simulated_node_type(node)) or get_runs_as(node) is not None


def has_kube32_kubelet(node: JsonObject) -> bool:
    """Return whether kube32's own kubelet runs a node, on a board or in its host simulator.

    Scripts copy that kubelet's version and User-Agent, but have no Wasm runtime to report.
    """
    runtime = str(get_nested(node, "status.nodeInfo.containerRuntimeVersion"))
    return runtime.startswith("wasm3://") and not has_simulated_kubelet(node)


def has_baseline_kubelet(node: JsonObject) -> bool:
    """Return whether a node has kube32's own kubelet from before the first release."""
    return has_kube32_kubelet(node) and MEMORY_FREE_ANNOTATION not in get_annotations(node)


def has_released_kubelet(node: JsonObject) -> bool:
    """Return whether a node has the kubelet of a release of kube32."""
    return has_kube32_kubelet(node) and MEMORY_FREE_ANNOTATION in get_annotations(node)


def find_fault_obstacle(node: JsonObject, fault: NodeFault) -> str:
    """Return why a node cannot be given a fault, or "" if it can."""
    if not fault.silences_node and not has_simulated_kubelet(node):
        return "the simulator does not run this node's kubelet, so only stopped, partitioned and flapping are supported"
    if fault.kind in LINUX_FAULT_KINDS and reports_free_resources(node):
        return (
            "it is a board, and kube32's kubelet neither evicts pods nor shuts down gracefully; use a Linux node, "
            "or use --profile kubernetes"
        )
    if fault.kind in BOARD_FAULT_KINDS and not (reports_free_resources(node) or asks_for_board_type(node)):
        return "it is a Linux node, which has no firmware to update; use a simulated board"
    return ""


def asks_for_board_type(node: JsonObject) -> bool:
    """Return whether a Node names a type of board. It has no other sign of that until its kubelet has first run."""
    text = get_runs_as(node)
    return text is not None and text != "linux" and not text.lstrip().startswith("{")


def get_node_type_name(node: JsonObject) -> str:
    """Return the node type name of a board or a simulated node, or "" if it is unknown.

    Labels take precedence over `providerID`, which is immutable and names the type that first registered the Node.
    """
    labels = node["metadata"].get("labels") or {}
    if board := labels.get(BOARD_LABEL):
        return str(board)
    original = get_simulated_node_type(node)
    return "linux" if original and labels.get("kubernetes.io/os") == "linux" else original


def is_linux_node(node: JsonObject) -> bool:
    """Return whether a node says that it runs Linux. A script's node may be neither that nor a board."""
    labels = node["metadata"].get("labels") or {}
    return labels.get("kubernetes.io/os") == "linux" and not reports_free_resources(node)


def reports_free_resources(node: JsonObject) -> bool:
    """Return whether a node's labels or resources identify it as a kube32 board.

    A board reports only its free resources in `status.allocatable`, unlike a regular node.
    """
    labels = node["metadata"].get("labels") or {}
    status = node.get("status") or {}
    if BOARD_LABEL in labels or labels.get("kubernetes.io/arch") == "xtensa":
        return True
    resources = {**(status.get("allocatable") or {}), **(status.get("capacity") or {})}
    if labels.get("kubernetes.io/os") == "linux":  # A Linux node may advertise attached ESP32 hardware.
        return False
    if any(name.startswith(BOARD_DOMAINS) for name in resources):
        return True
    try:  # A script that acts as a board may report nothing but memory.
        return quantity.parse_value(str(resources.get("memory", 0))) in _MICROCONTROLLER_MEMORY
    except quantity.QuantityError:
        return False


def list_constant_resources(node: JsonObject) -> tuple[str, ...]:
    """Return the resources from whose `status.allocatable` a board does not subtract its running pods.

    Newer kube32 firmware reports constant memory and PSRAM, and puts the free memory in an annotation. It still reports
    only the pins and buses that are free.
    """
    return MEMORY_RESOURCES if MEMORY_FREE_ANNOTATION in (node["metadata"].get("annotations") or {}) else ()


def is_node_ready(node: JsonObject) -> bool:
    return is_condition_true(node, "Ready")


def is_node_unknown(node: JsonObject) -> bool:
    return find_condition(node, "Ready").get("status") == "Unknown"
