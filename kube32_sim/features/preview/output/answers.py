"""Format any answer as `table`, `wide`, `json` or `yaml`."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.answer import Answer, PodCount
from kube32_sim.features.preview.output import capacity, explanation, placements
from kube32_sim.features.preview.output.nodes_needed import render_nodes_needed
from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.questions.drain import DrainResult
from kube32_sim.features.preview.questions.explain.explanation import Explanation
from kube32_sim.features.preview.questions.nodes_needed.answer import NodesNeeded
from kube32_sim.features.preview.questions.survive import FailureAnalysis
from kube32_sim.features.preview.results import Prediction


def render_answer(answer: Answer, profile: str, output: str) -> str:
    """Return an answer with a trailing newline, or "" if there are only rejections. Text leaves out the warnings."""
    finding = answer.finding
    if isinstance(finding, Prediction):
        has_only_rejections = finding.rejections and not finding.placements and not finding.outcomes
        return "" if has_only_rejections else placements.render(finding, profile, output)
    text, document = _render_finding(finding, profile, wide=output == "wide")
    if output not in ("json", "yaml"):
        return f"{_format_verdict(answer)}{text}\n"
    if warnings := [*answer.problems, *format_warnings(answer.warnings)]:
        document["status"]["warnings"] = warnings
    return placements.render_document(document, output)


def _format_verdict(answer: Answer) -> str:
    """Return a first line for a no whose finding does not begin by saying so."""
    if answer.verdict != "no":
        return "No, because of the problems at the end. Apart from those:\n" if answer.problems else ""
    if not isinstance(answer.finding, PodCount):
        return ""
    return "No more pods fit.\n" if answer.finding.estimate.rounds == 0 else "No more pods would survive a failure.\n"


def _render_finding(
    finding: Explanation | DrainResult | FailureAnalysis | PodCount | NodesNeeded, profile: str, *, wide: bool
) -> tuple[str, JsonObject]:
    match finding:
        case Explanation():
            return explanation.render(finding, wide=wide)
        case DrainResult():
            return capacity.render_drain(profile, finding)
        case FailureAnalysis():
            return capacity.render(profile, None, finding, wide=wide)
        case PodCount(estimate, survival):
            return capacity.render(profile, estimate, survival, wide=wide)
        case NodesNeeded():
            return render_nodes_needed(profile, finding)
