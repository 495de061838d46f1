"""Answer `--how-many`: search with the scheduler alone, and confirm the count by creating the pods in a simulation.

The simulation finds the limits that the search cannot see, such as quotas, volumes and admission policies.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace

from kube32_sim.apimachinery.group_resources import QUOTAS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.audit import Audit
from kube32_sim.features.preview.accounting.pod_fates import classify_pods
from kube32_sim.features.preview.accounting.services import iter_service_failures
from kube32_sim.features.preview.cluster_copy.pod_roles import is_driver_pod
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import get_scale_target, list_autoscalers
from kube32_sim.features.preview.cluster_copy.timing import MAX_BOARD_GROUPS, Timing
from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.apply.containers import (
    find_container_problems,
    list_node_matches,
    runs_script,
)
from kube32_sim.features.preview.questions.apply.manifests import (
    Applier,
    count_requested_pods,
    is_workload,
    list_hook_events,
)
from kube32_sim.features.preview.questions.apply.placements import report_moved_victims, report_reasons
from kube32_sim.features.preview.questions.how_many.capacity import (
    MAX_PODS,
    CapacityEstimate,
    CapacityPlanner,
    StopReason,
    Template,
)
from kube32_sim.features.preview.questions.how_many.failure_search import estimate_resilient_capacity
from kube32_sim.features.preview.questions.plans.races import compare_timings
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.questions.survive import FailureAnalysis, analyze_failures
from kube32_sim.features.preview.results import CandidatePod, Placement, Prediction, PreviewError, Workload
from kube32_sim.features.preview.source.decoding import POD, decode_existing
from kube32_sim.features.preview.source.kinds import DYNAMIC_ADMISSION_KINDS
from kube32_sim.features.preview.warnings import Kind, Severity, Warnings

# Up to this many pods are always created in the copy to confirm the count. More are created only if something besides
# the scheduler, such as a quota, may limit them.
ALWAYS_CONFIRMED = 250
# A count is confirmed by creating up to about this many pods in the copy. Beyond that, it rests on the scheduler alone,
# and quotas, volumes and admission policies are not checked.
MAX_CONFIRMED = 4000


class CapacityAnalysis:
    """The analysis of how many more pods of the manifests' workloads fit. Call `prepare` first."""

    def __init__(self, cluster: ClusterCopy, progress: Callable[[int], object] = ignore_progress) -> None:
        self._cluster = cluster
        self._progress = progress
        self._workloads: list[Manifest] = []
        self._templates: list[Template] = []
        self._has_other_limits = cluster.is_strict
        self._has_run_scripts = False
        self._starts_drivers = False
        self._state = cluster.state
        # These are the warnings of the answer, even while `cluster.warnings` are those of a trial.
        self._warnings = cluster.warnings

    async def prepare(self, manifests: Sequence[Manifest], counts: Mapping[str, int]) -> list[str]:
        """Apply the manifests that are not counted, and create one pod of each other workload to see it admitted.

        `counts` overrides replicas by NAME or KIND/NAME. Return the problems that make the answer no, whatever fits.

        Raises:
            PreviewError: A manifest is rejected or creates no pods, or `counts` is invalid.
        """
        self._warn_about_autoscalers(manifests)
        if list_node_matches(self._cluster):
            subject = "the ContainerBehaviors that select nodes"
            self._warnings.add(Kind.NOT_CHECKED, subject, reason="the count is only about room")
        # An autoscaler would change the number of pods. kube32 has none, and its server must get to say so.
        skipped = ("HorizontalPodAutoscaler",) if self._cluster.traits.has_upstream_workloads else ()
        manifests = [item for item in manifests if not list_hook_events(item) and item.kind not in skipped]
        self._workloads = list(filter(_is_counted, manifests))
        requested = _resolve_counts(self._workloads, counts)
        supporting = [item for item in manifests if not _is_counted(item)]
        others = await predict(self._cluster, supporting, ApplyOptions(is_partial=True))
        if others.rejections:
            raise PreviewError(*others.rejections)
        for failure in others.failures:
            self._warnings.add(Kind.POD_FAILED, (item.source for item in supporting), problem=failure)
        report_reasons(self._cluster, others.placements)
        report_moved_victims(self._cluster, others.placements)
        self._audit = Audit(self._cluster)
        self._state = self._cluster.capture_state()
        for manifest, count in zip(self._workloads, requested, strict=True):
            self._templates.append(Template(_get_template_name(manifest), await self._create_sample(manifest), count))
        self._has_other_limits |= any(self._cluster.state.objects.get(kind) for kind in DYNAMIC_ADMISSION_KINDS)
        self._has_other_limits |= bool(self._audit.new_pod_checks.small_cidrs)
        self._has_other_limits |= len(self._list_timings(requested)) > 1
        return list(iter_service_failures(self._cluster, [template.pod.obj for template in self._templates]))

    def _warn_about_autoscalers(self, manifests: Sequence[Manifest]) -> None:
        for workload in filter(is_workload, manifests):
            name = f"{workload.kind}/{workload.name}"
            new = [item.obj for item in manifests if item.kind == "HorizontalPodAutoscaler"]
            autoscalers = [item for item in new if get_scale_target(item) == name] or [
                stored.get_object()
                for stored in list_autoscalers(self._cluster.store, Workload(workload.namespace, name))
            ]
            for autoscaler in autoscalers:
                maximum = get_nested(autoscaler, "spec.maxReplicas")
                self._warnings.add(
                    Kind.NOT_CHECKED,
                    f"the autoscaler that limits {name} to {maximum} replicas",
                    reason="the count is only about room",
                )

    async def _create_sample(self, manifest: Manifest) -> CandidatePod:
        (sample,) = self._scale(manifest, 1)
        async with self._cluster.trial(keep_warnings=True):
            prediction = await predict(self._cluster, [sample])
        # The count leaves out a pod that has to preempt, so the victims of such a pod would stay where they are.
        report_moved_victims(self._cluster, filter(_adds_pod, prediction.placements))
        if len(prediction.rejections) > prediction.quota_rejections:
            raise PreviewError(*prediction.rejections)
        for failure in prediction.failures:
            name = f"{sample.kind}/{sample.name}"
            self._warnings.add(Kind.POD_FAILED, name, problem=failure.removeprefix(f"{name}: "))
        placement = next((item for item in prediction.placements if item.pod.source == sample.display_name), None)
        if placement is not None:
            pod = placement.pod
        elif prediction.rejections and manifest.kind == "Pod":
            pod = CandidatePod(decode_existing(manifest, POD), source=manifest.display_name)
        else:
            raise PreviewError(*(prediction.rejections or format_warnings(prediction.warnings)))
        # Warn if existing pods of this workload are failing. `predict` could not find them, because `_scale` gives the
        # sample's workload a different name.
        workload = Workload(manifest.namespace, f"{manifest.kind}/{manifest.name}")
        self._warnings.add(Kind.PEER_FAILING, self._audit.new_pod_checks.evidence.iter_failing_peers(workload, pod.obj))
        spec = pod.obj["spec"]
        volumes = spec.get("volumes") or []
        # Remove the claims from the pod that the scheduler-only search repeats. Each real replica may get its own
        # claim, which only the simulation can create.
        others = [item for item in volumes if "persistentVolumeClaim" not in item and "ephemeral" not in item]
        self._starts_drivers |= any(map(_is_driver, prediction.placements))
        self._has_other_limits |= (
            bool(prediction.list_problems() or prediction.rejections or spec.get("resourceClaims"))
            or others != volumes
            or self._starts_drivers
            or bool(self._cluster.store.list(QUOTAS, pod.namespace))
        )
        spec = {**spec, "volumes": others, "resourceClaims": [], "preemptionPolicy": "Never"}
        metadata = {**pod.obj["metadata"], "name": pod.name if pod.owner else manifest.name}
        return replace(pod, obj={**pod.obj, "metadata": metadata, "spec": spec})

    def _scale(self, manifest: Manifest, count: int) -> list[Manifest]:
        """Return manifests that create `count` pods at once, in addition to any that the workload already has."""
        name = manifest.name.rstrip("-")
        if Applier(self._cluster).find_existing(manifest) is not None:
            name = f"{name}-more"
            # `loaded.samples` holds an existing pod of each workload, which shows what webhooks inject, such as
            # sidecars. Register that pod under the new name too, so that the additional pods get the same injections.
            samples = self._cluster.loaded.samples
            if sample := samples.get(Workload(manifest.namespace, f"{manifest.kind}/{manifest.name}")):
                samples[Workload(manifest.namespace, f"{manifest.kind}/{name}")] = sample
        obj = deepcopy(manifest.obj)
        if manifest.kind == "Pod":
            names = (name if not index else f"{name}-{index}" for index in range(count))
            return [replace(manifest, obj=_rename(obj, pod_name)) for pod_name in names]
        spec = obj.get("spec")
        if isinstance(spec, dict):
            spec |= {"parallelism": count, "completions": count} if manifest.kind == "Job" else {"replicas": count}
            for field in ("paused", "suspend"):
                spec.pop(field, None)
            if manifest.kind == "StatefulSet":
                spec["podManagementPolicy"] = "Parallel"
        return [replace(manifest, obj=_rename(obj, name))]

    async def _create(self, counts: Sequence[int], timing: Timing) -> tuple[list[int], StopReason | None]:
        """Create pods in the current trial. Return how many of each template run, and why the first other does not."""
        scaled = [self._scale(manifest, count) for manifest, count in zip(self._workloads, counts, strict=True)]
        # `_create_sample` has already run the container scripts for one pod. Run them for more pods of a StatefulSet or
        # Job, because a script may behave differently for each ordinal or completion index.
        has_identities = any(
            manifest.kind in ("StatefulSet", "Job") and runs_script(self._cluster, template.pod.obj["spec"])
            for manifest, template in zip(self._workloads, self._templates, strict=True)
        )
        everything = [manifest for manifests in scaled for manifest in manifests]
        prediction = (await carry_out(self._cluster, [ApplyManifests(everything)], timing)).prediction
        if has_identities and not self._has_run_scripts:
            self._has_run_scripts = True
            pods = [item.final_pod for item in prediction.placements if item.would_run]
            for problem in await find_container_problems(self._cluster, pods):
                self._warnings.add(Kind.POD_FAILED, problem.workload.display_name, problem=problem.text)
            self._warnings.extend(item for item in self._cluster.warnings if item.kind is Kind.NOT_CHECKED)
        # Check the new pods on all of their nodes. `_create_sample` placed only one pod, and the other nodes may lack
        # something that the pods need, such as a CSI driver.
        self._audit.new_pod_checks.report(classify_pods(self._cluster), self._warnings)
        running = []
        reason = None
        for template, manifests, count in zip(self._templates, scaled, counts, strict=True):
            sources = {manifest.display_name for manifest in manifests}
            own = [placement for placement in prediction.placements if placement.pod.source in sources]
            running.append(min(count, sum(map(_adds_pod, own))))
            if running[-1] < count and reason is None:
                reason = StopReason(template.name, _describe_limit(own, prediction), {}, {})
        for driver in filter(_is_driver, prediction.placements):
            if not driver.would_run and reason is None:
                message = f"the driver of {driver.pod.owner} would not run: {_describe_limit([driver], prediction)}"
                reason = StopReason(self._templates[0].name, message, {}, {})
        return running, reason

    async def _try(self, counts: Sequence[int]) -> tuple[list[int], StopReason | None]:
        async def create(timing: Timing) -> tuple[list[int], StopReason | None]:
            async with self._cluster.trial():
                return await self._create(counts, timing)

        comparison = await compare_timings(self._list_timings(counts), create, lambda result: result[1] is None)
        running, reason = comparison.decisive
        if reason and (race := comparison.find_race(self._cluster)):
            reason = StopReason(reason.template, race, {}, {})
        return running, reason

    def _list_timings(self, counts: Sequence[int]) -> list[Timing]:
        """Return the timings for creating pods. The search has already placed them in the order of their workloads."""
        pairs = zip(self._workloads, counts, strict=True)
        manifests = [manifest for manifest, count in pairs for _ in range(min(count, MAX_BOARD_GROUPS))]
        timings = list_timings(self._cluster, [ApplyManifests(manifests)])
        return [timing for timing in timings if not timing.in_turn and not timing.retries]

    def _create_planner(self) -> CapacityPlanner:
        return CapacityPlanner(self._state, self._templates, self._cluster.profile.scheduler, self._progress)

    async def estimate(self, *, mix: bool) -> tuple[CapacityEstimate, CapacityPlanner]:
        """Return the estimate, and a planner that holds its pods. Several workloads imply `mix`."""
        mix = mix or len(self._templates) > 1
        planner = self._create_planner()
        estimate = planner.estimate(mix=mix)
        size = sum(planner.per_round)
        upper = MAX_PODS // size if estimate.rounds is None else estimate.rounds
        if self._has_other_limits or upper * size <= ALWAYS_CONFIRMED:
            rounds, reason = await self._confirm(planner.per_round, upper)
            if reason is not None:
                planner = self._create_planner()
                planner.limit_rounds(rounds, reason)
                estimate = planner.estimate(mix=mix)
        if mix and self._has_other_limits and sum(estimate.fits) <= MAX_CONFIRMED:
            fits, problem = await self._try(estimate.fits)
            if problem is not None and self._starts_drivers and estimate.rounds is not None:
                # Only the confirmed rounds are known to leave room for the drivers.
                fits = [min(fit, estimate.rounds * count) for fit, count in zip(fits, planner.per_round, strict=True)]
            estimate = replace(estimate, fits=tuple(fits))
        self._audit.report_shortages(planner.scheduler.algorithm, self._warnings)
        return estimate, planner

    async def _confirm(self, per_round: Sequence[int], upper: int) -> tuple[int, StopReason | None]:
        """Return the most rounds, up to `upper`, whose pods all run. If that is fewer, also return the reason."""
        size = sum(per_round)
        limit = min(upper, max(1, MAX_CONFIRMED // size))
        works = 0
        fails = limit + 1
        reason = None
        rounds = min(limit, max(1, ALWAYS_CONFIRMED // size))  # Start small, because a quota may be far lower.
        if self._cluster.is_strict:
            # The scheduler does not count the Wasm runtime, so it overfills some boards while others still have room.
            rounds = limit
        while fails - works > 1:
            running, problem = await self._try([rounds * count for count in per_round])
            if problem is None:
                works = rounds
            elif len(per_round) == 1 and not self._starts_drivers:
                # With drivers, the search must go on, because the pods that run may have taken a driver's room.
                return running[0], problem
            else:
                fails = rounds
                reason = problem
            rounds = min(limit, 4 * works) if reason is None else (works + fails) // 2
        if reason is None and limit < upper:
            self._warnings.add(
                Kind.COUNT_NOT_CONFIRMED,
                (item.name for item in self._templates),
                checks="quotas, volumes and admission policies",
                count=limit * size,
            )
        return works, reason

    async def estimate_survival(
        self, planner: CapacityPlanner, domain_type: str, *, spared: Collection[str] = ()
    ) -> FailureAnalysis:
        """Return how many of the planner's rounds leave room for the failure of any node or zone."""
        found = estimate_resilient_capacity(planner, domain_type, self._progress, spared=spared)
        upper = min(found.rounds or 0, max(1, MAX_CONFIRMED // sum(planner.per_round)))
        if upper < (found.rounds or 0):
            names = (item.name for item in self._templates)
            self._warnings.add(Kind.COUNT_NOT_CONFIRMED, names, checks="failures", count=upper * sum(planner.per_round))
        # Each attempt gets its own warnings, because the user should see only those of the attempt that is returned,
        # and the reasons why the next larger one fails.
        warnings: dict[int, Warnings] = {}

        async def simulate(rounds: int) -> FailureAnalysis:
            counts = [rounds * count for count in planner.per_round]

            async def fail_each(timing: Timing) -> FailureAnalysis:
                async with self._cluster.trial():
                    await self._create(counts, timing)
                    warnings[rounds] = self._cluster.experiment.warnings = Warnings()
                    return await analyze_failures(self._cluster, domain_type, self._progress, spared=spared)

            comparison = await compare_timings(self._list_timings(counts), fail_each, lambda item: item.is_survivable)
            return replace(comparison.decisive, rounds=rounds)

        failing = await simulate(upper)
        if failing.is_survivable:
            self._warnings.extend(warnings[upper])
            worst = failing.worst if found.rounds is None else found.worst
            return replace(failing, rounds=found.rounds or 0, unbounded=found.unbounded, worst=worst)
        surviving = None
        low = -1
        while upper - low > 1:
            # Fewer pods do not save the control plane, so there is nothing to search for.
            middle = 0 if failing.loses_control_plane else (low + upper) // 2
            analysis = await simulate(middle)
            if analysis.is_survivable:
                low = middle
                surviving = analysis
            else:
                upper = middle
                failing = analysis
        self._warnings.extend(warnings[max(low, 0)])
        self._warnings.extend(item for item in warnings[upper] if item.kind.value.severity is Severity.REASON)
        return replace(failing, rounds=None) if surviving is None else replace(surviving, worst=failing.worst)


def _rename(obj: JsonObject, name: str) -> JsonObject:
    metadata = {key: value for key, value in obj["metadata"].items() if key != "generateName"}
    return {**obj, "metadata": {**metadata, "name": name}}


def _get_template_name(manifest: Manifest) -> str:
    return f"pod/{manifest.name}" if manifest.kind == "Pod" else f"{manifest.kind}/{manifest.name}"


def _is_driver(placement: Placement) -> bool:
    return is_driver_pod(placement.pod.obj)


def _adds_pod(placement: Placement) -> bool:
    return placement.would_run and not any(victim.is_direct for victim in placement.victims)


def _describe_limit(placements: Sequence[Placement], prediction: Prediction) -> str:
    for placement in placements:
        if not _adds_pod(placement):
            return (placement.note or placement.message).removesuffix(".")
    return next(iter((*map(str, prediction.rejections), *prediction.failures)), "no more pods would be created")


def _is_counted(manifest: Manifest) -> bool:
    """Return whether a manifest can be scaled. A DaemonSet cannot, so its pods only take room from the others."""
    return is_workload(manifest) and manifest.kind != "DaemonSet"


def _resolve_counts(workloads: Sequence[Manifest], counts: Mapping[str, int]) -> list[int]:
    if not workloads:
        raise PreviewError(
            "--how-many: the manifests contain no Pod or workload to count; a DaemonSet runs one pod per node"
        )
    unused = dict(counts)
    requested = []
    for manifest in workloads:
        name = _get_template_name(manifest)
        keys = [key for key in unused if key.lower() in (name.lower(), manifest.name)]
        requested.append(unused.pop(keys[0]) if keys else count_requested_pods(manifest, 0))
    if not 0 < sum(requested) <= MAX_PODS:
        raise PreviewError(f"--count: the total must be between 1 and {MAX_PODS} pods, got {sum(requested)}")
    if unused:
        names = ", ".join(map(_get_template_name, workloads))
        raise PreviewError(f"--count: {', '.join(unused)}: no such workload; the manifests contain {names}")
    return requested
