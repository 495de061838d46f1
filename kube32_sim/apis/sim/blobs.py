"""Schemas of `blobs`. Binary data is stored as objects, so that stores and snapshots include it."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    build_kind_schema,
    build_list_schema,
    describe_integer,
    describe_object,
    describe_sim_ref,
    describe_string,
)


def build_definitions() -> dict[str, JsonObject]:
    status = {
        "phase": describe_string("Phase of the firmware upload: Receiving, Staged or Failed."),
        "sha256": describe_string("The SHA-256 digest of the file, or the expected one of the firmware image."),
        "size": describe_integer("The size of the file, or the expected size of the firmware image, in bytes."),
        "path": describe_string("The path of the file in a board's storage."),
        "received": describe_integer("Number of bytes uploaded."),
        "version": describe_string("The firmware version read from the image."),
        "message": describe_string("Why the upload failed, if the phase is Failed."),
    }
    blob = build_kind_schema(
        "Blob",
        "Read-only binary data that the simulator stores for boards: a Wasm module, or a piece of a firmware "
        "image or file.",
        data={**describe_string("The base64-encoded contents of the blob."), "format": "byte"},
        status=describe_sim_ref("BlobStatus", "Set only on the Blobs named firmware and file-*."),
    )
    return {
        "Blob": blob,
        "BlobList": build_list_schema("Blob"),
        "BlobStatus": describe_object("A firmware upload, or a file in a board's storage.", status),
    }
