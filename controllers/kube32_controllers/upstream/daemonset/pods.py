"""Decide which nodes run a DaemonSet's pods, and build those pods."""

from __future__ import annotations

from collections.abc import Iterable

from kube32_controllers.common.util.daemons import HASH_LABEL, get_required_affinity
from kube32_controllers.common.util.pod_control import build_pod_from_template
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.taints import is_tolerated
from kube32_sim.client.runtime.controller import build_object_reference
from kube32_sim.scheduler.kubernetes.constraints import parse_node_selector

_TOLERATED_TAINTS = {
    "not-ready": "NoExecute",
    "unreachable": "NoExecute",
    "disk-pressure": "NoSchedule",
    "memory-pressure": "NoSchedule",
    "pid-pressure": "NoSchedule",
    "unschedulable": "NoSchedule",
}


def match_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject]) -> dict[str, bool]:
    """Return the nodes on which the DaemonSet's pods may run, as a dict ordered by node name.

    A value is true if a new pod may be scheduled on the node. It is false if the node has an untolerated NoSchedule
    taint, which only allows an existing pod to keep running.
    """
    spec = daemonset["spec"]["template"]["spec"]
    selector = spec.get("nodeSelector", {}).items()
    terms = parse_node_selector(get_required_affinity(spec))
    tolerations = build_tolerations(spec)
    matching = {}
    for node in sorted(nodes, key=get_name):
        name = get_name(node)
        labels = node["metadata"].get("labels") or {}
        if spec.get("nodeName") and spec["nodeName"] != name:
            continue
        if not selector <= labels.items():
            continue
        effects = {
            taint["effect"]
            for taint in node.get("spec", {}).get("taints") or ()
            if not is_tolerated(taint, tolerations)
        }
        if "NoExecute" not in effects and (terms is None or any(term.matches(name, labels) for term in terms)):
            matching[name] = "NoSchedule" not in effects
    return matching


def build_revision_labels(daemonset: JsonObject, revision_hash: str) -> dict[str, str]:
    """Return the labels that identify the pods of a DaemonSet's current template.

    These are the revision hash and, if the DaemonSet is annotated with it, the template generation. A pod that matches
    either label is up to date.
    """
    labels = {HASH_LABEL: revision_hash}
    if generation := get_annotations(daemonset).get("deprecated.daemonset.template.generation"):
        labels["pod-template-generation"] = generation
    return labels


def build_daemon_pod(daemonset: JsonObject, node: str, revision_hash: str) -> JsonObject:
    """Build a DaemonSet pod that is pinned to `node` by replacing the template's required node affinity."""
    reference = build_object_reference("apps/v1", "DaemonSet", daemonset)
    labels = build_revision_labels(daemonset, revision_hash)
    prefix = f"{get_name(daemonset)}-"[:253]  # generateName has the same maximum length as a name
    pod = build_pod_from_template(daemonset["spec"]["template"], reference, prefix, labels)
    spec = pod["spec"]
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    spec["tolerations"] = build_tolerations(spec)
    node_affinity = spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})
    node_affinity[REQUIRED] = {"nodeSelectorTerms": [term]}
    return pod


def build_tolerations(spec: JsonObject) -> list[JsonObject]:
    """Return the pod spec's tolerations plus the default tolerations of DaemonSet pods.

    A default replaces an existing toleration that has the same key, operator and effect.
    """
    effects = dict(_TOLERATED_TAINTS)
    if spec.get("hostNetwork"):  # Such a pod needs no pod network, and may be the one that provides it.
        effects["network-unavailable"] = "NoSchedule"
    defaults = [
        {"key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": effect} for key, effect in effects.items()
    ]
    tolerations = []
    for existing in spec.get("tolerations", ()):
        replacements = (default for default in defaults if default.items() <= existing.items())
        tolerations.append(next(replacements, existing))
    return tolerations + [default for default in defaults if default not in tolerations]
