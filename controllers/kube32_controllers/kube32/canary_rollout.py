"""Update a fixed selection of nodes, with pauses, and without breaking a disruption budget.

Follows `src/controller/firmware_rollout_controller.cpp` of kube32 0.2.0.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.kube32.firmware_rollout import (
    FirmwareRolloutController,
    build_rollout_event,
    build_target_patch,
    describe_update,
    plan_assignment,
)
from kube32_controllers.kube32.reboot_budgets import find_broken_budget
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL, is_node_ready
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.pin_annotations import parse_number
from kube32_sim.apis.kube32.strategy import TIMEOUT_CLAUSE, get_rollout_digest
from kube32_sim.client import BLOBS, BUDGETS, FIRMWARE_ROLLOUTS, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import Action, Lister, ReconcileResult
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.storage.objects import StoredObject


class _Board(NamedTuple):
    """What a Node says about its firmware.

    Attributes:
        target: The digest of the image that it has been told to install.
        running: That of the image that it has booted.
        failed: That of the image that it has given up.
        slot_bytes: The size of its slot for a new image, or None if it does not report that.
    """

    name: str
    target: str | None
    running: str | None
    failed: str | None
    is_confirmed: bool
    is_ready: bool
    chip: str | None
    slot_bytes: int | None

    def has_finished(self, digest: str) -> bool:
        return self.running == digest and self.is_confirmed and self.is_ready


class _Step(NamedTuple):
    """The state in which a pass leaves a rollout."""

    phase: Literal["Progressing", "Paused", "Blocked", "Complete", "Failed"]
    message: str
    node: str = ""
    actions: tuple[Action, ...] = ()
    deadline: float | None = None


class CanaryRolloutController(FirmwareRolloutController):
    """Also honors `spec.paused` and `spec.nodeSelector`. A rollout keeps the nodes that it began with."""

    watches = (FIRMWARE_ROLLOUTS, NODES, BUDGETS, PODS)

    def __init__(self) -> None:
        super().__init__()
        self._is_blocked = False

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource in (BUDGETS, PODS) and not self._is_blocked:
            return ()
        return super().map_to_keys(resource, obj, lister)

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        yield from super().prepare(key, lister)
        yield from prefetch_summaries(lister.select(NODES, ""), _read_board)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        self._is_blocked = False
        rollouts = [rollout for rollout in lister.list(FIRMWARE_ROLLOUTS) if not is_terminating(rollout)]
        return self._reconcile_rollouts(rollouts, lister, now)

    def _advance(
        self, rollout: JsonObject, nodes: Sequence[StoredObject], lister: Lister, now: float
    ) -> ReconcileResult:
        digest = get_rollout_digest(rollout)
        selector = (rollout["spec"].get("nodeSelector") or {}).items()
        matching = {node.name: node.uid for node in nodes if selector <= node.labels.items()}
        # The first pass fixes the targets, even if it is paused. So no later node inherits the user's approval.
        targets = rollout["status"].get("targets", matching)
        boards = [node.summarize(_read_board) for node in nodes if node.name in targets]
        image = (lister.get(BLOBS, "", kube32.FIRMWARE_BLOB) or {}).get("status", {})
        if image.get("phase") != "Staged" or image.get("sha256") != digest:
            image = {}
        step = _check_targets(targets, matching) or self._follow_current_node(rollout, boards, lister, now)
        if step is None:
            self._started_at = {}
            # An instruction that an earlier rollout has left must be gone first, even one for the same image.
            every_board = (node.summarize(_read_board) for node in nodes)
            if stale := [board.name for board in every_board if board.target not in (None, board.running)]:
                return ReconcileResult(tuple(build_target_patch(name, None) for name in stale), requeue_at=now)
            step = _check_image(image, digest, boards, _find_chip(nodes)) or _plan_next_node(rollout, boards, lister)
        self._is_blocked = step.phase == "Blocked"
        patch = build_status_patch(
            FIRMWARE_ROLLOUTS,
            rollout,
            phase=step.phase,
            message=step.message,
            node=step.node,
            targets=targets,
            version=image.get("version") or rollout["status"].get("version"),
            observedGeneration=rollout["metadata"].get("generation"),
            updatedNodes=sum(board.has_finished(digest) for board in boards),
            totalNodes=len(targets),
        )
        return ReconcileResult((patch, *step.actions, *_plan_side_effects(rollout, step, boards)), step.deadline)

    def _follow_current_node(
        self, rollout: JsonObject, boards: Sequence[_Board], lister: Lister, now: float
    ) -> _Step | None:
        """Return the state of the update under way, which even a pause lets finish, or None if there is none."""
        digest = get_rollout_digest(rollout)
        name = rollout["status"].get("node") if rollout["status"].get("phase") == "Progressing" else None
        board = next((board for board in boards if board.name == name), None)
        if board is None or board.has_finished(digest) or digest not in (board.target, board.running, board.failed):
            return None
        progress = describe_update(lister.get(NODES, "", board.name) or {})
        if board.failed == digest:
            return _Step("Failed", f"node {board.name} failed to update{progress}", board.name)
        timeout = rollout["spec"]["nodeTimeoutSeconds"]
        deadline = self._time_update(rollout, board.name, now) + timeout
        if now >= deadline:
            return _Step("Failed", f"node {board.name} {TIMEOUT_CLAUSE} {timeout}s{progress}", board.name)
        return _Step("Progressing", f"updating node {board.name}{progress}", board.name, deadline=deadline)


def _read_board(node: JsonObject) -> _Board:
    annotations = get_annotations(node)
    slot = annotations.get(kube32.FIRMWARE_SLOT_BYTES)
    return _Board(
        name=node["metadata"]["name"],
        target=annotations.get(kube32.FIRMWARE_TARGET, "").lower() or None,
        running=annotations.get(kube32.FIRMWARE_SHA256),
        failed=annotations.get(kube32.FIRMWARE_FAILED),
        is_confirmed=annotations.get(kube32.FIRMWARE_STATE) == "Confirmed",
        is_ready=is_node_ready(node),
        chip=annotations.get(kube32.FIRMWARE_CHIP) or None,
        slot_bytes=None if slot is None else parse_number(slot) or 0,
    )


def _check_targets(targets: Mapping[str, str], matching: Mapping[str, str]) -> _Step | None:
    """Fail a rollout that has no nodes, or has lost one. Both arguments have the UIDs of nodes by name."""
    if not targets:
        return _Step("Failed", "no node matches spec.nodeSelector")
    for name, uid in targets.items():
        if matching.get(name) != uid:
            return _Step("Failed", f"node {name} was deleted or replaced, or no longer matches spec.nodeSelector", name)
    return None


def _find_chip(nodes: Iterable[StoredObject]) -> str | None:
    """Return the chip that every image is for, which is that of the control plane, if its Node names one."""
    return next((node.summarize(_read_board).chip for node in nodes if CONTROL_PLANE_LABEL in node.labels), None)


def _check_image(image: JsonObject, digest: str, boards: Sequence[_Board], chip: str | None) -> _Step | None:
    """Fail a rollout before it tells another node, if its image is missing or does not suit one of its nodes."""
    for board in boards:
        if board.running == digest:
            continue
        problem = None
        if not image:
            return _Step("Failed", f"image {digest[:12]} is not staged; upload it and create the rollout again")
        if board.slot_bytes == 0:
            problem = "it has no second slot for firmware updates"
        elif board.slot_bytes is not None and image["size"] > board.slot_bytes:
            problem = f"the image of {image['size']} bytes exceeds its slot of {board.slot_bytes} bytes"
        elif chip and board.chip not in (None, chip):
            problem = f"an image for {chip} cannot run on its {board.chip}"
        if problem:
            return _Step("Failed", f"node {board.name} cannot be updated: {problem}", board.name)
    return None


def _plan_next_node(rollout: JsonObject, boards: Sequence[_Board], lister: Lister) -> _Step:
    digest = get_rollout_digest(rollout)
    if rollout["spec"].get("paused"):
        return _Step("Paused", "paused before the next node")
    board = next((board for board in boards if not board.has_finished(digest)), None)
    if board is None:
        return _Step("Complete", f"updated {len(boards)} node(s)")
    name = board.name
    if not board.is_ready:
        return _Step("Blocked", f"waiting for node {name} to be Ready", name)
    if board.running == digest:
        return _Step("Blocked", f"waiting for node {name} to confirm the image", name)
    if board.failed == digest:
        return _Step("Blocked", f"waiting for node {name} to clear an earlier failure of image {digest[:12]}", name)
    if problem := find_broken_budget(lister, name):
        return _Step("Blocked", problem, name)
    node = lister.get(NODES, "", name)
    assert node is not None
    return _Step("Progressing", f"updating node {name}", name, actions=plan_assignment(node, digest))


def _plan_side_effects(rollout: JsonObject, step: _Step, boards: Sequence[_Board]) -> list[Action]:
    """Return the Events of a step, and after a failure the withdrawal of its instruction."""
    digest = get_rollout_digest(rollout)
    actions: list[Action] = []
    if "phase" not in rollout["status"] and step.phase != "Failed":
        actions.append(build_rollout_event(rollout, "Started", f"Updating {len(boards)} node(s) to {digest[:12]}"))
    if step.phase in ("Complete", "Failed"):
        actions.append(build_rollout_event(rollout, step.phase, step.message))
    if step.phase == "Failed":
        # A board that returns later must not install the image. One that has reported a failure keeps showing it.
        waiting = (board for board in boards if board.target == digest and digest not in (board.running, board.failed))
        actions += [build_target_patch(board.name, None) for board in waiting]
    return actions
