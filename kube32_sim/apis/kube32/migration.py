"""Determine whether a pod can be saved or moved to another node."""

from base64 import b64decode
from collections.abc import Iterator

from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE
from kube32_sim.apis.kube32.modules import ENTRY_POINTS
from kube32_sim.apis.kube32.wasm import WasmError, read_interface

TRIGGER_LABEL = "kube32.io/trigger"
EVICTION = "eviction"
FINISHED_PHASES = ("Saved", "Completed", "Failed")

_PORTABLE_RESOURCES = ("hardware.kube32.io/ipc", "esp32.io/psram", "esp.io/psram")
_HARDWARE_CAPABILITIES = ("DISPLAY", "KEYBOARD", "SPEAKER", "SD", "CHIP_TEMP")


def is_running(pod: JsonObject) -> bool:
    """Return whether a pod is Running on a node and is not being deleted."""
    running = pod.get("status", {}).get("phase") == "Running"
    return running and "nodeName" in pod["spec"] and "deletionTimestamp" not in pod["metadata"]


def find_blockers(pod: JsonObject, blob: JsonObject | None) -> list[str]:
    """Return the reasons why a pod cannot be saved or moved, for a Checkpoint's `status.blockers`.

    `blob` is the Blob that holds the pod's inline Wasm module, if any.
    """
    annotations = get_annotations(pod)
    blockers = [
        f"grant {name}" for container in pod["spec"]["containers"] for name in _iter_hardware_dependencies(container)
    ]
    if annotations.get(I2C_DEVICE):
        blockers.append(f"grant {I2C_DEVICE}")
    for volume in pod["spec"].get("volumes", ()):
        if source := volume.get("persistentVolumeClaim") or volume.get("kube32.io/sd"):
            blockers.append(f"volume claim {source.get('claimName') or source.get('claim')} on node storage")
    if annotations.get("kube32.io/migration") == "Never":
        blockers.append("annotation kube32.io/migration: Never")
    owners = pod["metadata"].get("ownerReferences", ())
    blockers += [f"{owner['kind']} pod" for owner in owners if owner["kind"] in ("DaemonSet", "Job", "StatefulSet")]
    if blob is not None and (entry_point := find_entry_point(b64decode(blob.get("data", "")))):
        blockers.append(f"entry point {entry_point} runs on its own thread")
    return list(dict.fromkeys(blockers))


def _iter_hardware_dependencies(container: JsonObject) -> Iterator[str]:
    resources = container.get("resources", {})
    for name in (*resources.get("requests", ()), *resources.get("limits", ())):
        if name.startswith(BOARD_DOMAINS) and name not in _PORTABLE_RESOURCES:
            yield name
    for name in container.get("securityContext", {}).get("capabilities", {}).get("add", ()):
        if name in _HARDWARE_CAPABILITIES:
            yield f"capability {name}"


def find_entry_point(module: bytes) -> str:
    """Return the name of the first `_start`, `app_main` or `main` function that a Wasm module exports.

    The result is "" if there is no such export or a board could not load the module.
    """
    try:
        return next((name for name in read_interface(module).exports if name in ENTRY_POINTS), "")
    except WasmError:
        return ""
