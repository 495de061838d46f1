"""Decide which nodes run a DaemonSet's pods, and build those pods."""

from collections.abc import Iterable

from kube32_controllers.common.util.daemons import HASH_LABEL, match_pod_spec, pin_by_hostname
from kube32_controllers.common.util.pod_control import build_pod_from_template
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.client.runtime.controller import build_object_reference

_TOLERATED_TAINTS = {
    "not-ready": "NoExecute",
    "unreachable": "NoExecute",
    "disk-pressure": "NoSchedule",
    "memory-pressure": "NoSchedule",
    "pid-pressure": "NoSchedule",
    "unschedulable": "NoSchedule",
}


def match_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject]) -> dict[str, bool]:
    """Return the result of `match_pod_spec` for the DaemonSet's pods."""
    spec = daemonset["spec"]["template"]["spec"]
    return match_pod_spec({**spec, "tolerations": build_tolerations(spec)}, nodes)


def build_revision_labels(daemonset: JsonObject, revision_hash: str) -> dict[str, str]:
    """Return the labels that identify the pods of a DaemonSet's current template.

    These are the revision hash and, if the DaemonSet is annotated with it, the template generation. A pod that matches
    either label is up to date.
    """
    labels = {HASH_LABEL: revision_hash}
    if generation := get_annotations(daemonset).get("deprecated.daemonset.template.generation"):
        labels["pod-template-generation"] = generation
    return labels


def build_daemon_pod(daemonset: JsonObject, node: str, revision_hash: str, *, by_hostname: bool = False) -> JsonObject:
    """Build a DaemonSet pod that is pinned to `node`, by default by replacing the template's required node affinity."""
    reference = build_object_reference("apps/v1", "DaemonSet", daemonset)
    labels = build_revision_labels(daemonset, revision_hash)
    prefix = f"{get_name(daemonset)}-"[:253]  # generateName has the same maximum length as a name
    pod = build_pod_from_template(daemonset["spec"]["template"], reference, prefix, labels)
    spec = pod["spec"]
    spec["tolerations"] = build_tolerations(spec)
    if by_hostname:
        pin_by_hostname(spec, node)
    else:
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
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
