"""Bring the inline Wasm modules of a real kube32 into the form in which we store them: as Blobs, named by digest.

Before 0.1.0, kube32 leaves a module in its annotation. Later versions replace it with a digest, as we do, but serve the
module only by that digest, so no list contains it.
"""

from base64 import b64encode
from collections.abc import Iterator
from hashlib import sha256
from typing import Protocol

from kube32_sim.apimachinery.errors import ignore_api_error
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32, sim
from kube32_sim.apis.kube32 import WASM_BASE64, WASM_SHA256, WASM_SIZE, is_sha256
from kube32_sim.apiserver.admission.plugins.board_annotations import decode_module

_POD_ANNOTATION_PATHS = (
    "metadata.annotations",
    "spec.template.metadata.annotations",
    "spec.jobTemplate.spec.template.metadata.annotations",
)


class Downloader(Protocol):
    """The part of `HttpClient` that fetches a module."""

    async def download(self, path: str) -> bytes: ...


class ModuleCollector:
    """Collector of the modules that the objects of one cluster hold or name."""

    def __init__(self) -> None:
        self._modules: dict[str, bytes] = {}
        self._named_digests: set[str] = set()

    def extract(self, obj: JsonObject) -> None:
        """Replace each module in an object's annotations with its digest and size, in place."""
        for path in _POD_ANNOTATION_PATHS:
            annotations = get_nested(obj, path)
            if not isinstance(annotations, dict):
                continue
            text = annotations.get(WASM_BASE64)
            if isinstance(text, str) and (module := decode_module(text)):
                digest = sha256(module).hexdigest()
                self._modules[digest] = module
                del annotations[WASM_BASE64]
                annotations |= {WASM_SHA256: digest, WASM_SIZE: str(len(module))}
            elif is_sha256(digest := str(annotations.get(WASM_SHA256))):
                self._named_digests.add(digest)

    async def download(self, client: Downloader) -> None:
        """Fetch the modules that the objects only name. A pod can name one that the server does not have."""
        for digest in sorted(self._named_digests - self._modules.keys()):
            with ignore_api_error("NotFound"):
                self._modules[digest] = await client.download(f"/apis/{kube32.API_VERSION}/images/{digest}")

    def iter_blobs(self) -> Iterator[JsonObject]:
        for digest, module in self._modules.items():
            data = b64encode(module).decode()
            yield {
                "apiVersion": sim.API_VERSION,
                "kind": "Blob",
                "metadata": {"name": digest},
                "data": data,
                "status": {},
            }
