"""Publish the control plane's address in the status of Ingresses, as kube32 does. No traffic is routed."""

from collections.abc import Iterable

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.client import INGRESSES, NODES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult


class IngressController(Controller):
    """Sets the address of each Ingress whose `ingressClassName` is `kube32` or unset."""

    watches = (INGRESSES, NODES)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == NODES and not _is_control_plane(obj):
            return ()
        ingresses = lister.list(INGRESSES) if resource == NODES else (obj,)
        return [f"{ingress['metadata']['namespace']}/{ingress['metadata']['name']}" for ingress in ingresses]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        ingress = lister.get(INGRESSES, namespace, name)
        if ingress is None or get_nested(ingress, "spec.ingressClassName") not in (None, "kube32"):
            return ReconcileResult()
        addresses = [
            {"ip": address.get("address")}
            for node in lister.select(NODES, "")
            if CONTROL_PLANE_LABEL in node.labels
            for address in get_nested(node.get_object(), "status.addresses") or ()
            if address.get("type") == "InternalIP"
        ]
        status = {"loadBalancer": {"ingress": addresses[:1]}}
        if not addresses or ingress.get("status") == status:
            return ReconcileResult()
        return ReconcileResult((Patch(INGRESSES, namespace, name, {"status": status}, "status"),))


def _is_control_plane(node: JsonObject) -> bool:
    return CONTROL_PLANE_LABEL in (node["metadata"].get("labels") or ())
