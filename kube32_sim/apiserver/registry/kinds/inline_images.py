"""Replace the Wasm modules in pods and pod templates with digests, and store each module once as a Blob."""

import re
from base64 import b64decode, b64encode
from contextlib import suppress
from hashlib import sha256

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import BLOBS
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apis.kube32 import WASM_BASE64, WASM_SHA256, WASM_SIZE, is_sha256
from kube32_sim.apiserver.admission.plugins.board_annotations import ANNOTATION_PATHS, decode_module
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.options import format_flag_name
from kube32_sim.storage.interface import KeyExistsError, KeyNotFoundError, Store

MAX_UNREFERENCED = 8  # Recent modules stay available to `sha256:` references and to writes in flight.

Modules = dict[str, bytes]
"""The modules of one request, by digest."""

_BLOB_OVERHEAD = 512  # bytes of metadata


class BlobStore:
    """Storage for binary data, which is saved as base64-encoded Blob objects in the cluster's store."""

    def __init__(self, store: Store, clock: Clock, ids: IdGenerator) -> None:
        self._store = store
        self._clock = clock
        self._ids = ids

    @run_on_event_loop
    def read(self, name: str) -> bytes:
        """Return a Blob's data, which is empty if the Blob does not exist."""
        stored = self._store.get(BLOBS, name)
        return b"" if stored is None else b64decode(stored.copy().get("data", ""))

    async def write(self, name: str, data: bytes = b"", **status: str | int) -> None:
        """Create a Blob, or replace its data and status. If `data` is empty, an existing Blob retains its data."""
        content = {**({"data": b64encode(data).decode()} if data else {}), "status": status}
        metadata = {"name": name, "uid": self._ids.generate_uid(), "creationTimestamp": self._clock.now_rfc3339()}
        await self._store.wait_until_writable()
        try:
            await self._store.update(BLOBS, name, lambda current: current.copy() | content)
        except KeyNotFoundError:
            with suppress(KeyExistsError):
                await self._store.create(BLOBS, name, {"metadata": metadata, **content})

    async def delete(self, name: str) -> None:
        await self._store.wait_until_writable()
        with suppress(KeyNotFoundError):
            await self._store.delete(BLOBS, name, lambda current: None)


class InlineImageHook(KindHook):
    """Hook that moves the Wasm modules in an object's annotations into Blobs."""

    def __init__(self, store: Store, blobs: BlobStore, max_object_bytes: int, *, enabled: bool) -> None:
        self._paths = ANNOTATION_PATHS if enabled else {}
        self._store = store
        self._blobs = blobs
        self._max_bytes = (max_object_bytes - _BLOB_OVERHEAD) // 4 * 3

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource in self._paths

    def prepare(self, write: Write) -> None:
        self.extract(write.request, write.obj, write.modules)

    async def commit(self, write: Write) -> None:
        # etcd commits each write separately, so a crash would lose a module that is written after its object.
        if write.modules and not write.request.dry_run:
            # The module that an update replaces is still referenced now, but will not be afterwards.
            retained = MAX_UNREFERENCED if write.current is None else MAX_UNREFERENCED - 1
            await self._persist(write.modules, retained)

    def extract(self, request: WriteRequest, obj: JsonObject, modules: Modules) -> None:
        """Replace the inline Wasm modules in an object's annotations with their digests and sizes.

        The decoded modules are added to `modules`. Invalid base64 and unknown digests remain in place, and the
        `board_annotations` admission plugin rejects them.

        Raises:
            ApiError: 413 for a module that is too large.
        """
        if request.subresource:
            return
        for path in self._paths.get(request.resource_type.group_resource, ()):
            annotations = get_nested(obj, path)
            if not isinstance(annotations, dict):  # An apply configuration has not been decoded yet.
                continue
            if (text := annotations.get(WASM_BASE64)) == "":
                del annotations[WASM_BASE64]
            elif isinstance(text, str) and (module := self._resolve_module(f"{path}[{WASM_BASE64}]", text)):
                del annotations[WASM_BASE64]
                digest = sha256(module).hexdigest()
                modules[digest] = module
                annotations.update({WASM_SHA256: digest, WASM_SIZE: str(len(module))})
            if isinstance(applied := annotations.get(LAST_APPLIED), str) and WASM_BASE64 in applied:
                annotations[LAST_APPLIED] = re.sub(rf'("{WASM_BASE64}":\s*)("[^"]+")', _replace_with_digest, applied)

    def _resolve_module(self, field: str, text: str) -> bytes:
        if text.startswith("sha256:"):
            module = self._blobs.read(digest) if is_sha256(digest := text.removeprefix("sha256:")) else b""
        else:
            module = decode_module(text)
        if len(module) > self._max_bytes:
            option = format_flag_name("max_object_bytes")
            reason = f"the module in {field} is {len(module)} bytes, but the limit is {self._max_bytes} ({option})"
            raise errors.request_entity_too_large(f"Request entity too large: {reason}", option)
        return module

    async def _persist(self, modules: Modules, retained: int) -> None:
        """Store each Wasm module that is not stored yet, after deleting all but `retained` unreferenced modules."""
        for digest, module in modules.items():
            if self._store.get(BLOBS, digest) is None:
                await self._collect_garbage(retained)
                await self._blobs.write(digest, module)

    async def _collect_garbage(self, retained: int) -> None:
        images = [blob for blob in self._store.list(BLOBS) if is_sha256(blob.name)]
        if len(images) <= retained:
            return
        find_digests = re.compile(f'"{WASM_SHA256}":"([0-9a-f]+)"'.encode()).findall
        objects = (stored for resource in ANNOTATION_PATHS for stored in self._store.list_unordered(resource))
        referenced = {digest.decode() for stored in objects for digest in find_digests(stored.raw)}
        unreferenced = sorted((blob.revision, blob.name) for blob in images if blob.name not in referenced)
        for _, name in unreferenced[:-retained]:
            await self._blobs.delete(name)


def _replace_with_digest(member: re.Match[str]) -> str:
    with suppress(orjson.JSONDecodeError):
        if module := decode_module(orjson.loads(member[2])):
            return f'{member[1]}"sha256:{sha256(module).hexdigest()}"'
    return member[0]
