"""Schemas of `snapshots`, which import objects verbatim (see docs/how-to/snapshots.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    boolean,
    integer,
    kind_schema,
    object_schema,
    sim_reference,
    string,
    string_array,
)


def definitions() -> dict[str, JsonObject]:
    spec = object_schema(
        "The objects to import and the import options.",
        {
            "part": integer("Zero-based index of this part of the snapshot. Parts must be sent in order."),
            "more": boolean("Whether more parts follow. Nothing is stored until the last part arrives."),
            "lines": string("Objects of any kind, in JSON Lines format."),
            "time": string("When the snapshot was taken (RFC 3339). A virtual clock is advanced to this time."),
            "profile": string("Profile of the saved cluster. If set, it must match this server's profile."),
            "complete": boolean("Whether the snapshot covers the whole cluster, so missing owners count as deleted."),
            "onConflict": string("How to handle objects that already exist: Fail (default), Skip or Replace."),
            "foreign": boolean("Whether the snapshot comes from a real cluster, so its objects need translation."),
            "strict": boolean("Reject unsupported kinds and unknown fields instead of skipping them."),
            "leaveNodes": boolean("Do not start simulated kubelets for the imported nodes."),
        },
    )
    status = object_schema(
        "The result of the import.",
        {
            "phase": string("Staged (waiting for more parts), Checked (dry run) or Loaded (stored)."),
            "loaded": integer("Number of objects stored."),
            "replaced": integer("Number of stored objects that replaced existing ones."),
            "notes": string_array("Notes on anything that was skipped, added or changed."),
        },
    )
    snapshot = kind_schema(
        "Snapshot",
        "Imports cluster state, in one or more requests with the same name. Requires administrator access.",
        spec=sim_reference("SnapshotSpec", "The objects to import."),
        status=sim_reference("SnapshotStatus", "The result of the import."),
    )
    return {"Snapshot": snapshot, "SnapshotSpec": spec, "SnapshotStatus": status}
