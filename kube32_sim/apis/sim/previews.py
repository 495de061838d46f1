"""Schemas of `schedulingpreviews`, served by `features/preview/resource` (see docs/how-to/preview.md)."""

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
    string_array,
)

POD = "io.k8s.api.core.v1.Pod"
RAW_EXTENSION = "io.k8s.apimachinery.pkg.runtime.RawExtension"


def _build_array_schema(description: str, items: JsonObject) -> JsonObject:
    return {"description": description, "items": items, "type": ["array", "null"]}


def _build_spec_schema() -> JsonObject:
    manifest = reference(RAW_EXTENSION, "A manifest.")
    return object_schema(
        "The pods to schedule and the scheduler profile to use.",
        {
            "profile": string("Scheduler profile: kube32, kestrel or kubernetes. Defaults to the server's scheduler."),
            "pods": _build_array_schema("Pods to schedule, in order.", reference(POD, "A pod.")),
            "objects": _build_array_schema(
                "Manifests of any kind. Their pods are scheduled in order, after spec.pods.", manifest
            ),
            "limit": integer("Maximum number of top-ranked nodes to report per pod, or 0 for all."),
        },
    )


def _build_node_result_schema() -> JsonObject:
    percentages = {
        "additionalProperties": {"format": "int32", "type": "integer"},
        "description": "Percentage of each of the two scored resources that would remain free.",
        "type": ["object", "null"],
    }
    return object_schema(
        "The result of evaluating one node for a pod.",
        {
            "name": string("Name of the node."),
            "feasible": boolean("Whether the node passes all filters."),
            "reason": string("Reason given by the first failing filter."),
            "score": integer("Score of the node, if it is feasible."),
            "percentages": percentages,
            "plugins": {**percentages, "description": "Weighted score of each plugin of the kubernetes profile."},
            "detail": string("Details of the reason, such as the requested and free amounts."),
        },
    )


def _build_victim_schema() -> JsonObject:
    return object_schema(
        "A pod that would be evicted.",
        {
            "pod": string("Namespace and name of the pod."),
            "priority": integer("Priority of the pod."),
            "node": string("Node to which the pod would be rescheduled."),
            "phase": string("Pending if the pod would not fit on any node, or Deleted if it would not be recreated."),
        },
    )


def _build_placement_schema() -> JsonObject:
    return object_schema(
        "The predicted placement of a pod.",
        {
            "pod": string("Name of the pod. Generated names end in a number."),
            "namespace": string("Namespace of the pod."),
            "owner": string("The workload that owns the pod, such as Deployment/web."),
            "node": string("The selected node, or null if the pod is unschedulable."),
            "score": integer("Score of the selected node."),
            "message": string("The scheduler's message."),
            "note": string("Additional information, for example that the kubelet would reject the pod."),
            "tieBreak": string_array("The nodes tied for the best score, if any. The first by name is selected."),
            "victims": _build_array_schema(
                "Pods that would be preempted.", sim_reference("SchedulingPreviewVictim", "A preempted pod.")
            ),
            "nodes": _build_array_schema(
                "Results for each node.", sim_reference("SchedulingPreviewNode", "A node result.")
            ),
            "nodesOmitted": integer("Number of nodes omitted because of spec.limit."),
        },
    )


def _build_workload_schema() -> JsonObject:
    return object_schema(
        "The effect of the manifests on an existing workload.",
        {
            "name": string("Kind and name of the workload, such as Deployment/web."),
            "namespace": string("Namespace of the workload."),
            "kept": string_array("Existing pods that would remain."),
            "deleted": string_array("Existing pods that would be deleted, in order."),
            "stuck": boolean("Whether outdated pods would remain because their replacements cannot run."),
            "message": string("A summary of the other fields."),
        },
    )


def definitions() -> dict[str, JsonObject]:
    placements = _build_array_schema(
        "Placements in scheduling order.", sim_reference("SchedulingPreviewPlacement", "A placement.")
    )
    workloads = _build_array_schema(
        "Workloads that already exist.", sim_reference("SchedulingPreviewWorkload", "A workload.")
    )
    warnings = string_array("Omissions and assumptions that affect the result.")
    preview = kind_schema(
        "SchedulingPreview",
        "Predicts where pods would be scheduled and why other nodes are ruled out. Nothing is stored.",
        spec=sim_reference("SchedulingPreviewSpec", "The pods to schedule."),
        status=sim_reference("SchedulingPreviewStatus", "The predicted placements."),
    )
    return {
        "SchedulingPreview": preview,
        "SchedulingPreviewSpec": _build_spec_schema(),
        "SchedulingPreviewStatus": object_schema(
            "The predicted placements.", {"placements": placements, "workloads": workloads, "warnings": warnings}
        ),
        "SchedulingPreviewPlacement": _build_placement_schema(),
        "SchedulingPreviewNode": _build_node_result_schema(),
        "SchedulingPreviewVictim": _build_victim_schema(),
        "SchedulingPreviewWorkload": _build_workload_schema(),
    }
