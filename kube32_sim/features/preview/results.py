"""Define the results of a preview."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import nsmallest
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.input_problems import InputProblem, InputProblemsError
from kube32_sim.features.preview.warnings import PreviewWarning

# One response holds at most this many results, each for one pod on one node. A result takes a few hundred bytes as
# JSON, and ten times that in memory.
MAX_NODE_RESULTS = 250_000


class PreviewError(InputProblemsError):
    """A preview cannot be computed."""


class Workload(NamedTuple):
    """Identifies a Deployment or other owner of pods. A standalone pod is its own workload.

    Attributes:
        display_name: The kind and name, such as `Deployment/web` or `Pod/web`.
    """

    namespace: str
    display_name: str

    @property
    def kind(self) -> str:
        return self.display_name.partition("/")[0]

    @property
    def name(self) -> str:
        return self.display_name.partition("/")[2]


@dataclass(frozen=True, slots=True)
class CandidatePod:
    """A pod to be placed.

    Attributes:
        owner: The workload, such as `Deployment/web`, or "" for a standalone pod.
        source: The originating file and object, for messages.
        volume_paths: The field path of each volume in the StatefulSet that owns the pod. Empty for other owners.
    """

    obj: JsonObject
    owner: str = ""
    source: str = ""
    volume_paths: Sequence[str] = ()

    @property
    def namespace(self) -> str:
        return str(self.obj["metadata"]["namespace"])

    @property
    def name(self) -> str:
        return str(self.obj["metadata"]["name"])

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def workload(self) -> Workload:
        return Workload(self.namespace, self.owner or f"Pod/{self.name}")


@dataclass(frozen=True, slots=True)
class WorkloadOutcome:
    """The existing pods that a workload update keeps and deletes, and the number of new pods that it places.

    `stuck` is true if outdated pods remain when the rollout can make no more progress.
    """

    name: str
    namespace: str
    kept: Sequence[JsonObject]
    deleted: Sequence[JsonObject]
    placed: int
    stuck: bool

    @property
    def workload(self) -> Workload:
        return Workload(self.namespace, self.name)


@dataclass(frozen=True, slots=True)
class Victim:
    """A preempted pod (`namespace/name`) and its new node, or else "" and the `phase` in which it is left.

    `is_direct` is false if the pod makes room not for the placed pod, but for another, such as a victim's replacement.
    `evicted_for` is the `namespace/name` of the pod that was already pending, if such a pod started the preemptions.
    """

    pod: str
    priority: int
    node: str = ""
    phase: Literal["Pending", "Deleted", "Failed"] = "Pending"
    is_direct: bool = True
    evicted_for: str | None = None


class NodeResult(NamedTuple):
    """The filter and score result of one node for one pod.

    Attributes:
        reason: The first failing filter's reason, or "" if the node is feasible.
        percentages: The share of each scored resource that would remain free.
        detail: Specifics of the reason, such as the taint or the free amount.
        plugins: The weighted score of each plugin, if the scheduling algorithm names them.
    """

    node: str
    reason: str = ""
    score: int | None = None
    percentages: tuple[tuple[str, int], ...] = ()
    detail: str = ""
    plugins: tuple[tuple[str, int], ...] = ()

    @property
    def is_feasible(self) -> bool:
        return not self.reason


@dataclass(frozen=True, slots=True)
class Placement:
    """The predicted scheduling decision for one pod.

    Attributes:
        node: The selected node, or "" if the pod fits nowhere.
        score: The node's score, or None if the node was not selected by scoring.
        tied: The nodes that share the best score, or empty if there was no tie.
        victims: Preempted pods in eviction order, including those that the replacements of victims preempt.
        node_results: Per-node results before preemption, if details were requested.
        note: A kubelet rejection or a later preemption, or "".
        omitted: Number of node results that `limit_results` dropped.
        message_gives_reason: Whether `message` says why the pod skipped the scheduler or had to preempt others,
            instead of only repeating the pod and its node.
        replacement: The pod that runs on `node` after a later pod has preempted this one, if it starts there.
        is_refused: Whether admission, such as a quota, keeps the pod's controller from creating it.
    """

    pod: CandidatePod
    node: str
    score: int | None
    message: str
    tied: tuple[str, ...] = ()
    victims: tuple[Victim, ...] = ()
    node_results: tuple[NodeResult, ...] = ()
    note: str = ""
    omitted: int = 0
    message_gives_reason: bool = False
    replacement: JsonObject | None = None
    is_refused: bool = False

    @property
    def would_run(self) -> bool:
        """Whether the pod gets a node and starts there. A pod that is preempted counts if its replacement does."""
        return self.replacement is not None or (bool(self.node) and not self.note)

    @property
    def result(self) -> Literal["Starts", "DoesNotStart", "NotPlaced", "NotCreated"]:
        if self.would_run or self.node:
            return "Starts" if self.would_run else "DoesNotStart"
        return "NotCreated" if self.is_refused else "NotPlaced"

    @property
    def final_pod(self) -> JsonObject:
        """The replacement, or else the pod itself. Use this to find the pod in the copy, because names can differ."""
        return self.replacement or self.pod.obj


@dataclass(frozen=True, slots=True)
class Prediction:
    """The predicted result of applying manifests.

    Attributes:
        rejections: Each reason why the API server would reject an object.
        failures: Problems that neither a placement nor an outcome shows, such as a hook that cannot run.
        implied_failures: Further problems, which are not printed because a pod without a node may be their cause.
        quota_rejections: Number of `rejections` that are due to an exceeded ResourceQuota.
        passed_runs: The CronJobs of which one run was tried without a problem. Its pods are not among the `placements`.
    """

    placements: Sequence[Placement]
    outcomes: Sequence[WorkloadOutcome] = ()
    warnings: Sequence[PreviewWarning] = ()
    rejections: Sequence[InputProblem] = ()
    failures: Sequence[str] = ()
    implied_failures: Sequence[str] = ()
    quota_rejections: int = 0
    passed_runs: Sequence[Workload] = ()

    def list_failing_pods(self) -> list[str]:
        """Return `namespace/name` of each pod that would not run on the node that it is given, if any."""
        return [item.pod.key for item in self.placements if not item.would_run]

    def list_problems(self) -> list[str]:
        """Return a summary of everything that would fail, apart from the `rejections`."""
        total = len(self.placements)
        problems = []
        if unplaced := sum(not placement.node for placement in self.placements):
            problems.append(f"{unplaced} of {total} pods would not be placed")
        if unstarted := sum(placement.result == "DoesNotStart" for placement in self.placements):
            problems.append(f"{unstarted} of {total} pods would not pass kubelet admission or not start")
        problems += [f"the rollout of {outcome.name} would be stuck" for outcome in self.outcomes if outcome.stuck]
        return [*problems, *self.failures]

    def list_all_problems(self) -> list[str]:
        """Return every reason why the answer is no, for the command and the dashboard alike. A yes has none."""
        return [*map(str, self.rejections), *self.list_problems()]


def select_best_nodes(nodes: Iterable[str], scores: Mapping[str, int], selected: str, limit: int) -> list[str]:
    """Return the `limit` best nodes, starting with the selected one. `scores` holds only the feasible nodes."""
    return nsmallest(limit, nodes, key=lambda node: (node != selected, node not in scores, -scores.get(node, 0), node))


def limit_results(results: tuple[NodeResult, ...], selected: str, limit: int) -> tuple[NodeResult, ...]:
    """Return the results of the `limit` best nodes, or all results in their order if `limit` is 0 or not exceeded."""
    if not 0 < limit < len(results):
        return results
    by_node = {result.node: result for result in results}
    scores = {result.node: result.score or 0 for result in results if result.is_feasible}
    return tuple(by_node[node] for node in select_best_nodes(by_node, scores, selected, limit))
