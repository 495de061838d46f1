"""`recordings`: what clients write, and where pods go, from a moment on; `recording` answers (docs/replay.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import boolean, integer, kind_schema, object_schema, sim_reference, string


def definitions() -> dict[str, JsonObject]:
    asked = object_schema(
        "What is to be told.",
        {
            "after": integer("The number up to which it was told already: status.next of the answer before."),
            "end": boolean("This is the last time: the recording ends with the answer."),
        },
    )
    told = object_schema(
        "What has happened.",
        {
            "now": string("The time that it is in the cluster."),
            "lines": string("JSON lines: events of audit.k8s.io/v1, and steps of pods (PlacementStep)."),
            "next": integer("The number of the last line, or of the newest that there is."),
            "more": boolean("There is more already."),
            "lost": integer("How many lines were lost because nobody asked for them in time."),
            "resourceVersion": string(
                "In the first answer: as of when the cluster's state is that these lines follow."
            ),
            "options": {
                "description": "In the first answer: the server's options that decide where pods go.",
                "type": ["object", "null"],
                "additionalProperties": {"type": "string"},
            },
        },
    )
    recording = kind_schema(
        "Recording",
        "What clients write and where pods go, from its first POST on. Its name tells the POSTs of one recording.",
        spec=sim_reference("RecordingSpec", "What is to be told."),
        status=sim_reference("RecordingStatus", "What has happened."),
    )
    return {"Recording": recording, "RecordingSpec": asked, "RecordingStatus": told}
