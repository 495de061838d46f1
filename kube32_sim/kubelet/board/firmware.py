"""Install the firmware that a Node's annotation names: download, reboot, and then confirm or roll back.

The current step is stored in the Node. Timers exist only in memory, so they start again when the simulator restarts or
the cluster is forked.
"""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations, get_conditions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis import kube32
from kube32_sim.client import BLOBS, Client
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.node.status import COMPONENT, NodeStatusManager

DOWNLOAD_SECONDS = 5.0
CONFIRM_SECONDS = 30.0
RETRY_SECONDS = 1.0
MIN_STEP_SECONDS = 0.1
ROLLBACK_SECONDS = 300.0  # limit on running an unconfirmed image

_FALLBACK_ANNOTATION = (
    "kube32.io/firmware-fallback"  # the previous image's `_IDENTITY_ANNOTATIONS` values, separated by commas
)
_IDENTITY_ANNOTATIONS = (kube32.FIRMWARE_SHA256, kube32.FIRMWARE_SLOT, kube32.FIRMWARE_VERSION)
_CONFIRMED_ANNOTATIONS = {kube32.FIRMWARE_STATE: "Confirmed", _FALLBACK_ANNOTATION: None}
_ACTIVE_STEPS = ("Downloading", "Rebooting", "Verifying")
_EVENTS = {
    "Downloading": ("Normal", "FirmwareDownloading"),
    "Rebooting": ("Normal", "FirmwareActivated"),
    "RolledBack": ("Warning", "FirmwareRolledBack"),
    "UpdateFailed": ("Warning", "FirmwareUpdateFailed"),
}


class FirmwareUpdater:
    """The firmware update state machine of one board. `due` is the Unix time at which to call `sync` next, or None."""

    def __init__(
        self, client: Client, clock: Clock, recorder: EventRecorder, node: NodeStatusManager, reboot: Callable[[], None]
    ) -> None:
        self._client = client
        self._clock = clock
        self._recorder = recorder
        self._node = node
        self._reboot = reboot
        self.due: float | None = None
        self._step_ends_at: float | None = None
        self._rollback_at: float | None = None
        self._aborted = False

    @property
    def _condition(self) -> JsonObject:
        conditions = get_conditions(self._node.node or {})
        return next((item for item in conditions if item.get("type") == kube32.FIRMWARE_CONDITION), {})

    def on_reset(self) -> None:
        """Handle an unplanned reset of the board by marking any unconfirmed firmware image for rollback."""
        self._aborted = self._condition.get("reason") in ("Rebooting", "Verifying")

    async def sync(self) -> None:
        """Perform the next step of a firmware update if it is due. Call this only while the board is running."""
        self.due = self._clock.now() + RETRY_SECONDS  # remains set if a request fails
        due = await self._advance(get_annotations(self._node.node)) if self._node.node else None
        # Limit the rate of steps, or a webhook that reverts every step would stall the virtual clock.
        self.due = None if due is None else max(due, self._clock.now() + MIN_STEP_SECONDS)

    async def _advance(self, annotations: JsonObject) -> float | None:
        target = annotations.get(kube32.FIRMWARE_TARGET)
        failed = annotations.get(kube32.FIRMWARE_FAILED)
        if _FALLBACK_ANNOTATION in annotations:
            return await self._confirm_or_roll_back(annotations)
        if self._node.is_write_blocked:
            return None
        if target and target not in (annotations.get(kube32.FIRMWARE_SHA256), failed):
            return await self._install(target, annotations)
        if (failed and failed != target) or self._condition.get("reason") in _ACTIVE_STEPS:
            await self._report_progress("UpToDate", "firmware is up to date", {kube32.FIRMWARE_FAILED: None})
        return None

    async def _install(self, target: str, annotations: JsonObject) -> float:
        step = self._condition.get("reason")
        now = self._clock.now()
        image = await self._get_staged_image()
        slot = "ota_0" if annotations.get(kube32.FIRMWARE_SLOT) == "ota_1" else "ota_1"
        if (image.get("phase"), image.get("sha256")) != ("Staged", target):
            await self._report_progress(
                "UpdateFailed", f"image {target[:12]} is not staged", {kube32.FIRMWARE_FAILED: target}
            )
        elif step == "Rebooting":
            changes = dict(zip(_IDENTITY_ANNOTATIONS, (target, slot, image.get("version", "unknown")), strict=True))
            changes[_FALLBACK_ANNOTATION] = ",".join(annotations.get(key, "") for key in _IDENTITY_ANNOTATIONS)
            changes[kube32.FIRMWARE_STATE] = "Verifying"
            await self._report_progress("Verifying", f"verifying image {target[:12]}", changes)
        elif step != "Downloading":
            self._aborted = False
            await self._report_progress(
                "Downloading", f"downloading image {target[:12]}", {kube32.FIRMWARE_FAILED: None}
            )
        else:
            self._step_ends_at = self._step_ends_at or now + DOWNLOAD_SECONDS
            if now < self._step_ends_at:
                return self._step_ends_at
            await self._report_progress("Rebooting", f"rebooting into {slot}", {})
            self._reboot()
        return now

    async def _confirm_or_roll_back(self, annotations: JsonObject) -> float | None:
        now = self._clock.now()
        digest = annotations.get(kube32.FIRMWARE_SHA256, "")
        self._rollback_at = self._rollback_at or now + ROLLBACK_SECONDS
        if now >= self._rollback_at and not self._aborted:
            self._aborted = True
            self._reboot()
        if self._node.is_write_blocked:
            self._step_ends_at = None
            return None if self._aborted else self._rollback_at
        if self._aborted:
            previous = dict(zip(_IDENTITY_ANNOTATIONS, annotations[_FALLBACK_ANNOTATION].split(",", 2), strict=False))
            changes = {**previous, **_CONFIRMED_ANNOTATIONS, kube32.FIRMWARE_FAILED: digest}
            await self._report_progress(
                "RolledBack", f"image {digest[:12]} was not confirmed and was rolled back", changes
            )
            return now
        self._step_ends_at = self._step_ends_at or now + CONFIRM_SECONDS
        if now < self._step_ends_at:
            return min(self._step_ends_at, self._rollback_at)
        await self._report_progress("UpToDate", "firmware is up to date", _CONFIRMED_ANNOTATIONS)
        self._record_event("Normal", "FirmwareUpdated", f"confirmed image {digest[:12]}")
        return now

    async def _get_staged_image(self) -> JsonObject:
        try:
            return dict((await self._client.get(BLOBS, "", kube32.FIRMWARE_BLOB))["status"])
        except ApiError as error:
            if error.code != 404:
                raise
            return {}

    async def _report_progress(self, step: str, message: str, annotations: JsonObject) -> None:
        status = str(step in _ACTIVE_STEPS)
        condition = {"type": kube32.FIRMWARE_CONDITION, "status": status, "reason": step, "message": message}
        if status != self._condition.get("status"):
            condition["lastTransitionTime"] = self._clock.now_rfc3339()
        await self._node.patch({"metadata": {"annotations": annotations}, "status": {"conditions": [condition]}})
        self._step_ends_at = self._rollback_at = None
        if step in _EVENTS:
            self._record_event(*_EVENTS[step], message)

    def _record_event(self, kind: str, reason: str, message: str) -> None:
        if self._node.node is not None:
            self._recorder.record(
                Emit(build_object_reference("v1", "Node", self._node.node), kind, reason, message, COMPONENT)
            )
