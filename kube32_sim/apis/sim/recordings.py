"""Schemas of `recordings`, which capture client writes and pod placements (see docs/how-to/replay.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import boolean, integer, kind_schema, object_schema, sim_reference, string


def definitions() -> dict[str, JsonObject]:
    spec = object_schema(
        "The part of the recording to return.",
        {
            "after": integer("Return lines after this sequence number. Pass status.next of the previous response."),
            "end": boolean("Stop the recording after this response."),
        },
    )
    status = object_schema(
        "A batch of recorded lines.",
        {
            "now": string("The current cluster time."),
            "lines": string("JSON Lines of audit.k8s.io/v1 events and PlacementStep records."),
            "next": integer("Sequence number to pass as spec.after in the next request."),
            "more": boolean("Whether more lines are already available."),
            "lost": integer("Number of lines dropped because they were not fetched in time."),
            "resourceVersion": string("The resourceVersion at which the recording starts. First response only."),
            "options": {
                "description": "The server options that affect scheduling. First response only.",
                "type": ["object", "null"],
                "additionalProperties": {"type": "string"},
            },
        },
    )
    recording = kind_schema(
        "Recording",
        "Records client writes and pod placements. POST a new name to start a recording, and again to poll it.",
        spec=sim_reference("RecordingSpec", "The part of the recording to return."),
        status=sim_reference("RecordingStatus", "A batch of recorded lines."),
    )
    return {"Recording": recording, "RecordingSpec": spec, "RecordingStatus": status}
