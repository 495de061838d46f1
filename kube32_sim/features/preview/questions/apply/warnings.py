"""Find what the user should know about a prediction, although it does not make the answer no."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import offload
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
from kube32_sim.features.preview.questions.board_overhead import check_board_overhead
from kube32_sim.features.preview.results import Placement, WorkloadOutcome
from kube32_sim.features.preview.scheduling.kestrel_input import (
    check_pod_limits,
)
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.kinds import DYNAMIC_ADMISSION_KINDS
from kube32_sim.scheduler.cache import get_pod_key

UPSTREAM_ONLY_KINDS = ("StatefulSet", "ReplicaSet", "ReplicationController", "HorizontalPodAutoscaler")


async def check_kestrel(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    """Warn about what Kestrel ignores, and raise PreviewError for what it does not support."""
    state = cluster.state
    # Leave out the DaemonSet pods that their controller has bound itself, because Kestrel never sees them.
    pods = [
        item.pod
        for item in placements
        if "DaemonSet/" not in item.pod.owner or not item.pod.obj["spec"].get("nodeName")
    ]
    scheduler = await offload(create_dry_run, state, cluster.profile, pods)
    cluster.warnings.extend(scheduler.warnings)
    cluster.warnings.add("BudgetsIgnored", (victim.pod for item in placements for victim in item.victims))
    used = {placement.node for placement in placements}
    nodes = (node for node in state.nodes if node["metadata"]["name"] in used)
    check_pod_limits(nodes, cluster.scheduler.cache, cluster.warnings)


def check_applied_objects(
    cluster: ClusterCopy,
    applied: Sequence[tuple[Manifest, JsonObject]],
    placements: Sequence[Placement],
    updated: Collection[Manifest],
) -> None:
    """Warn about manifests that do less than expected. `updated` are those of existing workloads."""
    pod_counts = Counter(placement.pod.source for placement in placements)
    for manifest, obj in applied:
        name = f"{manifest.kind}/{manifest.name}"
        if manifest.kind == "CronJob":
            cluster.warnings.add("CronJobSkipped", name)
        elif manifest.kind in UPSTREAM_ONLY_KINDS and not cluster.is_upstream:
            continue  # The server has warned that kube32 lacks this kind.
        elif is_workload(manifest) and not pod_counts[manifest.display_name] and manifest not in updated:
            cluster.warnings.add("NoPods", name, _explain_no_pods(obj))
        elif manifest in updated and cluster.is_upstream and (reason := find_rollout_hold(obj["spec"])):
            cluster.warnings.add("RolloutHeld", name, reason)
        if manifest.kind == "Job" and _has_later_indexes(cluster, obj, pod_counts[manifest.display_name]):
            cluster.warnings.add("IndexesNotRun", name)
        for webhook, service in _iter_unserved_webhooks(cluster, obj):
            cluster.warnings.add("WebhookWithoutPods", service, webhook)
        if manifest in updated and manifest.kind != "Pod" and (owner := get_controller_of(obj)):
            cluster.warnings.add("OperatorMayUndo", name, f"{owner.get('kind')}/{owner.get('name')}")
    workloads = {identify(obj) for manifest, obj in applied if is_workload(manifest)}
    workloads |= {placement.pod.workload for placement in placements}
    for workload in sorted(workloads):
        _check_autoscalers(cluster, workload)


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


def check_placements(cluster: ClusterCopy, placements: Sequence[Placement], workloads: Collection[Workload]) -> None:
    """Warn about the order and the nodes of the new pods. `workloads` are those of the manifests."""
    records = cluster.experiment.log.created.values()
    cluster.warnings.add("OldTemplateScaled", (record.workload[1] for record in records if record.is_outdated))
    competing = [item for item in placements if item.pod.workload in workloads and item.pod.owner]
    competing = [item for item in competing if item.pod.workload not in cluster.scope.hooks]
    kinds = list(dict.fromkeys(item.pod.owner.partition("/")[0] for item in competing))
    if len(kinds) > 1 and _may_depend_on_order(cluster, competing):
        cluster.warnings.add("ControllerOrder", kinds)
    _check_boards(cluster, placements)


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
        return "a controller deletes it, because it is one replica too many or its owner does not exist"
    spec = workload["spec"]
    for field, value in (("replicas", 0), ("parallelism", 0), ("completions", 0), ("paused", True), ("suspend", True)):
        if spec.get(field) == value:
            return f"spec.{field} is {str(value).lower()}"
    return (
        "no node matches its nodeSelector and tolerations"
        if workload["kind"] == "DaemonSet"
        else "its controller asks for none"
    )


def _check_autoscalers(cluster: ClusterCopy, workload: Workload) -> None:
    for stored in list_autoscalers(cluster.store, workload):
        autoscaler = stored.get_object()
        spec = autoscaler["spec"]
        replicas = get_nested(autoscaler, "status.desiredReplicas") or 0
        maximum = spec["maxReplicas"]
        if maximum > max(replicas, spec.get("minReplicas", 1)):
            cluster.warnings.add("AutoscalerMayScale", stored.key, workload[1], maximum)


def check_unready_pods(cluster: ClusterCopy, outcomes: Iterable[WorkloadOutcome]) -> None:
    for outcome in outcomes:
        if outcome.stuck:
            nodes = _list_blocking_nodes(cluster, (outcome.namespace, outcome.name))
            cluster.warnings.add("RolloutWaitsForNode", nodes, outcome.name)
        unready = [pod["metadata"]["name"] for pod in outcome.kept if describe_startup_problem(pod)]
        cluster.warnings.add("UnreadyPodsKept", unready, outcome.name)


def _list_blocking_nodes(cluster: ClusterCopy, workload: Workload) -> list[str]:
    """Return the nodes on which a pod of a workload stays Terminating, because no kubelet can stop it."""
    store = cluster.store
    nodes = []
    for node in sorted(cluster.loaded.down_nodes):
        pods = store.list_by_field(PODS, "spec.nodeName", node)
        if any(pod.deleting and find_workload(store, pod.get_object()) == workload for pod in pods):
            nodes.append(node)
    return nodes


def _check_boards(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    store = cluster.store

    def pods_on(node: str) -> Iterator[JsonObject]:
        return (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node))

    def get_node(name: str) -> JsonObject | None:
        return cluster.registry.lookup.get(NODES, "", name)

    stuck = [item.pod.obj for item in placements if not item.would_run]
    started = [(item.node, item.pod.obj) for item in placements if item.would_run]
    from_server = {warning.details[0] for warning in cluster.warnings if warning.kind == "Server"}
    for hint in collect_hints(cluster.state.nodes, stuck, cluster.state.server_profile):
        if hint not in from_server:
            cluster.warnings.add("TooLargeForBoards", map(get_pod_key, stuck), hint)
    if not cluster.is_strict:
        check_board_overhead(started, get_node, pods_on, cluster.warnings)
