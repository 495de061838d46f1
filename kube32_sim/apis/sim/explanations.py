"""Schemas of `explanations`, served by `features/why` (see docs/how-to/why.md)."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    build_kind_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_sim_ref_array,
    describe_string,
    describe_string_array,
)

_TIME = f"{META}.MicroTime"
FIELDS_WITH_COMMANDS = ("problems", "hints", "notes")

_IDENTITY = {
    "namespace": describe_string("Namespace of the object."),
    "name": describe_string("Name of the object."),
    "uid": describe_string("UID of the object."),
}


def _build_cause_schema() -> JsonObject:
    return describe_object(
        "An event that affected the pod, directly or indirectly.",
        {
            "time": describe_ref(_TIME, "Time of the event."),
            "revision": describe_string("The resourceVersion produced by the write. Empty if unknown."),
            "actor": describe_string("The responsible user or component, such as deployment-controller."),
            "manager": describe_string("Field manager of the write, usually the name of the client program."),
            "reason": describe_string("Machine-readable reason, in CamelCase."),
            "message": describe_string("Human-readable description of the event."),
            "about": describe_sim_ref("ExplainedObject", "The object that the event affected."),
            "node": describe_string("The target node, if the event is a binding."),
            "because": {
                "description": "Zero-based indexes of this event's direct causes in status.causes.",
                "items": {"format": "int32", "type": "integer"},
                "type": ["array", "null"],
            },
            "source": describe_string(
                "Recorded (observed directly), Event (from an Event) or Object (from the pod's fields)."
            ),
            "count": describe_integer("How often the event has occurred, if it is the last of several equal ones."),
            "firstTime": describe_ref(_TIME, "Time of the first of the events in count."),
            "collapsed": describe_boolean(
                "A node's short history leaves the event out, because it is old or repeated."
            ),
        },
    )


def _build_container_schema() -> JsonObject:
    return describe_object(
        "The sources of a container's behavior.",
        {
            "name": describe_string("Name of the container."),
            "source": describe_string(
                "The first source that applies: Annotations, LocalProgram, ContainerBehavior, Shell or Default."
            ),
            "message": describe_string("All sources that apply, and the reason if the command is not run."),
        },
    )


def _build_status_schema() -> JsonObject:
    return describe_object(
        "Why the object is in its current state.",
        {
            "now": describe_ref(_TIME, "Time at which the explanation was generated."),
            "recordedSince": describe_ref(_TIME, "Time at which this server started recording causes."),
            "pod": describe_sim_ref("ExplainedState", "Current state of the pod."),
            "object": describe_sim_ref("ExplainedObject", "The object that is explained, unless it is a pod."),
            "summary": describe_string("One-sentence summary of the current state."),
            "problems": describe_string_array(
                "Why pods fail or are not ready. For any other object, also its bad conditions and warning Events."
            ),
            "logs": describe_sim_ref_array(
                "ExplainedLog", "The end of each failed container's log that the caller may read."
            ),
            "upcoming": describe_string_array(
                "What is due next and when: the expiry of a node's Lease, an eviction, or the end of a back-off."
            ),
            "hints": describe_string_array("Remedies, such as for a pod that is larger than any board."),
            "causes": describe_sim_ref_array("ExplainedCause", "The chain of causes, in chronological order."),
            "nodes": describe_sim_ref_array(
                "ExplainedNode", "For a pending pod, the reason why it does not fit on each node."
            ),
            "containers": describe_sim_ref_array("ExplainedContainer", "What decides the behavior of each container."),
            "nodesLeftOut": describe_integer("Number of nodes omitted from the list."),
            "previewCommand": describe_string("For a pending pod, the `preview` command that looks for a fix."),
            "notes": describe_string_array("Additional notes, such as gaps in the recorded history."),
            "kubectl": describe_string(
                "How the commands in the problems, hints and notes begin, if there are any. A client that knows its "
                "kubeconfig can replace this text."
            ),
        },
    )


def build_definitions() -> dict[str, JsonObject]:
    pod = describe_sim_ref(
        "ExplainedPod",
        'The pod to explain. The namespace defaults to "default". Without a uid, the latest pod of that name is used.',
    )
    other = describe_sim_ref(
        "ExplainedObject",
        "A Pod, Deployment, ReplicaSet, ReplicationController, StatefulSet, DaemonSet, Job, CronJob, Service, Node, "
        "Device or FirmwareRollout.",
    )
    state = {
        **_IDENTITY,
        "phase": describe_string("The pod's status.phase. Empty if the pod was deleted."),
        "node": describe_string("The pod's spec.nodeName."),
        "deletionTimestamp": describe_string("The pod's deletionTimestamp, if it is terminating."),
        "gone": describe_boolean("Whether the pod has been deleted."),
    }
    node_result = {
        "name": describe_string("Name of the node."),
        "reason": describe_string("Why the pod does not fit on this node."),
    }
    log = {
        "pod": describe_string("Name of the pod."),
        "container": describe_string("Name of the container."),
        "lines": describe_string_array("The last lines of the run that failed, with control characters escaped."),
        "text": describe_string("The end of those lines as the container wrote them, with control characters."),
    }
    return {
        "Explanation": build_kind_schema(
            "Explanation",
            "Explains why a pod is on its node, is pending, or was deleted, or the state of another object.",
            spec=describe_sim_ref("ExplanationSpec", "The object to explain."),
            status=describe_sim_ref("ExplanationStatus", "The explanation."),
        ),
        "ExplanationSpec": describe_object(
            "The object to explain, which may have been deleted. Set one field.", {"pod": pod, "object": other}
        ),
        "ExplanationStatus": _build_status_schema(),
        "ExplainedPod": describe_object("A reference to a pod.", _IDENTITY),
        "ExplainedState": describe_object("The state of a pod.", state),
        "ExplainedContainer": _build_container_schema(),
        "ExplainedLog": describe_object("The end of a container's log.", log),
        "ExplainedCause": _build_cause_schema(),
        "ExplainedObject": describe_object(
            "A reference to an object.", {"kind": describe_string("Kind of the object."), **_IDENTITY}
        ),
        "ExplainedNode": describe_object("The scheduling result for a pending pod on one node.", node_result),
    }
