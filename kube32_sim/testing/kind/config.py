"""Work out from the flags and the configuration file of `kind create cluster` which cluster kind would create."""

from __future__ import annotations

import json
import re
from argparse import Namespace
from collections import Counter
from typing import Any, NamedTuple

from kube32_sim.apimachinery.inputs.documents import parse_object
from kube32_sim.apimachinery.inputs.text import InputError, decode_text
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.testing.kind.command import KindError
from kube32_sim.version import KUBERNETES, KUBERNETES_RELEASE

DEFAULT_NAME = "kind"
_CONTROL_PLANE = "control-plane"
_TYPE_FIELDS = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
_PATCHES = ("kubeadmConfigPatches", "kubeadmConfigPatchesJSON6902")
_IGNORED_FIELDS = (
    *_PATCHES,
    "networking",
    "featureGates",
    "runtimeConfig",
    "containerdConfigPatches",
    "containerdConfigPatchesJSON6902",
)
_IGNORED_NODE_FIELDS = (*_PATCHES, "extraMounts", "extraPortMappings")


class NodePlan(NamedTuple):
    """A node's name, and what kind adds to the Node that a kubelet registers."""

    name: str
    labels: dict[str, str]
    taints: list[JsonObject]


class ClusterPlan(NamedTuple):
    """A cluster to create. `ignored` names the flags and fields that have no effect on it."""

    name: str
    nodes: list[NodePlan]
    ignored: list[str]


def plan_cluster(request: Namespace) -> ClusterPlan:
    """Validate a request to create a cluster, and return its plan. Raise KindError if it is invalid."""
    try:
        parse_duration(request.wait or "0s")  # The value is not needed, because a new cluster is always ready.
    except ValueError as error:
        raise KindError(f"--wait: {error}") from None
    try:
        text = decode_text(bytes.fromhex(request.config or ""))
        config: Any = parse_object(text, dialect="kind") if request.config is not None else _TYPE_FIELDS
    except InputError as error:
        raise KindError(f"--config: {error}") from None
    ignored = _check_fields(config, "", {"kind": str, "apiVersion": str, "name": str, "nodes": list}, _IGNORED_FIELDS)
    for field, expected in _TYPE_FIELDS.items():
        if config.get(field) != expected:
            raise KindError(f"--config: {field} must be {expected}")
    name = request.name or config.get("name") or DEFAULT_NAME
    if not re.fullmatch("[a-z0-9.-]+", name):
        raise KindError(f"{name!r} is not a valid cluster name; use lowercase letters, digits, dots and dashes")

    nodes = config.get("nodes") or [{}]
    for node in nodes:
        ignored += _check_fields(node, "nodes[].", {"role": str, "labels": dict, "image": str}, _IGNORED_NODE_FIELDS)
        image = request.image or node.get("image")
        if image and f"kindest/node:v{KUBERNETES_RELEASE}." not in image:
            ignored.append(f"the image {image} (the simulator serves Kubernetes {KUBERNETES})")
    if request.retain:
        ignored.append("--retain")
    return ClusterPlan(name, _plan_nodes(name, nodes), list(dict.fromkeys(ignored)))


def _check_fields(value: Any, prefix: str, used: dict[str, type], ignored: tuple[str, ...]) -> list[str]:
    """Check the names and types of a mapping's fields, and return the paths of the ignored ones that it sets."""
    if not isinstance(value, dict):
        raise KindError(f"--config: {prefix.rstrip('.')} must be a mapping")
    for field, content in value.items():
        if field not in used and field not in ignored:
            raise KindError(f"--config: unknown field {prefix}{field}; the simulated ones are {', '.join(used)}")
        if not isinstance(content, used.get(field, object) | None):
            raise KindError(f"--config: {prefix}{field} must be a {used[field].__name__}")
    return [prefix + field for field in ignored if value.get(field)]


def _plan_nodes(cluster_name: str, nodes: list[JsonObject]) -> list[NodePlan]:
    plans = []
    counts: Counter[str] = Counter()
    for node in nodes:
        role = node.get("role") or _CONTROL_PLANE
        if role not in (_CONTROL_PLANE, "worker"):
            raise KindError(f'--config: "{role}" is not a valid node role; use {_CONTROL_PLANE} or worker')
        counts[role] += 1
        labels = {key: _format_label(value) for key, value in (node.get("labels") or {}).items()}
        plan = NodePlan(f"{cluster_name}-{role}{counts[role] if counts[role] > 1 else ''}", labels, [])
        if role == _CONTROL_PLANE:
            labels[CONTROL_PLANE_LABEL] = ""
            if len(nodes) > 1:  # The only node of a cluster must also run its workloads.
                labels["node.kubernetes.io/exclude-from-external-load-balancers"] = ""
                plan.taints.append({"key": CONTROL_PLANE_LABEL, "effect": "NoSchedule"})
        plans.append(plan)
    if not counts[_CONTROL_PLANE]:
        raise KindError(f"--config: nodes must have at least one {_CONTROL_PLANE} node")
    return plans


def _format_label(value: Any) -> Any:
    """Convert a number or Boolean in a JSON file to a string, as kind does."""
    return json.dumps(value) if isinstance(value, int | float) else value or ""
