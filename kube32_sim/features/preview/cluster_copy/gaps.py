"""Find what the real cluster has and its copy lacks, so that the copy can stand in for it or warn about it."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from kube32_controllers.common.job import TRACKING_FINALIZER
from kube32_controllers.common.util.pod_control import resolve_int_or_percent

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import (
    get_conditions,
    get_controller_of,
    get_labels,
    get_namespace_and_name,
    get_namespaced_name,
    get_nested,
)
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_ready, is_terminating
from kube32_sim.apis.unknown_kinds import is_custom_group
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.injection import Sample
from kube32_sim.features.preview.cluster_copy.owners import Objects
from kube32_sim.features.preview.cluster_copy.pod_roles import is_running_task
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import WORKLOAD_KINDS
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.scheduler.cache import get_scheduled_condition

# A pod counts as stuck once it has been starting, or has been past its grace period, for this many seconds.
STUCK_AFTER = 300.0
# A container counts as crash-looping after this many restarts.
MAX_RESTARTS = 3


@dataclass(slots=True)
class LoadedState:
    """What the running copy must know about the loaded objects.

    Attributes:
        active: The keys of the objects that controllers still have to act on, by resource.
        indexed_pods: The keys of the pods for which `is_indexed_pod` is true.
        frozen_pods: The node of each pod, by UID, that keeps its status until it is deleted or leaves that node.
        down_nodes: Names of the nodes that are not Ready, and therefore get no kubelet.
        cordoned_nodes: Names of the nodes that were unschedulable, which usually means that a drain will follow.
        unhealthy_nodes: The nodes that are tainted for their health. The taints must stay, whatever a kubelet reports.
        unknown_owners: UIDs of owners that were not loaded.
        unmanaged_pods: The keys of the unfinished pods whose controller is a custom resource or was not loaded.
        paused_workloads: The controller, namespace and name of each workload whose pods would be deleted, because
            it was not loaded or because a manifest adds a pod to it. Devices with a failed driver are paused too.
        stuck_pods: UIDs of the pods that were still terminating long after their grace period.
        stopping_pods: The terminating pods that have much of their grace period left. The copy stops them at once.
        failed_pods: The pods in the phase Failed.
        failing_controllers: UIDs of the controllers whose pods failed in the copy before anything was changed.
        flapping_pods: UIDs of the pods that are ready, but have restarted repeatedly and recently.
        starting_pods: UIDs of the pods that had a node but had not started, and that the copy starts.
        running_tasks: UIDs of the pods that were running and are meant to finish.
        unusual_pods: The node, or "", of each unfinished pod that is not a ready server on a known node, by key.
        unschedulable_pods: The keys of the pods for which the real scheduler has found no node.
        assumed_objects: The kind, namespace and name of each placeholder for an object that was not read.
        working_gates: The readiness gates that a controller has set on some pod.
        samples: A running pod of each workload, which shows what webhooks do to its template.
    """

    active: dict[GroupResource, dict[str, None]] = field(default_factory=lambda: defaultdict(dict))
    indexed_pods: dict[str, None] = field(default_factory=dict)
    frozen_pods: dict[str, str] = field(default_factory=dict)
    down_nodes: set[str] = field(default_factory=set)
    cordoned_nodes: set[str] = field(default_factory=set)
    unhealthy_nodes: set[str] = field(default_factory=set)
    unknown_owners: set[str] = field(default_factory=set)
    unmanaged_pods: set[str] = field(default_factory=set)
    paused_workloads: set[tuple[str, str, str]] = field(default_factory=set)
    stuck_pods: set[str] = field(default_factory=set)
    stopping_pods: list[JsonObject] = field(default_factory=list)
    failed_pods: list[JsonObject] = field(default_factory=list)
    failing_controllers: set[str] = field(default_factory=set)
    flapping_pods: set[str] = field(default_factory=set)
    starting_pods: set[str] = field(default_factory=set)
    running_tasks: set[str] = field(default_factory=set)
    unusual_pods: dict[str, str] = field(default_factory=dict)
    unschedulable_pods: set[str] = field(default_factory=set)
    assumed_objects: set[tuple[str, str, str]] = field(default_factory=set)
    working_gates: set[str] = field(default_factory=set)
    samples: dict[Workload, Sample] = field(default_factory=dict)
    warnings: Warnings = field(default_factory=Warnings)


def inspect_owners(objects: Objects, manifests: Sequence[Manifest], result: LoadedState) -> None:
    """Find the owners that are absent from the copy, and make up for them."""
    everything = [obj["metadata"] for by_key in objects.values() for obj in by_key.values()]
    result.unknown_owners = {item["uid"] for metadata in everything for item in metadata.get("ownerReferences") or ()}
    result.unknown_owners -= {metadata["uid"] for metadata in everything}
    orphans = []
    for (namespace, name), pod in objects["Pod"].items():
        if (owner := get_controller_of(pod)) is None:
            continue
        is_unknown = owner["uid"] in result.unknown_owners
        if (is_unknown or is_custom_group(owner.get("apiVersion", "").rpartition("/")[0])) and not is_finished(pod):
            result.unmanaged_pods.add(f"{namespace}/{name}")
        if is_unknown:
            result.paused_workloads.add((owner["kind"].lower(), namespace, owner["name"]))
            # The pod's Job is not in the copy, so nothing would remove this finalizer and the pod would block a drain.
            # In the real cluster, the Job controller removes it when the pod stops.
            if TRACKING_FINALIZER in (finalizers := pod["metadata"].get("finalizers") or ()):
                pod["metadata"]["finalizers"] = [item for item in finalizers if item != TRACKING_FINALIZER]
        replica_set = objects["ReplicaSet"].get((namespace, owner["name"]))
        parent = replica_set and get_controller_of(replica_set)
        if is_unknown or (parent and parent["uid"] in result.unknown_owners):
            orphans.append(pod)
    # Do not convert a budget that a manifest updates. It would end up with both `minAvailable` and `maxUnavailable`,
    # which validation rejects.
    updated = {(item.namespace, item.name) for item in manifests if item.kind == "PodDisruptionBudget"}
    for key, budget in objects["PodDisruptionBudget"].items() if orphans else ():
        if key not in updated:
            _convert_to_min_available(budget, objects["Pod"].values(), orphans, result.warnings)


def _convert_to_min_available(
    budget: JsonObject, pods: Iterable[JsonObject], orphans: Sequence[JsonObject], warnings: Warnings
) -> None:
    """If a budget needs the owner of one of `orphans`, make it require a fixed number of pods instead, in place.

    `maxUnavailable` and percentages need the owners' replica counts, and would otherwise block every eviction.
    Warn unless the budget's status shows what the real controller computed.
    """
    spec = budget.get("spec") or {}
    status = budget.get("status") or {}
    namespace, name = get_namespace_and_name(budget)
    selector = compile_label_selector(spec.get("selector"))

    def is_selected(pod: JsonObject) -> bool:
        return pod["metadata"]["namespace"] == namespace and selector.matches(get_labels(pod))

    needs_owners = "maxUnavailable" in spec or isinstance(spec.get("minAvailable"), str)
    if not needs_owners or not any(map(is_selected, orphans)):
        return
    for condition in get_conditions(budget):
        if condition.get("reason") == "SyncFailed":
            warnings.add(
                Kind.BUDGET_WITHOUT_OWNER,
                f"{namespace}/{name}",
                problem=f"allows no eviction: {condition.get('message')}",
            )
            return
    expected = status.get("expectedPods") or sum(is_selected(pod) and is_active(pod) for pod in pods)
    if "maxUnavailable" in spec:
        required = max(0, expected - resolve_int_or_percent(spec["maxUnavailable"], expected, up=True))
    else:
        required = resolve_int_or_percent(spec["minAvailable"], expected, up=True)
    budget["spec"] = {key: value for key, value in spec.items() if key != "maxUnavailable"} | {"minAvailable": required}
    if not status.get("expectedPods"):
        warnings.add(
            Kind.BUDGET_WITHOUT_OWNER,
            f"{namespace}/{name}",
            problem=f"has pods whose owner was not read; assuming {expected} replicas",
        )


def inspect_pods(objects: Objects, now: float, result: LoadedState) -> None:
    """Learn from the pods' status what the kubelets and controllers that are absent from the copy do."""
    overdue = format_rfc3339(now - STUCK_AFTER)
    soon = format_rfc3339(now + STUCK_AFTER)
    for pod in objects["Pod"].values():
        metadata = pod["metadata"]
        if gates := {gate.get("conditionType") for gate in pod["spec"].get("readinessGates") or ()}:
            result.working_gates |= gates & {item["type"] for item in get_conditions(pod) if item["status"] == "True"}
        node = pod["spec"].get("nodeName", "")
        if is_task := is_running_task(pod):
            result.running_tasks.add(metadata["uid"])
        is_steady = not is_task and is_ready(pod) and not is_terminating(pod)
        if is_steady and _has_crashed_again_since(pod, overdue):
            result.flapping_pods.add(metadata["uid"])
            is_steady = False
        if pod["status"]["phase"] == "Failed":
            result.failed_pods.append(pod)
        if (not is_steady or ("", node) not in objects["Node"]) and (is_terminating(pod) or not is_finished(pod)):
            result.unusual_pods[get_namespaced_name(pod)] = node
        has_prospect = node or pod["status"].get("nominatedNodeName")
        if not has_prospect and get_scheduled_condition(pod).get("reason") == "Unschedulable":
            result.unschedulable_pods.add(get_namespaced_name(pod))
        # A kubelet sets the grace period to 0 when it has stopped a pod. Such a pod is not stuck in its kubelet, but
        # only waits for finalizers.
        is_stopping = metadata.get("deletionGracePeriodSeconds") and node not in result.down_nodes
        if is_stopping and metadata.get("deletionTimestamp", overdue) < overdue:
            result.stuck_pods.add(metadata["uid"])
        elif is_stopping and metadata.get("deletionTimestamp", soon) > soon and node and not is_finished(pod):
            result.stopping_pods.append(pod)


def _has_crashed_again_since(pod: JsonObject, timestamp: str) -> bool:
    for container in pod["status"].get("containerStatuses") or ():
        has_restarted_often = container.get("restartCount", 0) >= MAX_RESTARTS
        if has_restarted_often and (get_nested(container, "lastState.terminated.finishedAt") or "") > timestamp:
            return True
    return False


def pause_named_controllers(objects: Objects, manifests: Sequence[Manifest], result: LoadedState) -> None:
    """Let a new pod that names a controller count as one more replica, which that controller would delete."""
    for manifest in manifests:
        references = manifest.obj["metadata"].get("ownerReferences")
        is_new_pod = manifest.kind == "Pod" and (manifest.namespace, manifest.name) not in objects["Pod"]
        for owner in references if is_new_pod and isinstance(references, list) else ():
            if get_nested(owner, "controller") and get_nested(owner, "kind") in WORKLOAD_KINDS:
                result.unknown_owners.add(str(owner.get("uid")))
                result.paused_workloads.add((owner["kind"].lower(), manifest.namespace, str(owner.get("name"))))
                result.warnings.add(
                    Kind.OPERATOR_NOT_RUN, f"Pod/{manifest.name}", caveat=f"{owner.get('name')} is not simulated"
                )
