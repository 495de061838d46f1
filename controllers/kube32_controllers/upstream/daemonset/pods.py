"""Decide which nodes run a DaemonSet's pods, and build those pods."""

from __future__ import annotations

from collections.abc import Iterable

from kube32_controllers.common.util.daemons import HASH_LABEL
from kube32_controllers.common.util.pod_control import build_pod_from_template
from kube32_controllers.common.util.taints import tolerates
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.runtime.controller import build_object_reference
from kube32_sim.scheduler.kubernetes.constraints import REQUIRED, parse_node_selector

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
    selector, terms = spec.get("nodeSelector", {}).items(), parse_node_selector(_get_required_affinity(spec))
    tolerations = _build_tolerations(spec)
    matching = {}
    for node in sorted(nodes, key=get_name):
        name, labels = get_name(node), node["metadata"].get("labels") or {}
        if (spec.get("nodeName") or name) != name or not selector <= labels.items():
            continue
        effects = {
            taint["effect"]
            for taint in node.get("spec", {}).get("taints") or ()
            if not any(tolerates(item, taint["key"], taint.get("value", ""), taint["effect"]) for item in tolerations)
        }
        if "NoExecute" not in effects and (terms is None or any(term.matches(name, labels) for term in terms)):
            matching[name] = "NoSchedule" not in effects
    return matching


def build_revision_labels(daemonset: JsonObject, revision_hash: str) -> dict[str, str]:
    """Return the labels that identify the pods of a DaemonSet's current template.

    These are the revision hash and, if the DaemonSet is annotated with it, the template generation. A pod that matches
    either label is up to date.
    """
    generation = get_annotations(daemonset).get("deprecated.daemonset.template.generation")
    return {HASH_LABEL: revision_hash} | ({"pod-template-generation": generation} if generation else {})


def build_daemon_pod(daemonset: JsonObject, node: str, revision_hash: str) -> JsonObject:
    """Build a DaemonSet pod that is pinned to `node` by replacing the template's required node affinity."""
    reference, labels = (
        build_object_reference("apps/v1", "DaemonSet", daemonset),
        build_revision_labels(daemonset, revision_hash),
    )
    pod = build_pod_from_template(daemonset["spec"]["template"], reference, f"{get_name(daemonset)}-"[:253], labels)
    spec, term = pod["spec"], {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    spec["tolerations"] = _build_tolerations(spec)
    spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})[REQUIRED] = {"nodeSelectorTerms": [term]}
    return pod


def get_target_node(pod: JsonObject) -> str:
    """Return the node that the pod is bound or pinned to, or ""."""
    terms = (_get_required_affinity(pod["spec"]) or {}).get("nodeSelectorTerms", ())
    pinned = (item["values"][0] for term in terms for item in term.get("matchFields", ()) if item["operator"] == "In")
    return str(pod["spec"].get("nodeName") or next(pinned, ""))


def _get_required_affinity(spec: JsonObject) -> JsonObject | None:
    affinity: JsonObject = spec.get("affinity", {}).get("nodeAffinity", {})
    return affinity.get(REQUIRED)


def _build_tolerations(spec: JsonObject) -> list[JsonObject]:
    """Return the pod spec's tolerations plus the default tolerations of DaemonSet pods.

    A default replaces an existing toleration that has the same key, operator and effect.
    """
    effects = _TOLERATED_TAINTS | ({"network-unavailable": "NoSchedule"} if spec.get("hostNetwork") else {})
    added = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": effects[key]} for key in effects]
    existing = [next((new for new in added if new.items() <= old.items()), old) for old in spec.get("tolerations", ())]
    return existing + [new for new in added if new not in existing]
