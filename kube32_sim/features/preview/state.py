"""Load the initial state of a preview from a running cluster or a file."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_noun_and_names
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.sim import PROFILE_LABEL, SCHEDULER_LABEL
from kube32_sim.client import CLOCKS, NODES, PODS, Resource, UnreachableError
from kube32_sim.features.preview.kinds import OTHER_KINDS
from kube32_sim.features.preview.placements import ClusterState, PreviewError

if TYPE_CHECKING:
    from kube32_sim.client.http import HttpClient
    from kube32_sim.client.kubeconfig import Access
    from kube32_sim.client.manifests import Manifest


PRIORITY_CLASSES = Resource("scheduling.k8s.io", "v1", "priorityclasses")
LIMIT_RANGES = Resource("", "v1", "limitranges")


async def read_cluster(access: Access) -> ClusterState:
    """Read the state from an API server, listing nodes and pods at the same resourceVersion."""
    from kube32_sim.client.http import HttpClient

    async with HttpClient(access) as client:
        try:
            nodes = await client.list(NODES)
            pods = await client.list(PODS, at=nodes.resource_version)
            resources = [Resource(group, "v1", plural) for group, plural in OTHER_KINDS.values()]
            classes, ranges, *others = await asyncio.gather(
                *(_read_if_allowed(client, resource) for resource in (PRIORITY_CLASSES, LIMIT_RANGES, *resources))
            )
            settings: dict[str, str] = {}
            with suppress(ApiError):  # Only a simulator has a Clock.
                settings = (await client.get(CLOCKS, "", "cluster"))["metadata"].get("labels", {})
        except ApiError as error:
            raise PreviewError(f"cannot read the cluster at {access.server}: {error.message}") from error
        except UnreachableError as error:
            raise PreviewError(f"cannot reach the cluster: {error}") from error
    objects = {kind: items for kind, (items, _) in zip(OTHER_KINDS, others, strict=True)}
    return ClusterState(
        nodes.items,
        pods.items,
        priority_classes=classes[0],
        limit_ranges=ranges[0],
        namespaces=[namespace["metadata"]["name"] for namespace in objects["Namespace"]] or None,
        warnings=[warning for _, warning in (classes, ranges, *others) if warning],
        objects=objects,
        server_profile=settings.get(PROFILE_LABEL, ""),
        server_scheduler=settings.get(SCHEDULER_LABEL, ""),
    )


async def _read_if_allowed(client: HttpClient, resource: Resource) -> tuple[list[JsonObject], str]:
    """List a resource and return its objects and a warning, which is "" on success.

    After an API error, the list is empty. A 404 produces no warning.
    """
    try:
        return (await client.list(resource)).items, ""
    except ApiError as error:
        return [], "" if error.code == 404 else f"{resource.plural} cannot be read and are ignored: {error.message}"


def read_file(path: str) -> ClusterState:
    """Read the state from a file such as the output of `kubectl get nodes,pods -A -o yaml`.

    Raises ManifestError or PreviewError with one line per problem. Unknown fields, and invalid objects other than
    Nodes, produce warnings.
    """
    from kube32_sim.client.manifests import read_manifests

    collector = _StateCollector()
    for manifest in read_manifests([path]):
        try:
            collector.add(manifest)
        except PreviewError as error:
            if manifest.kind == "Node":
                collector.problems.append(str(error))
            else:
                collector.warnings += [f"{line}; the object is ignored" for line in str(error).splitlines()]
    if collector.problems:
        raise PreviewError("\n".join(collector.problems))
    if not collector.by_kind["Node"]:
        raise PreviewError(f"{path}: the file contains no Node objects")
    return ClusterState(
        collector.by_kind["Node"],
        collector.by_kind["Pod"],
        priority_classes=collector.by_kind["PriorityClass"] or _infer_priority_classes(collector.by_kind["Pod"]),
        limit_ranges=collector.by_kind["LimitRange"],
        warnings=collector.warnings,
        objects={kind: collector.by_kind[kind] for kind in OTHER_KINDS},
    )


def _infer_priority_classes(pods: list[JsonObject]) -> list[JsonObject]:
    """Reconstruct the PriorityClasses that admission resolved for existing pods."""
    specs = {pod["spec"].get("priorityClassName"): pod["spec"] for pod in pods if "priority" in pod["spec"]}
    return [
        {
            "metadata": {"name": name},
            "value": spec["priority"],
            "preemptionPolicy": spec.get("preemptionPolicy", "PreemptLowerPriority"),
        }
        for name, spec in specs.items()
        if name
    ]


def assume_pod_limits(state: ClusterState) -> ClusterState:
    """Return the state with a limit of 110 pods on nodes whose `allocatable` omits `pods`, except boards.

    Handwritten Nodes often omit the limit, which kube-scheduler would treat as 0. A warning lists the affected nodes.
    """
    nodes, names = list(state.nodes), []
    for index, node in enumerate(nodes):
        allocatable = (node.get("status") or {}).get("allocatable")
        if allocatable and "pods" not in allocatable and not reports_free_resources(node):
            nodes[index] = {**node, "status": {**node["status"], "allocatable": {**allocatable, "pods": "110"}}}
            names.append(node["metadata"]["name"])
    warning = f"no status.allocatable.pods on {format_noun_and_names('node', names)}: assuming 110 pods"
    return replace(state, nodes=nodes, warnings=[*state.warnings, warning]) if names else state


class _StateCollector:
    """The decoded and defaulted objects of a state file, grouped by kind."""

    def __init__(self) -> None:
        self.by_kind: dict[str, list[JsonObject]] = {
            kind: [] for kind in ("Node", "Pod", "PriorityClass", "LimitRange", *OTHER_KINDS)
        }
        self.warnings: list[str] = []
        self.problems: list[str] = []
        self._seen: dict[tuple[str, str, str], str] = {}

    def add(self, manifest: Manifest) -> None:
        from kube32_sim.features.preview.objects import decode_existing, find_resource_type

        if manifest.kind not in self.by_kind or (resource_type := find_resource_type(manifest)) is None:
            return
        obj, warnings = decode_existing(manifest, resource_type)
        self.warnings += warnings
        key = (manifest.kind, manifest.namespace if resource_type.namespaced else "", manifest.name)
        if key in self._seen:
            uid = obj["metadata"].get("uid")
            if uid and any(other["metadata"].get("uid") == uid for other in self.by_kind[manifest.kind]):
                return  # Overlapping queries, such as `kubectl get all,pods`, repeat objects.
            raise PreviewError(f"{manifest.display_name}: duplicate of the object in {self._seen[key]}")
        self._seen[key] = manifest.source
        self.by_kind[manifest.kind].append(obj)
