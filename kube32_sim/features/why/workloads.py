"""Say what a rollout is waiting for, and why a DaemonSet has no nodes."""

from collections import Counter
from collections.abc import Iterator, Sequence

from kube32_controllers.common.util.daemons import compute_max_unavailable, get_pinned_node
from kube32_controllers.common.util.pod_control import resolve_int_or_percent
from kube32_controllers.kube32.daemonset import find_matching_nodes
from kube32_controllers.upstream.daemonset.pods import build_tolerations, match_nodes

from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import format_noun_and_names, pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.apis.core.taints import is_tolerated
from kube32_sim.features.why.diagnosis import describe_unmatched_selector
from kube32_sim.features.why.journal import format_taint
from kube32_sim.options import Traits, WorkloadRules
from kube32_sim.storage.objects import StoredObject

KINDS = ("Deployment", "StatefulSet", "DaemonSet")


def describe_problems(
    kind: str,
    workload: JsonObject,
    pods: Sequence[JsonObject],
    nodes: Sequence[StoredObject],
    *,
    commands: Commands,
    traits: Traits,
    honors_constraints: bool = False,
) -> list[str]:
    """Return why a workload of one of `KINDS` has an unfinished rollout, or no nodes to run on.

    `nodes` are all nodes.
    `honors_constraints` says whether kube32's DaemonSets follow taints and node affinity, as upstream's always do.
    """
    spec = workload["spec"]
    status = workload.get("status") or {}
    if kind == "DaemonSet":
        updated = status.get("updatedNumberScheduled", 0)
        total = status.get("desiredNumberScheduled", 0)
        if not total:
            honors_constraints = honors_constraints or traits.has_upstream_workloads
            return list(_describe_unmatched_nodes(workload, nodes, honors_constraints=honors_constraints))
    else:
        updated = status.get("updatedReplicas", 0)
        total = max(spec.get("replicas", 1), status.get("replicas", 0))
    # A workload that has never changed has no outdated pods, even if some pods are missing.
    if updated >= total or status.get("observedGeneration", 0) <= 1:
        return []
    if get_nested(spec, "updateStrategy.type") == "OnDelete":
        cause = "updateStrategy is OnDelete, so a pod is updated only when you delete it"
    elif kind == "DaemonSet":
        cause = _describe_awaited_nodes(workload, pods, nodes, traits=traits)
    elif kind == "Deployment" and not traits.has_upstream_workloads:
        cause = ""  # kube32 replaces a Deployment's pods without waiting for any of them.
    elif spec.get("paused"):
        target = f"deployment/{get_name(workload)}", "-n", workload["metadata"]["namespace"]
        cause = f"it is paused until you run `{commands.kubectl('rollout', 'resume', *target)}`"
    else:
        cause = _describe_awaited_pods(spec, pods, outdated=total - updated, rules=traits.workloads)
    return [f"the rollout has updated {updated} of {pluralize(total, 'pod')}; {cause}"] if cause else []


def _describe_awaited_pods(spec: JsonObject, pods: Sequence[JsonObject], *, outdated: int, rules: WorkloadRules) -> str:
    """Return what holds up the rollout of a Deployment or StatefulSet, or "" if nothing does."""
    partition = get_nested(spec, "updateStrategy.rollingUpdate.partition") or 0
    if outdated <= partition:
        return f"the partition is {partition}, so the pods with lower ordinals are not updated"
    if get_nested(spec, "strategy.type") == "RollingUpdate" and not rules.counts_terminating_pods:
        pods = [pod for pod in pods if not is_terminating(pod)]
    names = sorted(get_name(pod) for pod in pods if _is_unavailable(pod) and not is_finished(pod))
    return f"it is waiting for {format_noun_and_names('pod', names)}" if names else ""


def _describe_awaited_nodes(
    daemonset: JsonObject, pods: Sequence[JsonObject], nodes: Sequence[StoredObject], *, traits: Traits
) -> str:
    """Return which nodes hold up the rollout of a DaemonSet and which limit they use up, or "" if none does."""
    desired = daemonset["status"]["desiredNumberScheduled"]
    surge = get_nested(daemonset, "spec.updateStrategy.rollingUpdate.maxSurge") or 0
    if traits.has_upstream_workloads and (limit := resolve_int_or_percent(surge, desired, up=True)):
        field = "maxSurge"
        counts = Counter(get_pinned_node(pod) for pod in pods if not is_terminating(pod))
        names = {name for name, count in counts.items() if count > 1}
    else:
        field = "maxUnavailable"
        limit = compute_max_unavailable(daemonset["spec"], desired)
        names = {get_pinned_node(pod) for pod in pods if _is_unavailable(pod)}
    awaited = {node.name: node.get_object() for node in nodes if node.name in names}
    if not traits.has_upstream_workloads:  # kube32's own controller does not wait for a node that no longer matches.
        awaited = {name: awaited[name] for name in find_matching_nodes(daemonset, awaited.values())}
    if not awaited:
        return ""
    described = [name if is_node_ready(node) else f"{name} (NotReady)" for name, node in awaited.items()]
    text = f"it is waiting for {format_noun_and_names('node', described)}"
    if len(awaited) >= limit:
        text += f", and {field} is {limit}, so the other nodes wait too"
    if not all(map(is_node_ready, awaited.values())):
        text += "; reconnect or delete each NotReady node"
    return text


def _is_unavailable(pod: JsonObject) -> bool:
    return is_terminating(pod) or not is_ready(pod)


def _describe_unmatched_nodes(
    daemonset: JsonObject, nodes: Sequence[StoredObject], *, honors_constraints: bool
) -> Iterator[str]:
    """Yield the first constraint of a DaemonSet that leaves no node, if there is one."""
    spec = daemonset["spec"]["template"]["spec"]
    selector = spec.get("nodeSelector") or {}
    selected = [node.get_object() for node in nodes if selector.items() <= node.labels.items()]
    if not nodes:
        yield "the cluster has no nodes"
    elif mismatch := describe_unmatched_selector(spec, nodes):
        yield mismatch
    elif honors_constraints and not any(match_nodes(daemonset, selected).values()):
        matching_without_taints = match_nodes(daemonset, ({"metadata": node["metadata"]} for node in selected))
        taints = {
            format_taint(taint)
            for node in selected
            if get_name(node) in matching_without_taints
            for taint in get_nested(node, "spec.taints") or ()
            if taint["effect"] != "PreferNoSchedule" and not is_tolerated(taint, build_tolerations(spec))
        }
        if taints:
            yield f"no node is eligible: the pods do not tolerate the {format_noun_and_names('taint', sorted(taints))}"
        else:
            constraint = f"nodeName {spec['nodeName']}" if spec.get("nodeName") else "required node affinity"
            yield f"the {constraint} matches no node{' that the nodeSelector allows' if selector else ''}"
