"""`snapshots`: objects to be stored as they are; `features.snapshot.importer` says what becomes of them
(docs/snapshots.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import boolean, integer, kind_schema, object_schema, sim_reference, string


def definitions() -> dict[str, JsonObject]:
    asked = object_schema(
        "Objects that are to be stored as they are, and how.",
        {
            "part": integer("Which part of the snapshot this is, from 0; parts come in order."),
            "more": boolean("More parts follow: nothing is stored until the last one has come."),
            "lines": string("JSON lines: objects of any type, one a line."),
            "time": string("When the snapshot was taken, RFC 3339: a virtual clock that is behind it is set to it."),
            "complete": boolean("It holds everything that there was: an owner that is not in it is gone."),
            "onConflict": string("Of objects that there are already: Fail (the default), Skip or Replace."),
            "foreign": boolean("It is of a cluster that is no simulator: its objects are translated."),
            "strict": boolean("Refuse what is left out otherwise: types that are not served, unknown fields."),
            "leaveNodes": boolean("Let no simulated boards run the nodes."),
        },
    )
    outcome = object_schema(
        "What became of it.",
        {
            "phase": string("Staged: more parts are to come. Checked: it was a dry run. Loaded: it is stored."),
            "loaded": integer("How many objects were stored."),
            "replaced": integer("How many of them took the place of others."),
            "notes": {
                "description": "What was left out, added or changed, and why.",
                "items": {"type": "string"},
                "type": ["array", "null"],
            },
        },
    )
    snapshot = kind_schema(
        "Snapshot",
        "State of a cluster that is to be loaded, by an administrator. Its name tells the parts of one load.",
        spec=sim_reference("SnapshotSpec", "What is to be loaded."),
        status=sim_reference("SnapshotStatus", "What became of it."),
    )
    return {"Snapshot": snapshot, "SnapshotSpec": asked, "SnapshotStatus": outcome}
