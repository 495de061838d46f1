"""Schemas of `blobs`. Binary data is stored as objects, so that stores, forks and snapshots include it."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import integer, kind_schema, list_schema, object_schema, sim_reference, string


def definitions() -> dict[str, JsonObject]:
    status = {
        "phase": string("Receiving, Staged or Failed."),
        "sha256": string("The expected SHA-256 digest of the firmware image."),
        "size": integer("The expected size in bytes."),
        "received": integer("Number of bytes uploaded."),
        "version": string("The firmware version read from the image."),
        "message": string("Why the upload failed, if the phase is Failed."),
    }
    blob = kind_schema(
        "Blob",
        "An inline Wasm module, named after its digest, or a part of the staged firmware image. Read-only.",
        data={**string("The base64-encoded contents of the blob."), "format": "byte"},
        status=sim_reference("BlobStatus", "Set only on the Blob named firmware."),
    )
    return {"Blob": blob, "BlobList": list_schema("Blob"), "BlobStatus": object_schema("A firmware upload.", status)}
