"""Schemas of `explanations`, served by `features/why` (see docs/how-to/why.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    boolean,
    integer,
    kind_schema,
    object_schema,
    reference,
    sim_reference,
    string,
    string_array,
)

NAMESPACE, NAME = string("Namespace of the object. Defaults to default."), string("Name of the object.")


def _build_ref_array_schema(name: str, description: str) -> JsonObject:
    return {"description": description, "items": {"$ref": sim_reference(name, "")["$ref"]}, "type": ["array", "null"]}


_TIME = f"{META}.MicroTime"
_IDENTITY = {"namespace": NAMESPACE, "name": NAME, "uid": string("UID of the object.")}


def _build_cause_schema() -> JsonObject:
    return object_schema(
        "An event that affected the pod, directly or indirectly.",
        {
            "time": reference(_TIME, "Time of the event."),
            "revision": string("The resourceVersion produced by the write. Empty if unknown."),
            "actor": string("The responsible user or component, such as deployment-controller."),
            "manager": string("Field manager of the write, usually the name of the client program."),
            "reason": string("Machine-readable reason, in CamelCase."),
            "message": string("Human-readable description of the event."),
            "about": sim_reference("ExplainedObject", "The object that the event affected."),
            "node": string("The target node, if the event is a binding."),
            "because": {
                "description": "Zero-based indexes of this event's direct causes in status.causes.",
                "items": {"format": "int32", "type": "integer"},
                "type": ["array", "null"],
            },
            "source": string("Recorded (observed directly), Event (from an Event) or Object (from the pod's fields)."),
        },
    )


def _build_status_schema() -> JsonObject:
    return object_schema(
        "Why the pod is on its node, is pending, or was deleted.",
        {
            "now": reference(_TIME, "Time at which the explanation was generated."),
            "recordedSince": reference(_TIME, "Time at which this server started recording causes."),
            "pod": sim_reference("ExplainedState", "Current state of the pod."),
            "summary": string("One-sentence summary of the pod's current state."),
            "causes": _build_ref_array_schema("ExplainedCause", "The chain of causes, in chronological order."),
            "nodes": _build_ref_array_schema(
                "ExplainedNode", "For a pending pod, the reason why it does not fit on each node."
            ),
            "nodesLeftOut": integer("Number of nodes omitted from the list."),
            "notes": string_array("Additional notes, such as gaps in the recorded history."),
        },
    )


def definitions() -> dict[str, JsonObject]:
    pod = sim_reference("ExplainedPod", "The pod to explain. If uid is omitted, the latest pod of that name is used.")
    state = {
        **_IDENTITY,
        "phase": string("The pod's status.phase. Empty if the pod was deleted."),
        "node": string("The pod's spec.nodeName."),
        "deletionTimestamp": string("The pod's deletionTimestamp, if it is terminating."),
        "gone": boolean("Whether the pod has been deleted."),
    }
    node_result = {"name": NAME, "reason": string("Why the pod does not fit on this node.")}
    return {
        "Explanation": kind_schema(
            "Explanation",
            "Explains why a pod is on its node, is pending, or was deleted.",
            spec=sim_reference("ExplanationSpec", "The pod to explain."),
            status=sim_reference("ExplanationStatus", "The explanation."),
        ),
        "ExplanationSpec": object_schema("The pod to explain, which may have been deleted.", {"pod": pod}),
        "ExplanationStatus": _build_status_schema(),
        "ExplainedPod": object_schema("A reference to a pod.", _IDENTITY),
        "ExplainedState": object_schema("The state of a pod.", state),
        "ExplainedCause": _build_cause_schema(),
        "ExplainedObject": object_schema(
            "A reference to an object.", {"kind": string("Kind of the object."), **_IDENTITY}
        ),
        "ExplainedNode": object_schema("The scheduling result for a pending pod on one node.", node_result),
    }
