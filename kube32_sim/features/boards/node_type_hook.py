"""Handle the writes of Nodes that describe a simulated node."""

from collections.abc import Callable, Mapping

from kube32_controllers.kube32.device.discovery import describe_unused_labels

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_labels, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_runs_as, get_simulated_node_type, has_simulated_kubelet
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.kubelet.node.objects import RESOURCE_FIELDS
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.takeover.nodes import (
    describe_conflicting_amount,
    forget_previous_type,
    format_unknown_type,
    resolve_node_type,
)
from kube32_sim.options import Firmware

_KUBELET_FIELDS = ("providerID", "podCIDR", "podCIDRs")


class NodeTypeHook(KindHook):
    """Hook that lets a new Node's annotation select its type, and warns about a wrong type, amount or sensor."""

    resources = (NODES,)

    def __init__(self, load_node_types: Callable[[], Mapping[str, NodeType]], firmware: Firmware) -> None:
        self._firmware = firmware
        self._load_node_types = load_node_types

    def prepare(self, write: Write) -> None:
        # Applying a file again patches only the status, which kube32 takes for a write of that subresource.
        is_manifest = not write.request.subresource or write.request.manager == "kubectl-client-side-apply"
        if is_manifest and "metadata" in write.obj and get_runs_as(write.obj) is not None:
            self._warn_about_amounts(write)
        if write.old is None and "metadata" in write.obj:
            forget_previous_type(write.obj)
        elif write.old is not None and get_runs_as(write.old) is not None and get_simulated_node_type(write.old):
            # The kubelet has set immutable fields that the user's manifest lacks. Let `kubectl replace` work anyway.
            kept = {key: value for key, value in write.old["spec"].items() if key in _KUBELET_FIELDS}
            write.obj["spec"] = kept | (write.obj.get("spec") or {})

    def _warn_about_amounts(self, write: Write) -> None:
        manifest = write.obj if write.old is None else _extract_status_edit(write.old, write.obj)
        conflict = describe_conflicting_amount(manifest, self._load_node_types(), self._firmware)
        if conflict:
            write.warnings.append(conflict)

    async def commit(self, write: Write) -> None:
        old, text = write.old, get_runs_as(write.obj)
        labels, old_labels = get_labels(write.obj), get_labels(old) if old else {}
        # A real board also labels the chips for which there is no driver.
        if labels != old_labels and (text is not None or has_simulated_kubelet(write.obj)):
            write.warnings += describe_unused_labels(dict(labels.items() - old_labels.items()))
        if text is None or (old is not None and text == get_runs_as(old)):
            return
        node_types = self._load_node_types()
        # Leave out the `providerID` of a running Node, so that only its annotation counts.
        if resolve_node_type({**write.obj, "spec": {}}, node_types) is None:
            write.warnings.append(format_unknown_type(write.obj, node_types))
        running = resolve_node_type(old, node_types) if old is not None and has_simulated_kubelet(old) else None
        if running is not None and running.name != text:
            write.warnings.append(
                f"annotation {RUNS_AS} has changed, but node {get_name(write.obj)} keeps its type ({running.name}); "
                "to replace the node, delete it and create it again"
            )


def _extract_status_edit(old: JsonObject, new: JsonObject) -> JsonObject:
    """Return a manifest with the amounts and conditions that an update changes. The rest came from the kubelet."""
    status: JsonObject = {"conditions": [each for each in get_conditions(new) if each not in get_conditions(old)]}
    for field in RESOURCE_FIELDS:
        before, after = (get_nested(node, f"status.{field}") or {} for node in (old, new))
        status[field] = {name: amount for name, amount in after.items() if amount != before.get(name)}
    metadata = {"name": get_name(old), "labels": get_labels(new), "annotations": get_annotations(new)}
    return {"metadata": metadata, "status": status}
