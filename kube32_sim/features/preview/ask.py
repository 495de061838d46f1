"""Answer a question about a cluster. The command, SchedulingPreview and thereby the dashboard all start here."""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial

from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.answer import Answer, PodCount
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory
from kube32_sim.features.preview.cluster_copy.opening import open_copy, reopen_copy
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS, ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, Timing
from kube32_sim.features.preview.question import Apply, CountNodes, Drain, Explain, HowMany, Question, Survive, Topic
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.apply.manifests import count_requested_pods
from kube32_sim.features.preview.questions.apply.placements import report_moved_victims
from kube32_sim.features.preview.questions.board_overhead import apply_board_rules
from kube32_sim.features.preview.questions.cron_jobs import CronJobCheck
from kube32_sim.features.preview.questions.drain import drain_nodes, select_nodes
from kube32_sim.features.preview.questions.explain.explanation import (
    audit_pending_pod,
    explain_placement,
)
from kube32_sim.features.preview.questions.explain.selection import find_pending_pod, find_placement
from kube32_sim.features.preview.questions.how_many.analysis import CapacityAnalysis
from kube32_sim.features.preview.questions.nodes_needed.answer import count_needed_nodes
from kube32_sim.features.preview.questions.nodes_needed.assessment import Failures
from kube32_sim.features.preview.questions.plans.races import compare_timings
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.questions.survive import analyze_failures
from kube32_sim.features.preview.results import Prediction, PreviewError, Workload
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Verdict

type ShowProgress = Callable[[int, str], AbstractContextManager[Callable[[int], object]]]
"""Takes the number and the name of the steps, and yields a function that advances by some steps."""

_EXPECTED_TRIALS = 20  # of a search for the number of nodes, for the progress bar


async def ask(
    state: ClusterState,
    question: Question,
    factory: ControlPlaneFactory,
    show_progress: ShowProgress = lambda total, steps: nullcontext(int),
) -> Answer:
    """Answer a question in a copy of the cluster, whose control plane the `factory` builds.

    Raises:
        PreviewError: The question cannot be answered, for example because it names no node of the cluster.
        BackgroundTaskError: The copy has crashed.
    """
    state = await offload(partial(apply_board_rules, state, strict=question.strict, firmware=question.firmware))
    async with open_copy(state, question.profile, factory, question.manifests, question.max_pods) as cluster:
        return await _Inquiry(cluster, question.manifests, show_progress).answer(question.topic)


class _Inquiry:
    """The work on one question, in a copy to which the manifests have not been applied yet."""

    def __init__(self, cluster: ClusterCopy, manifests: Sequence[Manifest], show_progress: ShowProgress) -> None:
        self._cluster = cluster
        self._manifests = manifests
        self._show_progress = show_progress

    async def answer(self, topic: Topic) -> Answer:
        match topic:
            case Apply(details, limit):
                cron_jobs = CronJobCheck(self._cluster)
                runs_cron_jobs = self._cluster.traits.has_upstream_workloads
                options = ApplyOptions(details=details, limit=limit, runs_cron_jobs=runs_cron_jobs)
                prediction = await self._predict(options)
                if runs_cron_jobs:
                    prediction = await cron_jobs.complete(prediction)
                return Answer(prediction, "yes", prediction.warnings, prediction.list_all_problems())
            case Explain():
                return await self._explain(topic)
            case HowMany():
                return await self._count_pods(topic)
            case CountNodes():
                return await self._count_nodes(topic)
            case Drain() | Survive():
                return await self._take_nodes_away(topic)

    async def _predict(self, options: ApplyOptions) -> Prediction:
        cluster = self._cluster
        total = sum(count_requested_pods(manifest, len(cluster.state.nodes)) for manifest in self._manifests)
        with self._show_progress(total, "pods") as cluster.on_pod_created:
            prediction = await predict(cluster, self._manifests, options)
        cluster.on_pod_created = ignore_progress
        return prediction

    async def _apply_first(self) -> Prediction:
        """Apply the manifests before a question about the result. Raise PreviewError if one is rejected."""
        prediction = await self._predict(ApplyOptions())
        if prediction.rejections:
            raise PreviewError(*prediction.rejections)
        return prediction

    async def _explain(self, topic: Explain) -> Answer:
        cluster = self._cluster
        if self._manifests:
            prediction = await self._apply_first()
            placement = find_placement(topic.pod, prediction.placements, topic.namespace)
            report_moved_victims(cluster, (item for item in prediction.placements if item is not placement))
        else:
            # Unlike `predict`, this keeps the log that has the decision, if the pod was scheduled in the copy.
            prediction = Prediction(())
            placement = find_pending_pod(topic.pod, cluster, topic.namespace)
            audit_pending_pod(cluster, placement)
        own_victims = tuple(victim for victim in placement.victims if not victim.evicted_for)
        explained = replace(placement, victims=own_victims)
        explanation = await explain_placement(cluster, explained, self._manifests, prediction)
        # The text names the victims only of a pod that fits.
        report_moved_victims(cluster, [placement], shown=own_victims if explanation.fits else ())
        return Answer(explanation, "yes" if explanation.fits else "no", cluster.warnings, prediction.failures)

    async def _count_pods(self, topic: HowMany) -> Answer:
        cluster = self._cluster
        survival = None
        with self._show_progress(MAX_PODS, "pods") as progress:
            analysis = CapacityAnalysis(cluster, progress)
            problems = await analysis.prepare(self._manifests, topic.counts)
            cluster.on_pod_created = progress
            estimate, planner = await analysis.estimate(mix=bool(topic.counts))
            if topic.survive:
                domain_type, spared = _describe_failures(cluster, topic.survive)
                survival = await analysis.estimate_survival(planner, domain_type, spared=spared)
        cluster.warnings.extend(planner.scheduler.warnings)
        is_no = estimate.rounds == 0 or (survival is not None and not survival.rounds and not survival.unbounded)
        return Answer(PodCount(estimate, survival), "no" if is_no else "number", cluster.warnings, problems)

    async def _count_nodes(self, topic: CountNodes) -> Answer:
        failures = _describe_failures(self._cluster, topic.survive) if topic.survive else None
        with self._show_progress(_EXPECTED_TRIALS, "trials") as progress:
            needed = await count_needed_nodes(self._cluster, self._manifests, failures, progress)
        return Answer(needed, "number" if needed.is_enough else "no", needed.warnings, needed.failures)

    async def _take_nodes_away(self, topic: Drain | Survive) -> Answer:
        """Apply the manifests under each timing, since the pods can get other nodes, whose loss has another outcome."""
        plan = [ApplyManifests(self._manifests)]
        timings = list_timings(self._cluster, plan)
        prediction = await self._apply_first()
        answer = await self._check_loss(topic, self._cluster, prediction)
        if answer.problems:
            return answer
        tried = [_count_placements(prediction)]

        async def attempt(timing: Timing) -> Answer:
            if timing == DEFAULT_TIMING:
                return answer
            async with reopen_copy(self._cluster, self._manifests) as copy:
                other = (await carry_out(copy, plan, timing)).prediction
                placements = _count_placements(other)
                if placements in tried:  # The comparison has gone on, so they had the verdict of the default timing.
                    return answer
                tried.append(placements)
                return await self._check_loss(topic, copy, other)

        comparison = await compare_timings(timings, attempt, lambda item: not item.is_no, witnesses=timings)
        if race := comparison.find_race(self._cluster):
            return comparison.decisive._replace(problems=[*comparison.decisive.problems, race])
        return answer

    async def _check_loss(self, topic: Drain | Survive, cluster: ClusterCopy, prediction: Prediction) -> Answer:
        report_moved_victims(cluster, prediction.placements)
        if isinstance(topic, Drain):
            return await self._check_drain(topic, cluster, prediction)
        return await self._check_survival(topic, cluster, prediction)

    async def _check_drain(self, topic: Drain, cluster: ClusterCopy, prediction: Prediction) -> Answer:
        nodes = select_nodes(cluster, topic.nodes)
        with self._show_progress(len(nodes), "nodes") as progress:
            drain = await drain_nodes(cluster, nodes, progress)
        verdict: Verdict = "no" if drain.blocked or drain.stranded else "yes"
        return Answer(drain, verdict, cluster.warnings, prediction.list_problems())

    async def _check_survival(self, topic: Survive, cluster: ClusterCopy, prediction: Prediction) -> Answer:
        failing = prediction.list_failing_pods()
        domain_type, spared = _describe_failures(cluster, topic)
        with self._show_progress(len(cluster.state.nodes), "nodes") as progress:
            analysis = await analyze_failures(cluster, domain_type, progress, spared=spared)
        analysis = replace(analysis, unplaced=tuple(failing))
        problems = replace(prediction, placements=()).list_problems()
        cluster.warnings.add(Kind.ALREADY_PENDING, sorted(set(cluster.scheduler.cache.waiting).difference(failing)))
        return Answer(analysis, "yes" if analysis.is_survivable else "no", cluster.warnings, problems)


def _describe_failures(cluster: ClusterCopy, topic: Survive) -> Failures:
    return Failures(topic.domain_type, ControlPlaneHosts(cluster).names if topic.workers_only else frozenset())


def _count_placements(prediction: Prediction) -> Counter[tuple[Workload, str]]:
    return Counter((placement.pod.workload, placement.node) for placement in prediction.placements)
