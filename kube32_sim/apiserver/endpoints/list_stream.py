"""Long lists leave in pieces: megabytes are never put together at once, and others are served in between.

The items are immutable bytes of one instant, so what changes while they are sent does not matter.  Putting 22 MB into
one string costs several times what sending it does: each time the memory is asked of the kernel anew.

A list of plain JSON is known to its size before it is sent; every other form (rows, metadata, YAML, protobuf, indented,
compressed) is made while it is sent, in HTTP's chunks.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence

import orjson
from aiohttp import web
from multidict import CIMultiDict

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.negotiation import NegotiatedFormat
from kube32_sim.apimachinery.util.clock import yield_to_loop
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

STREAMING_THRESHOLD = 1 << 20
"""Lists of objects of at least this many bytes are sent in pieces."""
CHUNK_BYTES = 256 << 10
SMALL_CHUNK_BYTES = 32 << 10
"""Of forms that are dear to make: others wait for no more than this."""


def joined_size(parts: Sequence[bytes]) -> int:
    """Of the parts with commas between them."""
    return sum(map(len, parts)) + len(parts) - 1


def join_in_chunks(parts: Sequence[bytes]) -> Iterator[bytes]:
    """The parts with commas between them, in pieces of at least CHUNK_BYTES bytes but the last."""
    start: list[bytes] = []
    waiting, gathered = [*start], 0
    for part in parts:
        waiting.append(part)
        gathered += len(part)
        if gathered >= CHUNK_BYTES:
            yield b",".join(waiting)
            start = [b""]  # the comma before the next part
            waiting, gathered = [*start], 0
    if len(waiting) > len(start):
        yield b",".join(waiting)


async def send_list(
    request: web.BaseRequest,
    headers: CIMultiDict[str],
    accepted: NegotiatedFormat,
    response_format: ResponseFormat,
    resource_type: ResourceType,
    page: Page,
) -> web.StreamResponse:
    """The answer to a list: already sent where it is long.  headers: for those."""
    pretty = accepted.encoding == "json" and wants_pretty(request)
    if isinstance(response_format, JsonFormat) and accepted.encoding == "json":
        parts = response_format.parts(resource_type, page)
        if joined_size(parts) < STREAMING_THRESHOLD:
            return build_response(b",".join(parts))
        if not pretty and not accepts_gzip(request):
            return await _send_json(request, headers, parts)
    elif sum(len(stored.raw) for stored in page.items) < STREAMING_THRESHOLD:
        return build_response(response_format.encode_list(resource_type, page), content_type=accepted.content_type)
    headers["Content-Type"] = accepted.content_type
    return await _send_lazy_list(
        request,
        headers,
        build_lazy_list(response_format, resource_type, page),
        "pretty" if pretty else accepted.encoding,
    )


async def _send_json(request: web.BaseRequest, headers: CIMultiDict[str], parts: Sequence[bytes]) -> web.StreamResponse:
    response = web.StreamResponse(headers=headers)
    response.content_length = joined_size(parts)
    await response.prepare(request)
    for piece in join_in_chunks(parts):
        await response.write(piece)
        await yield_to_loop()
    await response.write_eof()
    return response


async def _send_lazy_list(
    request: web.BaseRequest, headers: CIMultiDict[str], made: LazyList, encoding: str
) -> web.StreamResponse:
    compressor = create_compressor() if accepts_gzip(request) else None
    if compressor is not None:
        headers["Content-Encoding"] = "gzip"
        headers.add("Vary", "Accept-Encoding")
    response = web.StreamResponse(headers=headers)
    await response.prepare(request)
    async for piece in (
        _encode_protobuf_chunks(made)
        if encoding == "protobuf"
        else _coalesce_chunks(responses.encode_chunks(made, encoding))
    ):
        await response.write(piece if compressor is None else compressor.compress(piece))
    if compressor is not None:
        await response.write(compressor.flush())
    await response.write_eof()
    return response


async def _coalesce_chunks(made: Iterator[bytes]) -> AsyncIterator[bytes]:
    """The pieces joined to such as are worth sending, with a turn for everybody else after each."""
    waiting: list[bytes] = []
    gathered = 0
    for piece in made:
        waiting.append(piece)
        gathered += len(piece)
        if gathered >= SMALL_CHUNK_BYTES:
            yield b"".join(waiting)
            waiting, gathered = [], 0
            await yield_to_loop()
    if waiting:
        yield b"".join(waiting)


async def _encode_protobuf_chunks(made: LazyList) -> AsyncIterator[bytes]:
    """Protobuf says first how long a list is, so all of it is made before it is sent."""
    from kube32_sim.apimachinery.serializer.protobuf.list_encoder import ListWriter

    writer = ListWriter(orjson.loads(made.head))
    items = [piece async for piece in _coalesce_chunks(writer.encode_item(orjson.loads(item)) for item in made.items)]
    before, after = writer.framing(sum(map(len, items)))
    yield before
    for piece in items:
        yield piece
        await yield_to_loop()
    yield after
