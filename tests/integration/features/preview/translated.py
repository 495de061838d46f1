"""Convert Kestrel node and pod specs to equivalent Kubernetes objects."""

import asyncio
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.results import CandidatePod, Placement, Prediction, PreviewError
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.helpers import named, simulate, to_manifests
from tests.support import objects

TOPOLOGY_KEYS = {"node": "kubernetes.io/hostname", "zone": "topology.kubernetes.io/zone"}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
KINDS = {"pod_affinity": "podAffinity", "pod_anti_affinity": "podAntiAffinity"}


def amounts(spec: JsonObject) -> JsonObject:
    return {"cpu": f"{spec['cpu']}m", "memory": f"{spec['mem']}Mi"}


def node_object(name: str, spec: JsonObject, **extra: Any) -> JsonObject:
    labels = {**spec.get("labels", {}), TOPOLOGY_KEYS["node"]: name, TOPOLOGY_KEYS["zone"]: spec["zone"]}
    return {
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": spec.get("taints", []), **extra},
        "status": {"allocatable": amounts(spec)},
    }


def pod_from_kestrel(name: str, spec: JsonObject, **metadata: Any) -> JsonObject:
    resources = {"requests": amounts(spec["requests"])}
    if "limits" in spec:
        resources["limits"] = amounts({"cpu": 0, "mem": 0, **spec["limits"]})
    affinity = {
        KINDS[kind]: {REQUIRED: [term_object(term) for term in terms]}
        for kind, terms in spec.get("affinity", {}).items()
    }
    fields = {
        "containers": [objects.container(resources=resources)],
        "nodeSelector": spec.get("selector", {}),
        "tolerations": spec.get("tolerations", []),
        "priority": spec.get("priority", 0),
        "preemptionPolicy": spec.get("preemption", "PreemptLowerPriority"),
        "affinity": affinity,
    }
    metadata = {"namespace": "default", "labels": spec.get("labels", {}), **metadata}
    return objects.pod(name, spec=fields, **metadata)


def term_object(term: JsonObject) -> JsonObject:
    return {"labelSelector": {"matchLabels": term["match"]}, "topologyKey": TOPOLOGY_KEYS[term["topology"]]}


def on_node(pod: JsonObject, node: str, start: str = "") -> JsonObject:
    """Return the pod as running on `node`, with `start` as its status.startTime."""
    status = {"phase": "Running", **({"startTime": start} if start else {})}
    return {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": status}


def state_of(operations: list[Any], *pods: JsonObject) -> ClusterState:
    """Build a cluster state from the `add_node` operations and the given pods."""
    nodes = [node_object(*arguments) for name, *arguments in operations if name == "add_node"]
    for node in nodes:  # Without this label, a node with a few MiB of memory counts as a board.
        node["metadata"]["labels"]["kubernetes.io/os"] = "linux"
    return ClusterState(nodes, pods)


def submitted_pods(operations: list[Any]) -> list[CandidatePod]:
    """Return the pods of the `submit` operations."""
    return [CandidatePod(pod_from_kestrel(*arguments)) for name, *arguments in operations if name == "submit"]


def predict_pods(state: ClusterState, *pods: JsonObject, details: bool = False) -> Prediction:
    """Preview pods under Kestrel, with a PriorityClass for each of their priorities."""
    classes = {}
    manifests = []
    for pod in pods:
        spec = dict(pod["spec"])
        value, policy = spec.pop("priority", 0), spec.pop("preemptionPolicy", "PreemptLowerPriority")
        name = spec["priorityClassName"] = f"p{value}-{policy.lower()}"
        classes[name] = named("scheduling.k8s.io/v1", "PriorityClass", name, value=value, preemptionPolicy=policy)
        manifests.append(objects.with_kind("Pod", {**pod, "spec": spec}))
    prediction = asyncio.run(simulate(state, to_manifests(*classes.values(), *manifests), "kestrel", details=details))
    assert not prediction.rejections
    return prediction


def placements(state: ClusterState, *pods: JsonObject, details: bool = False) -> list[Placement]:
    return list(predict_pods(state, *pods, details=details).placements)


def choose_node(state: ClusterState, pod: JsonObject) -> str:
    """Return the node that Kestrel selects or nominates for a pod that has passed no admission, or ""."""
    scheduler = load_kestrel(state, [CandidatePod(pod)])
    decision = scheduler.algorithm.decide(scheduler.get_spec(pod))
    return decision.node or decision.nominated


def preview_operations(operations: list[Any]) -> list[Placement]:
    """Preview the submitted pods on the added nodes."""
    return placements(state_of(operations), *(pod.obj for pod in submitted_pods(operations)))


# Builders for native Kubernetes objects


def container(requests: Any = None, limits: Any = None, **extra: Any) -> JsonObject:
    resources = {"requests": requests or {}, "limits": limits or {}}
    return {"name": "c", "image": "i", "resources": resources, **extra}


def pod_to_translate(
    *containers: JsonObject, labels: Any = None, namespace: str = "default", **spec: Any
) -> JsonObject:
    return objects.pod(
        "p", namespace=namespace, labels=labels or {}, spec={"containers": list(containers) or [container()], **spec}
    )


def affinity(*terms: JsonObject, kind: str = "podAntiAffinity") -> JsonObject:
    return {kind: {REQUIRED: list(terms)}}


def term(match: Any = None, topology: str = "node", **extra: Any) -> JsonObject:
    return {"labelSelector": {"matchLabels": match or {}}, "topologyKey": TOPOLOGY_KEYS[topology], **extra}


def preview_errors(state: ClusterState, *pods: CandidatePod) -> list[str]:
    """Return the lines of the PreviewError that the Kestrel profile raises for this input."""
    with pytest.raises(PreviewError) as caught:
        load_kestrel(state, pods)
    return str(caught.value).splitlines()
