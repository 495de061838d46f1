"""Apply manifests to the copy of a cluster, let it settle and report the difference."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from kube32_controllers.common.util.pod_control import WorkloadKey

from kube32_sim.apimachinery.group_resources import CRD_KIND, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_controller_of, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.audit import Audit
from kube32_sim.features.preview.accounting.pod_fates import classify_pods
from kube32_sim.features.preview.accounting.services import iter_port_failures, iter_service_failures
from kube32_sim.features.preview.cluster_copy.change_log import find_owner_workload, find_workload, list_workload_pods
from kube32_sim.features.preview.cluster_copy.loading import remove_deadline
from kube32_sim.features.preview.cluster_copy.retries import postpone_retries
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_stuck_pods
from kube32_sim.features.preview.questions.apply.containers import check_containers
from kube32_sim.features.preview.questions.apply.jobs import find_job_failure
from kube32_sim.features.preview.questions.apply.manifests import (
    Applier,
    count_requested_pods,
    identify,
    is_workload,
    list_hook_events,
    list_workloads,
    plan_release,
)
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.questions.apply.running_workloads import RunningWorkloadCheck
from kube32_sim.features.preview.questions.apply.warnings import (
    check_applied_objects,
    check_kestrel,
    check_placements,
    check_unready_pods,
    find_rollout_hold,
    lacks_controller,
    report_skipped_cron_jobs,
)
from kube32_sim.features.preview.results import Placement, Prediction, Workload, WorkloadOutcome
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS, WORKLOAD_KINDS
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.options import Traits
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.storage.objects import StoredObject

_KINDS_BY_CONTROLLER = {kind.lower(): kind for kind in WORKLOAD_KINDS}
_QUOTA_DELAY_MESSAGE = (
    "exceeds a quota until other pods are gone; a real controller retries with a growing delay, so the rollout may "
    "stall for many minutes; raise the quota"
)


@dataclass(frozen=True, slots=True)
class _ExistingWorkload:
    """A workload that the manifests update, and the pods that it had before."""

    manifest: Manifest
    owner: StoredObject
    pods: Sequence[StoredObject]


class ApplyOptions(NamedTuple):
    """What a prediction reports.

    Attributes:
        details: Each placement has the results of all nodes, or of the best `limit` nodes if that is not 0.
        expects_room, is_partial, with_future_jobs: See `Audit`.
        runs_cron_jobs: The caller tries the CronJobs afterwards, so no warning says that they are skipped.
    """

    details: bool = False
    limit: int = 0
    expects_room: bool = False
    is_partial: bool = False
    runs_cron_jobs: bool = False
    with_future_jobs: bool = True


DEFAULT_OPTIONS = ApplyOptions()


def _list_started_pods(cluster: ClusterCopy, placements: Iterable[Placement]) -> list[JsonObject]:
    """Return the new pods that run, other than hooks, whose containers have already been checked."""
    return [item.final_pod for item in placements if item.would_run and item.pod.workload not in cluster.scope.hooks]


class Application:
    """The application of manifests. It records the state of the copy at its creation, to tell what has changed."""

    def __init__(self, cluster: ClusterCopy, manifests: Sequence[Manifest], options: ApplyOptions) -> None:
        self._cluster = cluster
        self._options = options
        self._audit = Audit(
            cluster,
            expects_room=options.expects_room,
            is_partial=options.is_partial,
            with_future_jobs=options.with_future_jobs,
        )
        self._manifests = manifests
        self._applier = Applier(cluster)
        self._running_workloads = RunningWorkloadCheck(cluster, self._applier, manifests)
        self._existing = _find_existing_workloads(cluster, self._applier, manifests)
        self._earlier_failed_creates = dict(cluster.experiment.log.failed_creates)
        self._earlier_errors = set(cluster.list_controller_errors())
        self._hook_failures: list[str] = []

    async def run(self, timing: Timing) -> None:
        """Start an experiment, and apply the manifests between their hooks."""
        cluster = self._cluster
        cluster.start_experiment(details=self._options.details, limit=self._options.limit)
        # Let the pods that have given up preempting try again, because the change may give them other victims.
        cluster.scheduler.preemptions.clear()
        applier = self._applier
        own_objects = (item for item in self._manifests if item.kind not in ("Namespace", CRD_KIND))
        release = plan_release(self._manifests, is_upgrade=any(map(applier.find_existing, own_objects)))
        cluster.reserved_names.update(_iter_fixed_pod_names(self._manifests))
        self._hook_failures = await _run_hooks(cluster, applier, release.before)
        if self._hook_failures:
            return
        await cluster.catch_up()
        async with postpone_retries(cluster, list_workloads(release.main), timing.retries):
            await applier.apply(release.main, in_turn=timing.in_turn)
            await _remove_job_deadlines(cluster, applier, release.main)
            # Carry over the errors of controllers that could not create pods before the change. They may be in a
            # long backoff, and would otherwise not report the error again in time.
            cluster.experiment.log.failed_creates |= self._earlier_failed_creates
            applied = (obj for manifest, obj in applier.applied if not list_hook_events(manifest))
            if boards := timing.list_early_boards(applied):
                await cluster.report_before_next_pass(boards)
            await cluster.settle()
        self._hook_failures = await _run_hooks(cluster, applier, release.after)

    async def describe(self) -> Prediction:
        """Describe how the copy now differs from the one to which the manifests were applied."""
        cluster = self._cluster
        applier = self._applier
        workloads = {identify(obj): manifest for manifest, obj in applier.applied if is_workload(manifest)}
        reporter = PlacementReporter(cluster, workloads, ignored_failures=self._earlier_failed_creates)
        placements = self._without_repeated_failures(reporter.list_placements(), workloads)
        updated = [item for item in self._existing if item.manifest in workloads.values()]
        outcomes = [_summarize_update(cluster, item, placements) for item in updated]
        fates = classify_pods(cluster)
        self._audit.report(fates, _list_reported_pods(placements, outcomes))
        if cluster.profile.scheduler == KestrelAlgorithm.name:
            await check_kestrel(cluster, placements)
        check_applied_objects(cluster, applier.applied, placements, [item.manifest for item in updated])
        if not self._options.runs_cron_jobs:
            report_skipped_cron_jobs(cluster, applier.applied)
        check_placements(cluster, placements)
        check_unready_pods(cluster, outcomes)
        failures = list(self._hook_failures)
        if not self._options.is_partial:
            failures += (*iter_service_failures(cluster), *iter_port_failures(cluster, fates))
        if not cluster.experiment.is_settled:
            failures.append("the change would not finish")
        # A controller that keeps failing may not have created all its pods, so the placements could wrongly look
        # complete. If a pod is already reported as not placed, its message gives the cause.
        controller_errors = list(_iter_controller_errors(cluster, workloads, self._earlier_errors))
        are_all_placed = all(placement.node for placement in placements)
        if are_all_placed:
            failures += controller_errors
        failures += _iter_missing_controllers(cluster, workloads.values())
        failures += _check_quota_delays(cluster, outcomes)
        if cluster.traits.has_upstream_workloads and not any(outcome.stuck for outcome in outcomes):
            failures += _iter_rollout_races(cluster)
        return Prediction(
            placements,
            outcomes=outcomes,
            warnings=list(cluster.warnings),
            rejections=applier.rejections,
            failures=failures,
            implied_failures=() if are_all_placed else controller_errors,
            quota_rejections=applier.quota_rejections,
        )

    def _without_repeated_failures(self, placements: list[Placement], applied: Collection[Workload]) -> list[Placement]:
        """Leave out the pods with which other workloads go on replacing those that failed even before the change."""
        failing = self._cluster.loaded.failing_controllers
        if not failing:
            return placements
        affected = {*applied, *_iter_workloads_of_deleted_pods(self._cluster)}

        def is_repeated(placement: Placement) -> bool:
            controller = get_controller_of(placement.pod.obj) or {}
            had_failed = controller.get("uid") in failing
            return had_failed and placement.pod.workload not in affected and not placement.victims

        return [placement for placement in placements if placement.would_run or not is_repeated(placement)]

    async def check_further(self, prediction: Prediction) -> Prediction:
        """Add what takes trials of its own: the scripts of the new pods, and replacing those of other workloads."""
        cluster = self._cluster
        failures = list(prediction.failures)
        if not self._options.expects_room:
            failures += _iter_stuck_replicas(cluster, prediction.outcomes)
        started = _list_started_pods(cluster, prediction.placements)
        failures += await check_containers(cluster, started, self._find_new_jobs(prediction.placements))
        await self._running_workloads.report()
        return replace(prediction, failures=failures, warnings=list(cluster.warnings))

    def _find_new_jobs(self, placements: Sequence[Placement]) -> dict[Workload, int | None]:
        """Return the applied Jobs whose first pods all run, each with its `activeDeadlineSeconds`."""
        started = {item.pod.workload for item in placements} - self._cluster.scope.hooks
        started -= {item.pod.workload for item in placements if not item.would_run}
        jobs = (obj for manifest, obj in self._applier.applied if manifest.kind == "Job" and is_workload(manifest))
        return {identify(job): job["spec"].get("activeDeadlineSeconds") for job in jobs if identify(job) in started}


def _list_reported_pods(placements: Sequence[Placement], outcomes: Iterable[WorkloadOutcome]) -> set[str]:
    """Return the keys of the pods that a prediction accounts for."""
    keys = {placement.pod.key for placement in placements}
    keys.update(victim.pod for placement in placements for victim in placement.victims)
    keys.update(get_namespaced_name(pod) for outcome in outcomes for pod in outcome.deleted)
    return keys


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
    for workload, subject in contested.items():
        yield (
            f"the rollout of {workload.display_name} can be stuck, because it also scales up its old pods, which may "
            f"use up the {subject}; change the template and the replicas separately"
        )


def _check_quota_delays(cluster: ClusterCopy, outcomes: Sequence[WorkloadOutcome]) -> list[str]:
    """Return a failure for each rollout that a quota stalls, and warn about the other workloads that wait for one.

    A simulated controller retries within a minute, whereas a real one doubles its delay up to 1,000 seconds.
    """
    log = cluster.experiment.log
    rollouts = log.denied_by_quota & {item.workload for item in outcomes if item.deleted}
    stuck = {item.workload for item in outcomes if item.stuck}
    stalls: list[str] = []
    for workload in log.delayed_by_quota if cluster.traits.retries_slowly else ():
        if workload in stuck:
            continue
        name = workload.display_name
        message = f"{name} {_QUOTA_DELAY_MESSAGE}"
        if workload not in rollouts:
            cluster.warnings.add(Kind.QUOTA_DELAY, name)
            continue
        obj = cluster.registry.lookup.get(SCHEDULING_KINDS[workload.kind], workload.namespace, workload.name)
        strategy = get_nested(obj, "spec.strategy") or get_nested(obj, "spec.updateStrategy")
        if get_nested(strategy, "rollingUpdate.maxSurge") not in (None, 0, "0%"):
            stalls.append(f"{message} or lower maxSurge")
        elif workload.kind not in ("StatefulSet", "DaemonSet") and get_nested(strategy, "type") != "Recreate":
            stalls.append(message)
        elif any(
            other.namespace == workload.namespace and other != workload
            for other in _iter_workloads_of_deleted_pods(cluster)
        ):
            # This controller creates a pod only after the old one is gone. The quota's status then lags for just a
            # moment, so a longer wait is possible only if the pods of another workload have to stop too.
            cluster.warnings.add(Kind.QUOTA_DELAY, name)
    return stalls


def _iter_workloads_of_deleted_pods(cluster: ClusterCopy) -> Iterator[Workload]:
    log = cluster.experiment.log
    return (find_workload(cluster.store, pod) for uid, pod in log.deleted.items() if uid not in log.already_ended)


def _iter_controller_errors(
    cluster: ClusterCopy, workloads: Collection[Workload], earlier: Collection[tuple[str, str]]
) -> Iterator[str]:
    """Describe the errors that are new or that concern the applied workloads."""
    for (controller, key), message in cluster.list_controller_errors().items():
        if (controller, key) not in earlier or _find_reconciled_workload(cluster, controller, key) in workloads:
            yield f"the {controller} controller would keep failing on {key}: {message}"


def _find_reconciled_workload(cluster: ClusterCopy, controller: str, key: str) -> Workload | None:
    """Return the workload to which the object with a controller's `key` belongs, if it belongs to one."""
    target = WorkloadKey.parse(key)
    kind = _KINDS_BY_CONTROLLER.get(controller, "Pod")
    obj = cluster.registry.lookup.get(RESOURCE_TYPES[kind].group_resource, target.namespace, target.name)
    if obj is None:
        return None
    if kind == "Pod":
        return find_workload(cluster.store, obj)
    return find_owner_workload(cluster.store, target.namespace, {"kind": kind, **obj["metadata"]})


def _find_existing_workloads(
    cluster: ClusterCopy, applier: Applier, manifests: Iterable[Manifest]
) -> list[_ExistingWorkload]:
    existing = []
    for manifest in manifests:
        if is_workload(manifest) and not list_hook_events(manifest) and (owner := applier.find_existing(manifest)):
            # kube32 never replaces a failed pod of these kinds, so it keeps the place of a replica.
            keeps_failed = not cluster.traits.has_upstream_workloads and manifest.kind in ("Deployment", "DaemonSet")
            owned = list_workload_pods(cluster.store, owner)
            pods = [pod for pod in owned if is_active(pod.get_object()) or (keeps_failed and not pod.deleting)]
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
        cluster.scope.hooks.add(identify(obj))
        # The hook is about to complete without its script, which may take longer than its deadline allows.
        deadline = obj["spec"].get("activeDeadlineSeconds") if hook.kind == "Job" else None
        if deadline and (failure := await find_job_failure(cluster, identify(obj), deadline)):
            return [f"Job/{hook.name}: {failure.text}", message]
        await cluster.settle()
        stored = cluster.store.get_by_uid(obj["metadata"]["uid"])
        if stored is None or not _has_run(stored.get_object()):
            return [message]
        pods = [pod.get_object() for pod in list_workload_pods(cluster.store, stored)]
        # The hook has completed, so any failed pod was followed by a successful retry and can be ignored.
        pods = [pod for pod in pods if pod["status"].get("phase") != "Failed"]
        if fatal := await check_containers(cluster, pods):
            return [*fatal, message]
    return []


def _has_run(hook: JsonObject) -> bool:
    is_complete = any((item["type"], item["status"]) == ("Complete", "True") for item in get_conditions(hook))
    return is_complete or get_nested(hook, "status.phase") in ("Succeeded", "Running")


def _summarize_update(cluster: ClusterCopy, old: _ExistingWorkload, placements: Sequence[Placement]) -> WorkloadOutcome:
    manifest = old.manifest
    workload = Workload(manifest.namespace, f"{manifest.kind}/{manifest.name}")
    log = cluster.experiment.log
    # A Deployment that is scaled and updated at once first adds pods with its old template. Count them among the old
    # pods that the rollout must replace.
    added = [uid for uid, pod in log.created.items() if pod.is_outdated and pod.workload == workload]
    uids = {*(pod.uid for pod in old.pods), *added}
    current = cluster.store.get_by_uid(old.owner.uid) or old.owner
    placed = {item.pod.name for item in placements if item.node and item.pod.workload == workload}
    remaining = [pod for pod in list_workload_pods(cluster.store, current) if pod.uid in uids and not pod.deleting]
    deleted = [pod for uid, pod in log.deleted.items() if uid in uids]
    if failing := [item for item in placements if not item.would_run and item.pod.workload == workload]:
        # The failing pods explain why a scale-up lacks replicas. But a rollout that has deleted an old pod and may not
        # create its replacement is stuck, even if no old pod remains.
        before, after = (get_nested(owner.get_object(), "spec.template") for owner in (old.owner, current))
        is_denied = any(cluster.store.get(PODS, item.pod.key) is None for item in failing)
        is_short = before != after and is_denied and len(placed) < len(deleted)
    else:
        is_short = _lacks_replicas(manifest.kind, current.get_object())
    is_short = is_short and cluster.traits.has_upstream_workloads
    return WorkloadOutcome(
        workload.display_name,
        workload.namespace,
        kept=[pod.get_object() for pod in remaining if pod.get_field_value("spec.nodeName") and pod.name not in placed],
        deleted=deleted,
        placed=len(placed),
        stuck=is_short or _is_stuck(manifest.kind, current.get_object(), cluster.traits),
    )


def _lacks_replicas(kind: str, workload: JsonObject) -> bool:
    """Return whether a settled workload has not created all its pods, as when `Recreate` waits for an old one."""
    if kind not in ("Deployment", "StatefulSet") or workload["spec"].get("paused"):
        return False
    return bool((get_nested(workload, "status.replicas") or 0) < workload["spec"].get("replicas", 1))


def _is_stuck(kind: str, workload: JsonObject, traits: Traits) -> bool:
    """Return whether a settled workload still has pods that its strategy should have replaced."""
    spec = workload["spec"]
    status = workload.get("status") or {}
    if traits.has_upstream_workloads and find_rollout_hold(spec):
        return False
    if kind == "DaemonSet":
        outdated = status.get("currentNumberScheduled", 0) - status.get("updatedNumberScheduled", 0)
        return bool(outdated > 0 and get_nested(spec, "updateStrategy.type") != "OnDelete")
    if kind in ("Deployment", "StatefulSet"):
        outdated = status.get("replicas", 0) - status.get("updatedReplicas", 0)
        return bool(outdated > (get_nested(spec, "updateStrategy.rollingUpdate.partition") or 0))
    return False


def _iter_stuck_replicas(cluster: ClusterCopy, outcomes: Sequence[WorkloadOutcome]) -> Iterator[str]:
    """Yield a failure for each updated workload that keeps pods for which their boards still have no room."""
    stuck = {pod.key for pod in list_stuck_pods(cluster)} if outcomes else ()
    for outcome in outcomes:
        if count := sum(get_namespaced_name(pod) in stuck for pod in outcome.kept):
            yield f"{outcome.name} would keep pods that got no room on their boards ({count}); delete them first"


def _iter_missing_controllers(cluster: ClusterCopy, workloads: Iterable[Manifest]) -> Iterator[str]:
    for manifest in workloads:
        if lacks_controller(manifest.kind, cluster.traits) and count_requested_pods(manifest, 0):
            yield f"the pods of {manifest.kind}/{manifest.name} would not be created"
