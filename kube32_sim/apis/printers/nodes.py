"""Table columns for Nodes, Leases, RuntimeClasses and Namespaces."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_string_column,
    get_nested_map,
)

ROLE_PREFIX = "node-role.kubernetes.io/"
ROLE_LABEL = "kubernetes.io/role"


def _format_status(node: JsonObject) -> str:
    conditions = {
        item.get("type"): item.get("status") for item in get_nested_map(node, "status").get("conditions") or ()
    }
    status = {None: "Unknown", "True": "Ready"}.get(conditions.get("Ready"), "NotReady")
    return f"{status},SchedulingDisabled" if get_nested_map(node, "spec").get("unschedulable") else status


def _format_roles(node: JsonObject) -> str:
    labels = get_nested_map(node, "metadata", "labels")
    roles = {key.removeprefix(ROLE_PREFIX) for key in labels if key.startswith(ROLE_PREFIX)}
    roles.add(labels.get(ROLE_LABEL, ""))
    return ",".join(sorted(roles - {""})) or "<none>"


def _find_address(status: JsonObject, kind: str) -> str:
    addresses = status.get("addresses") or ()
    return next((a.get("address", "") for a in addresses if a.get("type") == kind), "<none>")


def _format_kernel(info: JsonObject) -> str:
    version = info.get("kernelVersion")
    architecture = info.get("architecture")
    if not version:
        return "<unknown>"
    return f"{version} ({architecture})" if architecture else version


def _build_node_cells(node: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(node, "status")
    info = get_nested_map(status, "nodeInfo")
    return (
        get_name(node),
        _format_status(node),
        _format_roles(node),
        build_age_cell(node),
        info.get("kubeletVersion", ""),
        _find_address(status, "InternalIP"),
        _find_address(status, "ExternalIP"),
        info.get("osImage") or "<unknown>",
        _format_kernel(info),
        info.get("containerRuntimeVersion") or "<unknown>",
    )


def _build_namespace_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), get_nested_map(obj, "status").get("phase", ""), build_age_cell(obj)


def _build_lease_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), get_nested_map(obj, "spec").get("holderIdentity", ""), build_age_cell(obj)


def _build_runtime_class_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), obj.get("handler", ""), build_age_cell(obj)


COLUMNS = {
    ("", "Node"): build_columns(
        _build_node_cells,
        NAME,
        build_string_column("Status", "Whether the node is ready and schedulable."),
        build_string_column("Roles", "The node's roles, derived from its labels."),
        AGE,
        build_string_column("Version", "The version of the node's kubelet."),
        build_string_column("Internal-IP", "The node's first internal address.", wide=True),
        build_string_column("External-IP", "The node's first external address.", wide=True),
        build_string_column("OS-Image", "The operating system the node reports.", wide=True),
        build_string_column("Kernel-Version", "The kernel the node reports, and its architecture.", wide=True),
        build_string_column("Container-Runtime", "The container runtime the node reports.", wide=True),
    ),
    ("", "Namespace"): build_columns(
        _build_namespace_cells, NAME, build_string_column("Status", "Whether the namespace is active."), AGE
    ),
    ("coordination.k8s.io", "Lease"): build_columns(
        _build_lease_cells, NAME, build_string_column("Holder", "The identity of the lease holder."), AGE
    ),
    ("node.k8s.io", "RuntimeClass"): build_columns(
        _build_runtime_class_cells, NAME, build_string_column("Handler", "The container runtime handler."), AGE
    ),
}
