"""Schemas of the `kube32.io` kinds."""

from kube32_sim.apimachinery.schema import INT_OR_STRING_DEFINITION
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import API_VERSION, PREFIX
from kube32_sim.apis.sim.schema_helpers import (
    META,
    build_kind_schema,
    build_list_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_ref,
    describe_string,
    describe_string_array,
)

_ANY_VALUE = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSON"


def build_definitions() -> dict[str, JsonObject]:
    """Return the group's schemas by qualified name."""
    return {
        f"{PREFIX}.{name}": entry
        for name, entry in (_build_device_schemas() | _build_checkpoint_schemas() | _build_rollout_schemas()).items()
    }


def _build_map_schema(description: str, values: JsonObject) -> JsonObject:
    return {"description": description, "additionalProperties": values, "type": ["object", "null"]}


def _build_kind_schemas(name: str, description: str, spec: JsonObject, status: JsonObject) -> dict[str, JsonObject]:
    fields = {
        "spec": describe_ref(f"{PREFIX}.{name}Spec", "The desired state."),
        "status": describe_ref(f"{PREFIX}.{name}Status", "The observed state."),
    }
    return {
        name: build_kind_schema(name, description, API_VERSION, **fields),
        f"{name}List": build_list_schema(name, API_VERSION, PREFIX),
        f"{name}Spec": describe_object(f"The desired state of a {name}.", spec),
        f"{name}Status": describe_object(f"The observed state of a {name}.", status),
    }


def _build_device_schemas() -> dict[str, JsonObject]:
    spec = {
        "driver": describe_string(
            "The driver to run: bme688, button, chip-temp, miniscale, mosaico-camera, mosaico-interact, rfid or "
            "switch. Required."
        ),
        "nodeName": describe_string("The node that has the hardware. Either this or nodeSelector is required."),
        "nodeSelector": _build_map_schema("Labels of the node that has the hardware.", {"type": "string"}),
        "i2c": describe_ref(f"{PREFIX}.DeviceI2C", "The location of an I2C device."),
        "pins": _build_map_schema(
            "GPIO numbers by name. The button and switch drivers require `pin`.", describe_integer("A GPIO number.")
        ),
        "intervalMs": describe_integer(
            "Milliseconds between readings, 50 to 3600000. The default depends on the driver."
        ),
        "config": _build_map_schema(
            "Driver settings. Values are strings, numbers or booleans.", {"$ref": f"#/$defs/{_ANY_VALUE}"}
        ),
        "image": describe_string("A wasm:// image that overrides the built-in driver."),
        "activation": describe_string(
            "When the driver runs. OnDemand (default) starts it when the device is used; Always keeps it running."
        ),
        "idleSeconds": describe_integer("Seconds until an unused OnDemand driver stops, 10 to 86400. Defaults to 300."),
    }
    status = {
        "phase": describe_string("The current phase: Pending, Running, Idle, Failed or Absent."),
        "nodeName": describe_string("The selected node."),
        "podName": describe_string("The name of the driver pod, if it exists."),
        "chip": describe_string("The chip that the node detected."),
        "message": describe_string("Details about the phase."),
        "lastUsedAt": describe_ref(
            f"{META}.MicroTime", "When the device was last used. Only the simulator sets this field."
        ),
    }
    i2c = {
        "bus": describe_integer("The I2C bus number: 0 (default) or 1."),
        "address": describe_ref(
            INT_OR_STRING_DEFINITION, "The device's address, 0x08 to 0x77. The default depends on the driver."
        ),
        "mux": describe_ref(f"{PREFIX}.DeviceMux", "The multiplexer between the bus and the device."),
    }
    mux = {
        "address": describe_ref(INT_OR_STRING_DEFINITION, "The multiplexer's address, 0x70 (default) to 0x77."),
        "channel": describe_integer("The multiplexer channel, 0 to 7. Required."),
    }
    return {
        **_build_kind_schemas(
            "Device", "A sensor or actuator on a node, exposed by a driver pod and a Service.", spec, status
        ),
        "DeviceI2C": describe_object("An I2C bus and address.", i2c),
        "DeviceMux": describe_object("A channel of an I2C multiplexer.", mux),
    }


def _build_checkpoint_schemas() -> dict[str, JsonObject]:
    spec = {
        "podName": describe_string("The name of a running pod in the same namespace. Required."),
        "containerName": describe_string("The container to save. Required if the pod has several containers."),
        "action": describe_string("The action to perform: Save (default) or Move."),
        "target": describe_ref(f"{PREFIX}.CheckpointTarget", "The destination of a move. Defaults to any other node."),
    }
    status = {
        "phase": describe_string("The current phase: Pending, Saving, Saved, Moving, Completed or Failed."),
        "nodeName": describe_string("The pod's original node."),
        "takenAt": describe_ref(f"{META}.Time", "Time at which the pod was saved."),
        "finishedAt": describe_ref(f"{META}.Time", "Time at which the phase became Saved, Completed or Failed."),
        "sizeBytes": describe_integer("Size of the saved state. The simulator does not set this field."),
        "snapshotSha256": describe_string("Digest of the saved state. The simulator does not set this field."),
        "podTimeMs": {
            **describe_integer(
                "The pod's clock when it was saved, in milliseconds. The simulator does not set this field."
            ),
            "format": "int64",
        },
        "imageSha256": describe_string("Digest of the pod's module."),
        "targetNode": describe_string("The selected destination."),
        "newPodName": describe_string("The name of the replacement pod."),
        "message": describe_string("Details about the phase."),
        "blockers": describe_string_array("The reasons why the pod cannot be saved or moved."),
    }
    target = {
        "nodeName": describe_string("The name of the destination node."),
        "nodeSelector": _build_map_schema("Labels that the destination node must have.", {"type": "string"}),
    }
    return {
        **_build_kind_schemas(
            "Checkpoint", "A request to save a running pod, or to move it to another node.", spec, status
        ),
        "CheckpointTarget": describe_object("Constraints on the destination node.", target),
    }


def _build_rollout_schemas() -> dict[str, JsonObject]:
    spec = {
        "sha256": describe_string("Hex digest of the staged firmware image. Required."),
        "nodeTimeoutSeconds": describe_integer("Time limit for updating one node, in seconds. Defaults to 900."),
        "paused": describe_boolean("Let the current node finish, and start no other. Needs firmware 0.2."),
        "nodeSelector": _build_map_schema(
            "The labels of the nodes to update. By default, all nodes are updated. Needs firmware 0.2.",
            {"type": "string"},
        ),
    }
    status = {
        "phase": describe_string("The current phase: Progressing, Paused, Blocked, Complete or Failed."),
        "version": describe_string("The firmware version of the staged image."),
        "node": describe_string("The node that is being updated, that is waited for, or that failed."),
        "updatedNodes": describe_integer("Number of nodes that have confirmed the image."),
        "totalNodes": describe_integer("Total number of nodes in the rollout."),
        "targets": _build_map_schema("The UID of each node in the rollout, by name.", {"type": "string"}),
        "observedGeneration": describe_integer("The generation of the spec that this status is about."),
        "message": describe_string("Details about the phase."),
    }
    return _build_kind_schemas(
        "FirmwareRollout", "An update of nodes, one at a time, to the staged firmware.", spec, status
    )
