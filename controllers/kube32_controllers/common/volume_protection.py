"""Keep a protection finalizer on each storage object until it is terminating and unused.

Follows `pkg/controller/volume/pvcprotection`, `pkg/controller/volume/pvprotection` and
`pkg/controller/volume/vacprotection` of Kubernetes 1.36.

    PersistentVolumeClaim     in use while a scheduled pod refers to it
    PersistentVolume          in use while it is Bound
    VolumeAttributesClass     in use while a claim or volume refers to it

The rules match Kubernetes.
"""

from collections.abc import Iterable

from kube32_controllers.common.util.ownership import is_controlled_by
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_claim_name, is_terminating
from kube32_sim.apis.core.quota_usage import list_attributes_class_names
from kube32_sim.client import CLAIMS, PODS, VOLUME_ATTRIBUTES_CLASSES, VOLUMES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult

_FINALIZERS = {
    CLAIMS: "kubernetes.io/pvc-protection",
    VOLUMES: "kubernetes.io/pv-protection",
    VOLUME_ATTRIBUTES_CLASSES: "kubernetes.io/vac-protection",
}


def _is_deletion_candidate(resource: Resource, obj: JsonObject | None) -> bool:
    """Return whether the object is terminating and still has its protection finalizer."""
    return obj is not None and is_terminating(obj) and _FINALIZERS[resource] in obj["metadata"].get("finalizers", ())


def _plan_finalizer_removal(resource: Resource, obj: JsonObject) -> ReconcileResult:
    others = [name for name in obj["metadata"]["finalizers"] if name != _FINALIZERS[resource]]
    return _plan_finalizers(resource, obj, others)


def _plan_finalizer_restoration(resource: Resource, obj: JsonObject | None) -> ReconcileResult:
    """Return a result that adds the protection finalizer again if a client removed it, as a replace does."""
    if obj is None or is_terminating(obj):
        return ReconcileResult()
    finalizers = obj["metadata"].get("finalizers", [])
    if _FINALIZERS[resource] in finalizers:
        return ReconcileResult()
    return _plan_finalizers(resource, obj, [*finalizers, _FINALIZERS[resource]])


def _plan_finalizers(resource: Resource, obj: JsonObject, finalizers: list[str]) -> ReconcileResult:
    metadata = obj["metadata"]
    changes = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"], "finalizers": finalizers}
    return ReconcileResult((Patch(resource, metadata.get("namespace", ""), metadata["name"], {"metadata": changes}),))


def iter_pod_claim_names(pod: JsonObject) -> Iterable[str]:
    """Yield the names of the pod's claims, including those for ephemeral volumes."""
    return filter(None, (get_claim_name(pod, volume) for volume in (pod.get("spec") or {}).get("volumes") or ()))


class PodsByClaim:
    """An index of pods by the claims that they refer to."""

    def __init__(self) -> None:
        self._pod_names: dict[tuple[str, str], set[str]] = {}  # by namespace and claim name

    def observe(self, pod: JsonObject, lister: Lister) -> None:
        """Update the index after a pod was created, changed or deleted.

        `pod` may be outdated, so each of its claims is checked against the current pod in `lister`.
        """
        namespace = pod["metadata"]["namespace"]
        name = pod["metadata"]["name"]
        claims = set(iter_pod_claim_names(pod))
        if not claims:
            return
        current_claims = set(iter_pod_claim_names(lister.get(PODS, namespace, name) or {}))
        for claim in claims:
            names = self._pod_names.setdefault((namespace, claim), set())
            if claim in current_claims:
                names.add(name)
            else:
                names.discard(name)
            if not names:
                del self._pod_names[namespace, claim]

    def iter_pods(self, namespace: str, claim: str, lister: Lister) -> Iterable[JsonObject]:
        """Yield the pods that refer to a claim, ordered by name."""
        for name in sorted(self._pod_names.get((namespace, claim), ())):
            if (pod := lister.get(PODS, namespace, name)) and claim in iter_pod_claim_names(pod):
                yield pod


def _is_shut_down(pod: JsonObject) -> bool:
    """Return whether the pod was deleted with no grace period, as a kubelet does once the containers have stopped."""
    return bool(pod["metadata"].get("deletionGracePeriodSeconds") == 0)


def _uses_claim(pod: JsonObject, claim: JsonObject) -> bool:
    """Return whether the pod uses a PersistentVolumeClaim.

    A claim that a `persistentVolumeClaim` volume names always counts as used. The claim of an ephemeral volume counts
    only if the pod owns it and has not shut down. Otherwise, a pod in foreground deletion and its claim would wait for
    each other forever.
    """
    name = claim["metadata"]["name"]
    volumes = pod["spec"].get("volumes") or ()
    named = any(volume.get("persistentVolumeClaim", {}).get("claimName") == name for volume in volumes)
    return named or (name in iter_pod_claim_names(pod) and is_controlled_by(claim, pod) and not _is_shut_down(pod))


def reconcile_claim(claim: JsonObject | None, pods: Iterable[JsonObject]) -> ReconcileResult:
    """Return a result that removes a terminating claim's protection finalizer if no scheduled pod uses the claim."""
    if claim is None or not _is_deletion_candidate(CLAIMS, claim):
        return _plan_finalizer_restoration(CLAIMS, claim)
    used = any(pod["spec"].get("nodeName") and _uses_claim(pod, claim) for pod in pods)
    return ReconcileResult() if used else _plan_finalizer_removal(CLAIMS, claim)


def reconcile_volume(volume: JsonObject | None) -> ReconcileResult:
    """Return a result that removes a terminating volume's protection finalizer if the volume is not Bound."""
    if volume is None or not _is_deletion_candidate(VOLUMES, volume):
        return _plan_finalizer_restoration(VOLUMES, volume)
    used = (volume.get("status") or {}).get("phase") == "Bound"
    return ReconcileResult() if used else _plan_finalizer_removal(VOLUMES, volume)


def reconcile_attributes_class(volume_class: JsonObject, users: Iterable[JsonObject]) -> ReconcileResult:
    """Return a result that removes the protection finalizer of a terminating, unused VolumeAttributesClass.

    `users` holds the claims and volumes that may refer to the class.
    """
    name = volume_class["metadata"]["name"]
    used = any(name in list_attributes_class_names(user) for user in users)
    return ReconcileResult() if used else _plan_finalizer_removal(VOLUME_ATTRIBUTES_CLASSES, volume_class)


class ClaimProtectionController(Controller):
    """Lets a terminating PersistentVolumeClaim be deleted once no pod uses it."""

    watches = (CLAIMS, PODS)

    def __init__(self) -> None:
        self._pods = PodsByClaim()

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        name = obj["metadata"]["name"]
        if resource == CLAIMS:
            yield f"{namespace}/{name}"
            return
        self._pods.observe(obj, lister)
        claims = list(iter_pod_claim_names(obj))
        # Only a pod that has shut down or is gone can release a claim.
        if claims and (_is_shut_down(obj) or lister.get(PODS, namespace, name) is None):
            yield from (f"{namespace}/{claim}" for claim in claims)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        claim = lister.get(CLAIMS, namespace, name)
        return reconcile_claim(claim, self._pods.iter_pods(namespace, name, lister))


class VolumeProtectionController(Controller):
    """Lets a terminating PersistentVolume be deleted once it is no longer bound."""

    watches = (VOLUMES,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (obj["metadata"]["name"],)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        return reconcile_volume(lister.get(VOLUMES, "", key))


class AttributesClassProtectionController(Controller):
    """Lets a terminating VolumeAttributesClass be deleted once no claim or volume refers to it."""

    watches = (CLAIMS, VOLUMES, VOLUME_ATTRIBUTES_CLASSES)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (obj["metadata"]["name"],) if resource == VOLUME_ATTRIBUTES_CLASSES else list_attributes_class_names(obj)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        volume_class = lister.get(VOLUME_ATTRIBUTES_CLASSES, "", key)
        if volume_class is None or not _is_deletion_candidate(VOLUME_ATTRIBUTES_CLASSES, volume_class):
            return _plan_finalizer_restoration(VOLUME_ATTRIBUTES_CLASSES, volume_class)
        return reconcile_attributes_class(volume_class, (*lister.list(CLAIMS), *lister.list(VOLUMES)))
