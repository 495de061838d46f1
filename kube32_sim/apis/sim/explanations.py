"""`explanations`: why a pod is where it is; `features.why` answers (docs/why.md)."""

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
    text_list,
)

NAMESPACE, NAME = string("Its namespace; default where none is given."), string("Its name.")


def _ref_array(name: str, description: str) -> JsonObject:
    return {"description": description, "items": {"$ref": sim_reference(name, "")["$ref"]}, "type": ["array", "null"]}


_TIME = f"{META}.MicroTime"
_IDENTITY = {"namespace": NAMESPACE, "name": NAME, "uid": string("Its uid.")}


def _cause_schema() -> JsonObject:
    return object_schema(
        "One thing that happened to a pod, or that brought something about that did.",
        {
            "time": reference(_TIME, "When."),
            "revision": string("The resourceVersion that the write made; empty where that is not known."),
            "actor": string("Who: a component such as deployment-controller, or a user."),
            "manager": string("The field manager under which it was written, mostly the client's program."),
            "reason": string("What, in one CamelCase word."),
            "message": string("What, in one sentence."),
            "about": sim_reference("ExplainedObject", "What happened to this object."),
            "node": string("Of a binding: the node."),
            "because": {
                "description": "Its direct causes: their places in the list, from 0.",
                "items": {"format": "int32", "type": "integer"},
                "type": ["array", "null"],
            },
            "source": string("Recorded when it happened; or only told still by an Event, or by the Object itself."),
        },
    )


def _status_schema() -> JsonObject:
    return object_schema(
        "Why the pod is where it is, or is not.",
        {
            "now": reference(_TIME, "The time of this answer."),
            "recordedSince": reference(_TIME, "From when on causes are recorded by the process that answers."),
            "pod": sim_reference("ExplainedState", "How the pod is now."),
            "summary": string("How the pod is now, in one sentence."),
            "causes": _ref_array("ExplainedCause", "The chain of causes, in the order in which they happened."),
            "nodes": _ref_array("ExplainedNode", "Of a pod that waits: why not on which node, now."),
            "nodesLeftOut": integer("How many nodes more there are than are listed."),
            "notes": text_list("What else is to be known, such as what was not recorded."),
        },
    )


def definitions() -> dict[str, JsonObject]:
    pod = sim_reference("ExplainedPod", "The pod. Without a uid: the one of the name, or the last one that was.")
    state = {
        **_IDENTITY,
        "phase": string("Its status.phase; empty where it has gone."),
        "node": string("Its spec.nodeName."),
        "deletionTimestamp": string("When it is to be gone, where it is being deleted."),
        "gone": boolean("It does not exist any more."),
    }
    verdict = {"name": NAME, "reason": string("Why not there.")}
    return {
        "Explanation": kind_schema(
            "Explanation",
            "Tells why a pod is where it is, and how it came to be there.",
            spec=sim_reference("ExplanationSpec", "Which pod."),
            status=sim_reference("ExplanationStatus", "Why."),
        ),
        "ExplanationSpec": object_schema(
            "Which pod is to be explained, whether it is still there or not.", {"pod": pod}
        ),
        "ExplanationStatus": _status_schema(),
        "ExplainedPod": object_schema("A pod, by name.", _IDENTITY),
        "ExplainedState": object_schema("How a pod is.", state),
        "ExplainedCause": _cause_schema(),
        "ExplainedObject": object_schema("An object that is told of.", {"kind": string("Its kind."), **_IDENTITY}),
        "ExplainedNode": object_schema("What a node says of a pod that waits for one.", verdict),
    }
