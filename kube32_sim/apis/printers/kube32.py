"""Table columns for the `kube32.io` kinds."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import GROUP
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_string_column,
    get_nested_map,
)

_PHASE = build_string_column("Phase", "The current phase.")
_MESSAGE = build_string_column("Message", "Details about the phase.", wide=True)


def _format_cells(obj: JsonObject, *paths: str) -> list[str]:
    return [str(get_nested(obj, path) or "<none>") for path in paths]


def _format_address(spec: JsonObject) -> str:
    if i2c := spec.get("i2c"):
        mux = f"{i2c['mux'].get('address')}:{i2c['mux'].get('channel')}/" if "mux" in i2c else ""
        return f"i2c{i2c.get('bus')}/{mux}{i2c.get('address')}"
    return ",".join(f"gpio{pin}" for pin in get_nested_map(spec, "pins").values()) or "<none>"


def _build_device_cells(obj: JsonObject) -> Sequence[Cell]:
    driver, node, phase = _format_cells(obj, "spec.driver", "status.nodeName", "status.phase")
    wide = _format_cells(obj, "status.chip", "status.podName", "spec.activation", "status.message")
    return get_name(obj), driver, node, _format_address(get_nested_map(obj, "spec")), phase, build_age_cell(obj), *wide


def _build_checkpoint_cells(obj: JsonObject) -> Sequence[Cell]:
    cells = _format_cells(obj, "spec.podName", "spec.action", "status.phase", "status.nodeName", "status.sizeBytes")
    return (
        get_name(obj),
        *cells,
        build_age_cell(obj),
        *_format_cells(obj, "status.targetNode", "status.newPodName", "status.message"),
    )


def _build_rollout_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    version, phase, node, message = _format_cells(status, "version", "phase", "node", "message")
    image = get_nested_map(obj, "spec").get("sha256", "")[:12]
    updated = f"{status.get('updatedNodes', 0)}/{status.get('totalNodes', 0)}"
    return get_name(obj), version, image, phase, node, updated, build_age_cell(obj), message


COLUMNS = {
    (GROUP, "Device"): build_columns(
        _build_device_cells,
        NAME,
        build_string_column("Driver", "The name of the driver."),
        build_string_column("Node", "The selected node."),
        build_string_column("Address", "The I2C location or GPIO pin."),
        _PHASE,
        AGE,
        build_string_column("Chip", "The detected chip.", wide=True),
        build_string_column("Pod", "The driver pod.", wide=True),
        build_string_column("Activation", "When the driver runs: OnDemand or Always.", wide=True),
        _MESSAGE,
    ),
    (GROUP, "Checkpoint"): build_columns(
        _build_checkpoint_cells,
        NAME,
        build_string_column("Pod", "The pod to save or move."),
        build_string_column("Action", "The requested action: Save or Move."),
        _PHASE,
        build_string_column("Node", "The pod's original node."),
        build_string_column("Size", "The size of the saved state in bytes."),
        AGE,
        build_string_column("Target", "The destination node.", wide=True),
        build_string_column("New Pod", "The replacement pod.", wide=True),
        _MESSAGE,
    ),
    (GROUP, "FirmwareRollout"): build_columns(
        _build_rollout_cells,
        NAME,
        build_string_column("Version", "The firmware version."),
        build_string_column("Image", "The abbreviated digest of the firmware image."),
        _PHASE,
        build_string_column("Node", "The node that is being updated."),
        build_string_column("Updated", "Updated nodes out of all nodes."),
        AGE,
        _MESSAGE,
    ),
}
