"""Find what the user should know about a prediction, although it does not make the answer no."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.boards.hints import collect_hints
from kube32_sim.features.preview.cluster_copy.change_log import Workload, find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import list_autoscalers
from kube32_sim.features.preview.questions.apply.containers import runs_script
from kube32_sim.features.preview.questions.apply.manifests import (
    identify,
    is_workload,
)
from kube32_sim.features.preview.questions.board_overhead import collect_overhead_warnings
from kube32_sim.features.preview.results import Placement, WorkloadOutcome
from kube32_sim.features.preview.scheduling.kestrel_input import PREEMPTION_WARNING, iter_pod_limit_warnings
from kube32_sim.features.preview.scheduling.profiles import DEFAULT_PROFILE, collect_kube32_warnings, create_dry_run
from kube32_sim.features.preview.source.kinds import DYNAMIC_ADMISSION_KINDS
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm

UPSTREAM_ONLY_KINDS = ("StatefulSet", "ReplicaSet", "ReplicationController", "HorizontalPodAutoscaler")
_CRON_JOB_WARNING = "CronJobs are skipped; to preview one, create a Job manifest from its spec.jobTemplate"


async def collect_scheduler_warnings(cluster: ClusterCopy, placements: Sequence[Placement]) -> Sequence[str]:
    """Return warnings about what the scheduler ignores. Raise PreviewError for what Kestrel does not support."""
    state = cluster.state
    if cluster.profile == DEFAULT_PROFILE:
        return list(collect_kube32_warnings(state.nodes))
    if cluster.profile != KestrelAlgorithm.name:
        return ()
    # Leave out the DaemonSet pods that their controller has bound itself, because Kestrel never sees them.
    pods = [
        item.pod
        for item in placements
        if "DaemonSet/" not in item.pod.owner or not item.pod.obj["spec"].get("nodeName")
    ]
    scheduler = await offload(create_dry_run, state, cluster.profile, pods)
    warnings = list(scheduler.warnings)
    if any(placement.victims for placement in placements):
        warnings.append(PREEMPTION_WARNING)
    used = {placement.node for placement in placements}
    nodes = (node for node in state.nodes if node["metadata"]["name"] in used)
    warnings += iter_pod_limit_warnings(nodes, cluster.scheduler.cache)
    return warnings


def iter_initial_warnings(cluster: ClusterCopy) -> Iterator[str]:
    """Yield the warnings about the cluster as it was read. Call this before starting another experiment."""
    yield from cluster.state.warnings
    yield from cluster.loaded.warnings
    first = list_pods_scheduled_first(cluster)
    # If the real scheduler has rejected such a pod, either the cluster has changed since or the copy lacks a rule.
    if rejected := [key for key in first if key in cluster.loaded.unschedulable_pods]:
        yield f"the cluster's scheduler found no node for pods that fit in the preview: {format_names(rejected)}"


def list_pods_scheduled_first(cluster: ClusterCopy) -> dict[str, Workload]:
    """Return the workload of each pod, by key, that was created or got a node while the copy first settled."""
    log = cluster.experiment.log
    scheduled = (stored for stored in cluster.scope.list_active(PODS) if stored.uid in log.decisions)
    pods = {stored.key: find_workload(cluster.store, stored.get_object()) for stored in scheduled}
    return pods | {record.latest.key: record.workload for record in log.created.values() if not record.is_deleted}


def iter_scheduled_first_warnings(keys: Sequence[str]) -> Iterator[str]:
    if keys:
        yield f"pending or missing pods of existing workloads are scheduled first: {format_names(keys)}"


def iter_manifest_warnings(
    cluster: ClusterCopy,
    applied: Sequence[tuple[Manifest, JsonObject]],
    placements: Sequence[Placement],
    updated: Collection[Manifest],
) -> Iterator[str]:
    """Yield warnings about manifests that do less than expected. `updated` are those of existing workloads."""
    pod_counts = Counter(placement.pod.source for placement in placements)
    for manifest, obj in applied:
        if manifest.kind == "CronJob":
            yield f"{manifest.display_name}: {_CRON_JOB_WARNING}"
        elif manifest.kind in UPSTREAM_ONLY_KINDS and not cluster.is_upstream:
            yield f"{manifest.display_name}: kube32 has no controller for this kind; use --profile kubernetes"
        elif is_workload(manifest) and not pod_counts[manifest.display_name] and manifest not in updated:
            yield f"{manifest.display_name}: creates no pods{_explain_no_pods(obj)}"
        elif manifest in updated and cluster.is_upstream and (reason := find_rollout_hold(obj["spec"])):
            yield f"{manifest.display_name}: existing pods keep their template and a new one is not tried: {reason}"
        if manifest.kind == "Job" and _has_later_indexes(cluster, obj, pod_counts[manifest.display_name]):
            yield f"{manifest.display_name}: assuming that its scripts also work for the indexes that start later"
        for name, service in _iter_unserved_webhooks(cluster, obj):
            yield f'{manifest.display_name}: webhook "{name}" rejects requests until Service {service} has a ready pod'
        if manifest in updated and manifest.kind != "Pod" and (owner := get_controller_of(obj)):
            controller = f"{owner.get('kind')}/{owner.get('name')}"
            yield f"{manifest.display_name}: its controller {controller} may undo the change"
    workloads = {identify(obj) for manifest, obj in applied if is_workload(manifest)}
    workloads |= {placement.pod.workload for placement in placements}
    for workload in sorted(workloads):
        yield from _iter_autoscaler_warnings(cluster, workload)


def _has_later_indexes(cluster: ClusterCopy, job: JsonObject, started: int) -> bool:
    """Return whether an indexed Job has scripts, and pods that the copy never creates because no Job pod finishes."""
    spec = job.get("spec") or {}
    has_more = spec.get("completionMode") == "Indexed" and 0 < started < spec.get("completions", 0)
    return has_more and runs_script(cluster, get_nested(spec, "template.spec") or {"containers": []})


def _iter_unserved_webhooks(cluster: ClusterCopy, obj: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield the name and the Service of each webhook of a configuration that fails closed and that no pod serves."""
    if obj["kind"] not in DYNAMIC_ADMISSION_KINDS or not cluster.state.has_listed("Service"):
        return
    for webhook in obj.get("webhooks") or ():
        if (reference := get_nested(webhook, "clientConfig.service")) and webhook.get("failurePolicy") == "Fail":
            key = f"{reference['namespace']}/{reference['name']}"
            backend = cluster.backends.find_service(key)
            if cluster.store.get(SERVICES, key) is None or (backend and not cluster.backends.is_available(backend)):
                yield webhook["name"], key


def iter_placement_warnings(
    cluster: ClusterCopy, placements: Sequence[Placement], workloads: Collection[Workload]
) -> Iterator[str]:
    """Yield warnings about the order and the nodes of the new pods. `workloads` are those of the manifests."""
    for record in cluster.experiment.log.created.values():
        if record.is_outdated:
            yield f"{record.workload[1]} scales up with its old template before the rollout starts"
    competing = [item for item in placements if item.pod.workload in workloads and item.pod.owner]
    competing = [item for item in competing if item.pod.workload not in cluster.scope.hooks]
    kinds = list(dict.fromkeys(item.pod.owner.partition("/")[0] for item in competing))
    if len(kinds) > 1 and _may_depend_on_order(cluster, competing):
        yield f"controllers may create pods in any order; this preview assumes the order {', '.join(kinds)}"
    yield from _collect_board_warnings(cluster, placements)


def _may_depend_on_order(cluster: ClusterCopy, placements: Sequence[Placement]) -> bool:
    """Return whether the pods compete for room or depend on each other's nodes."""
    if any(not item.node or item.victims for item in placements):
        return True
    for item in {item.pod.workload: item for item in placements}.values():
        if get_nested(item.pod.obj, "spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution"):
            return True
    return not all(fits_twice(cluster, item.pod.key) for item in placements)


def fits_twice(cluster: ClusterCopy, key: str) -> bool:
    """Return whether a pod's node has room for it a second time, so that another order is unlikely to leave it out.

    That is false for a pending pod, and true for one that needs no room because it has ended.
    """
    cache = cluster.scheduler.cache
    entry = cache.get_assigned_pod(key)
    if entry is None or entry.node is None:
        return key not in cache.waiting
    return all(
        amount <= max(free, 0) for amount, free in zip(entry.spec.request.amounts, entry.node.free, strict=False)
    )


def find_rollout_hold(spec: JsonObject) -> str:
    """Return the setting that keeps a workload from replacing its pods, or ""."""
    if spec.get("paused"):
        return "spec.paused is true"
    return "the update strategy is OnDelete" if get_nested(spec, "updateStrategy.type") == "OnDelete" else ""


def _explain_no_pods(workload: JsonObject) -> str:
    if workload["kind"] == "Pod":
        return ": a controller deletes it, because it is one replica too many or its owner does not exist"
    spec = workload["spec"]
    for field, value in (("replicas", 0), ("parallelism", 0), ("completions", 0), ("paused", True), ("suspend", True)):
        if spec.get(field) == value:
            return f": spec.{field} is {str(value).lower()}"
    return ": no node matches its nodeSelector and tolerations" if workload["kind"] == "DaemonSet" else ""


def _iter_autoscaler_warnings(cluster: ClusterCopy, workload: Workload) -> Iterator[str]:
    for stored in list_autoscalers(cluster.store, workload):
        autoscaler = stored.get_object()
        spec = autoscaler["spec"]
        replicas = get_nested(autoscaler, "status.desiredReplicas") or 0
        maximum = spec["maxReplicas"]
        if maximum > max(replicas, spec.get("minReplicas", 1)):
            yield f"HorizontalPodAutoscaler {stored.key} may scale {workload[1]} up to {maximum} pods under load"


def iter_unready_warnings(cluster: ClusterCopy, outcomes: Iterable[WorkloadOutcome]) -> Iterator[str]:
    for outcome in outcomes:
        if outcome.stuck and (nodes := _list_blocking_nodes(cluster, (outcome.namespace, outcome.name))):
            yield f"{outcome.name} waits for pods to stop on nodes that are not Ready: {format_names(nodes)}"
        if unready := [pod["metadata"]["name"] for pod in outcome.kept if describe_startup_problem(pod)]:
            yield f"{outcome.name} keeps pods that are not ready: {format_names(unready)}"


def _list_blocking_nodes(cluster: ClusterCopy, workload: Workload) -> list[str]:
    """Return the nodes on which a pod of a workload stays Terminating, because no kubelet can stop it."""
    store = cluster.store
    nodes = []
    for node in sorted(cluster.loaded.down_nodes):
        pods = store.list_by_field(PODS, "spec.nodeName", node)
        if any(pod.deleting and find_workload(store, pod.get_object()) == workload for pod in pods):
            nodes.append(node)
    return nodes


def _collect_board_warnings(cluster: ClusterCopy, placements: Sequence[Placement]) -> list[str]:
    store = cluster.store

    def pods_on(node: str) -> Iterator[JsonObject]:
        return (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node))

    def get_node(name: str) -> JsonObject | None:
        return cluster.registry.lookup.get(NODES, "", name)

    stuck = [item.pod.obj for item in placements if not item.would_run]
    started = [(item.node, item.pod.obj) for item in placements if item.would_run]
    hints = collect_hints(cluster.state.nodes, stuck, cluster.state.server_profile)
    return [*hints, *collect_overhead_warnings(started, get_node, pods_on)]
