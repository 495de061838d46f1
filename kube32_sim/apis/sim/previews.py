"""`schedulingpreviews`: where pods would go; `features/preview/resource` says (docs/preview.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    boolean,
    integer,
    kind_schema,
    object_schema,
    reference,
    sim_reference,
    string,
    text_list,
)

POD = "io.k8s.api.core.v1.Pod"
RAW_EXTENSION = "io.k8s.apimachinery.pkg.runtime.RawExtension"


def _array(description: str, items: JsonObject) -> JsonObject:
    return {"description": description, "items": items, "type": ["array", "null"]}


def _spec_schema() -> JsonObject:
    manifest = reference(RAW_EXTENSION, "A manifest.")
    return object_schema(
        "What is to be placed, and by which rules.",
        {
            "profile": string("kube32, as the simulator schedules (the default), or kestrel."),
            "pods": _array("Pods that are to be placed, in order.", reference(POD, "A pod.")),
            "objects": _array("Manifests of any kind, whose pods are placed after those, in order.", manifest),
            "limit": integer("How many nodes to tell of for each pod, of the best; 0: all of them."),
        },
    )


def _node_result_schema() -> JsonObject:
    percentages = {
        "additionalProperties": {"format": "int32", "type": "integer"},
        "description": "What would be left there of the two resources that make the score, in percent.",
        "type": ["object", "null"],
    }
    return object_schema(
        "What a node says of a pod.",
        {
            "name": string("The node's."),
            "feasible": boolean("Whether it passes all filters."),
            "reason": string("Of the first filter that fails."),
            "score": integer("Of a feasible node."),
            "percentages": percentages,
            "detail": string("More about the reason: how much was asked for, and how much is free."),
        },
    )


def _victim_schema() -> JsonObject:
    return object_schema(
        "A pod that would be evicted.",
        {
            "pod": string("Its namespace and name."),
            "priority": integer("Its priority."),
            "node": string("Where it would go then."),
            "phase": string("Pending where it would go nowhere."),
        },
    )


def _placement_schema() -> JsonObject:
    return object_schema(
        "Where a pod would go.",
        {
            "pod": string("Its name; one that would be generated ends in a number."),
            "namespace": string("Its namespace."),
            "owner": string("What it comes from, such as Deployment/web."),
            "node": string("Where it would go; null where it fits nowhere."),
            "score": integer("Of that node."),
            "message": string("In the words of the scheduler."),
            "note": string("What is to be known besides, such as that the board would refuse it."),
            "tieBreak": text_list("The nodes of that score, where there are several: the first by name is taken."),
            "victims": _array(
                "Pods that would be evicted for it.", sim_reference("SchedulingPreviewVictim", "One of them.")
            ),
            "nodes": _array("What each node says of it.", sim_reference("SchedulingPreviewNode", "One of them.")),
            "nodesOmitted": integer("How many nodes are not among them because of spec.limit."),
        },
    )


def definitions() -> dict[str, JsonObject]:
    placements = _array(
        "A pod each, in the order of their placing.", sim_reference("SchedulingPreviewPlacement", "Of a pod.")
    )
    warnings = text_list("What the answer leaves out, or takes for granted.")
    preview = kind_schema(
        "SchedulingPreview",
        "Where pods would go, and why not elsewhere. Nothing is stored.",
        spec=sim_reference("SchedulingPreviewSpec", "What is asked."),
        status=sim_reference("SchedulingPreviewStatus", "The answer."),
    )
    return {
        "SchedulingPreview": preview,
        "SchedulingPreviewSpec": _spec_schema(),
        "SchedulingPreviewStatus": object_schema(
            "Where they would go.", {"placements": placements, "warnings": warnings}
        ),
        "SchedulingPreviewPlacement": _placement_schema(),
        "SchedulingPreviewNode": _node_result_schema(),
        "SchedulingPreviewVictim": _victim_schema(),
    }
