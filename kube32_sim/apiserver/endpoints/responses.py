"""Build HTTP responses: headers, warnings, body encoding and compression.

Handlers serialize API objects as JSON. Unless the response is streamed, `encode_response` then converts that JSON to
the response's Content-Type.
"""

import asyncio
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.terminal import escape_unprintable
from kube32_sim.apimachinery.serializer import negotiation, yamltext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import memoize_short_strings


@dataclass(frozen=True, slots=True)
class NonResourceResponse:
    """The body, status and headers returned by a non-resource endpoint."""

    body: bytes
    content_type: str = negotiation.JSON
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)


class LazyList(NamedTuple):
    """A list whose items are encoded on demand. `head` is the list's JSON without the `items_key` field."""

    head: bytes
    items_key: str
    items: Iterable[bytes]


@memoize_short_strings
def get_encoding(content_type: str) -> str:
    """Return `json`, `yaml` or `protobuf` for a content type, or an empty string for any other type."""
    return negotiation.ENCODINGS.get(content_type.partition(";")[0], "")


def transcode(body: bytes, encoding: str) -> bytes:
    """Convert JSON to the encoding `pretty`, `yaml` or `protobuf`."""
    obj = orjson.loads(body)
    if encoding == "pretty":
        return orjson.dumps(obj, option=orjson.OPT_INDENT_2)
    return _to_yaml(obj) if encoding == "yaml" else to_protobuf(obj)


def to_protobuf(obj: JsonObject) -> bytes:
    from kube32_sim.apimachinery.serializer import protobuf

    return protobuf.encode(obj.get("apiVersion", ""), obj["kind"], obj)


def encode_protobuf_frame(kind: str, obj: bytes) -> bytes:
    """Encode a watch event as protobuf, given the JSON of its object."""
    from kube32_sim.apimachinery.serializer import protobuf

    return protobuf.encode_event(kind, to_protobuf(orjson.loads(obj)))


def encode_websocket_message(data: bytes, *, binary: bool) -> bytes:
    """Frame a WebSocket message from the server, as in RFC 6455, section 5.2."""
    kind = 0x82 if binary else 0x81  # the FIN bit and the opcode
    if len(data) < 126:
        return struct.pack("!BB", kind, len(data)) + data
    if len(data) < 1 << 16:
        return struct.pack("!BBH", kind, 126, len(data)) + data
    return struct.pack("!BBQ", kind, 127, len(data)) + data


def _to_yaml(value: Any) -> bytes:
    return yamltext.dumps(value, sort_keys=True, allow_unicode=True).encode()


def encode_chunks(lazy_list: LazyList, encoding: str) -> Iterator[bytes]:
    """Encode a non-empty list incrementally as `json`, `pretty` or `yaml`."""
    if encoding == "yaml":
        return _encode_yaml_chunks(lazy_list)
    return _encode_pretty_chunks(lazy_list) if encoding == "pretty" else _encode_json_chunks(lazy_list)


def _encode_json_chunks(lazy_list: LazyList) -> Iterator[bytes]:
    prefix = lazy_list.head[:-1] + b',"%b":[' % lazy_list.items_key.encode()
    for item in lazy_list.items:
        yield prefix
        yield item
        prefix = b","
    yield b"]}\n"


def _encode_pretty_chunks(lazy_list: LazyList) -> Iterator[bytes]:
    prefix = transcode(lazy_list.head, "pretty")[:-2] + b',\n  "%b": [\n    ' % lazy_list.items_key.encode()
    for item in lazy_list.items:
        yield prefix
        yield transcode(item, "pretty").replace(b"\n", b"\n    ")  # JSON strings contain no raw newlines
        prefix = b",\n    "
    yield b"\n  ]\n}"


def _encode_yaml_chunks(lazy_list: LazyList) -> Iterator[bytes]:
    """Yield a list as YAML with sorted keys and unindented items."""
    head = orjson.loads(lazy_list.head)
    yield _to_yaml({name: value for name, value in head.items() if name < lazy_list.items_key})
    yield b"%b:\n" % lazy_list.items_key.encode()
    for item in lazy_list.items:
        yield _to_yaml([orjson.loads(item)])
    rest = {name: value for name, value in head.items() if name > lazy_list.items_key}
    yield _to_yaml(rest) if rest else b""


GZIP_THRESHOLD = 128 << 10  # as in upstream, only larger responses are compressed
OFFLOAD_THRESHOLD = 64 << 10  # larger bodies are encoded and compressed in a thread
MAX_TOTAL_WARNING_LENGTH = 4096
MAX_WARNING_LENGTH = 256  # applies only if the total is exceeded, as in upstream
# For a response without a Date, aiohttp calls `time.time`, which a test may have mocked. The server fills in the value.
BLANK_DATE = (hdrs.DATE, "")
JSON_HEADERS = ((hdrs.CONTENT_TYPE, negotiation.JSON), (hdrs.CACHE_CONTROL, "no-cache, private"), BLANK_DATE)


def build_response(
    body: bytes, status: int = 200, content_type: str = negotiation.JSON, warnings: Sequence[str] = (), extra: Any = ()
) -> web.Response:
    """Build a response with the given warnings and `extra` headers. `encode_response` encodes its body later."""
    response = web.Response(body=body, status=status, headers=extra or None)
    headers = response.headers
    headers[hdrs.CONTENT_TYPE] = content_type
    headers.setdefault(hdrs.CACHE_CONTROL, "no-cache, private")
    if warnings:
        headers.extend(build_warning_headers(warnings))
    return response


def build_warning_headers(warnings: Sequence[str]) -> list[tuple[str, str]]:
    """Build the Warning headers of one response, without duplicates and within the limit on their total length."""
    return [build_warning_header(text) for text in _truncate_warnings(list(dict.fromkeys(warnings)))]


def _truncate_warnings(warnings: Sequence[str]) -> Sequence[str]:
    """Shorten and drop warnings to fit the total length limit, because clients limit header sizes."""
    if sum(map(len, warnings)) <= MAX_TOTAL_WARNING_LENGTH:
        return warnings
    result: list[str] = []
    remaining = MAX_TOTAL_WARNING_LENGTH
    for text in warnings:
        truncated = text[:MAX_WARNING_LENGTH]
        remaining -= len(truncated)
        if remaining < 0:
            break
        result.append(truncated)
    return result


@memoize_short_strings
def build_warning_header(text: str) -> tuple[str, str]:
    """Build a Warning header with an RFC 7230 quoted string, escaping unprintable characters."""
    clean = escape_unprintable(text[:MAX_TOTAL_WARNING_LENGTH]).replace("\\", "\\\\").replace('"', '\\"')
    return hdrs.WARNING, f'299 - "{clean}"'


def encode_status(error: ApiError) -> bytes:
    """Serialize an error as a compact JSON Status with a final newline."""
    return orjson.dumps(error.to_status(), option=orjson.OPT_APPEND_NEWLINE)


def build_error_response(error: ApiError, accept: str = "", *, plain_errors: bool) -> web.Response:
    """Build a response with the error's Status or, if `plain_errors` is set, with its plain form if it has one."""
    if plain_errors and error.plain is not None:
        return build_response(
            error.plain.text.encode(), error.plain.code, negotiation.TEXT_CONTENT_TYPE, extra=error.headers
        )
    content_type = negotiation.negotiate_error(accept).content_type
    return build_response(encode_status(error), error.code, content_type, extra=error.headers)


def build_plain_not_found_response() -> web.Response:
    return web.Response(status=404, text=paths.PLAIN_NOT_FOUND_MSG)


class EncodedResponse(web.Response):
    """A response that is already encoded and is sent unchanged."""


_PRETTY_USER_AGENTS = ("curl", "Wget", "Mozilla/5.0")  # upstream indents JSON for these prefixes
_TRUE_VALUES = frozenset(("1", "t", "T", "true", "TRUE", "True"))


def wants_pretty(request: web.BaseRequest) -> bool:
    """Return whether to indent JSON, based on the `pretty` parameter, User-Agent and Accept header."""
    query = request.rel_url.raw_query_string
    if "pretty" in query:
        value = paths.parse_query(query).get("pretty", ("",))[0]
        if value:
            return value in _TRUE_VALUES
    headers = request.headers
    return headers.get(hdrs.USER_AGENT, "").startswith(_PRETTY_USER_AGENTS) or ";pretty=1" in headers.get(
        hdrs.ACCEPT, ""
    )


def accepts_gzip(request: web.BaseRequest) -> bool:
    accepted = request.headers.get("Accept-Encoding", "").split(",")
    return any(encoding.strip() == "gzip" for encoding in accepted)


async def encode_response(request: web.BaseRequest, response: web.Response) -> None:
    """Convert a response's JSON body in place to the encoding that its Content-Type names.

    Bodies with a Content-Type other than JSON, YAML or protobuf are not converted. Any large body is compressed if the
    client accepts gzip.
    """
    body = response.body
    if not isinstance(body, bytes) or not body:
        return
    encoding = get_encoding(response.headers[hdrs.CONTENT_TYPE])
    failed = response.status >= 400
    if encoding == "json" and (failed or request.rel_url.raw_path.startswith("/api")):
        # Only API objects pass through upstream's serializer; /version, OpenAPI and OpenID documents do not.
        if wants_pretty(request) or (failed and not negotiation.accepts_status(request.headers.get(hdrs.ACCEPT, ""))):
            encoding = "pretty"
        elif not body.endswith(b"\n"):  # Lists already have the newline, which saves copying them.
            body = response.body = body + b"\n"
    if encoding not in ("", "json"):
        body = response.body = await _offload_if_large(transcode, body, encoding)
    if len(body) > GZIP_THRESHOLD and accepts_gzip(request):
        response.body = await _offload_if_large(_gzip, body)
        response.headers["Content-Encoding"] = "gzip"
        response.headers.add("Vary", "Accept-Encoding")


async def _offload_if_large(transform: Callable[..., bytes], body: bytes, *args: str) -> bytes:
    """Apply `transform` to a body, in a worker thread if the body is large."""
    return transform(body, *args) if len(body) < OFFLOAD_THRESHOLD else await asyncio.to_thread(transform, body, *args)


def _gzip(body: bytes) -> bytes:
    compressor = create_compressor()
    return b"".join((compressor.compress(body), compressor.flush()))


def create_compressor() -> Any:
    return zlib.compressobj(1, zlib.DEFLATED, 31)
