"""Load the initial state of a preview from a running cluster or a file."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NAMESPACES, NODES, PODS, Resource, UnreachableError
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
            pods, classes, ranges, namespaces = await asyncio.gather(
                client.list(PODS, at=nodes.resource_version),
                _read_if_allowed(client, PRIORITY_CLASSES),
                _read_if_allowed(client, LIMIT_RANGES),
                _read_if_allowed(client, NAMESPACES),
            )
        except ApiError as error:
            raise PreviewError(f"cannot read the cluster at {access.server}: {error.message}") from error
        except UnreachableError as error:
            raise PreviewError(f"cannot reach the cluster: {error}") from error
    return ClusterState(
        nodes.items,
        pods.items,
        priority_classes=classes[0],
        limit_ranges=ranges[0],
        namespaces=None if namespaces[1] else [namespace["metadata"]["name"] for namespace in namespaces[0]],
        warnings=[warning for _, warning in (classes, ranges) if warning],
    )


async def _read_if_allowed(client: HttpClient, resource: Resource) -> tuple[list[JsonObject], str]:
    """List an optional resource. Return its objects and a warning, which is "" unless the request failed."""
    try:
        return (await client.list(resource)).items, ""
    except ApiError as error:
        return [], f"{resource.plural} cannot be read and are ignored: {error.message}"


def read_file(path: str) -> ClusterState:
    """Read the state from a file such as the output of `kubectl get nodes,pods -A -o yaml`.

    Raises ManifestError or PreviewError with one line per problem. Unknown fields produce warnings.
    """
    from kube32_sim.client.manifests import read_manifests

    collector = _StateCollector()
    for manifest in read_manifests([path]):
        try:
            collector.add(manifest)
        except PreviewError as error:
            collector.problems.append(str(error))
    if collector.problems:
        raise PreviewError("\n".join(collector.problems))
    if not collector.by_kind["Node"]:
        raise PreviewError(f"{path}: the file contains no Node")
    return ClusterState(
        collector.by_kind["Node"],
        collector.by_kind["Pod"],
        priority_classes=collector.by_kind["PriorityClass"],
        limit_ranges=collector.by_kind["LimitRange"],
        warnings=collector.warnings,
    )


class _StateCollector:
    """The decoded and defaulted objects of a state file, grouped by kind."""

    def __init__(self) -> None:
        self.by_kind: dict[str, list[JsonObject]] = {"Node": [], "Pod": [], "PriorityClass": [], "LimitRange": []}
        self.warnings: list[str] = []
        self.problems: list[str] = []
        self._seen: dict[tuple[str, str, str], str] = {}

    def add(self, manifest: Manifest) -> None:
        from kube32_sim.features.preview.objects import decode_existing, resource_type_for

        resource_type = resource_type_for(manifest)
        if resource_type is None or manifest.kind not in self.by_kind:
            raise PreviewError(f"{manifest.title}: --nodes accepts only these kinds: {', '.join(self.by_kind)}")
        obj, warnings = decode_existing(manifest, resource_type)
        self.warnings += warnings
        key = (manifest.kind, manifest.namespace if resource_type.namespaced else "", manifest.name)
        if key in self._seen:
            raise PreviewError(f"{manifest.title}: duplicate of the object in {self._seen[key]}")
        self._seen[key] = manifest.source
        self.by_kind[manifest.kind].append(obj)
