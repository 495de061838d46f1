"""Keep a protection finalizer on each storage object until it is terminating and unused.

Follows `pkg/controller/volume/pvcprotection`, `pkg/controller/volume/pvprotection` and
`pkg/controller/volume/vacprotection` of Kubernetes 1.36.

    PersistentVolumeClaim     in use while a scheduled pod refers to it
    PersistentVolume          in use while it is Bound
    VolumeAttributesClass     in use while a claim or volume refers to it

The rules match Kubernetes.
"""

from collections.abc import Callable, Iterable

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_controllers.common.util.ownership import is_controlled_by
from kube32_sim.apimachinery.meta import get_phase
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_claim_name, is_terminating
from kube32_sim.apis.core.quota_usage import list_attributes_class_names
from kube32_sim.client import CLAIMS, PODS, VOLUME_ATTRIBUTES_CLASSES, VOLUMES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, ReconcileResult

CLAIM_PROTECTION = "kubernetes.io/pvc-protection"
_FINALIZERS = {
    CLAIMS: CLAIM_PROTECTION,
    VOLUMES: "kubernetes.io/pv-protection",
    VOLUME_ATTRIBUTES_CLASSES: "kubernetes.io/vac-protection",
}


def _reconcile_finalizer(
    resource: Resource, obj: JsonObject | None, is_in_use: Callable[[JsonObject], bool]
) -> ReconcileResult:
    """Return a result that removes the protection finalizer of a terminating object that is not in use.

    An object that is not terminating gets the finalizer again if a client removed it, as a replace does.
    """
    if obj is None:
        return ReconcileResult()
    protection = _FINALIZERS[resource]
    finalizers = obj["metadata"].get("finalizers", [])
    if not is_terminating(obj) and protection not in finalizers:
        desired = [*finalizers, protection]
    elif is_terminating(obj) and protection in finalizers and not is_in_use(obj):
        desired = [name for name in finalizers if name != protection]
    else:
        return ReconcileResult()
    return ReconcileResult(
        (build_metadata_patch(resource, obj, {"uid": obj["metadata"]["uid"], "finalizers": desired}),)
    )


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

        def is_in_use(claim: JsonObject) -> bool:
            pods = self._pods.iter_pods(namespace, name, lister)
            return any(pod["spec"].get("nodeName") and _uses_claim(pod, claim) for pod in pods)

        return _reconcile_finalizer(CLAIMS, lister.get(CLAIMS, namespace, name), is_in_use)


class VolumeProtectionController(Controller):
    """Lets a terminating PersistentVolume be deleted once it is no longer bound."""

    watches = (VOLUMES,)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        return _reconcile_finalizer(VOLUMES, lister.get(VOLUMES, "", key), lambda volume: get_phase(volume) == "Bound")


class AttributesClassProtectionController(Controller):
    """Lets a terminating VolumeAttributesClass be deleted once no claim or volume refers to it."""

    watches = (CLAIMS, VOLUMES, VOLUME_ATTRIBUTES_CLASSES)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (obj["metadata"]["name"],) if resource == VOLUME_ATTRIBUTES_CLASSES else list_attributes_class_names(obj)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        def is_in_use(volume_class: JsonObject) -> bool:
            users = (*lister.list(CLAIMS), *lister.list(VOLUMES))
            return any(key in list_attributes_class_names(user) for user in users)

        return _reconcile_finalizer(
            VOLUME_ATTRIBUTES_CLASSES, lister.get(VOLUME_ATTRIBUTES_CLASSES, "", key), is_in_use
        )
