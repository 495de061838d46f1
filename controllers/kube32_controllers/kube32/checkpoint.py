"""Save and move pods as requested by Checkpoint objects.

Simulated pods have no memory contents, so a save records only the time, the node and the image digest.
kube32's own kubelet runs real modules, whose memory this controller can neither take nor restore. So a Checkpoint of
such a pod fails, as it does on kube32 when a snapshot fails, and no pod is moved to such a node.
"""

from collections.abc import Iterable, Sequence

from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.kube32.scheduler import build_scheduled_condition
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time
from kube32_sim.apimachinery.meta import get_annotations, get_name, is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import has_kube32_kubelet, is_node_ready
from kube32_sim.apis.core.pod.state import build_new_status, is_finished, is_terminating
from kube32_sim.apis.kube32 import RESTORE_FROM, WASM_SHA256
from kube32_sim.apis.kube32.migration import EVICTION, FINISHED_PHASES, TRIGGER_LABEL, find_blockers, is_running
from kube32_sim.client import BLOBS, CHECKPOINTS, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    Update,
    build_object_reference,
)
from kube32_sim.scheduler.interface import SchedulingAlgorithm

COMPONENT = "checkpoint-controller"
MOVE_TIMEOUT = 60  # seconds
RETENTION = 3600  # seconds until a finished Checkpoint is deleted


class CheckpointController(Controller):
    """Saves and moves pods, and deletes old Checkpoints.

    `algorithm` selects the target node of a move. It is None if the scheduler is disabled, and moves then fail.
    With `moves_real_pods`, the pods of kube32's own kubelet move too, as they do under kube32's own control plane. That
    is right only in a preview's copy of such a cluster, where no kubelet asks for their memory.
    """

    watches = (CHECKPOINTS, PODS)

    def __init__(self, algorithm: SchedulingAlgorithm | None, *, moves_real_pods: bool = False) -> None:
        self._algorithm = algorithm
        self._moves_real_pods = moves_real_pods

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name = get_name(obj) if resource == CHECKPOINTS else get_annotations(obj).get(RESTORE_FROM)
        return (f"{obj['metadata']['namespace']}/{name}",) if name else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        checkpoint = lister.get(CHECKPOINTS, namespace, name)
        if checkpoint is None:
            return ReconcileResult()
        pod_name = checkpoint["spec"].get("podName", "")
        pod = lister.get(PODS, namespace, pod_name)
        phase = checkpoint["status"].get("phase")
        replaced = pod is not None and get_annotations(pod).get(RESTORE_FROM) == name
        if pod and replaced and phase == "Completed":  # The server stopped before it removed the annotation.
            return ReconcileResult((_build_remove_restore_annotation_patch(pod),))
        if phase in FINISHED_PHASES:
            expiry = _get_status_time(checkpoint, "finishedAt") + RETENTION
            if now < expiry:
                return ReconcileResult(requeue_at=expiry)
            return ReconcileResult((Delete(CHECKPOINTS, namespace, name, checkpoint["metadata"]["uid"]),))
        if pod is None:
            return ReconcileResult((_build_final_status_patch(checkpoint, "Failed", f"pod {pod_name} not found", now),))
        # The phase is still Saving if the server stopped right after replacing the pod.
        if phase == "Moving" or (phase == "Saving" and replaced):
            return _track_move(checkpoint, pod, lister, now)
        # Wait while another Checkpoint is moving the same pod.
        other = lister.get(CHECKPOINTS, namespace, get_annotations(pod).get(RESTORE_FROM, ""))
        if other is not None and other["status"].get("phase") in ("Saving", "Moving"):
            return ReconcileResult(requeue_at=now + 1)
        return ReconcileResult(self._plan_checkpoint(checkpoint, pod, lister, now))

    def _plan_checkpoint(
        self, checkpoint: JsonObject, pod: JsonObject, lister: Lister, now: float
    ) -> tuple[Action, ...]:
        spec = checkpoint["spec"]
        digest = get_annotations(pod).get(WASM_SHA256, "")
        if problem := _find_source_problem(spec, pod, lister):
            return _build_failure_actions(checkpoint, pod, problem, now)
        if blockers := find_blockers(pod, lister.get(BLOBS, "", digest)):
            return _build_failure_actions(
                checkpoint, pod, f"the pod cannot be {spec['action'].lower()}d", now, blockers
            )
        source = pod["spec"]["nodeName"]
        if self._needs_real_memory(source, lister):
            problem = f"node {source} has kube32's own kubelet, and the simulator cannot take the memory of its pods"
            return _build_failure_actions(checkpoint, pod, problem, now)
        facts = {"nodeName": source, "takenAt": format_rfc3339(now), "imageSha256": digest}
        if spec["action"] == "Save":
            saving = build_status_patch(CHECKPOINTS, checkpoint, phase="Saving", **facts)
            saved = _build_event(checkpoint, pod, "Checkpointed", f"saved on node {source}")
            return saving, _build_final_status_patch(checkpoint, "Saved", "", now), saved
        target, problem = self._select_target(spec.get("target", {}), pod, lister)
        if not target:
            return _build_failure_actions(checkpoint, pod, f"no node fits: {problem}", now)
        message = f"moving from node {source} to node {target}"
        outcome = {"targetNode": target, "newPodName": get_name(pod), "message": message}
        # Record the source and target before the pod is replaced, so that an interrupted move can be resumed.
        return (
            build_status_patch(CHECKPOINTS, checkpoint, phase="Saving", **facts, **outcome),
            _build_recreate_action(checkpoint, pod, target, now, restore=True),
            build_status_patch(CHECKPOINTS, checkpoint, phase="Moving"),
            _build_event(checkpoint, pod, "Moving", message),
        )

    def _needs_real_memory(self, node: str, lister: Lister) -> bool:
        return not self._moves_real_pods and has_kube32_kubelet(lister.get(NODES, "", node) or {})

    def _select_target(self, target: JsonObject, pod: JsonObject, lister: Lister) -> tuple[str, str]:
        """Choose the node to move a pod to. Return (node name, ""), or ("", reason) if no other node fits."""
        if self._algorithm is None:
            return "", "the scheduler is disabled"
        cache = self._algorithm.cache
        spec = dict(pod["spec"])
        wanted = target.get("nodeName")
        source = spec.pop("nodeName")
        nodes = [node for name, node in cache.table.nodes.items() if name != source and wanted in (None, name)]
        if wanted == source:
            return "", f"the pod is already on node {source}"
        if wanted and not nodes:
            return "", f"node {wanted} not found"
        own = spec.get("nodeSelector", {})
        added = target.get("nodeSelector", {})
        if any(own.get(key, value) != value for key, value in added.items()):
            return "", "spec.target.nodeSelector contradicts the pod's nodeSelector"
        unbound = {"metadata": pod["metadata"], "spec": spec | {"nodeSelector": own | added}}
        info = cache.read_pod(unbound)
        constraints = info.requirements.spec
        if cache.model.counts_charges and source in cache.table.nodes:
            # Check the pod's charge whenever Kestrel would check it for a new pod that cannot use the source node.
            with cache.transaction():
                cache.restrict_node(source, "the pod is leaving", ())
                constraints = self._algorithm.decide(constraints).spec or constraints
        with cache.transaction():
            # kube32 does not count the moving pod as another replica, whose affinity and spread it would have to obey.
            if self._algorithm.has_plugin_filters and (binding := cache.get_assigned_pod(info.key)):
                cache.forget(binding)
            scores, rejected = self._algorithm.evaluate(constraints, nodes)
        for name in list(scores):
            if self._needs_real_memory(name, lister):
                del scores[name]
                rejected[name] = "kube32's own kubelet needs a pod's saved memory, which the simulator does not have"
        if not scores:
            return "", ", ".join(sorted(set(rejected.values()))) or "there is no other node"
        best = min(scores, key=lambda name: (-scores[name], name))
        return best, ""


def _find_source_problem(spec: JsonObject, pod: JsonObject, lister: Lister) -> str:
    """Return the reason why the pod cannot be checkpointed on its current node, or "" if it can."""
    if not is_running(pod):
        return f"pod {get_name(pod)} is not running"
    names = [container["name"] for container in pod["spec"]["containers"]]
    default_name = names[0] if len(names) == 1 else ""
    if spec.get("containerName", default_name) not in names:
        return f"spec.containerName must be one of {', '.join(names)}"
    node = pod["spec"]["nodeName"]
    return "" if _is_node_ready(node, lister) else f"node {node} is not ready"


def _is_node_ready(name: str, lister: Lister) -> bool:
    return is_node_ready(lister.get(NODES, "", name) or {})


def _track_move(checkpoint: JsonObject, pod: JsonObject, lister: Lister, now: float) -> ReconcileResult:
    """Return the next step of a move in progress, which completes once the replacement pod is running.

    If the replacement terminates or does not start in time, the move fails. The pod is then recreated on its original
    node, or left to the scheduler if that node is not ready.
    """
    if get_annotations(pod).get(RESTORE_FROM) != get_name(checkpoint) or is_terminating(pod):
        return ReconcileResult(
            _build_failure_actions(checkpoint, pod, "the pod was changed or deleted during the move", now)
        )
    source = checkpoint["status"].get("nodeName", "")
    target = checkpoint["status"].get("targetNode", "")
    if is_running(pod):
        message = f"moved from node {source} to node {target}"
        moved = _build_event(checkpoint, pod, "Moved", message)
        return ReconcileResult(
            (
                _build_final_status_patch(checkpoint, "Completed", message, now),
                _build_remove_restore_annotation_patch(pod),
                moved,
            )
        )
    deadline = _get_status_time(checkpoint, "takenAt") + MOVE_TIMEOUT
    if not is_finished(pod) and now < deadline:
        return ReconcileResult(requeue_at=deadline)
    reason = pod["status"].get("reason", "it exited") if is_finished(pod) else f"timed out after {MOVE_TIMEOUT}s"
    message = f"the pod did not run on node {target}: {reason}"
    fallback_node = source if _is_node_ready(source, lister) else ""
    back = _build_recreate_action(checkpoint, pod, fallback_node, now, restore=False)
    failed = _build_event(checkpoint, pod, "MoveFailed", message)
    return ReconcileResult((back, _build_final_status_patch(checkpoint, "Failed", message, now), failed))


def _build_remove_restore_annotation_patch(pod: JsonObject) -> Patch:
    return Patch(PODS, pod["metadata"]["namespace"], get_name(pod), {"metadata": {"annotations": {RESTORE_FROM: None}}})


def _build_recreate_action(checkpoint: JsonObject, pod: JsonObject, node: str, now: float, *, restore: bool) -> Update:
    """Return the action that replaces a pod with a new one on `node`, or with an unbound one if `node` is ""."""
    metadata = {key: value for key, value in pod["metadata"].items() if key != "annotations"}
    annotations = {key: value for key, value in get_annotations(pod).items() if key != RESTORE_FROM}
    if restore:
        annotations[RESTORE_FROM] = get_name(checkpoint)
    if annotations:
        metadata["annotations"] = annotations
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    status = build_new_status(pod)
    if node:
        spec["nodeName"] = node
        status["conditions"] = [build_scheduled_condition(format_rfc3339(now))]
    outcome = f"moved the pod from {pod['spec']['nodeName']} to {node}" if restore else "failed and was rolled back"
    text = f"Checkpoint {get_name(checkpoint)} {outcome}"
    cause = Cause(COMPONENT, "Moved" if restore else "MoveFailed", text, build_cause_ref("Checkpoint", checkpoint))
    replacement = {"metadata": metadata, "spec": spec, "status": status}
    return Update(PODS, metadata["namespace"], replacement, subresource="recreate", cause=cause)


def _build_failure_actions(
    checkpoint: JsonObject, pod: JsonObject, message: str, now: float, blockers: Sequence[str] = ()
) -> tuple[Action, ...]:
    """Return the actions that mark a Checkpoint as failed and emit a warning event.

    If the Checkpoint was created to move an evicted pod, the actions also delete that pod to complete the eviction.
    """
    reason = "MoveFailed" if checkpoint["spec"]["action"] == "Move" else "CheckpointFailed"
    event = _build_event(checkpoint, pod, reason, "; ".join((message, *blockers)))
    actions = _build_final_status_patch(checkpoint, "Failed", message, now, blockers), event
    if checkpoint["metadata"].get("labels", {}).get(TRIGGER_LABEL) != EVICTION or not _was_evicted(pod):
        return actions
    cause = Cause(
        COMPONENT, "Evicted", "the pod was evicted and could not be moved", build_cause_ref("Checkpoint", checkpoint)
    )
    return Delete(PODS, pod["metadata"]["namespace"], get_name(pod), pod["metadata"]["uid"], cause=cause), *actions


def _was_evicted(pod: JsonObject) -> bool:
    """Return whether the pod's DisruptionTarget condition is true and the pod is not yet terminating.

    This check prevents users who may only create Checkpoints from using them to delete pods.
    """
    return not is_terminating(pod) and is_condition_true(pod, "DisruptionTarget")


def _build_final_status_patch(
    checkpoint: JsonObject, phase: str, message: str, now: float, blockers: Sequence[str] = ()
) -> Patch:
    fields = {"phase": phase, "message": message, "finishedAt": format_rfc3339(now), "blockers": list(blockers) or None}
    return build_status_patch(CHECKPOINTS, checkpoint, **fields)


def _get_status_time(checkpoint: JsonObject, field: str) -> float:
    return parse_optional_time(checkpoint["status"].get(field) or checkpoint["metadata"]["creationTimestamp"]) or 0.0


def _build_event(checkpoint: JsonObject, pod: JsonObject, reason: str, message: str) -> Emit:
    kind = "Warning" if reason.endswith("Failed") else "Normal"
    text = f"Checkpoint {get_name(checkpoint)}: {message}"
    return Emit(build_object_reference("v1", "Pod", pod), kind, reason, text, COMPONENT)
