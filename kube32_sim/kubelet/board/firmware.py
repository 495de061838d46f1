"""Install the firmware that a Node's annotation names: download, reboot, and then confirm or roll back.

The current step is stored in the Node. Its deadlines are not, so the step starts again when the simulator restarts.
"""

from kube32_sim.apimachinery.meta import find_condition, get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.client import BLOBS, find_object
from kube32_sim.kubelet.board.node import format_os_image
from kube32_sim.kubelet.interface import NodeContext

DOWNLOAD_SECONDS = 5.0
CONFIRM_SECONDS = 30.0
REQUEST_RETRY_SECONDS = 1.0
MIN_STEP_SECONDS = 0.1
# A board rolls back to its previous firmware if a new image is still unconfirmed after this long.
ROLLBACK_SECONDS = 300.0
# With the `bad-firmware` fault, a new image resets after this long, as a build with KUBE32_FIRMWARE_FAULT does.
CRASH_SECONDS = 10.0

# Holds the previous image's values of `_IDENTITY_ANNOTATIONS`, separated by commas, until the new image is confirmed.
_FALLBACK_ANNOTATION = "kube32.io/firmware-fallback"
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
    """The firmware update state machine of one board. It keeps its deadlines in the kubelet's state."""

    def __init__(self, context: NodeContext) -> None:
        self._client = context.client
        self._clock = context.clock
        self._node = context.status
        self._reboot = context.reboot
        self._state = context.state.firmware
        self._reports_system = context.rules.firmware.board.reports_system

    @property
    def _condition(self) -> JsonObject:
        return find_condition(self._node.node or {}, kube32.FIRMWARE_CONDITION)

    def on_reset(self) -> None:
        """Handle an unplanned reset of the board by marking any unconfirmed firmware image for rollback."""
        self._state.is_aborted = self._condition.get("reason") in ("Rebooting", "Verifying")

    async def sync(self) -> None:
        """Perform the next step of a firmware update if it is due. Call this only while the board is running."""
        # If a request raises, this deadline stays in place and causes a retry.
        self._state.due = self._clock.now() + REQUEST_RETRY_SECONDS
        due = await self._advance(get_annotations(self._node.node)) if self._node.node else None
        # Limit the rate of steps, or a webhook that reverts every step would stall the virtual clock.
        self._state.due = None if due is None else max(due, self._clock.now() + MIN_STEP_SECONDS)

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
            self._state.is_aborted = self._state.has_crashed = False
            await self._report_progress(
                "Downloading", f"downloading image {target[:12]}", {kube32.FIRMWARE_FAILED: None}
            )
        else:
            self._state.step_ends_at = self._state.step_ends_at or now + DOWNLOAD_SECONDS
            if now < self._state.step_ends_at:
                return self._state.step_ends_at
            await self._report_progress("Rebooting", f"rebooting into {slot}", {})
            self._reboot()
        return now

    async def _confirm_or_roll_back(self, annotations: JsonObject) -> float | None:
        now = self._clock.now()
        digest = annotations.get(kube32.FIRMWARE_SHA256, "")
        is_bad = self._node.fault.kind == "bad-firmware"
        self._state.booted_at = self._state.booted_at or now
        reset_at = self._state.booted_at + (CRASH_SECONDS if is_bad else ROLLBACK_SECONDS)
        if now >= reset_at and not self._state.is_aborted:
            self._state.is_aborted = True
            self._state.has_crashed = is_bad
            self._reboot()
        if self._node.is_write_blocked:
            self._state.step_ends_at = None
            return None if self._state.is_aborted else reset_at
        if self._state.is_aborted:
            previous = dict(zip(_IDENTITY_ANNOTATIONS, annotations[_FALLBACK_ANNOTATION].split(",", 2), strict=False))
            changes = {**previous, **_CONFIRMED_ANNOTATIONS, kube32.FIRMWARE_FAILED: digest}
            cause = ", because the injected fault bad-firmware reset it" if self._state.has_crashed else ""
            await self._report_progress(
                "RolledBack", f"image {digest[:12]} was not confirmed and was rolled back{cause}", changes
            )
            return now
        self._state.step_ends_at = self._state.step_ends_at or now + CONFIRM_SECONDS
        if now < self._state.step_ends_at:
            return min(self._state.step_ends_at, reset_at)
        await self._report_progress("UpToDate", "firmware is up to date", _CONFIRMED_ANNOTATIONS)
        self._node.record("Normal", "FirmwareUpdated", f"confirmed image {digest[:12]}")
        return now

    async def _get_staged_image(self) -> JsonObject:
        blob = await find_object(self._client, BLOBS, "", kube32.FIRMWARE_BLOB)
        return dict(blob["status"]) if blob else {}

    async def _report_progress(self, step: str, message: str, annotations: JsonObject) -> None:
        status = str(step in _ACTIVE_STEPS)
        condition = {"type": kube32.FIRMWARE_CONDITION, "status": status, "reason": step, "message": message}
        if self._node.reports_times and status != self._condition.get("status"):
            condition["lastTransitionTime"] = self._clock.now_rfc3339()
        changes: JsonObject = {"conditions": [condition]}
        if self._reports_system and (version := annotations.get(kube32.FIRMWARE_VERSION)):
            changes["nodeInfo"] = {"osImage": format_os_image(version)}
        await self._node.patch({"metadata": {"annotations": annotations}, "status": changes})
        self._state.step_ends_at = self._state.booted_at = None
        if step in _EVENTS:
            self._node.record(*_EVENTS[step], message)
