"""Serve the `kube32.io` endpoints whose bodies are not API objects: images, firmware, `activate` and `data`."""

import asyncio
import re
from hashlib import sha256

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors, options
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import BLOBS, NODES
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.paths import Query
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.apis.kube32 import API_VERSION, FIRMWARE_BLOB, FIRMWARE_SLOT, GROUP, is_sha256
from kube32_sim.apis.kube32.node_files import PART_BYTES
from kube32_sim.apis.kube32.strategy import is_rollout_active
from kube32_sim.apiserver.endpoints.request_context import RequestContext, read_body
from kube32_sim.apiserver.endpoints.responses import build_response
from kube32_sim.apiserver.registry import subresources
from kube32_sim.apiserver.registry.registry import Registry

SLOT_BYTES = 0x340000  # a board's app partition
MAX_RANGE_BYTES = 256 << 10

_EMPTY_FIRMWARE_STATUS = {"phase": "Empty", "sha256": "", "size": 0, "received": 0, "version": "", "message": ""}
_VERSION_PATTERN = re.compile(rb"kube32-version:([-+._a-zA-Z0-9]{1,31})\0")


class Kube32Handler:
    """HTTP handler for kube32's images, firmware, and `activate` and `data` subresources.

    The caller must authorize each request first.
    """

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._blobs = registry.blobs
        self._firmware_lock = asyncio.Lock()

    async def __call__(self, context: RequestContext) -> web.Response:
        info = context.info
        if info.plural == "firmware":
            return await self._handle_firmware(context)
        if info.plural == "images":
            if not is_sha256(info.name) or not (module := self._blobs.read(info.name)):
                raise errors.not_found(GROUP, info.plural, info.name)
            return build_response(module, 200, "application/wasm")
        request = context.to_write_request(options.parse_create_options(context.query))
        if info.subresource == "activate":
            return build_response(orjson.dumps(await subresources.activate(self._registry, request)))
        self._registry.get(request)
        raise errors.not_implemented("checkpoint data is not supported: the simulator does not save a pod's memory")

    async def _handle_firmware(self, context: RequestContext) -> web.Response:
        verb = context.info.verb
        query = context.query
        if context.info.name not in ("", "image"):
            raise errors.path_not_found()
        if verb == "get":
            return build_response(self._download_firmware(query), 200, "application/octet-stream")
        if verb != "list":
            if "dryRun" in query:
                raise errors.bad_request("dryRun is not supported for firmware")
            data = await read_body(context.request)
            async with self._firmware_lock:
                await (self._upload_firmware(query, data) if verb == "update" else self._discard_firmware())
        status = self._get_firmware_status() | {"slot": self._find_passive_slot(), "slotSize": SLOT_BYTES}
        if self._registry.admission_config.firmware.api.has_canaries:
            # kube32's CLI starts no canary without these, because an older server would update every node.
            status["rolloutFeatures"] = ["nodeSelector", "paused", "podDisruptionBudget"]
        image = {"kind": "FirmwareImage", "apiVersion": API_VERSION, "metadata": {"name": "staged"}, "status": status}
        return build_response(orjson.dumps(image))

    async def stage_firmware(self, image: bytes) -> str:
        """Stage a whole image as an upload would, and return its digest."""
        digest = sha256(image).hexdigest()
        async with self._firmware_lock:
            await self._upload_firmware({"sha256": [digest], "offset": ["0"], "size": [str(len(image))]}, image)
        return digest

    def _get_firmware_status(self) -> JsonObject:
        return {
            **_EMPTY_FIRMWARE_STATUS,
            **(self._registry.lookup.get(BLOBS, "", FIRMWARE_BLOB) or {}).get("status", {}),
        }

    def _find_passive_slot(self) -> str:
        nodes = (node.get_object() for node in self._registry.store.list(NODES) if CONTROL_PLANE_LABEL in node.labels)
        return "ota_0" if any(get_annotations(node).get(FIRMWARE_SLOT) == "ota_1" for node in nodes) else "ota_1"

    def _read_firmware(self, start: int, end: int) -> bytes:
        first = start - start % PART_BYTES
        data = b"".join(self._blobs.read(_format_part_name(offset)) for offset in range(first, end, PART_BYTES))
        return data[start - first : end - first]

    def _download_firmware(self, query: Query) -> bytes:
        digest = _parse_digest(query)
        offset = _parse_byte_count(query, "offset")
        status = self._get_firmware_status()
        length = _parse_byte_count(query, "length") if "length" in query else MAX_RANGE_BYTES
        if (status["phase"], status["sha256"]) != ("Staged", digest):
            raise ApiError(409, "Conflict", f"firmware image {digest} is not staged; upload it first")
        if offset >= status["size"]:
            raise ApiError(
                416, "RequestedRangeNotSatisfiable", f"offset must be less than {status['size']}, the image size"
            )
        return self._read_firmware(offset, offset + min(length, MAX_RANGE_BYTES))

    async def _upload_firmware(self, query: Query, data: bytes) -> None:
        """Append an uploaded byte range to the firmware image.

        Offset 0 starts a new image. The image's digest is verified when the last range arrives.
        """
        digest = _parse_digest(query)
        offset = _parse_byte_count(query, "offset")
        size = _parse_byte_count(query, "size")
        if not 0 < size <= SLOT_BYTES:
            raise errors.request_entity_too_large(
                f"size must be between 1 and {SLOT_BYTES} bytes, the size of a firmware slot"
            )
        if offset + len(data) > size:
            raise errors.bad_request(
                f"{len(data)} bytes at offset {offset} would exceed the image size of {size} bytes"
            )
        status: JsonObject = {"phase": "Receiving", "sha256": digest, "size": size}
        current = self._get_firmware_status()
        expected = current["received"] if status.items() <= current.items() else 0
        if offset == 0:
            await self._discard_firmware()
        elif offset != expected:
            raise ApiError(409, "Conflict", f"unexpected offset; resume the upload at offset {expected}")
        status["received"] = offset + len(data)
        if status["received"] == size:
            status |= await self._verify_firmware(self._read_firmware(0, offset) + data, status)
        first = offset - offset % PART_BYTES
        data = self._read_firmware(first, offset) + data
        for start in range(0, len(data), PART_BYTES):
            await self._blobs.write(_format_part_name(first + start), data[start : start + PART_BYTES])
        await self._blobs.write(FIRMWARE_BLOB, **status)

    async def _verify_firmware(self, image: bytes, status: JsonObject) -> JsonObject:
        """Verify the digest of a fully uploaded firmware image and return the status fields to set.

        On a mismatch, delete the image, set its phase to Failed and raise a 422 ApiError.
        """
        if (actual := sha256(image).hexdigest()) != status["sha256"]:
            message = f"the sha256 parameter is {status['sha256']}, but the uploaded image has the digest {actual}"
            await self._delete_blobs()
            failure: JsonObject = status | {"phase": "Failed", "message": message}
            await self._blobs.write(FIRMWARE_BLOB, **failure)
            raise ApiError(422, "Invalid", message)
        version = _VERSION_PATTERN.search(image)
        return {"phase": "Staged", **({"version": version[1].decode()} if version else {})}

    async def _discard_firmware(self) -> None:
        for rollout in filter(is_rollout_active, self._registry.lookup.list((GROUP, "firmwarerollouts"))):
            message = f"FirmwareRollout {get_name(rollout)} is in progress; wait for it to finish, or delete it"
            raise ApiError(409, "Conflict", message)
        await self._delete_blobs()

    async def _delete_blobs(self) -> None:
        for name in [blob.name for blob in self._registry.store.list(BLOBS) if blob.name.startswith(FIRMWARE_BLOB)]:
            await self._blobs.delete(name)


def _format_part_name(offset: int) -> str:
    return f"{FIRMWARE_BLOB}-{offset // PART_BYTES:03}"


def _parse_digest(query: Query) -> str:
    if not is_sha256(digest := query.get("sha256", ("",))[0].lower()):
        raise errors.bad_request("the sha256 parameter must be 64 hexadecimal digits")
    return digest


def _parse_byte_count(query: Query, name: str) -> int:
    if not re.fullmatch("[0-9]{1,18}", text := query.get(name, ("",))[0]):
        raise errors.bad_request(f"the {name} parameter must be a non-negative integer of at most 18 digits")
    return int(text)
