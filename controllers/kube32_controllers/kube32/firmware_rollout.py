"""Update nodes to the staged firmware one at a time, starting with the workers and ending with the control plane."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from kube32_controllers.common.util.status import build_status_patch
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.apis.kube32.strategy import (
    DISPLACEMENT_SUFFIX,
    TIMEOUT_CLAUSE,
    get_rollout_digest,
    is_rollout_active,
    is_rollout_displaced,
)
from kube32_sim.client import BLOBS, FIRMWARE_ROLLOUTS, NODES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.storage.objects import StoredObject

COMPONENT = "firmware-controller"


class _NodeFirmware(NamedTuple):
    """The digests of the image that a node has confirmed and of the image that it has yet to install."""

    confirmed: str | None
    pending: str | None


class FirmwareRolloutController(Controller):
    """Updates the firmware of nodes as requested by FirmwareRollouts.

    Only one rollout can be active at a time, so all rollouts share one reconcile key.

    Args:
        only_first: Act only on the oldest rollout, even a finished one, and fail all others. Follows
            `src/controller/firmware_rollout_controller.cpp` of kube32.
    """

    watches: tuple[Resource, ...] = (FIRMWARE_ROLLOUTS, NODES)

    def __init__(self, *, only_first: bool = False) -> None:
        self._only_first = only_first
        self._digests: dict[str, str] = {}  # image digest by rollout UID, as of the last reconciliation
        self._started_at: dict[tuple[str, str], float] = {}  # start of the current update, by (rollout UID, node name)

    def find_wait(self, rollout: JsonObject) -> tuple[str, float] | None:
        """Return the node that an active rollout waits for, and the Unix time at which it gives up."""
        for (uid, node), started_at in self._started_at.items():
            if uid == rollout["metadata"]["uid"] and is_rollout_active(rollout):
                return node, started_at + rollout["spec"]["nodeTimeoutSeconds"]
        return None

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        relevant = resource == FIRMWARE_ROLLOUTS or any(map(is_rollout_active, lister.list(FIRMWARE_ROLLOUTS)))
        return ("rollouts",) if relevant else ()

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        return prefetch_summaries(lister.select(NODES, ""), _summarize_node)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        rollouts = lister.list(FIRMWARE_ROLLOUTS)
        if not self._only_first:
            return self._reconcile_rollouts(rollouts, lister, now)
        rollouts = sorted(rollouts, key=_rank_by_age)
        failures = (_build_displacement_patch(other, get_name(rollouts[0])) for other in rollouts[1:])
        result = self._reconcile_rollouts(rollouts[:1], lister, now)
        return replace(result, actions=(*failures, *result.actions))

    def _reconcile_rollouts(self, rollouts: Sequence[JsonObject], lister: Lister, now: float) -> ReconcileResult:
        # A rollout that has started takes precedence over new ones.
        active = sorted(filter(is_rollout_active, rollouts), key=lambda rollout: "phase" not in rollout["status"])
        nodes = sorted(lister.select(NODES, ""), key=lambda node: CONTROL_PLANE_LABEL in node.labels)  # workers first
        digests = {rollout["metadata"]["uid"]: get_rollout_digest(rollout) for rollout in rollouts}
        # Release the nodes of rollouts that were deleted or superseded.
        abandoned = {digest for uid, digest in self._digests.items() if active or uid not in digests}
        abandoned -= set(map(get_rollout_digest, active[:1]))
        stale = [node.name for node in nodes if node.summarize(_summarize_node).pending in abandoned]
        if stale:  # Keep the old digests until these patches have succeeded.
            releases = tuple(build_target_patch(name, None) for name in stale)
            return ReconcileResult(releases, requeue_at=now)
        self._digests = digests
        if not active:
            return ReconcileResult()
        rollout = active[0]
        actions: list[Action] = []
        for other in active[1:]:
            actions += _build_completion_actions(
                other, "Failed", f"FirmwareRollout {get_name(rollout)} is already in progress"
            )
        result = self._advance(rollout, nodes, lister, now)
        return replace(result, actions=(*actions, *result.actions))

    def _advance(
        self, rollout: JsonObject, nodes: Sequence[StoredObject], lister: Lister, now: float
    ) -> ReconcileResult:
        """Take the next step of the active rollout. `nodes` are in the order of their updates."""
        result = self._update_next_node(rollout, nodes, lister, now)
        if "phase" in rollout["status"]:
            return result
        message = f"Updating {len(nodes)} node(s) to {get_rollout_digest(rollout)[:12]}"
        return replace(result, actions=(build_rollout_event(rollout, "Started", message), *result.actions))

    def _time_update(self, rollout: JsonObject, node: str, now: float) -> float:
        """Return when the update of a node began, which is now unless it is already the current one."""
        attempt = rollout["metadata"]["uid"], node
        self._started_at = {attempt: self._started_at.get(attempt, now)}
        return self._started_at[attempt]

    def _update_next_node(
        self, rollout: JsonObject, nodes: Sequence[StoredObject], lister: Lister, now: float
    ) -> ReconcileResult:
        digest = get_rollout_digest(rollout)
        current = rollout["status"].get("node")
        image = (lister.get(BLOBS, "", kube32.FIRMWARE_BLOB) or {}).get("status", {})
        staged = image.get("phase") == "Staged" and image.get("sha256") == digest
        remaining = [node for node in nodes if node.summarize(_summarize_node).confirmed != digest]
        status: JsonObject = {"updatedNodes": len(nodes) - len(remaining), "totalNodes": len(nodes)}
        if staged:
            status["version"] = image.get("version")
        if not remaining:
            return ReconcileResult(
                _build_completion_actions(rollout, "Complete", f"updated {len(nodes)} node(s)", node="", **status)
            )
        # Stay with the current node until it is done, even if another one now sorts before it.
        node = next((node for node in remaining if node.name == current), remaining[0]).get_object()
        name = get_name(node)
        annotations = get_annotations(node)
        timeout = rollout["spec"]["nodeTimeoutSeconds"]
        deadline = self._time_update(rollout, name, now) + timeout
        failed = annotations.get(kube32.FIRMWARE_FAILED) == digest
        problem = ""
        if failed and name == current:
            problem = f"node {name} failed to update{describe_update(node)}"
        elif now >= deadline:
            problem = f"node {name} {TIMEOUT_CLAUSE} {timeout}s{describe_update(node)}"
        elif not staged and annotations.get(kube32.FIRMWARE_SHA256) != digest:
            problem = f"image {digest[:12]} is not staged; upload it and create the rollout again"
        if problem:
            return ReconcileResult(_build_completion_actions(rollout, "Failed", problem, **status))
        actions: tuple[Action, ...] = ()
        if failed:  # The failure is from an earlier rollout. The node clears it when its target is removed.
            actions = (build_target_patch(name, None),)
        elif annotations.get(kube32.FIRMWARE_TARGET) != digest:
            actions = plan_assignment(node, digest)
        status |= {"node": "" if failed else name, "message": f"updating node {name}{describe_update(node)}"}
        progress = build_status_patch(FIRMWARE_ROLLOUTS, rollout, phase="Progressing", **status)
        return ReconcileResult((progress, *actions), deadline)


def _summarize_node(node: JsonObject) -> _NodeFirmware:
    annotations = get_annotations(node)
    running = annotations.get(kube32.FIRMWARE_SHA256)
    target = annotations.get(kube32.FIRMWARE_TARGET)
    is_confirmed = annotations.get(kube32.FIRMWARE_STATE) == "Confirmed"
    return _NodeFirmware(confirmed=running if is_confirmed else None, pending=None if target == running else target)


def plan_assignment(node: JsonObject, digest: str) -> tuple[Action, ...]:
    """Return the actions that tell a node to install an image."""
    reference = build_object_reference("v1", "Node", node)
    text = f"Updating the firmware to image {digest[:12]}"
    return build_target_patch(get_name(node), digest), Emit(
        reference, "Normal", "FirmwareUpdateStarted", text, COMPONENT
    )


def build_target_patch(node: str, digest: str | None) -> Patch:
    return Patch(NODES, "", node, {"metadata": {"annotations": {kube32.FIRMWARE_TARGET: digest}}})


def describe_update(node: JsonObject) -> str:
    """Return ": <message>" for the node's firmware condition, or "" if it is absent or UpToDate."""
    conditions = (item for item in get_conditions(node) if item["type"] == kube32.FIRMWARE_CONDITION)
    return "".join(f": {item.get('message', '')}" for item in conditions if item.get("reason") != "UpToDate")


def _build_completion_actions(rollout: JsonObject, phase: str, message: str, **status: object) -> tuple[Action, ...]:
    patch = build_status_patch(FIRMWARE_ROLLOUTS, rollout, phase=phase, message=message, **status)
    return patch, build_rollout_event(rollout, phase, message)


def _rank_by_age(rollout: JsonObject) -> tuple[str, bool, bool, int]:
    """Return a key that sorts the oldest rollout first.

    Timestamps have whole seconds. Within one second, the rollout that has been acted on comes first, then those that
    it has displaced, and then new ones in the order of their writes.
    """
    metadata = rollout["metadata"]
    is_new = "phase" not in rollout["status"]
    return metadata["creationTimestamp"], is_new, is_rollout_displaced(rollout), int(metadata["resourceVersion"])


def _build_displacement_patch(rollout: JsonObject, first: str) -> Patch:
    """Fail a rollout that is not the oldest. Like kube32, erase its progress, and record no Event."""
    message = f"FirmwareRollout {first} is older{DISPLACEMENT_SUFFIX}"
    return build_status_patch(
        FIRMWARE_ROLLOUTS, rollout, phase="Failed", message=message, node="", version="", updatedNodes=0, totalNodes=0
    )


def build_rollout_event(rollout: JsonObject, outcome: str, message: str) -> Emit:
    reference = build_object_reference(kube32.API_VERSION, "FirmwareRollout", rollout)
    kind = "Warning" if outcome == "Failed" else "Normal"
    return Emit(reference, kind, f"FirmwareRollout{outcome}", message, COMPONENT)
