"""Warn about a pod or pod template that will not run on the cluster's boards as its author expects."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_SHA256, modules, node_files
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.registry.kinds.inline_images import BLOBS, BlobStore
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.hints import NODES, explain_oversized_pod
from kube32_sim.storage.interface import Store

PODS = ("", "pods")


class PodWarningHook(KindHook):
    """Hook that warns about oversized pods, unknown nodes and modules that a board cannot load.

    `has_scheduler` tells whether the pods of a missing node are rescheduled.
    """

    def __init__(self, store: Store, blobs: BlobStore, *, has_scheduler: bool) -> None:
        self._store = store
        self._blobs = blobs
        self._has_scheduler = has_scheduler

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == PODS or resource_type.group_resource in POD_TEMPLATE_PATHS

    async def commit(self, write: Write) -> None:
        resource = write.request.resource_type.group_resource
        if write.request.subresource or write.obj["metadata"].get("ownerReferences"):
            return  # The owner's author has already been warned.
        if resource == PODS:
            if write.old is not None:
                return
            pod = write.obj
            warnings = [*self._check_pod(pod, write), *self._check_node_name(pod)]
        else:
            path = ".".join(POD_TEMPLATE_PATHS[resource])
            template = get_nested(write.obj, path)
            if not get_nested(template, "spec.containers") or template == get_nested(write.old, path):
                return
            warnings = list(self._check_pod({"metadata": {}, **template}, write))
        # A commit is repeated after a conflict with another replica.
        write.warnings += [warning for warning in warnings if warning not in write.warnings]

    def _check_pod(self, pod: JsonObject, write: Write) -> Iterator[str]:
        if hint := explain_oversized_pod(self._store, pod["spec"], "kube32"):
            yield hint
        if problem := self._check_module(pod, write):
            yield problem

    def _check_node_name(self, pod: JsonObject) -> Iterator[str]:
        node = pod["spec"].get("nodeName")
        if node and self._has_scheduler and self._store.get(NODES, node) is None:
            yield (
                f"spec.nodeName: node {node} does not exist; the pod skips the scheduler now, but will be rescheduled "
                "to another node unless that node registers first"
            )

    def _check_module(self, pod: JsonObject, write: Write) -> str:
        image = modules.get_image(pod)
        source = modules.find_module_source(pod)
        module: bytes | None = None
        if source.kind == "inline":
            module = write.modules.get(source.name) or self._blobs.read(source.name)
            if not module:
                return ""  # The warning about the digest annotation covers this.
        elif source.kind == "embedded" or not image.startswith("wasm://"):
            return ""  # Container images are the usual placeholders in tests, so they get no warning.
        elif source.kind == "card":
            module = self._read_card_file(pod, source.name)
        elif WASM_SHA256 in get_annotations(pod):
            return ""
        if module is None:
            return f"a board fails this pod with ErrImagePull: {modules.explain_missing_module(image, source)}"
        error = modules.find_load_error(module, has_psram=True)
        return f"a board fails this pod with StartError: {error}" if error else ""

    def _read_card_file(self, pod: JsonObject, path: str) -> bytes | None:
        """Return a file from the node that a pod names, or else from any node. Return None if there is none."""
        spec = pod["spec"]
        named = spec.get("nodeName") or (spec.get("nodeSelector") or {}).get("kubernetes.io/hostname")
        for node in [named] if named else [stored.name for stored in self._store.list(NODES)]:
            if (file := self._store.get(BLOBS, node_files.format_file_name(node, path))) is not None:
                return b"".join(map(self._blobs.read, node_files.list_part_names(node, file.get_object()["status"])))
        return None
