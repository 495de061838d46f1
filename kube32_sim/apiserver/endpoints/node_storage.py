"""Serve `nodes/NAME/proxy/storage/PATH` for simulated boards, with the responses of kube32's node storage API."""

import asyncio
import re
from hashlib import sha256

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import BLOBS, NODES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.kube32 import node_files
from kube32_sim.apiserver.endpoints.request_context import RequestContext, read_body
from kube32_sim.apiserver.endpoints.responses import build_response
from kube32_sim.apiserver.registry.connections import check_node_reachable
from kube32_sim.apiserver.registry.registry import Registry

MAX_PATH_BYTES = 96
MAX_FILE_BYTES = 8 << 20
FLASH_BYTES = 384 << 10  # the storage partition, which a board without a card uses
# Files are held in the server's memory, so all boards together get far less space than a card has.
MAX_TOTAL_BYTES = 64 << 20
MAX_TOTAL_FILES = 4096

_PATH_COMPONENT = re.compile(r"[A-Za-z0-9._-]+")

Files = dict[str, JsonObject]
"""The status of each file's Blob, by path."""


class NodeStorageHandler:
    """HTTP handler for the files of simulated boards. The caller must authorize and admit each request first."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._blobs = registry.blobs
        self._lock = asyncio.Lock()

    def serves(self, context: RequestContext) -> bool:
        """Return whether a proxy request is for the storage of a simulated board."""
        info = context.info
        if info.plural != "nodes" or info.rest.partition("/")[0] != "storage" or not self._registry.table.serves(BLOBS):
            return False
        node = self._registry.lookup.get(NODES, "", info.name)
        return node is not None and has_simulated_kubelet(node) and reports_free_resources(node)

    async def __call__(self, context: RequestContext) -> web.Response:
        node = context.info.name
        verb = context.info.verb
        check_node_reachable(self._registry, node)
        path = _parse_path(context.info.rest)
        if verb == "get":
            return self._get(node, path)
        if verb not in ("update", "delete"):
            raise ApiError(405, "MethodNotAllowed", "node storage supports GET, PUT and DELETE")
        if "dryRun" in context.query:
            raise errors.bad_request("dryRun is not supported for node storage")
        data = await read_body(context.request)
        async with self._lock:
            if verb == "delete":
                return await self._delete(node, path)
            return await self._put(self._registry.get(context.to_write_request()).get_object(), path, data)

    def _list_statuses(self, prefix: str) -> list[JsonObject]:
        blobs = self._registry.store.list_unordered(BLOBS)
        return [blob.get_object()["status"] for blob in blobs if blob.name.startswith(prefix)]

    def _list_files(self, node: str) -> Files:
        return {status["path"]: status for status in self._list_statuses(node_files.format_node_prefix(node))}

    def _get(self, node: str, path: str) -> web.Response:
        files = self._list_files(node)
        if path in files:
            data = b"".join(map(self._blobs.read, node_files.list_part_names(node, files[path])))
            return build_response(data, 200, "application/octet-stream")
        entries = _list_directory(files, path)
        if path and not entries:
            raise _build_not_found_error(node, path)
        return build_response(orjson.dumps({"path": path, "entries": entries}))

    async def _put(self, node: JsonObject, path: str, data: bytes) -> web.Response:
        name = node["metadata"]["name"]
        files = self._list_files(name)
        if not path or _list_directory(files, path):
            raise ApiError(409, "Conflict", f"/{path} is a directory; a PUT must name a file")
        if parent := next((other for other in files if path.startswith(f"{other}/")), ""):
            raise ApiError(409, "Conflict", f"{parent} is a file, so it cannot contain {path}")
        self._check_space(node, files, path, len(data))

        status: JsonObject = {"path": path, "size": len(data), "sha256": sha256(data).hexdigest()}
        for index, part in enumerate(node_files.list_part_names(name, status)):
            start = index * node_files.PART_BYTES
            await self._blobs.write(part, data[start : start + node_files.PART_BYTES])
        await self._blobs.write(node_files.format_file_name(name, path), **status)
        old = files.get(path)
        if old is not None and old["sha256"] != status["sha256"]:
            await self._delete_parts(name, old)
        return build_response(orjson.dumps({"path": path, "bytes": len(data), "ms": 0}), 200 if old else 201)

    def _check_space(self, node: JsonObject, files: Files, path: str, size: int) -> None:
        if size > MAX_FILE_BYTES:
            raise errors.request_entity_too_large(f"a board accepts files of at most {MAX_FILE_BYTES} bytes")
        growth = size - files.get(path, {}).get("size", 0)
        has_card = node_files.CARD_RESOURCE in (node["status"].get("capacity") or {})
        if not has_card and sum(status.get("size", 0) for status in files.values()) + growth > FLASH_BYTES:
            raise _build_full_error(f"the flash of a board without a card holds {FLASH_BYTES} bytes")
        statuses = self._list_statuses(node_files.FILE_PREFIX)
        if sum(status.get("size", 0) for status in statuses) + growth > MAX_TOTAL_BYTES:
            raise _build_full_error(f"the simulator holds {MAX_TOTAL_BYTES} bytes for all boards")
        if path not in files and len(statuses) >= MAX_TOTAL_FILES:
            raise _build_full_error(f"the simulator holds {MAX_TOTAL_FILES} files for all boards")

    async def _delete(self, node: str, path: str) -> web.Response:
        files = self._list_files(node)
        if not path or _list_directory(files, path):
            raise ApiError(409, "Conflict", f"/{path} is a directory; delete its files instead")
        if path not in files:
            raise _build_not_found_error(node, path)
        await self._blobs.delete(node_files.format_file_name(node, path))
        await self._delete_parts(node, files[path])
        return build_response(orjson.dumps({"path": path, "removed": True}))

    async def _delete_parts(self, node: str, status: JsonObject) -> None:
        for part in node_files.list_part_names(node, status):
            await self._blobs.delete(part)


def _parse_path(rest: str) -> str:
    """Return the path below `storage/`, or "" for the root. Raise a 400 ApiError if it is invalid."""
    path = rest.removeprefix("storage").strip("/")
    components = path.split("/") if path else []
    is_valid = all(_PATH_COMPONENT.fullmatch(part) and part not in (".", "..") for part in components)
    if not is_valid or len(path) > MAX_PATH_BYTES:
        raise errors.bad_request(
            f'a storage path has at most {MAX_PATH_BYTES} bytes, in components of [A-Za-z0-9._-] except "." and ".."'
        )
    return path


def _list_directory(files: Files, directory: str) -> list[JsonObject]:
    """Return the entries of a directory in name order. A directory exists only while it contains a file."""
    prefix = f"{directory}/" if directory else ""
    entries: dict[str, JsonObject] = {}
    for path, status in files.items():
        if path.startswith(prefix):
            name, slash, _ = path.removeprefix(prefix).partition("/")
            entries[name] = {"name": name, "dir": True} if slash else {"name": name, "size": status.get("size", 0)}
    return [entries[name] for name in sorted(entries)]


def _build_not_found_error(node: str, path: str) -> ApiError:
    return ApiError(404, "NotFound", f"{path} not found in the storage of node {node}")


def _build_full_error(limit: str) -> ApiError:
    return ApiError(507, "InsufficientStorage", f"not enough free space: {limit}; delete some files")
