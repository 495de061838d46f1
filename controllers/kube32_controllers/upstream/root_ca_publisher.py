"""Publish the API server's CA certificate in every namespace.

Follows `pkg/controller/certificates/rootcacertpublisher` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, Resource
from kube32_sim.client.runtime.controller import Controller, Create, Lister, ReconcileResult, Update

NAME = "kube-root-ca.crt"
_ANNOTATIONS = {"kubernetes.io/description": "The CA bundle for verifying the API server."}


class RootCAPublisher(Controller):
    """Ensures that every namespace has a `kube-root-ca.crt` ConfigMap with the CA certificate ("" without TLS)."""

    watches = (NAMESPACES, CONFIG_MAPS)

    def __init__(self, ca: str) -> None:
        self._data = {"ca.crt": ca}

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == NAMESPACES:
            return (metadata["name"],)
        return (metadata["namespace"],) if metadata["name"] == NAME else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace = lister.get(NAMESPACES, "", key)
        if namespace is None or "deletionTimestamp" in namespace["metadata"]:
            return ReconcileResult()
        old = lister.get(CONFIG_MAPS, key, NAME)
        if old is not None and old.get("data") == self._data:
            return ReconcileResult()
        if old is not None:
            return ReconcileResult((Update(CONFIG_MAPS, key, {**old, "data": self._data}),))
        obj = {"metadata": {"name": NAME, "annotations": _ANNOTATIONS}, "data": self._data}
        return ReconcileResult((Create(CONFIG_MAPS, key, obj),))
