"""Describe the current state of a workload, Service or node, and what is wrong with it."""

from collections.abc import Iterable, Iterator, Sequence

from kube32_controllers.common.util.daemons import get_pinned_node

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_controller_of, get_event_time, get_name
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32 import modules
from kube32_sim.apis.sim.annotations import FAULT, parse_fault
from kube32_sim.apis.unreconciled_kinds import get_creation_warnings
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.why import firmware, services
from kube32_sim.features.why.diagnosis import describe_finalizer_wait, join_details
from kube32_sim.features.why.journal import format_taint
from kube32_sim.features.why.reported_status import CONDITION_STATUSES
from kube32_sim.kubelet.runtime.interface import is_wasm_container
from kube32_sim.options import Traits
from kube32_sim.options.embedded_modules import MODULE_NAMES
from kube32_sim.options.releases import USE_RELEASE_0_2
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

REPLICA_KINDS = ("ReplicaSet", "ReplicationController")
"""These only count their pods, and never update them."""
WORKLOAD_KINDS = ("Deployment", *REPLICA_KINDS, "StatefulSet", "DaemonSet", "Job", "CronJob")
KINDS = (*WORKLOAD_KINDS, "Service", "Node", "Device", firmware.KIND)
CLUSTER_SCOPED_KINDS = ("Node", firmware.KIND)
MAX_PROBLEMS = 10  # of each sort
_REMOVE_FINALIZERS = '{"metadata":{"finalizers":null}}'
_HEALTHY_WHEN_TRUE = ("Ready", "Available", "Progressing")
_HEALTHY_WHEN_FALSE = ("Failed", "FailureTarget", "ReplicaFailure", "Suspended", "NetworkUnavailable")


def list_pods(store: Store, kind: str, stored: StoredObject) -> list[JsonObject]:
    """Return the pods on a node or of a Service, or those that a workload owns, also through ReplicaSets or Jobs."""
    if kind == "Service":
        return services.list_selected_pods(store, stored.get_object())
    if kind == "Node":
        return [pod.get_object() for pod in store.list_by_field(PODS, "spec.nodeName", stored.name)]
    return [item.get_object() for item in list_dependents(store, stored) if item.group_resource == PODS]


def list_waiting_pods(store: Store, node: str) -> list[JsonObject]:
    """Return the unscheduled pods that select a node by name."""
    pending = store.list_by_field(PODS, "spec.nodeName", "")
    return [pod.get_object() for pod in pending if pod.summarize(get_pinned_node) == node]


def list_dependents(store: Store, stored: StoredObject) -> list[StoredObject]:
    """Return the objects that an object owns, and the objects that they own. All are in the object's namespace."""
    children = store.list_by_owner(stored.uid)
    grandchildren = [item for child in children for item in store.list_by_owner(child.uid)]
    # In kube32 0.2.0, a Deployment's pods are both its children and its grandchildren.
    dependents = {item.uid: item for item in (*children, *grandchildren)}
    return [item for item in dependents.values() if item.namespace == stored.namespace]


def summarize(store: Store, kind: str, obj: JsonObject) -> str:
    """Describe a workload's progress, a Service's endpoints or the state of a node or Device in one line."""
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    conditions = {condition.get("type"): condition.get("status") for condition in get_conditions(obj)}
    if kind == "Node":
        parts = ["Ready" if conditions.get("Ready") == "True" else "NotReady"]
        if spec.get("unschedulable"):
            parts.append("cordoned")
        if parse_fault(fault := get_annotations(obj).get(FAULT, "")) is not None:
            parts.append(f"injected fault {fault}")
        if node_type := get_node_type_name(obj):
            parts.append(f"type {node_type}")
    elif kind == "Service":
        parts = [services.summarize(store, obj)]
    elif kind == "Device":
        parts = [status.get("phase", "Pending")]
    elif kind == firmware.KIND:
        parts = [firmware.summarize(obj)]
    elif kind == "CronJob":
        parts = [f"schedule {spec.get('schedule')}", f"{len(status.get('active') or ())} active"]
        if spec.get("suspend"):
            parts.append("spec.suspend is set")
    elif kind == "Job":
        # A work queue has no number of completions to reach.
        is_queue = "completions" not in spec and spec.get("parallelism", 1) > 1
        goal = "succeeded" if is_queue else f"of {pluralize(spec.get('completions', 1), 'completion')}"
        ended = [name for name in ("Complete", "Failed", "Suspended") if conditions.get(name) == "True"]
        parts = [
            ended[0] if ended else "not finished",
            f"{status.get('succeeded', 0)} {goal}",
            f"{status.get('active', 0)} active",
            f"{status.get('failed', 0)} failed",
        ]
    elif kind == "DaemonSet":
        parts = [
            f"{status.get('numberReady', 0)} of {pluralize(status.get('desiredNumberScheduled', 0), 'pod')} ready",
            f"{status.get('updatedNumberScheduled', 0)} up to date",
        ]
    else:
        parts = [f"{status.get('readyReplicas', 0)} of {pluralize(spec.get('replicas', 1), 'replica')} ready"]
        if kind not in REPLICA_KINDS:
            parts.append(f"{status.get('updatedReplicas', 0)} up to date")
        if spec.get("paused"):
            parts.append("spec.paused is set")
    if "deletionTimestamp" in obj["metadata"]:
        parts.append("being deleted")
    return ", ".join(parts)


def describe_conditions(kind: str, obj: JsonObject) -> Iterator[str]:
    """Yield a line for each unhealthy condition, and for each taint of a node."""
    for condition in get_conditions(obj):
        name = condition.get("type", "")
        is_true = condition.get("status") == "True"
        is_alarm = name in _HEALTHY_WHEN_FALSE or name.endswith("Pressure")
        is_understood = condition.get("status") in CONDITION_STATUSES  # `reported_status.py` describes the others.
        if (is_true and is_alarm) or (is_understood and not is_true and name in _HEALTHY_WHEN_TRUE):
            yield join_details(
                f"{name} is {condition.get('status')}", condition.get("reason"), condition.get("message")
            )
    if kind == "Node":
        for taint in (obj.get("spec") or {}).get("taints") or ():
            yield f"tainted {format_taint(taint)}"


def describe_missing_controller(registry: Registry, resource: GroupResource, obj: JsonObject) -> Sequence[str]:
    """Repeat the warning that an object got when it was created, if the simulator does not act on it."""
    config = registry.admission_config
    if not config.unreconciled_warnings:
        return ()
    return get_creation_warnings(resource, obj, config.controllers, release_remedy=config.release_remedy)


def describe_failed_pods(pods: Iterable[JsonObject], commands: Commands, *, traits: Traits) -> list[str]:
    """Return the remedy for the failed pods that nothing replaces, such as those that their kubelet has rejected."""
    groups: dict[tuple[str, str], list[str]] = {}
    for pod in pods:
        if pod["status"].get("phase") != "Failed" or is_terminating(pod):
            continue
        kind = (get_controller_of(pod) or {}).get("kind")
        if kind in ("Deployment", "DaemonSet") and not traits.has_upstream_workloads:
            remedy = (
                f"kube32 before 0.2 never replaces a failed pod of an unchanged {kind}; {USE_RELEASE_0_2}, or "
                "fix the cause, and then delete the pod"
            )
        elif kind is None and pod["status"].get("reason"):  # Without a reason, its containers have simply exited.
            remedy = "a failed pod is never retried or replaced; fix the cause, delete the pod, and create it again"
        else:
            continue
        groups.setdefault((remedy, pod["metadata"]["namespace"]), []).append(get_name(pod))
    return [
        f"{remedy}: `{commands.kubectl('delete', 'pod', '-n', namespace, *names[:MAX_PROBLEMS])}`"
        + (f", and {len(names) - MAX_PROBLEMS} more" if len(names) > MAX_PROBLEMS else "")
        for (remedy, namespace), names in groups.items()
    ]


def describe_finalizer_remedies(kind: str, objs: Iterable[JsonObject], commands: Commands) -> list[str]:
    """Say how to release those objects of one kind that only their finalizers hold."""
    names_by_namespace: dict[str, list[str]] = {}
    lines = []
    for obj in filter(describe_finalizer_wait, objs):
        metadata = obj["metadata"]
        if metadata["finalizers"] == ["foregroundDeletion"]:
            lines = ["the finalizer foregroundDeletion is removed when the object's dependents are gone"]
        else:
            names_by_namespace.setdefault(metadata.get("namespace", ""), []).append(get_name(obj))
    for namespace, names in names_by_namespace.items():
        scope = ("-n", namespace) if namespace else ()
        patch = commands.kubectl(
            "patch", kind.lower(), *scope, *names[:MAX_PROBLEMS], "--type=merge", "-p", _REMOVE_FINALIZERS
        )
        lines.append(
            "a finalizer stays until the controller that added it removes it; start that controller, or skip its "
            f"cleanup with `{patch}`"
        )
    return lines


def describe_container_images(store: Store, pods: Iterable[JsonObject]) -> list[str]:
    """Return a hint about the first container image that a simulated board runs, although a real one could not."""
    for pod in pods:
        has_started = pod["status"].get("phase") in ("Running", "Succeeded")
        if not has_started or is_wasm_container(pod, pod["spec"]["containers"][0]):
            continue
        node = store.get(NODES, pod["spec"].get("nodeName", ""))
        is_on_board = node is not None and node.summarize(_is_simulated_board)
        if is_on_board and modules.find_module_source(pod, MODULE_NAMES).kind == "missing":
            return [
                f"real boards run only WebAssembly, and fail the image {modules.get_image(pod)} with ErrImagePull, "
                "as `serve --strict` does"
            ]
    return []


def describe_events(events: Sequence[JsonObject]) -> list[str]:
    """Return a line for each of the latest warning Events."""
    # NodeNotReady repeats the Ready condition, and would remain a problem after the node has recovered.
    warnings = [event for event in events if event.get("type") == "Warning" and event.get("reason") != "NodeNotReady"]
    warnings.sort(key=get_event_time)
    lines = (join_details(f"Event {event.get('reason', '')}", event.get("message")) for event in warnings)
    return list(dict.fromkeys(lines))[-MAX_PROBLEMS:]


def _is_simulated_board(node: JsonObject) -> bool:
    return has_simulated_kubelet(node) and reports_free_resources(node)
