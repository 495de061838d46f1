"""Bind claims to volumes and reclaim released volumes.

Follows `pkg/controller/volume/persistentvolume` of Kubernetes 1.36.

The keys are `NAMESPACE/NAME` for a claim and `/NAME` for a volume.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from kube32_controllers.common.util.pod_control import get_creation_time
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.common.volume_protection import PodsByClaim, iter_pod_claim_names
from kube32_controllers.upstream.volume.provisioner import plan_provisioning, plan_volume_deletion
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_phase
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.csi import PROVISIONED_BY, format_provisioner_remedy, get_driver_name, is_simulated
from kube32_sim.apis.default_classes import (
    BETA_STORAGE_CLASS_ANNOTATION,
    DEFAULT_STORAGE_CLASS_KEYS,
    find_default_class,
    get_storage_class,
)
from kube32_sim.client import CLAIMS, NODES, PODS, STORAGE_CLASSES, VOLUMES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.scheduler.interface import BOUND_BY_CONTROLLER, SELECTED_NODE
from kube32_sim.scheduler.kubernetes.volume_matching import (
    BIND_COMPLETED,
    find_matching_volumes,
    find_mismatch,
    get_access_modes,
    get_reserving_name,
    is_accessible,
    refers_to,
)

COMPONENT = "persistentvolume-controller"
RESYNC_PERIOD = 15.0  # seconds; --pvclaimbinder-sync-period
_PROVISIONER_KEYS = ("volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner")


class PersistentVolumeBinder(Controller):
    """Reconciles claims and volumes when they, the StorageClasses or the pods of unbound claims change.

    It also provisions and deletes volumes for the simulated provisioners. `provisioners` is `--storage-provisioner`.
    """

    watches: tuple[Resource, ...] = (VOLUMES, CLAIMS, STORAGE_CLASSES, PODS)

    def __init__(self, provisioners: Collection[str] = ()) -> None:
        self._provisioners = provisioners
        self._pending: dict[str, None] = {}  # keys of the unbound claims, oldest first
        self._pods = PodsByClaim()

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == STORAGE_CLASSES:
            return tuple(self._pending)
        if resource == PODS:
            self._pods.observe(obj, lister)
            keys = (f"{obj['metadata']['namespace']}/{name}" for name in iter_pod_claim_names(obj))
            return [key for key in keys if key in self._pending]
        key = _get_reference_key(obj["metadata"])
        spec = obj["spec"]
        if resource == VOLUMES and spec.get("claimRef"):
            return key, _get_reference_key(spec["claimRef"])
        if resource == VOLUMES:  # Any pending claim may match an available volume.
            return key, *self._pending
        if spec.get("volumeName"):
            # A claim that has just been bound no longer needs the other volumes that were reserved for it.
            reserved = _list_reserved_volume_keys(obj, lister) if key in self._pending else []
            return key, f"/{spec['volumeName']}", *reserved
        if lister.get_by_key(CLAIMS, key):
            return (key,)
        # The claim was deleted before its binding completed, so only the volume records the binding.
        return key, *_list_reserved_volume_keys(obj, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        obj = lister.get(CLAIMS if namespace else VOLUMES, namespace, name)
        if obj is None:
            self._pending.pop(key, None)
            return ReconcileResult()
        requeue_at = None
        if not namespace:
            actions = _sync_volume(obj, lister, self._provisioners)
        elif BIND_COMPLETED in get_annotations(obj):
            actions = _sync_bound_claim(obj, lister)
        elif obj["spec"].get("volumeName"):
            actions = _sync_prebound_claim(obj, lister)
        else:
            waiting_events, requeue_at = self._describe_wait(key, obj, lister, now)
            node = self._find_consumer_node(obj, lister)
            actions = _sync_unbound_claim(obj, lister, node, waiting_events, self._provisioners)
        if namespace and get_phase(obj) != "Bound":
            self._pending[key] = None
        else:
            self._pending.pop(key, None)
        return ReconcileResult(tuple(actions), requeue_at)

    def _describe_wait(
        self, key: str, claim: JsonObject, lister: Lister, now: float
    ) -> tuple[list[Emit], float | None]:
        """Return the Events to record if the claim waits for its first consumer, and when to check again."""
        pods = self._pods.iter_pods(claim["metadata"]["namespace"], get_name(claim), lister)
        unscheduled = [pod for pod in pods if not pod["spec"].get("nodeName") and not is_finished(pod)]
        if not unscheduled:
            message = "waiting for first consumer to be created before binding"
            return [_build_event(claim, "Normal", "WaitForFirstConsumer", message)], None
        # Upstream notices a pod that was created after its claim only when it next resyncs.
        noticed_at = min(map(get_creation_time, unscheduled)) + RESYNC_PERIOD
        if key in self._pending and now < noticed_at:
            return [], noticed_at
        subject = f"pod{'s' if len(unscheduled) > 1 else ''} {','.join(map(get_name, unscheduled))}"
        return [_build_event(claim, "Normal", "WaitForPodScheduled", f"waiting for {subject} to be scheduled")], None

    def _find_consumer_node(self, claim: JsonObject, lister: Lister) -> JsonObject | None:
        """Return None, which leaves the choice of a node for a WaitForFirstConsumer claim to the scheduler.

        A subclass can override this method to return the node of a pod that uses the claim.
        """
        return None


class ScheduledPodVolumeBinder(PersistentVolumeBinder):
    """Binds a WaitForFirstConsumer claim once its pod has a node, for schedulers that ignore volumes."""

    def _find_consumer_node(self, claim: JsonObject, lister: Lister) -> JsonObject | None:
        pods = self._pods.iter_pods(claim["metadata"]["namespace"], get_name(claim), lister)
        return next(filter(None, (lister.get(NODES, "", pod["spec"].get("nodeName", "")) for pod in pods)), None)


def _list_reserved_volume_keys(claim: JsonObject, lister: Lister) -> list[str]:
    candidates = _list_candidates(claim, lister)
    reserved = (item for item in candidates if refers_to(item["spec"].get("claimRef", {}), claim))
    return [_get_reference_key(volume["metadata"]) for volume in reserved]


def _sync_unbound_claim(
    claim: JsonObject,
    lister: Lister,
    node: JsonObject | None,
    waiting_events: Sequence[Emit],
    provisioners: Collection[str],
) -> Iterator[Action]:
    class_name = get_storage_class(claim)
    annotations = get_annotations(claim)
    storage_class = lister.get(STORAGE_CLASSES, "", class_name) or {}
    delayed = storage_class.get("volumeBindingMode") == "WaitForFirstConsumer"

    def can_bind(volume: JsonObject) -> bool:
        if not get_access_modes(claim) <= get_access_modes(volume):
            return False
        if not delayed or volume["spec"].get("claimRef"):  # reserved for this claim by a user or by the scheduler
            return True
        return node is not None and is_accessible(volume, node)

    volumes = list(filter(can_bind, find_matching_volumes(_list_candidates(claim, lister), claim)))
    # An empty storageClassName asks for no class. Only an unset one gets the default.
    classless = "storageClassName" not in claim["spec"] and BETA_STORAGE_CLASS_ANNOTATION not in annotations
    if volumes:
        # Leave the volumes with more access modes for the claims that need them.
        yield from _plan_binding(min(volumes, key=lambda volume: len(get_access_modes(volume))), claim)
    elif classless and (default := find_default_class(lister.list(STORAGE_CLASSES), DEFAULT_STORAGE_CLASS_KEYS)):
        yield _build_patch(CLAIMS, claim, {}, storageClassName=default)
    elif delayed and SELECTED_NODE not in annotations and node:
        yield _build_patch(CLAIMS, claim, {SELECTED_NODE: get_name(node)})
    elif delayed and SELECTED_NODE not in annotations:
        yield from waiting_events
    elif storage_class:
        yield from _request_volume(claim, storage_class, lister, provisioners)
    elif class_name:
        yield _build_event(
            claim, "Warning", "ProvisioningFailed", f'storageclass.storage.k8s.io "{class_name}" not found'
        )
    else:
        message = "no persistent volumes available for this claim and no storage class is set"
        yield _build_event(claim, "Normal", "FailedBinding", message)


def _request_volume(
    claim: JsonObject, storage_class: JsonObject, lister: Lister, provisioners: Collection[str]
) -> Iterator[Action]:
    provisioner = get_driver_name(storage_class["provisioner"])
    if provisioner.startswith("kubernetes.io/"):
        yield _build_event(claim, "Warning", "ProvisioningFailed", f"no volume plugin matched name: {provisioner}")
    elif get_annotations(claim).get(_PROVISIONER_KEYS[0]) != provisioner:
        yield _build_patch(CLAIMS, claim, dict.fromkeys(_PROVISIONER_KEYS, provisioner))
    elif is_simulated(provisioner, provisioners):
        yield from plan_provisioning(claim, storage_class, lister)
    else:
        message = (
            f"Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by "
            f"the system administrator. {format_provisioner_remedy(provisioner)}."
        )
        yield _build_event(claim, "Normal", "ExternalProvisioning", message)


def _sync_prebound_claim(claim: JsonObject, lister: Lister) -> Iterator[Action]:
    name = claim["spec"]["volumeName"]
    if (volume := lister.get(VOLUMES, "", name)) is None:
        return
    if _is_reserved_for_other_claim(volume, claim):
        yield _build_event(claim, "Warning", "FailedBinding", f'volume "{name}" already bound to a different claim.')
    elif not volume["spec"].get("claimRef") and (mismatch := find_mismatch(volume, claim)):
        yield _build_event(claim, "Warning", "VolumeMismatch", f'Cannot bind to requested volume "{name}": {mismatch}')
    else:
        yield from _plan_binding(volume, claim)


def _sync_bound_claim(claim: JsonObject, lister: Lister) -> Iterator[Action]:
    volume = lister.get(VOLUMES, "", claim["spec"].get("volumeName", ""))
    if volume is not None and not _is_reserved_for_other_claim(volume, claim):
        yield from _plan_binding(volume, claim)
    elif get_phase(claim) != "Lost":
        yield build_status_patch(CLAIMS, claim, phase="Lost", accessModes=None, capacity=None)
        if volume is None:
            reason = "ClaimLost"
            lost = "its" if claim["spec"].get("volumeName") else "reference to"
            message = f"Bound claim has lost {lost} PersistentVolume. Data on the volume is lost!"
        else:
            reason = "ClaimMisbound"
            message = "Two claims are bound to the same volume, this one is bound incorrectly"
        yield _build_event(claim, "Warning", reason, message)


def _list_candidates(claim: JsonObject, lister: Lister) -> Sequence[JsonObject]:
    """Return the volumes other than those that are reserved for a claim with another name."""
    names = ("", get_name(claim))
    volumes = lister.select(VOLUMES, "")
    return lister.decode(stored for stored in volumes if stored.summarize(get_reserving_name) in names)


def _plan_binding(volume: JsonObject, claim: JsonObject) -> Iterator[Action]:
    """Yield the writes that are still needed to bind a volume to a claim.

    The volume is updated first, so that an interrupted binding can be resumed.
    """
    spec = volume["spec"]
    chosen = {BOUND_BY_CONTROLLER: "yes"}  # marks a side of the binding that a user did not set
    if not spec.get("claimRef", {}).get("uid"):
        reference = build_object_reference("v1", "PersistentVolumeClaim", claim)
        yield _build_patch(VOLUMES, volume, {} if spec.get("claimRef") else chosen, claimRef=reference)
    yield build_status_patch(VOLUMES, volume, phase="Bound", message=None)
    if BIND_COMPLETED not in get_annotations(claim):
        annotations = {BIND_COMPLETED: "yes"}
        if not claim["spec"].get("volumeName"):
            annotations |= chosen
        yield _build_patch(CLAIMS, claim, annotations, volumeName=volume["metadata"]["name"])
    if get_phase(claim) != "Bound":
        yield build_status_patch(
            CLAIMS,
            claim,
            phase="Bound",
            accessModes=list(spec["accessModes"]),
            capacity=dict(spec["capacity"]),
            currentVolumeAttributesClassName=spec.get("volumeAttributesClassName"),
        )
    else:  # Once a claim is bound, only a resize changes its capacity.
        yield build_status_patch(CLAIMS, claim, accessModes=list(spec["accessModes"]))


def _sync_volume(volume: JsonObject, lister: Lister, provisioners: Collection[str]) -> Iterator[Action]:
    reference = volume["spec"].get("claimRef", {})
    name = volume["metadata"]["name"]
    claim = lister.get(CLAIMS, reference.get("namespace", ""), reference.get("name", ""))
    if not reference.get("uid"):  # unclaimed, or reserved by name but not yet bound
        yield build_status_patch(VOLUMES, volume, phase="Available", message=None)
    elif claim is None or not refers_to(reference, claim):
        yield from _reclaim_volume(volume, provisioners)
    elif "volumeName" not in claim["spec"] and claim["spec"].get("volumeMode") != volume["spec"].get("volumeMode"):
        template = "Cannot bind PersistentVolume{} to requested PersistentVolumeClaim{} due to incompatible volumeMode."
        yield _build_volume_event(volume, "Warning", "VolumeMismatch", template.format("", f' "{get_name(claim)}"'))
        yield _build_event(claim, "Warning", "VolumeMismatch", template.format(f' "{name}"', ""))
    elif claim["spec"].get("volumeName", name) != name:  # The claim was bound to another volume.
        policy = volume["spec"].get("persistentVolumeReclaimPolicy")
        if PROVISIONED_BY in get_annotations(volume) and policy == "Delete":
            yield from _reclaim_volume(volume, provisioners)
        else:
            yield _build_unbind_patch(volume)


def _reclaim_volume(volume: JsonObject, provisioners: Collection[str]) -> Iterator[Action]:
    spec = volume["spec"]
    policy = spec.get("persistentVolumeReclaimPolicy")
    provisioner = get_annotations(volume).get(PROVISIONED_BY)
    if get_phase(volume) not in ("Released", "Failed"):
        yield build_status_patch(VOLUMES, volume, phase="Released")
    elif policy == "Recycle" and ("hostPath" in spec or "nfs" in spec):
        yield _build_unbind_patch(volume)
        yield _build_volume_event(volume, "Normal", "VolumeRecycled", "Volume recycled")
    elif policy == "Recycle":
        yield from _fail_volume(volume, "VolumeFailedRecycle", "No recycler plugin found for the volume!")
    elif policy == "Delete":
        # A volume that is neither static nor simulated is left to its external provisioner.
        static = provisioner is None and "csi" not in spec
        in_tmp = spec.get("hostPath", {}).get("path", "").startswith("/tmp/")
        if is_simulated(provisioner or "", provisioners) or (static and in_tmp):
            yield from plan_volume_deletion(volume)
        elif static and not is_terminating(volume):
            yield from _fail_volume(volume, "VolumeFailedDelete", _format_deletion_error(volume))


def _fail_volume(volume: JsonObject, reason: str, message: str) -> Iterator[Action]:
    if get_phase(volume) != "Failed":
        yield build_status_patch(VOLUMES, volume, phase="Failed", message=message)
        yield _build_volume_event(volume, "Warning", reason, message)


def _format_deletion_error(volume: JsonObject) -> str:
    if "hostPath" in volume["spec"]:
        return f"host_path deleter only supports /tmp/.+ but received provided {volume['spec']['hostPath']['path']}"
    return f'error getting deleter volume plugin for volume "{get_name(volume)}": no deletable volume plugin matched'


def _build_unbind_patch(volume: JsonObject) -> Patch:
    """Return the patch that unbinds a volume from its claim.

    A volume that a user pre-bound stays reserved for a claim of the same name.
    """
    reference = None if BOUND_BY_CONTROLLER in get_annotations(volume) else {"uid": None}
    return _build_patch(VOLUMES, volume, {BOUND_BY_CONTROLLER: None}, claimRef=reference)


def _is_reserved_for_other_claim(volume: JsonObject, claim: JsonObject) -> bool:
    reference = volume["spec"].get("claimRef")
    return bool(reference) and not refers_to(reference, claim)


def _build_patch(resource: Resource, obj: JsonObject, annotations: JsonObject, **spec: object) -> Patch:
    metadata = obj["metadata"]
    # The resourceVersion makes the patch fail if another writer has bound the object in the meantime.
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "annotations": annotations}, "spec": spec}
    return Patch(resource, metadata.get("namespace", ""), metadata["name"], patch)


def _build_event(claim: JsonObject, event_type: str, reason: str, message: str) -> Emit:
    return Emit(build_object_reference("v1", "PersistentVolumeClaim", claim), event_type, reason, message, COMPONENT)


def _build_volume_event(volume: JsonObject, event_type: str, reason: str, message: str) -> Emit:
    return Emit(build_object_reference("v1", "PersistentVolume", volume), event_type, reason, message, COMPONENT)


def _get_reference_key(reference: JsonObject) -> str:
    return f"{reference.get('namespace', '')}/{reference.get('name', '')}"
