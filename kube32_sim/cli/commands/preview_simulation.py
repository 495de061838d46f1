"""Turn the command line into a question, and print its answer."""

import argparse
from collections.abc import Sequence
from functools import partial

from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.cli.commands.output import write_stdout
from kube32_sim.cli.failures import report_failure
from kube32_sim.cli.progress import show_progress_bar
from kube32_sim.client.manifests import Manifest
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.answer import Answer
from kube32_sim.features.preview.ask import ask
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS
from kube32_sim.features.preview.output.answers import render_answer
from kube32_sim.features.preview.output.warnings import format_warnings, summarize_warnings
from kube32_sim.features.preview.question import Apply, CountNodes, Drain, Explain, HowMany, Question, Survive, Topic
from kube32_sim.features.preview.questions.apply.manifests import check_manifests, count_requested_pods
from kube32_sim.features.preview.results import MAX_NODE_RESULTS, PreviewError
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options import ServeOptions, get_firmware


async def simulate(parsed: argparse.Namespace, state: ClusterState, manifests: Sequence[Manifest]) -> int:
    """Print the answer and return the exit status."""
    check_manifests(manifests, len(state.nodes), MAX_PODS)
    question = Question(
        topic=_parse_topic(parsed),
        manifests=manifests,
        profile=parsed.profile,
        strict=parsed.strict,
        firmware=get_firmware(parsed.firmware),
    )
    if isinstance(question.topic, Apply) and question.topic.details:
        _check_output_size(parsed, manifests, len(state.nodes))
    parent = ServeOptions(**{**state.server_options, "profile": state.server_system}) if state.server_options else None
    try:
        answer = await ask(state, question, partial(PreviewControlPlane, parent=parent), show_progress_bar)
    except BackgroundTaskError as error:
        raise PreviewError(f"the preview has no answer: {error}") from None
    _print_answer(answer, parsed.profile, parsed.output)
    return 1 if answer.is_no else 0


def _parse_topic(parsed: argparse.Namespace) -> Topic:
    survive = Survive(parsed.survive, workers_only=parsed.workers_only) if parsed.survive else None
    if parsed.how_many:
        return HowMany(dict(parsed.count), survive)
    if parsed.nodes_needed:
        return CountNodes(survive)
    if parsed.explain is not None:
        return Explain(parsed.explain, parsed.namespace)
    if parsed.drain is not None:
        return Drain(parsed.drain)
    return survive or Apply(details=parsed.output != "table", limit=parsed.limit)


def _check_output_size(parsed: argparse.Namespace, manifests: Sequence[Manifest], nodes: int) -> None:
    pods = sum(count_requested_pods(manifest, nodes) for manifest in manifests)
    shown = min(nodes, parsed.limit or nodes)
    if pods * shown > MAX_NODE_RESULTS:
        raise PreviewError(
            f"-o {parsed.output} is limited to {MAX_NODE_RESULTS} per-node results: "
            f"{pods} pods on {shown} nodes would produce {pods * shown}; use -o table or --limit"
        )


def _print_answer(answer: Answer, profile: str, output: str) -> None:
    """Print an answer, and then on stderr the problems that make it no, and the warnings."""
    write_stdout(render_answer(answer, profile, output))
    if answer.problems:
        report_failure("\n".join(answer.problems))
    if output == "table":
        lines = summarize_warnings(answer.warnings, "no" if answer.is_no else answer.verdict)
    else:
        lines = [f"Warning: {text}" for text in format_warnings(answer.warnings)]
    for line in lines:
        print_stderr(line)
