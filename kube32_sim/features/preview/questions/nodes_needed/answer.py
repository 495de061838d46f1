"""Find the plans for `--nodes-needed`, and describe the cluster that they lead to."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, islice
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.group_resources import DAEMONSETS, NODES, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apis.kube32.local_claims import find_mounted_claim
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.accounting.new_pods import list_persistent_volumes
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate, list_node_templates
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.pod_moves import needs_moving
from kube32_sim.features.preview.cluster_copy.pod_roles import is_driver_pod, is_refused_by_kubelet, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_pending_pods, list_stuck_pods
from kube32_sim.features.preview.questions.apply.containers import check_containers
from kube32_sim.features.preview.questions.apply.placements import report_moved_victims, report_reasons
from kube32_sim.features.preview.questions.nodes_needed.assessment import ENOUGH, Assessment, Failures, assess
from kube32_sim.features.preview.questions.nodes_needed.estimate import Estimate, Purchase
from kube32_sim.features.preview.questions.nodes_needed.node_settings import list_selected_labels
from kube32_sim.features.preview.questions.nodes_needed.nodes_last import NodesLastSearch
from kube32_sim.features.preview.questions.nodes_needed.search import (
    EXPECTS_ROOM,
    MAX_NODES,
    PlanTrials,
    PurchaseSearch,
    Result,
)
from kube32_sim.features.preview.questions.plans.races import describe_race
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, DeletePods, Plan
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import Outcome, carry_out
from kube32_sim.features.preview.questions.survive import (
    NODE,
    DomainFailure,
    FailureAnalysis,
    analyze_failures,
    find_failure_domains,
)
from kube32_sim.features.preview.results import Placement, PreviewError
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.scheduler.kestrel.translation.unsupported import find_pinned_node
from kube32_sim.scheduler.kube32.claims import find_claim_placement


class Need(NamedTuple):
    """What fails without new nodes. That is either some pods, or a failure, or a race.

    Attributes:
        pods: The placements of the pods that get no room.
        existing_pods: The keys of those among them that the manifests do not have.
        failure: A loss of a node or zone that strands pods.
        race: The race that the pods can lose.
    """

    pods: Sequence[Placement] = ()
    existing_pods: Collection[str] = ()
    failure: DomainFailure | None = None
    race: str | None = None


@dataclass(frozen=True, slots=True)
class NodesNeeded:
    """The nodes to add.

    Attributes:
        nodes_first: The plan that adds the nodes before it applies the manifests, and what it achieves.
        nodes_last: A plan that needs fewer nodes, because it applies the manifests first.
        unhelped: The pods that stay pending however many nodes are added, other than drivers.
        failures: The problems of the manifests other than pods without a node.
        must_arrive_together: Pending pods could fill a node that is added before the others, ahead of its daemons.
        survival: The outcome of failures with the new nodes, if that was asked for.
        need: Set if the plan adds nodes.
        selected_labels: The keys of the labels by which anything chooses nodes.
    """

    nodes_first: Assessment
    unhelped: Sequence[str]
    failures: Sequence[str]
    warnings: Warnings
    survival: FailureAnalysis | None
    nodes_last: Assessment | None = None
    must_arrive_together: bool = False
    need: Need | None = None
    selected_labels: Collection[str] = ()

    @property
    def is_enough(self) -> bool:
        return not self.nodes_first.unplaced and (self.survival is None or self.survival.is_survivable)


async def count_needed_nodes(
    cluster: ClusterCopy, manifests: Sequence[Manifest], failures: Failures | None, progress: Callable[[int], object]
) -> NodesNeeded:
    """Find the fewest nodes with which all pods run, and survive the `failures`, those of new nodes included.

    1. Apply the manifests to `cluster`. If that is enough under every timing, no node is needed.
    2. Add one sample of each type of node to it in a trial, from which the estimate learns how much room each type has.
    3. In a second copy, search among the plans that add nodes first, and then among those that add them last.
    4. Carry out the best of the former for good, with all checks.

    Raises PreviewError if a manifest is rejected.
    """
    apply = ApplyManifests(manifests)
    default, *other_timings = list_timings(cluster, [apply])
    stuck_before = {pod.key for pod in list_stuck_pods(cluster)}
    outcome = await carry_out(cluster, [apply], default, EXPECTS_ROOM)
    if outcome.prediction.rejections:
        raise PreviewError(*outcome.prediction.rejections)
    assessment = assess(cluster, [apply], outcome)
    domains = _find_domains(cluster, failures)
    templates = _list_templates(cluster, manifests, assessment, failures)
    # Pods that do not run although they have room gain nothing from more nodes.
    has_other_problem = not assessment.without_room and assessment.shortfall != ENOUGH
    if not templates or has_other_problem or any(map(ControlPlaneHosts(cluster).would_stop, domains.values())):
        return await _describe(cluster, outcome, assessment, failures)
    need = without_nodes = None
    if assessment.without_room:
        pods = [item for key, item in assessment.placements.items() if key in assessment.without_room]
        need = Need(pods=pods, existing_pods={item.pod.key for item in assessment.others})
    else:
        without_nodes = await _describe(cluster, outcome, assessment, failures, stops_early=True)
        if without_nodes.survival and not without_nodes.is_enough:
            need = Need(failure=without_nodes.survival.worst)
        elif not other_timings:
            return without_nodes

    async with reopen_copy(cluster, manifests) as copy:
        hard_domains = [need.failure.domain] if need and need.failure else []
        trials = PlanTrials(copy, failures, progress, hard_domains)
        if without_nodes and need is None:
            if (timing := await trials.find_defeat([apply], other_timings)) is None:
                return without_nodes
            need = Need(race=describe_race(copy, default, timing))
        stuck = (pod for pod in list_stuck_pods(cluster) if pod.key in stuck_before)
        delete = DeletePods([pod.key for pod in stuck if needs_moving(pod.get_object())])
        if delete.keys and not await trials.find_defeat([delete, apply], [default, *other_timings]):
            return await _finish(copy, [delete, apply], default, failures)
        async with cluster.trial():
            templates, estimate = await _add_samples(cluster, templates, outcome, failures)
        add_nodes = partial(_build_addition, copy, templates)

        def add_nodes_first(purchase: Purchase) -> Plan:
            # The warnings are about what follows the manifests. So if there are none, let all other steps follow them.
            return [add_nodes(purchase), delete, apply] if manifests else [apply, add_nodes(purchase), delete]

        result = await PurchaseSearch(trials, estimate, templates, add_nodes_first, is_rehearsed=True).find_fewest()
        fewer = None
        if manifests and not estimate.hopeless_pods:
            last = NodesLastSearch(trials, estimate, templates, lambda purchase: [add_nodes(purchase), delete])
            fewer = await last.find_fewer_than(result.assessment.total, applied=cluster, assessment=assessment)
        return replace(await _finish_purchase(copy, result, estimate, failures, need), nodes_last=fewer)


async def _finish_purchase(
    cluster: ClusterCopy, result: Result, estimate: Estimate, failures: Failures | None, need: Need | None
) -> NodesNeeded:
    """Carry out the plan that the search has found, but do not repeat the failures if its trial has had them all."""
    has_daemon_race = bool(cluster.store.count(DAEMONSETS) and list_pending_pods(cluster))
    answer = await _finish(cluster, result.assessment.plan, result.timing, None if result.survival else failures)
    if result.survival:
        answer = replace(answer, survival=result.survival)
        cluster.warnings.extend(result.warnings)
    if result.shortfall.stranded:
        cluster.warnings.add(Kind.ZONE_LIMITED, estimate.list_limiting_zones(min(result.pods + 1, MAX_NODES)))
    if result.luckier:
        race = describe_race(cluster, result.timing, result.luckier)
        cluster.warnings.add(Kind.RACE, answer.nodes_first.unplaced or "all pods", race=race)
    return replace(
        answer,
        must_arrive_together=has_daemon_race,
        need=need if answer.nodes_first.total else None,
        selected_labels=list_selected_labels(cluster),
    )


def _find_domains(cluster: ClusterCopy, failures: Failures | None) -> dict[str, tuple[str, ...]]:
    if failures is None:
        return {}
    return find_failure_domains(cluster.capture_state(), failures.domain_type, Warnings(), spared=failures.spared)


def _list_templates(
    cluster: ClusterCopy, manifests: Sequence[Manifest], assessment: Assessment, failures: Failures | None
) -> list[NodeTemplate]:
    """Return the kinds of node to choose from, given the copy to which the manifests have been applied."""
    # A hook that gets no node interrupts the release, so not every workload of the manifests has pods yet.
    specs = [item.obj.get("spec") for item in manifests] + [
        item.pod.obj["spec"] for item in assessment.placements.values()
    ]
    # Take only the specs, because a bound pod has its node's zone among its labels.
    specs += (pod.get_object()["spec"] for pod in (cluster.store.list(PODS) if failures else ()))
    selecting = [orjson.dumps(specs)]
    fails_zones = failures is not None and failures.domain_type != NODE
    # The zone of a new node can decide what a lost node has had, even if no pod selects it. kube-scheduler spreads
    # replicas over zones, and every scheduler breaks ties by name, which a new node takes from its zone's model.
    templates = list_node_templates(cluster, selecting, in_every_zone=failures is not None)
    # A node without a zone would seem to be the best buy, only because no failure of a zone takes it.
    return [template for template in templates if template.zone or not fails_zones]


async def _add_samples(
    cluster: ClusterCopy, templates: Sequence[NodeTemplate], applied: Outcome, failures: Failures | None
) -> tuple[list[NodeTemplate], Estimate]:
    """Add a node of each template. Return the templates that can run their own DaemonSet pods, and their estimate."""
    samples = _build_addition(cluster, templates, (1,) * len(templates))
    added = await carry_out(cluster, [samples])
    usable = {name: item for name, item in samples.nodes.items() if _runs_daemons(cluster, name)} or samples.nodes
    changed = dict.fromkeys(uid for log in (*applied.logs, *added.logs) for uid in (*log.created, *log.decisions))
    estimate = Estimate(
        cluster,
        list(usable),
        changed,
        _find_domains(cluster, failures),
        unusable=samples.nodes.keys() - usable.keys(),
        fails_single_nodes=failures is not None and failures.domain_type == NODE,
    )
    return list(usable.values()), estimate


def _runs_daemons(cluster: ClusterCopy, node: str) -> bool:
    bound = [pod.get_object() for pod in cluster.store.list_by_field(PODS, "spec.nodeName", node)]
    pending = [pod.get_object() for pod in list_pending_pods(cluster)]
    unplaced = [
        *filter(is_refused_by_kubelet, bound),
        *(pod for pod in pending if find_pinned_node(pod["spec"]) == node),
    ]
    return not any(map(is_tied_to_node, unplaced))


def _build_addition(cluster: ClusterCopy, templates: Sequence[NodeTemplate], purchase: Purchase) -> AddNodes:
    nodes: dict[str, NodeTemplate] = {}
    for template, number in zip(templates, purchase, strict=True):
        names = (f"{template.name}-new-{index}" for index in count(1))
        unused = (name for name in names if name not in nodes and cluster.store.get(NODES, name) is None)
        nodes |= dict.fromkeys(islice(unused, number), template)
    return AddNodes(nodes)


async def _finish(cluster: ClusterCopy, plan: Plan, timing: Timing, failures: Failures | None) -> NodesNeeded:
    outcome = await carry_out(cluster, plan, timing, EXPECTS_ROOM)
    return await _describe(cluster, outcome, assess(cluster, plan, outcome), failures)


async def _describe(
    cluster: ClusterCopy,
    outcome: Outcome,
    assessment: Assessment,
    failures: Failures | None,
    *,
    stops_early: bool = False,
) -> NodesNeeded:
    """Run the checks that the trials of the search leave out, and give the reasons why pods do not run.

    With `stops_early`, try no further failure once one has stranded a pod.
    """
    problems = replace(await outcome.check_further(), placements=()).list_problems()
    problems += await check_containers(cluster, [item.final_pod for item in assessment.others if item.would_run])
    placements = assessment.placements
    report_reasons(cluster, placements.values())
    report_moved_victims(cluster, placements.values())
    pending = {pod.key: pod.get_object() for pod in list_pending_pods(cluster)}
    # Another board could still help a driver, if the pods that take its room went there.
    unhelped = [key for key, pod in pending.items() if not is_tied_to_node(pod) and not is_driver_pod(pod)]
    if unhelped and assessment.total >= MAX_NODES:
        cluster.warnings.add(Kind.SEARCH_STOPPED, unhelped, count=assessment.total)
        unhelped = []
    pinned = (key for key in unhelped if key in placements and _has_local_volume(cluster, placements[key]))
    cluster.warnings.add(Kind.LOCAL_VOLUME, pinned)
    survival = None
    if failures:
        domain_type, spared = failures
        survival = await analyze_failures(cluster, domain_type, spared=spared, stops_early=stops_early)
    return NodesNeeded(assessment, unhelped, problems, cluster.warnings, survival)


def _has_local_volume(cluster: ClusterCopy, placement: Placement) -> bool:
    """Return whether a pod is bound to a board's claim, or to a volume whose node affinity lists nodes by name."""
    cache = cluster.scheduler.cache
    if cache.model.binds_local_claims and (claim := find_mounted_claim(placement.pod.obj["spec"])):
        return find_claim_placement(cache, placement.pod.namespace, claim).node is not None
    return any(
        item["key"] in ("kubernetes.io/hostname", "metadata.name") and item["operator"] == "In"
        for volume in list_persistent_volumes(cluster.store, placement.pod.obj)
        for term in get_nested(volume, "spec.nodeAffinity.required.nodeSelectorTerms") or ()
        for item in (*(term.get("matchExpressions") or ()), *(term.get("matchFields") or ()))
    )
