"""Schemas of `recordings`, which capture client writes and pod placements (see docs/how-to/replay.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    build_kind_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_sim_ref,
    describe_string,
)


def build_definitions() -> dict[str, JsonObject]:
    spec = describe_object(
        "The part of the recording to return.",
        {
            "after": describe_integer(
                "Return lines after this sequence number. Pass status.next of the previous response."
            ),
            "end": describe_boolean("Stop the recording after this response."),
        },
    )
    status = describe_object(
        "A batch of recorded lines.",
        {
            "now": describe_string("The current cluster time."),
            "lines": describe_string("JSON Lines of audit.k8s.io/v1 events and PlacementStep records."),
            "next": describe_integer("Sequence number to pass as spec.after in the next request."),
            "more": describe_boolean("Whether more lines are already available."),
            "lost": describe_integer("Number of lines dropped because they were not fetched in time."),
            "resourceVersion": describe_string(
                "The resourceVersion at which the recording starts. First response only."
            ),
            "options": {
                "description": "The server options that affect scheduling. First response only.",
                "type": ["object", "null"],
                "additionalProperties": {"type": "string"},
            },
        },
    )
    recording = build_kind_schema(
        "Recording",
        "Records client writes and pod placements. The first POST with a given name starts a recording. "
        "Later POSTs with that name return the recorded lines.",
        spec=describe_sim_ref("RecordingSpec", "The part of the recording to return."),
        status=describe_sim_ref("RecordingStatus", "A batch of recorded lines."),
    )
    return {"Recording": recording, "RecordingSpec": spec, "RecordingStatus": status}
