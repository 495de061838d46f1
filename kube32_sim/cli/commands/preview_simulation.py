"""Copy the cluster, ask it the question of the command line, and print the answer."""

import argparse
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.cli.commands.output import write_stdout
from kube32_sim.cli.commands.preview_manifests import (
    check_output_size,
    print_findings,
    print_prediction,
    wants_details,
)
from kube32_sim.cli.progress import show_progress_bar
from kube32_sim.client.manifests import Manifest
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.cluster_copy.change_log import without_node
from kube32_sim.features.preview.cluster_copy.opening import open_copy, reopen_copy
from kube32_sim.features.preview.cluster_copy.pod_roles import needs_place
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS, ClusterCopy
from kube32_sim.features.preview.output import capacity
from kube32_sim.features.preview.output.explanation import render as render_explanation
from kube32_sim.features.preview.output.nodes_needed import render_nodes_needed
from kube32_sim.features.preview.output.placements import render_document
from kube32_sim.features.preview.output.warnings import Verdict, format_warnings
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.apply.manifests import check_manifests, count_requested_pods
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, report_moved_victims
from kube32_sim.features.preview.questions.apply.prediction import predict
from kube32_sim.features.preview.questions.board_overhead import apply_board_rules
from kube32_sim.features.preview.questions.drain import drain_nodes, select_nodes
from kube32_sim.features.preview.questions.explain.explanation import (
    audit_pending_pod,
    explain_placement,
)
from kube32_sim.features.preview.questions.how_many.analysis import CapacityAnalysis
from kube32_sim.features.preview.questions.nodes_needed.answer import count_needed_nodes
from kube32_sim.features.preview.questions.nodes_needed.assessment import Failures
from kube32_sim.features.preview.questions.plans.races import describe_race
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from kube32_sim.features.preview.questions.plans.timing import DEFAULT_TIMING, Timing, list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.questions.survive import analyze_failures
from kube32_sim.features.preview.results import CandidatePod, Placement, Prediction, PreviewError, Workload
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.options import ServeOptions, get_firmware

_EXPECTED_TRIALS = 20  # of a search for the number of nodes, for the progress bar


class Answer(NamedTuple):
    """The answer to a question. `problems` are those of the manifests, which make any answer no."""

    text: str
    document: JsonObject
    verdict: Verdict
    warnings: Warnings
    problems: Sequence[str] = ()

    @property
    def is_no(self) -> bool:
        return self.verdict == "no" or bool(self.problems)


async def simulate(
    parsed: argparse.Namespace, state: ClusterState, manifests: Sequence[Manifest], *, has_question: bool
) -> int:
    """Print the result and return the exit status."""
    try:
        result = await _run_in_copy(parsed, state, manifests, has_question=has_question)
    except BackgroundTaskError as error:
        raise PreviewError(f"the preview has no answer: {error}") from None
    return _print_answer(parsed, result) if isinstance(result, Answer) else print_prediction(parsed, result)


async def _run_in_copy(
    parsed: argparse.Namespace, state: ClusterState, manifests: Sequence[Manifest], *, has_question: bool
) -> Answer | Prediction:
    check_manifests(manifests, len(state.nodes), MAX_PODS)
    total = sum(count_requested_pods(manifest, len(state.nodes)) for manifest in manifests)
    details = wants_details(parsed) and not has_question
    if details:
        check_output_size(parsed, total, len(state.nodes))
    parent = ServeOptions(**{**state.server_options, "profile": state.server_system}) if state.server_options else None
    state = apply_board_rules(state, strict=parsed.strict, firmware=get_firmware(parsed.firmware))
    async with open_copy(state, parsed.profile, partial(PreviewControlPlane, parent=parent), manifests) as cluster:
        if parsed.how_many:
            return await _count_pods(parsed, cluster, manifests)
        if parsed.nodes_needed:
            return await _count_nodes(parsed, cluster, manifests)
        if parsed.explain is not None and not parsed.filename:
            # Unlike `predict`, this keeps the log that has the decision, if the pod was scheduled in the copy.
            pod = _find_pending_pod(parsed.explain, cluster, parsed.namespace)
            audit_pending_pod(cluster, pod)
            return await _explain(parsed, cluster, pod, (), Prediction(()))
        _, *other_timings = list_timings(cluster, [ApplyManifests(manifests)])
        with show_progress_bar(total, "pods") as cluster.on_pod_created:
            prediction = await predict(cluster, manifests, ApplyOptions(details=details, limit=parsed.limit))
        cluster.on_pod_created = int
        if not has_question:
            return prediction
        if prediction.rejections:
            raise PreviewError("\n".join(prediction.rejections))
        return await _answer(parsed, cluster, manifests, prediction, other_timings)


def _print_answer(parsed: argparse.Namespace, answer: Answer) -> int:
    if parsed.output in ("json", "yaml"):
        if warnings := [*answer.problems, *format_warnings(answer.warnings)]:
            answer.document["status"]["warnings"] = warnings
        write_stdout(render_document(answer.document, parsed.output))
    else:
        write_stdout(answer.text + "\n")
    return print_findings(parsed.output, answer.verdict, answer.problems, answer.warnings)


async def _answer(
    parsed: argparse.Namespace,
    cluster: ClusterCopy,
    manifests: Sequence[Manifest],
    prediction: Prediction,
    other_timings: Sequence[Timing],
) -> Answer:
    """Answer a question about the cluster as it is after the manifests have been applied."""
    if parsed.explain is not None:
        placement = _find_placement(parsed.explain, prediction.placements, parsed.namespace)
        report_moved_victims(cluster, (item for item in prediction.placements if item is not placement))
        return await _explain(parsed, cluster, placement, manifests, prediction)
    answer = await _take_nodes_away(parsed, cluster, prediction)
    if answer.problems:
        return answer
    # Under another timing, the pods can get other nodes, whose loss then has another outcome.
    tried = [_count_placements(prediction)]
    for timing in other_timings:
        async with reopen_copy(cluster, manifests) as copy:
            other_prediction = (await carry_out(copy, [ApplyManifests(manifests)], timing)).prediction
            placements = _count_placements(other_prediction)
            if placements in tried:
                continue
            tried.append(placements)
            other = await _take_nodes_away(parsed, copy, other_prediction)
        if other.is_no != answer.is_no:
            no = answer if answer.is_no else other
            return no._replace(problems=[*no.problems, describe_race(cluster, DEFAULT_TIMING, timing)])
    return answer


def _count_placements(prediction: Prediction) -> Counter[tuple[Workload, str]]:
    return Counter((placement.pod.workload, placement.node) for placement in prediction.placements)


async def _take_nodes_away(parsed: argparse.Namespace, cluster: ClusterCopy, prediction: Prediction) -> Answer:
    report_moved_victims(cluster, prediction.placements)
    if parsed.drain is not None:
        return await _check_drain(parsed, cluster, prediction)
    return await _check_survival(parsed, cluster, prediction)


def _list_spared_nodes(parsed: argparse.Namespace, cluster: ClusterCopy) -> frozenset[str]:
    return ControlPlaneHosts(cluster).names if parsed.workers_only else frozenset()


async def _count_nodes(parsed: argparse.Namespace, cluster: ClusterCopy, manifests: Sequence[Manifest]) -> Answer:
    failures = Failures(parsed.survive, _list_spared_nodes(parsed, cluster)) if parsed.survive else None
    with show_progress_bar(_EXPECTED_TRIALS, "trials") as progress:
        needed = await count_needed_nodes(cluster, manifests, failures, progress)
    text, document = render_nodes_needed(parsed.profile, needed)
    return Answer(text, document, "number" if needed.is_enough else "no", needed.warnings, needed.failures)


async def _check_drain(parsed: argparse.Namespace, cluster: ClusterCopy, prediction: Prediction) -> Answer:
    nodes = select_nodes(cluster, parsed.drain)
    with show_progress_bar(len(nodes), "nodes") as progress:
        drain = await drain_nodes(cluster, nodes, progress)
    text, document = capacity.render_drain(parsed.profile, drain)
    verdict: Verdict = "no" if drain.blocked or drain.stranded else "yes"
    return Answer(text, document, verdict, cluster.warnings, prediction.list_problems())


async def _check_survival(parsed: argparse.Namespace, cluster: ClusterCopy, prediction: Prediction) -> Answer:
    failing = prediction.list_failing_pods()
    with show_progress_bar(len(cluster.state.nodes), "nodes") as progress:
        analysis = await analyze_failures(cluster, parsed.survive, progress, spared=_list_spared_nodes(parsed, cluster))
    analysis = replace(analysis, unplaced=tuple(failing))
    problems = replace(prediction, placements=()).list_problems()
    cluster.warnings.add(Kind.ALREADY_PENDING, sorted(set(cluster.scheduler.cache.waiting).difference(failing)))
    text, document = capacity.render(parsed.profile, None, analysis, wide=parsed.output == "wide")
    return Answer(text, document, "yes" if analysis.is_survivable else "no", cluster.warnings, problems)


async def _count_pods(parsed: argparse.Namespace, cluster: ClusterCopy, manifests: Sequence[Manifest]) -> Answer:
    survival = None
    with show_progress_bar(MAX_PODS, "pods") as progress:
        analysis = CapacityAnalysis(cluster, progress)
        problems = await analysis.prepare(manifests, dict(parsed.count))
        cluster.on_pod_created = progress
        estimate, planner = await analysis.estimate(mix=bool(parsed.count))
        if parsed.survive:
            survival = await analysis.estimate_survival(
                planner, parsed.survive, spared=_list_spared_nodes(parsed, cluster)
            )
    cluster.warnings.extend(planner.scheduler.warnings)
    text, document = capacity.render(parsed.profile, estimate, survival, wide=parsed.output == "wide")
    is_no = estimate.rounds == 0 or (survival is not None and not survival.rounds and not survival.unbounded)
    return Answer(text, document, "no" if is_no else "number", cluster.warnings, problems)


async def _explain(
    parsed: argparse.Namespace,
    cluster: ClusterCopy,
    placement: Placement,
    manifests: Sequence[Manifest],
    prediction: Prediction,
) -> Answer:
    own_victims = tuple(victim for victim in placement.victims if not victim.evicted_for)
    explanation = await explain_placement(cluster, replace(placement, victims=own_victims), manifests, prediction)
    # The text names the victims only of a pod that fits.
    report_moved_victims(cluster, [placement], shown=own_victims if explanation.fits else ())
    text, document = render_explanation(explanation, wide=parsed.output == "wide")
    return Answer(text, document, "yes" if explanation.fits else "no", cluster.warnings, prediction.failures)


def _parse_pod_name(text: str, namespace: str) -> tuple[str, str]:
    """Parse `NAME`, `NAMESPACE/NAME` or `pod/NAME` into a namespace and a name."""
    words = text.split("/")
    if words[0] in ("pod", "pods", "po") and len(words) > 1:
        words = words[1:]
    if len(words) > 2 or not all(words):
        raise PreviewError(f"--explain: {text!r} is not a valid pod name; use NAME or NAMESPACE/NAME")
    return (words[0], words[1]) if len(words) == 2 else (namespace, words[0])


def _find_placement(text: str, placements: Sequence[Placement], default_namespace: str) -> Placement:
    namespace, name = _parse_pod_name(text, default_namespace)
    has_namespace = "/" in text.removeprefix("pod/").removeprefix("pods/").removeprefix("po/")
    named = [placement for placement in placements if placement.pod.name == name]
    matches = [placement for placement in named if placement.pod.namespace == namespace or not has_namespace]
    if len(matches) == 1:
        return matches[0]
    if matches:
        qualified = ", ".join(get_namespaced_name(placement.pod.obj) for placement in matches)
        raise PreviewError(f"--explain: multiple pods are named {name}: {qualified}")
    # The list is abbreviated, so start with the pods that most need an explanation.
    names = [get_namespaced_name(item.pod.obj) for item in sorted(placements, key=lambda item: item.would_run)]
    raise PreviewError(f"--explain: no pod {text} in the manifests (new pods: {format_names(names) or 'none'})")


def _find_pending_pod(text: str, cluster: ClusterCopy, default_namespace: str) -> Placement:
    """Find a Pending pod of the cluster, and return what has become of it in the copy."""
    key = "/".join(_parse_pod_name(text, default_namespace))
    pods = {get_namespaced_name(pod): pod for pod in cluster.state.pods}
    pod = pods.get(key)
    if pod is None:
        pending = [name for name, other in pods.items() if needs_place(other)]
        raise PreviewError(
            f"--explain: no pod {key} in the cluster "
            f"(Pending pods: {format_names(pending) or 'none'}); to explain a pod from a manifest, add -f FILE"
        )
    if is_finished(pod):
        raise PreviewError(f"--explain: pod {key} has finished, so it will not be scheduled")
    if not needs_place(pod):
        raise PreviewError(f"--explain: pod {key} is already bound to node {pod['spec']['nodeName']}")
    candidate = CandidatePod(without_node(pod), source=f"pod {key}")
    stored = cluster.store.get(PODS, key)
    if stored is None:
        return Placement(candidate, "", None, "a controller would delete the pod")
    placement = replace(PlacementReporter(cluster, {}).describe_existing(stored), pod=candidate)
    node = pod["spec"].get("nodeName")
    return replace(placement, message=f"the pod is bound to node {node}") if node else placement
