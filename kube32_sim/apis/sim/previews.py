"""Schemas of `schedulingpreviews`, served by `features/preview/resource` (see docs/how-to/preview.md)."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    build_kind_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_string,
    describe_string_array,
)

POD = "io.k8s.api.core.v1.Pod"
RAW_EXTENSION = "io.k8s.apimachinery.pkg.runtime.RawExtension"


def _build_array_schema(description: str, items: JsonObject) -> JsonObject:
    return {"description": description, "items": items, "type": ["array", "null"]}


def _build_spec_schema() -> JsonObject:
    manifest = describe_ref(RAW_EXTENSION, "A manifest.")
    return describe_object(
        "The pods to schedule and the scheduler profile to use.",
        {
            "profile": describe_string(
                "Scheduler profile: kube32, kestrel or kubernetes. Defaults to the server's scheduler."
            ),
            "strict": describe_boolean(
                "Answer as a server with --strict would. Requires the kube32 or kestrel profile."
            ),
            "pods": _build_array_schema("Pods to schedule, in order.", describe_ref(POD, "A pod.")),
            "objects": _build_array_schema(
                "Manifests of any kind. Their pods are scheduled in order, after spec.pods.", manifest
            ),
            "text": describe_string("Manifests as YAML or JSON text, as in a file. They follow spec.objects."),
            "namespace": describe_string("Namespace of the manifests that name none. Defaults to default."),
            "limit": describe_integer("Maximum number of top-ranked nodes to report per pod, or 0 for all."),
        },
    )


def _build_node_result_schema() -> JsonObject:
    percentages = {
        "additionalProperties": {"format": "int32", "type": "integer"},
        "description": "For each resource that the scheduler scores, the percentage that would remain free.",
        "type": ["object", "null"],
    }
    return describe_object(
        "The result of evaluating one node for a pod.",
        {
            "name": describe_string("Name of the node."),
            "feasible": describe_boolean("Whether the node passes all filters."),
            "reason": describe_string("Reason given by the first failing filter."),
            "score": describe_integer("Score of the node, if it is feasible."),
            "percentages": percentages,
            "plugins": {**percentages, "description": "Weighted score of each plugin of the kubernetes profile."},
            "detail": describe_string("Details of the reason, such as the requested and free amounts."),
        },
    )


def _build_victim_schema() -> JsonObject:
    return describe_object(
        "A pod that would be evicted.",
        {
            "pod": describe_string("Namespace and name of the pod."),
            "priority": describe_integer("Priority of the pod."),
            "node": describe_string("Node to which the pod would be rescheduled."),
            "phase": describe_string(
                "Set if the pod gets no new node: Pending if it would fit nowhere, Failed if its next node rejects it "
                "for good, or Deleted if it is not recreated."
            ),
        },
    )


def _build_placement_schema() -> JsonObject:
    return describe_object(
        "The predicted placement of a pod.",
        {
            "pod": describe_string("Name of the pod. Generated names end in a number."),
            "namespace": describe_string("Namespace of the pod."),
            "owner": describe_string("The workload that owns the pod, such as Deployment/web."),
            "node": describe_string("The selected node, or null if the pod would not be placed."),
            "score": describe_integer("Score of the selected node."),
            "message": describe_string("The scheduler's message."),
            "result": describe_string("Starts, DoesNotStart, NotPlaced, or NotCreated if admission refuses the pod."),
            "note": describe_string("Additional information, for example that the kubelet would reject the pod."),
            "tieBreak": describe_string_array(
                "The nodes tied for the best score, if any. The first by name is selected."
            ),
            "victims": _build_array_schema(
                "Pods that would be preempted.", describe_sim_ref("SchedulingPreviewVictim", "A preempted pod.")
            ),
            "nodes": _build_array_schema(
                "Results for each node.", describe_sim_ref("SchedulingPreviewNode", "A node result.")
            ),
            "nodesOmitted": describe_integer("Number of nodes omitted because of spec.limit."),
        },
    )


def _build_workload_schema() -> JsonObject:
    return describe_object(
        "The effect of the manifests on an existing workload.",
        {
            "name": describe_string("Kind and name of the workload, such as Deployment/web."),
            "namespace": describe_string("Namespace of the workload."),
            "kept": describe_string_array("Existing pods that would remain."),
            "deleted": describe_string_array("Existing pods that would be deleted, in order."),
            "stuck": describe_boolean("Whether outdated pods would remain because their replacements cannot run."),
            "message": describe_string("A summary of the other fields."),
        },
    )


def build_definitions() -> dict[str, JsonObject]:
    placements = _build_array_schema(
        "Placements in scheduling order.", describe_sim_ref("SchedulingPreviewPlacement", "A placement.")
    )
    workloads = _build_array_schema(
        "The effect of the manifests on workloads that already exist.",
        describe_sim_ref("SchedulingPreviewWorkload", "A workload."),
    )
    warnings = describe_string_array("The server's warnings, and omissions and assumptions that affect the result.")
    preview = build_kind_schema(
        "SchedulingPreview",
        "Predicts where pods would be scheduled and why other nodes are ruled out. Nothing is stored.",
        spec=describe_sim_ref("SchedulingPreviewSpec", "The pods to schedule."),
        status=describe_sim_ref("SchedulingPreviewStatus", "The predicted placements."),
    )
    return {
        "SchedulingPreview": preview,
        "SchedulingPreviewSpec": _build_spec_schema(),
        "SchedulingPreviewStatus": describe_object(
            "The predicted placements.",
            {
                "placements": placements,
                "problems": describe_string_array("Why the answer is no. Omitted if it is yes."),
                "workloads": workloads,
                "cronJobs": describe_string_array(
                    "The new or changed CronJobs, as NAMESPACE/NAME, of which a run would be placed and start."
                ),
                "warnings": warnings,
            },
        ),
        "SchedulingPreviewPlacement": _build_placement_schema(),
        "SchedulingPreviewNode": _build_node_result_schema(),
        "SchedulingPreviewVictim": _build_victim_schema(),
        "SchedulingPreviewWorkload": _build_workload_schema(),
    }
