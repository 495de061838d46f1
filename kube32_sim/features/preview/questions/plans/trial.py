"""Carry out a plan in the copy of a cluster. Every question that changes the copy's pods or nodes does so here."""

from collections.abc import Callable
from dataclasses import dataclass, field

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.cluster_copy.change_log import ChangeLog
from kube32_sim.features.preview.cluster_copy.draining import BlockedPod, drain
from kube32_sim.features.preview.cluster_copy.new_nodes import add_nodes
from kube32_sim.features.preview.cluster_copy.node_failures import fail_nodes
from kube32_sim.features.preview.cluster_copy.pod_moves import move_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, Timing
from kube32_sim.features.preview.questions.apply.application import DEFAULT_OPTIONS, Application, ApplyOptions
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.questions.plans.changes import make_changes
from kube32_sim.features.preview.questions.plans.steps import (
    AddNodes,
    ApplyManifests,
    DeletePods,
    DrainNodes,
    FailNodes,
    MakeChanges,
    Plan,
)
from kube32_sim.features.preview.results import Prediction, Victim


@dataclass(slots=True)
class Outcome:
    """What a plan has done to the copy. No container has run its script.

    Attributes:
        logs: The changes to pods. Applying manifests starts a second log.
        victims: The pods that were preempted.
        unreplaced: The keys of the deleted pods that nothing replaces.
        evicted, blocked: The pods that a drain has evicted, and those that it cannot.
        unevicted: The keys of the pods that Kubernetes may leave on their failed nodes.
        application, prediction: The application of the manifests, and what has become of it by the end of the plan.
    """

    logs: list[ChangeLog]
    victims: list[Victim] = field(default_factory=list)
    unreplaced: list[str] = field(default_factory=list)
    evicted: list[JsonObject] = field(default_factory=list)
    blocked: list[BlockedPod] = field(default_factory=list)
    unevicted: list[str] = field(default_factory=list)
    application: Application | None = None
    prediction: Prediction = field(default_factory=lambda: Prediction(()))

    async def check_further(self) -> Prediction:
        """Return the prediction with the results of the checks that are too slow for each trial of a search."""
        return await self.application.check_further(self.prediction) if self.application else self.prediction


async def carry_out(
    cluster: ClusterCopy,
    plan: Plan,
    timing: Timing = DEFAULT_TIMING,
    options: ApplyOptions = DEFAULT_OPTIONS,
    *,
    before_manifests: Callable[[], object] | None = None,
) -> Outcome:
    """Take the steps of a plan. The copy keeps the result, so a search calls this inside `ClusterCopy.trial`.

    Raises:
        ApiError, InapplicableChangeError: A change cannot be made.
        PreviewError: The scheduling algorithm does not support a node or pod, or admission rejects a cordon.
    """
    failed_creates = cluster.experiment.log.failed_creates
    cluster.start_experiment()
    cluster.experiment.log.failed_creates |= failed_creates  # Their controllers may not try again in time.
    outcome = Outcome([cluster.experiment.log])
    # A pod that has given up preempting in the copy never does in a cluster, and may take any room that a step makes.
    if not all(isinstance(step, DrainNodes | FailNodes) for step in plan):
        cluster.scheduler.preemptions.clear()
    for step in plan:
        match step:
            case AddNodes(nodes):
                await add_nodes(cluster, nodes, timing.arrival, last=timing.last)
            case DeletePods(keys):
                outcome.unreplaced += await move_pods(cluster, keys)
            case MakeChanges():
                await make_changes(cluster, step, timing)
            case DrainNodes(names, progress):
                outcome.evicted, outcome.blocked = await drain(cluster, names, progress)
            case FailNodes(names):
                outcome.unevicted = await fail_nodes(cluster, names)
            case ApplyManifests(manifests):
                if before_manifests is not None:
                    before_manifests()
                outcome.victims += PlacementReporter(cluster, {}).list_victims()
                outcome.application = Application(cluster, manifests, options)
                await outcome.application.run(timing)
                outcome.logs.append(cluster.experiment.log)
    outcome.victims += PlacementReporter(cluster, {}).list_victims()
    if outcome.application:
        outcome.prediction = await outcome.application.describe()
    return outcome
