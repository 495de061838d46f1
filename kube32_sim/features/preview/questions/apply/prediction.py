"""Apply manifests to the copy of a cluster, let it settle and report the difference."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.boards.hints import collect_hints
from kube32_sim.features.preview.cluster_copy.change_log import Workload, list_workload_pods
from kube32_sim.features.preview.cluster_copy.loading import remove_deadline
from kube32_sim.features.preview.cluster_copy.running import UNSETTLED_MESSAGE, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import list_autoscalers
from kube32_sim.features.preview.questions.apply.containers import find_container_problems
from kube32_sim.features.preview.questions.apply.manifests import Applier, Release, list_hook_events, plan_release
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, describe_startup_problem
from kube32_sim.features.preview.questions.board_overhead import collect_overhead_warnings
from kube32_sim.features.preview.results import Placement, Prediction, PreviewError, WorkloadOutcome
from kube32_sim.features.preview.scheduling.profiles import DEFAULT_PROFILE, collect_kube32_warnings, create_dry_run
from kube32_sim.features.preview.source.kinds import CRD_KIND, WORKLOAD_KINDS, get_kind_key
from kube32_sim.scheduler.cache import get_pod_key
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.storage.objects import StoredObject

_UPSTREAM_ONLY_KINDS = ("StatefulSet", "ReplicaSet", "ReplicationController", "HorizontalPodAutoscaler")
_CRON_JOB_WARNING = "CronJobs are skipped; to preview one, create a Job manifest from its spec.jobTemplate"
_QUOTA_DELAY_MESSAGE = (
    "exceeds a quota until other pods are gone; a real controller retries with a growing delay, so the rollout may "
    "stall for many minutes and miss its deadline; raise the quota or lower maxSurge"
)


@dataclass(frozen=True, slots=True)
class _ExistingWorkload:
    """A workload that the manifests update, and the pods that it had before."""

    manifest: Manifest
    owner: StoredObject
    pods: Sequence[StoredObject]


def is_workload(manifest: Manifest) -> bool:
    return get_kind_key(manifest.api_version, manifest.kind) in ("Pod", *WORKLOAD_KINDS)


def count_requested_pods(manifest: Manifest, nodes: int) -> int:
    """Estimate the number of pods that a manifest needs. The manifest has not been validated."""
    if manifest.kind == "DaemonSet":
        return nodes
    fields = ("spec.replicas", "spec.parallelism") if is_workload(manifest) else ()
    counts = [value for name in fields if isinstance(value := get_nested(manifest.obj, name), int)]
    if isinstance(completions := get_nested(manifest.obj, "spec.completions"), int) and counts:
        counts.append(completions)
    return max(0, min(counts, default=int(is_workload(manifest))))


def check_manifests(manifests: Sequence[Manifest], nodes: int, max_pods: int) -> None:
    """Raise PreviewError if a workload is given twice or the manifests need more than `max_pods` pods."""
    sources: dict[tuple[str, str, str], str] = {}
    for manifest in manifests:
        if is_workload(manifest) and manifest.obj["metadata"].get("name") and not list_hook_events(manifest):
            key = (manifest.kind, manifest.namespace, manifest.name)
            if key in sources:
                raise PreviewError(f"{manifest.display_name}: duplicate of the object in {sources[key]}")
            sources[key] = manifest.source
    counts = [count_requested_pods(manifest, nodes) for manifest in manifests]
    if sum(counts) > max_pods:
        title = manifests[counts.index(max(counts))].display_name
        raise PreviewError(
            f"{title}: would create {max(counts)} pods ({sum(counts)} in all manifests), "
            f"but a preview is limited to {max_pods}"
        )


async def predict(
    cluster: ClusterCopy, manifests: Sequence[Manifest], *, details: bool = False, limit: int = 0, scripts: bool = True
) -> Prediction:
    """Apply manifests to the copy, which keeps the result, and describe what happened.

    With `details`, each placement has the results of all nodes, or of the best `limit` nodes if that is not 0.
    With `scripts`, the containers of one new pod of each workload are run to see whether they fail.

    Raises:
        PreviewError: The scheduling algorithm does not support a node or pod.
    """
    warnings = list(_iter_initial_warnings(cluster))
    applier = Applier(cluster)
    existing = _find_existing_workloads(cluster, applier, manifests)
    is_upgrade = any(applier.find_existing(item) for item in manifests if item.kind not in ("Namespace", CRD_KIND))
    release = plan_release(manifests, is_upgrade=is_upgrade)
    cluster.reserved_names.update(_iter_fixed_pod_names(manifests))
    blocked_before = dict(cluster.experiment.log.failed_creates)
    earlier_errors = set(cluster.list_controller_errors())
    experiment = cluster.start_experiment(details=details, limit=limit)

    failures = await _run_release(cluster, applier, release, blocked_before)
    is_interrupted = bool(failures)
    if not experiment.is_settled:
        failures.append(UNSETTLED_MESSAGE)

    workloads = {_identify(obj): manifest for manifest, obj in applier.applied if is_workload(manifest)}
    reporter = PlacementReporter(cluster, workloads, ignored_failures=blocked_before)
    placements = reporter.list_placements()
    accepted = [item for item in existing if item.manifest in workloads.values()]
    warnings += await _check_scheduler_support(cluster, placements)
    warnings += applier.warnings
    warnings += _iter_manifest_warnings(cluster, applier.applied, placements, accepted)
    warnings += _collect_board_warnings(cluster, placements)
    warnings += reporter.warnings
    warnings += experiment.list_warnings()
    # An error can hide pods that would be needed. If pods are missing anyway, their messages explain it.
    if all(placement.node for placement in placements):
        failures += _iter_controller_errors(cluster, workloads.values(), earlier_errors)
    failures += _iter_missing_controllers(cluster, workloads.values())
    outcomes = [_summarize_update(cluster, item, placements) for item in accepted]
    warnings += _iter_unready_warnings(outcomes)
    for workload in experiment.log.delayed_by_quota if cluster.is_upstream else ():
        # A simulated controller retries within a minute, whereas a real one doubles its delay up to 1,000 seconds.
        is_rollout = any(item.deleted for item in outcomes if (item.namespace, item.name) == workload)
        is_stalled = is_rollout and workload in experiment.log.denied_by_quota
        (failures if is_stalled else warnings).append(f"{workload[1]} {_QUOTA_DELAY_MESSAGE}")
    if cluster.is_upstream and not any(outcome.stuck for outcome in outcomes):
        failures += _iter_rollout_races(cluster)
    if scripts:
        started = (item.pod for item in placements if item.node and not item.note)
        pods = [pod.obj for pod in started if pod.workload not in cluster.scope.hooks]
        for problem in await find_container_problems(cluster, pods):
            (failures if problem.is_fatal else warnings).append(str(problem))
    return Prediction(
        placements,
        outcomes=outcomes,
        warnings=list(dict.fromkeys(warnings)),
        rejections=applier.rejections,
        failures=failures,
        unstarted=reporter.unstarted,
        is_interrupted=is_interrupted,
    )


def _iter_controller_errors(
    cluster: ClusterCopy, workloads: Iterable[Manifest], earlier: Collection[tuple[str, str]]
) -> Iterator[str]:
    """Describe the errors that are new or that concern the applied workloads."""
    names = tuple(f"{manifest.namespace}/{manifest.name}" for manifest in workloads)
    for (controller, key), message in cluster.list_controller_errors().items():
        if (controller, key) not in earlier or key.startswith(names):
            yield f"the {controller} controller would keep failing on {key}: {message}"


def _collect_board_warnings(cluster: ClusterCopy, placements: Sequence[Placement]) -> list[str]:
    store = cluster.store

    def pods_on(node: str) -> Iterator[JsonObject]:
        return (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node))

    def get_node(name: str) -> JsonObject | None:
        return cluster.registry.lookup.get(NODES, "", name)

    stuck = [item.pod.obj for item in placements if not item.node or item.note]
    started = [(item.node, item.pod.obj) for item in placements if item.node and not item.note]
    hints = collect_hints(cluster.state.nodes, stuck, cluster.state.server_profile)
    return [*hints, *collect_overhead_warnings(started, get_node, pods_on)]


def _identify(obj: JsonObject) -> Workload:
    return obj["metadata"]["namespace"], f"{obj['kind']}/{obj['metadata']['name']}"


def _find_existing_workloads(
    cluster: ClusterCopy, applier: Applier, manifests: Iterable[Manifest]
) -> list[_ExistingWorkload]:
    existing = []
    for manifest in manifests:
        if is_workload(manifest) and not list_hook_events(manifest) and (owner := applier.find_existing(manifest)):
            pods = [pod for pod in list_workload_pods(cluster.store, owner) if is_active(pod.get_object())]
            existing.append(_ExistingWorkload(manifest, owner, pods))
    return existing


def _iter_fixed_pod_names(manifests: Iterable[Manifest]) -> Iterator[tuple[str, str]]:
    for manifest in manifests:
        if manifest.kind == "Pod":
            yield manifest.namespace, manifest.name
        elif manifest.kind == "StatefulSet":
            start = get_nested(manifest.obj, "spec.ordinals.start")
            first = start if isinstance(start, int) else 0
            for ordinal in range(first, first + count_requested_pods(manifest, 0)):
                yield manifest.namespace, f"{manifest.name}-{ordinal}"


async def _run_release(cluster: ClusterCopy, applier: Applier, release: Release, blocked: dict[str, str]) -> list[str]:
    """Apply the phases of a release, and return why a hook stops it. `blocked` holds the earlier failed creations."""
    if failures := await _run_hooks(cluster, applier, release.before):
        return failures
    await cluster.catch_up()
    await applier.apply(release.main)
    await _remove_job_deadlines(cluster, applier, release.main)
    # A controller that was already being denied may not retry for a while.
    cluster.experiment.log.failed_creates |= blocked
    await cluster.settle()
    return await _run_hooks(cluster, applier, release.after)


async def _remove_job_deadlines(cluster: ClusterCopy, applier: Applier, manifests: Iterable[Manifest]) -> None:
    for manifest in manifests:
        if manifest.kind == "Job" and is_workload(manifest) and (stored := applier.find_existing(manifest)):
            job = stored.copy()
            if remove_deadline(job):
                await cluster.put(stored.group_resource, stored.key, job)


async def _run_hooks(cluster: ClusterCopy, applier: Applier, hooks: Iterable[Manifest]) -> list[str]:
    """Run hooks one at a time. Return a message for the first that fails, which ends the release."""
    for hook in hooks:
        await applier.delete_existing(hook)
        rejections = len(applier.rejections)
        await applier.apply([hook])
        message = f"the hook {hook.kind}/{hook.name} would not complete, so the release would stop there"
        if len(applier.rejections) > rejections:
            return [message]
        if hook.kind not in ("Job", "Pod") or not is_workload(hook):
            continue
        obj = applier.applied[-1][1]
        cluster.scope.hooks.add(_identify(obj))
        await cluster.settle()
        stored = cluster.store.get_by_uid(obj["metadata"]["uid"])
        if stored is None or not _has_run(stored.get_object()):
            return [message]
        pods = [pod.get_object() for pod in list_workload_pods(cluster.store, stored)]
        # A failed pod means that the hook succeeded on a retry.
        pods = [pod for pod in pods if pod["status"].get("phase") != "Failed"]
        problems = await find_container_problems(cluster, pods)
        if fatal := [str(problem) for problem in problems if problem.is_fatal]:
            return [*fatal, message]
    return []


def _has_run(hook: JsonObject) -> bool:
    is_complete = any((item["type"], item["status"]) == ("Complete", "True") for item in get_conditions(hook))
    return is_complete or get_nested(hook, "status.phase") in ("Succeeded", "Running")


def _summarize_update(cluster: ClusterCopy, old: _ExistingWorkload, placements: Iterable[Placement]) -> WorkloadOutcome:
    manifest = old.manifest
    name = f"{manifest.kind}/{manifest.name}"
    log = cluster.experiment.log
    # The pods that a Deployment adds with its old template count as existing ones.
    added = [uid for uid, pod in log.created.items() if pod.is_outdated and pod.workload == (manifest.namespace, name)]
    uids = {*(pod.uid for pod in old.pods), *added}
    current = cluster.store.get_by_uid(old.owner.uid) or old.owner
    placed = {item.pod.name for item in placements if item.node and item.pod.workload == (manifest.namespace, name)}
    remaining = [pod for pod in list_workload_pods(cluster.store, current) if pod.uid in uids and not pod.deleting]
    return WorkloadOutcome(
        name,
        manifest.namespace,
        kept=[pod.get_object() for pod in remaining if pod.get_field_value("spec.nodeName") and pod.name not in placed],
        deleted=[pod for uid, pod in log.deleted.items() if uid in uids],
        placed=len(placed),
        stuck=_is_stuck(manifest.kind, current.get_object(), upstream=cluster.is_upstream),
    )


def _find_rollout_hold(spec: JsonObject) -> str:
    """Return the setting that keeps a workload from replacing its pods, or ""."""
    if spec.get("paused"):
        return "spec.paused is true"
    return "the update strategy is OnDelete" if get_nested(spec, "updateStrategy.type") == "OnDelete" else ""


def _is_stuck(kind: str, workload: JsonObject, *, upstream: bool) -> bool:
    """Return whether a settled workload still has pods that its strategy should have replaced."""
    spec = workload["spec"]
    status = workload.get("status") or {}
    if upstream and _find_rollout_hold(spec):
        return False
    if kind == "DaemonSet":
        outdated = status.get("currentNumberScheduled", 0) - status.get("updatedNumberScheduled", 0)
        return bool(outdated > 0 and get_nested(spec, "updateStrategy.type") != "OnDelete")
    if kind in ("Deployment", "StatefulSet"):
        outdated = status.get("replicas", 0) - status.get("updatedReplicas", 0)
        return bool(outdated > (get_nested(spec, "updateStrategy.rollingUpdate.partition") or 0))
    return False


async def _check_scheduler_support(cluster: ClusterCopy, placements: Sequence[Placement]) -> Sequence[str]:
    """Return warnings about what the scheduler ignores. Raise PreviewError for what Kestrel does not support."""
    state = cluster.state
    if cluster.profile == DEFAULT_PROFILE:
        return list(collect_kube32_warnings(state.nodes))
    if cluster.profile != KestrelAlgorithm.name:
        return ()
    # The DaemonSet controller may bind its pods itself.
    pods = [
        item.pod
        for item in placements
        if "DaemonSet/" not in item.pod.owner or not item.pod.obj["spec"].get("nodeName")
    ]
    scheduler = await offload(create_dry_run, state, cluster.profile, pods)
    warnings = list(scheduler.warnings)
    if any(placement.victims for placement in placements):
        warnings.append("pods would be preempted, and Kestrel ignores PodDisruptionBudgets")
    for node in sorted({placement.node for placement in placements}):
        limit = scheduler.pod_limits.get(node)
        if limit is not None and len(cluster.scheduler.cache.bindings.get_pods_on_node(node)) > limit:
            warnings.append(f"node {node} would exceed its pod limit of {limit}, which Kestrel does not enforce")
    return warnings


def _iter_initial_warnings(cluster: ClusterCopy) -> Iterator[str]:
    yield from cluster.state.warnings
    yield from cluster.loaded.warnings
    first = [key for key in cluster.loaded.active[PODS] if _was_scheduled(cluster, key)]
    first += [record.latest.key for record in cluster.experiment.log.created.values() if not record.is_deleted]
    if first:
        yield f"pending or missing pods of existing workloads are scheduled first: {format_names(first)}"


def _was_scheduled(cluster: ClusterCopy, key: str) -> bool:
    stored = cluster.store.get(PODS, key)
    return stored is not None and stored.uid in cluster.experiment.log.decisions


def _iter_manifest_warnings(
    cluster: ClusterCopy,
    applied: Sequence[tuple[Manifest, JsonObject]],
    placements: Sequence[Placement],
    existing: Iterable[_ExistingWorkload],
) -> Iterator[str]:
    pod_counts = Counter(placement.pod.source for placement in placements)
    updated = [item.manifest for item in existing]
    for manifest, obj in applied:
        if manifest.kind == "CronJob":
            yield f"{manifest.display_name}: {_CRON_JOB_WARNING}"
        elif manifest.kind in _UPSTREAM_ONLY_KINDS and not cluster.is_upstream:
            yield f"{manifest.display_name}: kube32 has no controller for this kind; use --profile kubernetes"
        elif is_workload(manifest) and not pod_counts[manifest.display_name] and manifest not in updated:
            yield f"{manifest.display_name}: creates no pods{_explain_no_pods(obj)}"
        elif manifest in updated and cluster.is_upstream and (reason := _find_rollout_hold(obj["spec"])):
            yield f"{manifest.display_name}: existing pods keep their template and a new one is not tried: {reason}"
    workloads = {_identify(obj) for manifest, obj in applied if is_workload(manifest)}
    workloads |= {placement.pod.workload for placement in placements}
    for workload in sorted(workloads):
        yield from _iter_autoscaler_warnings(cluster, workload)
    yield from _iter_lost_pod_warnings(cluster)
    for record in cluster.experiment.log.created.values():
        if record.is_outdated:
            yield f"{record.workload[1]} scales up with its old template before the rollout starts"
    owners = (item.pod.owner for item in placements if item.pod.workload not in cluster.scope.hooks)
    kinds = list(dict.fromkeys(owner.partition("/")[0] for owner in owners if owner))
    if len(kinds) > 1:
        yield f"controllers may create pods in any order; this preview assumes the order {', '.join(kinds)}"


def _iter_rollout_races(cluster: ClusterCopy) -> Iterator[str]:
    """Yield a failure for each Deployment whose old and new ReplicaSets both grow, and compete for what is left.

    The simulation shows only one order. On a real cluster, the rollout stops if the old pods win.
    """
    log = cluster.experiment.log
    with_new_pods: set[Workload] = set()
    contested: dict[Workload, str] = {}
    for uid, record in log.created.items():
        if not record.is_outdated:
            with_new_pods.add(record.workload)
        elif record.workload in log.delayed_by_quota:
            contested[record.workload] = "quota"
        elif record.workload in with_new_pods and uid not in log.decisions:
            contested[record.workload] = "room on the nodes"
    for (_, name), subject in contested.items():
        yield (
            f"the rollout of {name} can be stuck, because it also scales up its old pods, which may use up the "
            f"{subject}; change the template and the replicas separately"
        )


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


def _iter_unready_warnings(outcomes: Iterable[WorkloadOutcome]) -> Iterator[str]:
    for outcome in outcomes:
        if unready := [pod["metadata"]["name"] for pod in outcome.kept if describe_startup_problem(pod)]:
            yield f"{outcome.name} keeps pods that are not ready: {format_names(unready)}"


def _iter_lost_pod_warnings(cluster: ClusterCopy) -> Iterator[str]:
    """Yield a warning about standalone pods that the change evicts, for example with a taint."""
    log = cluster.experiment.log
    lost = [
        get_pod_key(pod)
        for uid, pod in log.deleted.items()
        if uid not in log.created and uid not in log.preemptors and not get_controller_ref(pod)
    ]
    if lost := [key for key in lost if cluster.store.get(PODS, key) is None]:
        yield f"pods without a controller would be deleted for good: {format_names(lost)}"


def _iter_missing_controllers(cluster: ClusterCopy, workloads: Iterable[Manifest]) -> Iterator[str]:
    for manifest in workloads if not cluster.is_upstream else ():
        if manifest.kind in _UPSTREAM_ONLY_KINDS and count_requested_pods(manifest, 0):
            yield f"the pods of {manifest.kind}/{manifest.name} would not be created"
