"""Schemas of `snapshots`, which import objects verbatim (see docs/how-to/server.md)."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    build_kind_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_sim_ref,
    describe_string,
    describe_string_array,
)


def build_definitions() -> dict[str, JsonObject]:
    spec = describe_object(
        "The objects to import and the import options.",
        {
            "part": describe_integer("Zero-based index of this part of the snapshot. Parts must be sent in order."),
            "more": describe_boolean("Whether more parts follow. Nothing is stored until the last part arrives."),
            "lines": describe_string("Objects of any kind, in JSON Lines format."),
            "time": describe_string(
                "When the snapshot was taken (RFC 3339). A virtual clock that is behind jumps to this time."
            ),
            "profile": describe_string("Profile of the saved cluster. If set, it must match this server's profile."),
            "scheduler": describe_string(
                "Scheduler of the saved cluster, if not its profile's own. A server with another one adds a note."
            ),
            "firmware": describe_string(
                "Firmware of the saved cluster, by default baseline. If `profile` is set, it must match this server's."
            ),
            "complete": describe_boolean(
                "Whether the snapshot covers the whole cluster. If so, and unless it is foreign, missing owners count "
                "as deleted."
            ),
            "onConflict": describe_string("How to handle objects that already exist: Fail (default), Skip or Replace."),
            "foreign": describe_boolean(
                "Whether the snapshot comes from a real cluster. If so, its objects are adapted to the simulator."
            ),
            "strict": describe_boolean("Reject unsupported kinds, unknown fields and malformed board annotations."),
            "leaveNodes": describe_boolean("Do not start simulated kubelets for the imported nodes."),
        },
    )
    status = describe_object(
        "The result of the import.",
        {
            "phase": describe_string("Staged (waiting for more parts), Checked (dry run) or Loaded (stored)."),
            "loaded": describe_integer("Number of objects stored."),
            "replaced": describe_integer("Number of stored objects that replaced existing ones."),
            "notes": describe_string_array("Notes on anything that was skipped, added or changed."),
        },
    )
    snapshot = build_kind_schema(
        "Snapshot",
        "Imports cluster state. A large import is split into several requests that have the same name. "
        "Permission to create a Snapshot allows a user to write any object.",
        spec=describe_sim_ref("SnapshotSpec", "The objects to import."),
        status=describe_sim_ref("SnapshotStatus", "The result of the import."),
    )
    return {"Snapshot": snapshot, "SnapshotSpec": spec, "SnapshotStatus": status}
