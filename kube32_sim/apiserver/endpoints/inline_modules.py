"""Put the Wasm module back into a pod that kube32's baseline kubelet reads, because that kubelet knows no digests.

It lists its pods with `inlineImages=omit`, and expects an empty `kube32.io/wasm-base64` on each that has a module.
It then gets the pod by name, and decodes that annotation. Follows `src/kubelet/kubelet.cpp` of kube32's baseline.
"""

from base64 import b64encode
from dataclasses import replace

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apis.core.node_state import has_baseline_kubelet
from kube32_sim.apis.kube32 import WASM_BASE64, WASM_SHA256, is_sha256
from kube32_sim.apiserver.endpoints.board_requests import is_from_board
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.registry.lists import Page, build_unstored
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.objects import StoredObject

_DIGEST_KEY = WASM_SHA256.encode()


def is_board_reading_pods(context: RequestContext) -> bool:
    return context.resource_type.group_resource == PODS and is_from_board(context.request)


def restore_modules(registry: Registry, context: RequestContext, page: Page) -> Page:
    """Apply `restore_module` to a list of pods."""
    return replace(page, items=[restore_module(registry, context, pod) for pod in page.items])


def restore_module(registry: Registry, context: RequestContext, pod: StoredObject) -> StoredObject:
    """Return a pod with its module if its node has the baseline's kubelet, and otherwise as it is stored."""
    if _DIGEST_KEY not in pod.raw:  # This spares most pods from being decoded in each poll.
        return pod
    node = registry.store.get(NODES, pod.get_field_value("spec.nodeName"))
    if node is None or not node.summarize(has_baseline_kubelet):
        return pod
    digest = get_annotations(pod.get_object()).get(WASM_SHA256, "")
    if not is_sha256(digest):
        return pod
    is_omitted = "omit" in context.query.get("inlineImages", ())
    obj = pod.copy()
    obj["metadata"]["annotations"][WASM_BASE64] = "" if is_omitted else b64encode(registry.blobs.read(digest)).decode()
    return build_unstored(context.resource_type, pod, obj)
