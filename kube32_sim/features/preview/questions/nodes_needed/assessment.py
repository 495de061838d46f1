"""Judge what a plan with new nodes has achieved."""

from collections import Counter
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.features.preview.cluster_copy.change_log import ChangeLog
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate
from kube32_sim.features.preview.cluster_copy.pod_roles import is_refused_by_kubelet
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_pending_pods, list_stuck_pods
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.questions.plans.steps import AddNodes, Plan
from kube32_sim.features.preview.questions.plans.trial import Outcome
from kube32_sim.features.preview.results import Placement


class Failures(NamedTuple):
    """The failures that the pods must survive: those of each `node` or `zone`, apart from the `spared` nodes."""

    domain_type: str
    spared: Collection[str]


class Shortfall(NamedTuple):
    """What a plan leaves undone. A smaller value is better.

    Attributes:
        problems: The number of pods without room, of workloads with other pods that do not run, and of other problems.
        stranded: The number of pods that failures strand. Failures are tried only if there is no problem.
    """

    problems: int = 0
    stranded: int = 0


ENOUGH = Shortfall()


class NodeAddition(NamedTuple):
    """`number` new nodes of a template, and the total number of DaemonSet pods on them."""

    template: NodeTemplate
    number: int
    daemon_pods: int


@dataclass(frozen=True, slots=True)
class Assessment:
    """The state of the copy at the end of a plan.

    Attributes:
        placements: Those of the pods that needed a node, by key. `others` are the ones that the manifests do not have.
        unplaced: The keys of the pods that do not run, or that were lost on the way.
        without_room: The keys of those for which more nodes could make a difference.
        failures: The problems of the manifests other than their pods that do not run.
        implied_failures: Further ones, which become `failures` once every pod has a node.
    """

    plan: Plan
    additions: Sequence[NodeAddition]
    placements: Mapping[str, Placement]
    others: Sequence[Placement]
    unplaced: Sequence[str]
    without_room: Collection[str]
    failures: Sequence[str]
    implied_failures: Sequence[str] = ()

    @property
    def total(self) -> int:
        return sum(addition.number for addition in self.additions)

    @property
    def shortfall(self) -> Shortfall:
        # A broken DaemonSet has one more broken pod on each new node, which must not cancel out the room that it adds.
        broken = {self.placements[key].pod.workload for key in self.unplaced if key not in self.without_room}
        return Shortfall(len(self.without_room) + len(broken) + len(self.failures) + len(self.implied_failures))


def assess(cluster: ClusterCopy, plan: Plan, outcome: Outcome) -> Assessment:
    """Describe the copy in which a plan has just been carried out."""
    store = cluster.store
    prediction = outcome.prediction
    reporter = PlacementReporter(cluster, {}, ignored_failures=cluster.loaded.failing_controllers)
    described = {item.pod.key for item in prediction.placements}
    # The prediction lacks the pods that other workloads were already unable to create.
    undescribed = (item for item in reporter.list_placements() if item.pod.key not in described)
    denied = [item for item in undescribed if not item.node and not store.get(PODS, item.pod.key)]
    # It also lacks their pods that wait, or that got a node before the manifests were applied.
    waiting = (*list_pending_pods(cluster), *list_stuck_pods(cluster))
    placed = filter(None, (store.get_by_uid(uid) for log in outcome.logs for uid in log.decisions))
    replaced = {uid for log in outcome.logs for uid in log.replacements}
    pods = {pod.key: pod for pod in (*waiting, *placed) if pod.key not in described and not pod.deleting}
    created = filter(None, map(store.get_by_uid, outcome.logs[0].created))
    pods |= {pod.key: pod for pod in created if pod.key not in described and not pod.deleting}
    uncounted = replaced.union(
        _iter_repeated_failures(cluster, outcome.logs), *(_iter_retries(log, described) for log in outcome.logs)
    )
    others = [reporter.describe_existing(pod) for pod in pods.values() if pod.uid not in uncounted]
    placements = {item.pod.key: item for item in (*prediction.placements, *denied, *others)}
    failing = [key for key, item in placements.items() if not item.would_run]
    lost = [*outcome.unreplaced, *(victim.pod for victim in outcome.victims if victim.phase != "Pending")]
    unplaced = list(dict.fromkeys((*failing, *lost)))
    without_room = {key for key in unplaced if key in lost or _lacks_room(cluster, placements[key])}
    failures = replace(prediction, placements=()).list_problems()
    additions = _list_additions(cluster, plan)
    return Assessment(
        plan, additions, placements, others, unplaced, without_room, failures, prediction.implied_failures
    )


def _iter_retries(log: ChangeLog, described: Container[str]) -> Iterator[str]:
    """Yield the UIDs of the successive replacements of failed pods. The `described` pod already stands for them."""
    for first, record in log.created.items():
        uid = first
        while record.latest.key in described and uid in log.replacements and uid not in log.preemptors:
            uid = log.replacements[uid]
            yield uid


def _iter_repeated_failures(cluster: ClusterCopy, logs: Sequence[ChangeLog]) -> Iterator[str]:
    """Yield the UIDs of the failed pods of controllers that failed even before. Only some trials see them retry."""
    for log in logs:
        for uid, record in log.created.items():
            has_failed = record.latest.get_field_value("status.phase") == "Failed"
            if has_failed and not cluster.loaded.failing_controllers.isdisjoint(record.latest.owners):
                yield uid


def _lacks_room(cluster: ClusterCopy, placement: Placement) -> bool:
    if (pod := cluster.store.get(PODS, placement.pod.key)) is None:
        return bool(placement.node)  # A DaemonSet deletes the pods that a kubelet has rejected.
    return pod.key in cluster.scheduler.cache.waiting or is_refused_by_kubelet(pod.get_object())


def _list_additions(cluster: ClusterCopy, plan: Plan) -> list[NodeAddition]:
    nodes = {name: template for step in plan if isinstance(step, AddNodes) for name, template in step.nodes.items()}
    daemon_pods: Counter[NodeTemplate] = Counter()
    for name, template in nodes.items():
        pods = cluster.store.list_by_field(PODS, "spec.nodeName", name)
        daemon_pods[template] += sum(is_daemon_pod(pod.get_object()) for pod in pods)
    return [NodeAddition(template, count, daemon_pods[template]) for template, count in Counter(nodes.values()).items()]
