"""Stream large list responses in chunks, yielding to the event loop between them.

Items are immutable bytes from one revision, so concurrent writes cannot affect a response. Joining them into one large
buffer would cost several times as much as sending them. Compact, uncompressed JSON lists of up to `MAX_EAGER_ITEMS`
complete objects are sent with a Content-Length. Other large lists are encoded on the fly and use chunked transfer
encoding.
"""

from collections.abc import AsyncIterator, Iterator, Sequence
from functools import partial

import orjson
from aiohttp import web
from multidict import CIMultiDict

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.negotiation import NegotiatedFormat
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES, run_on_event_loop, run_step
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.endpoints import responses
from kube32_sim.apiserver.endpoints.formats import JsonFormat, ResponseFormat, build_lazy_list
from kube32_sim.apiserver.endpoints.responses import (
    LazyList,
    accepts_gzip,
    build_response,
    create_compressor,
    wants_pretty,
)
from kube32_sim.apiserver.registry.lists import Page

MAX_EAGER_ITEMS = 50_000  # the items of longer lists are read only while they are sent
STREAMING_THRESHOLD = 1 << 20  # bytes
CHUNK_BYTES = 256 << 10
SMALL_CHUNK_BYTES = 32 << 10  # for formats that are slow to encode, to limit event loop stalls


def compute_joined_size(parts: Sequence[bytes]) -> int:
    """Return the length of the parts when joined with commas."""
    return sum(map(len, parts)) + len(parts) - 1


def join_in_chunks(parts: Sequence[bytes]) -> Iterator[bytes]:
    """Join parts with commas, yielding chunks of at least CHUNK_BYTES except for the last."""
    start: list[bytes] = []
    pending = [*start]
    size = 0
    for part in parts:
        pending.append(part)
        size += len(part)
        if size >= CHUNK_BYTES:
            yield b",".join(pending)
            start = [b""]  # produces the comma before the next part
            pending = [*start]
            size = 0
    if len(pending) > len(start):
        yield b",".join(pending)


async def send_list(
    request: web.BaseRequest,
    headers: CIMultiDict[str],
    accepted: NegotiatedFormat,
    response_format: ResponseFormat,
    resource_type: ResourceType,
    page: Page,
) -> web.StreamResponse:
    """Return the response to a list request. A large list is streamed with `headers` before this returns."""
    eager = len(page.items) <= MAX_EAGER_ITEMS
    if eager and isinstance(response_format, JsonFormat) and accepted.encoding == "json":
        parts = response_format.encode_list_parts(resource_type, page)
        if compute_joined_size(parts) < STREAMING_THRESHOLD:
            return build_response(b",".join(parts))
        if not wants_pretty(request) and not accepts_gzip(request):
            return await _send_json(request, headers, parts)
    sizes = [stored.json_size for stored in page.items]
    if eager and sum(sizes) < STREAMING_THRESHOLD:
        return build_response(response_format.encode_list(resource_type, page), content_type=accepted.content_type)
    headers["Content-Type"] = accepted.content_type
    lazy_list = build_lazy_list(response_format, resource_type, page)
    item_size = max(sizes, default=0)
    if item_size >= LARGE_INPUT_BYTES:
        # Formatting an item uses the store's caches, so only its transcoding can be offloaded.
        lazy_list = lazy_list._replace(items=iter(run_on_event_loop(partial(next, iter(lazy_list.items), b"")), b""))
    pretty = accepted.encoding == "json" and wants_pretty(request)
    return await _send_lazy_list(request, headers, lazy_list, "pretty" if pretty else accepted.encoding, item_size)


async def _send_json(request: web.BaseRequest, headers: CIMultiDict[str], parts: Sequence[bytes]) -> web.StreamResponse:
    response = web.StreamResponse(headers=headers)
    response.content_length = compute_joined_size(parts)
    await response.prepare(request)
    for chunk in join_in_chunks(parts):
        await response.write(chunk)
        await yield_to_loop()
    await response.write_eof()
    return response


async def _send_lazy_list(
    request: web.BaseRequest, headers: CIMultiDict[str], lazy_list: LazyList, encoding: str, item_size: int
) -> web.StreamResponse:
    compressor = create_compressor() if accepts_gzip(request) else None
    if compressor is not None:
        headers["Content-Encoding"] = "gzip"
        headers.add("Vary", "Accept-Encoding")
    response = web.StreamResponse(headers=headers)
    await response.prepare(request)
    async for chunk in (
        _encode_protobuf_chunks(lazy_list, item_size)
        if encoding == "protobuf"
        else _coalesce_chunks(responses.encode_chunks(lazy_list, encoding), item_size)
    ):
        await response.write(chunk if compressor is None else compressor.compress(chunk))
    if compressor is not None:
        await response.write(compressor.flush())
    await response.write_eof()
    return response


async def _coalesce_chunks(fragments: Iterator[bytes], item_size: int) -> AsyncIterator[bytes]:
    """Combine small fragments into larger chunks, yielding to the event loop after each.

    The fragments are produced in a worker thread if `item_size`, the size of the largest item, is 32 KiB or more.
    """
    while chunk := await run_step(_take_chunk, fragments, size=item_size):
        yield chunk
        await yield_to_loop()


def _take_chunk(fragments: Iterator[bytes]) -> bytes:
    pending = []
    size = 0
    while size < SMALL_CHUNK_BYTES and (fragment := next(fragments, None)) is not None:
        pending.append(fragment)
        size += len(fragment)
    return b"".join(pending)


async def _encode_protobuf_chunks(lazy_list: LazyList, item_size: int) -> AsyncIterator[bytes]:
    """Yield a list as protobuf. All items are encoded first because the message starts with its length."""
    from kube32_sim.apimachinery.serializer.protobuf.list_encoder import ListEncoder

    writer = ListEncoder(orjson.loads(lazy_list.head))
    fragments = (writer.encode_item(orjson.loads(item)) for item in lazy_list.items)
    items = [chunk async for chunk in _coalesce_chunks(fragments, item_size)]
    before, after = writer.build_framing(sum(map(len, items)))
    yield before
    for chunk in items:
        yield chunk
        await yield_to_loop()
    yield after
