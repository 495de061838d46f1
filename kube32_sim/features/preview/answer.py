"""Define the answer of a preview."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kube32_sim.features.preview.questions.drain import DrainResult
from kube32_sim.features.preview.questions.explain.explanation import Explanation
from kube32_sim.features.preview.questions.how_many.capacity import CapacityEstimate
from kube32_sim.features.preview.questions.nodes_needed.answer import NodesNeeded
from kube32_sim.features.preview.questions.survive import FailureAnalysis
from kube32_sim.features.preview.results import Prediction
from kube32_sim.features.preview.warnings import PreviewWarning, Verdict


class PodCount(NamedTuple):
    """How many more pods fit, and how many of those survive failures if that was asked."""

    estimate: CapacityEstimate
    survival: FailureAnalysis | None


type Finding = Prediction | Explanation | DrainResult | FailureAnalysis | PodCount | NodesNeeded


class Answer(NamedTuple):
    """The answer to a question. `problems` are those of the manifests, which make any answer no."""

    finding: Finding
    verdict: Verdict
    warnings: Iterable[PreviewWarning]
    problems: Sequence[str] = ()

    @property
    def is_no(self) -> bool:
        return self.verdict == "no" or bool(self.problems)
