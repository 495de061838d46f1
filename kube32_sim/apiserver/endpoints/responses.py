"""Build HTTP responses: headers, warnings, body encoding and compression.

Everything makes its answers as JSON; `encode_response` puts them into what their Content-Type says, at the end.
"""

from __future__ import annotations

import asyncio
import re
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple

import orjson
from aiohttp import web
from multidict import CIMultiDict

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.types import JsonObject

# How JSON leaves for those who want something else: as YAML, as protobuf, or indented for people. Objects are kept as
# JSON bytes and most clients take them so; here are the ways from there, for whole answers and for long lists in pieces
# (`Listing`). All is plain computing; who calls sees to it that others are served meanwhile.

_YAML_STRING_TAG = "tag:yaml.org,2002:str"
_TIME = r"[0-9]{1,2}:[0-9]{1,2}:[0-9]{1,2}(?:[.,][0-9]+)?"
_AMBIGUOUS_SCALAR = re.compile(
    rf"[0-9]{{4}}-[0-9]{{1,2}}-[0-9]{{1,2}}(?:[Tt]{_TIME}(?:Z|[-+][0-9]{{2}}:[0-9]{{2}})| {_TIME})?"
    r"|[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?|<<"
)
"""Times, numbers to the base of 60 and the merge key, as Go's YAML knows them."""


class LazyList(NamedTuple):
    """A list whose items are made as they are asked for.

    head: all but the items, as JSON.  items_key: what the items are called, `items` or `rows`.  items: JSON of each.
    """

    head: bytes
    items_key: str
    items: Iterable[bytes]


def get_encoding(content_type: str) -> str:
    """`json`, `yaml` or `protobuf`; "" for an answer that is no object."""
    return negotiation.ENCODINGS.get(content_type.partition(";")[0], "")


def transcode(body: bytes, encoding: str) -> bytes:
    """An object's JSON in the encoding, which may also be `pretty`."""
    if encoding == "json":
        return body
    obj = orjson.loads(body)
    if encoding == "pretty":
        return orjson.dumps(obj, option=orjson.OPT_INDENT_2)
    return to_yaml(obj) if encoding == "yaml" else to_protobuf(obj)


def to_protobuf(obj: JsonObject) -> bytes:
    from kube32_sim.apimachinery.serializer import protobuf

    return protobuf.encode(obj.get("apiVersion", ""), obj["kind"], obj)


def protobuf_frame(kind: str, obj: bytes) -> bytes:
    """A watch event in protobuf, from the JSON of its object."""
    from kube32_sim.apimachinery.serializer import protobuf

    return protobuf.encode_event(kind, to_protobuf(orjson.loads(obj)))


def to_yaml(value: Any) -> bytes:
    """YAML that readers of YAML 1.1 and of 1.2 take for the same."""
    import yaml

    data: bytes = yaml.dump(value, Dumper=_get_yaml_dumper(), allow_unicode=True, encoding="utf-8", width=1 << 30)
    return data


@cache
def _get_yaml_dumper() -> Any:
    import yaml

    from kube32_sim.apimachinery.serializer.yamltext import is_plain_string

    class Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
        def ignore_aliases(self, data: Any) -> bool:
            return True

    def text_node(dumper: Any, text: str) -> Any:
        """Text that Go might read as something else has double quotes; PyYAML alone would not have, or single ones."""
        plain = is_plain_string(text) and _AMBIGUOUS_SCALAR.fullmatch(text) is None
        style = "|" if "\n" in text else None if plain else '"'
        return dumper.represent_scalar(_YAML_STRING_TAG, text, style=style)

    Dumper.add_representer(str, text_node)
    return Dumper


def encode_chunks(listing: LazyList, encoding: str) -> Iterator[bytes]:
    """A list that has items, as JSON, YAML or `pretty`."""
    if encoding == "yaml":
        return _encode_yaml_chunks(listing)
    return _encode_pretty_chunks(listing) if encoding == "pretty" else _encode_json_chunks(listing)


def _encode_json_chunks(listing: LazyList) -> Iterator[bytes]:
    before = listing.head[:-1] + b',"%b":[' % listing.items_key.encode()
    for item in listing.items:
        yield before
        yield item
        before = b","
    yield b"]}\n"


def _encode_pretty_chunks(listing: LazyList) -> Iterator[bytes]:
    before = transcode(listing.head, "pretty")[:-2] + b',\n  "%b": [\n    ' % listing.items_key.encode()
    for item in listing.items:
        yield before
        yield transcode(item, "pretty").replace(b"\n", b"\n    ")  # a line never ends within a string
        before = b",\n    "
    yield b"\n  ]\n}"


def _encode_yaml_chunks(listing: LazyList) -> Iterator[bytes]:
    """Keys are sorted, as everywhere; items stand at the margin."""
    head = orjson.loads(listing.head)
    yield to_yaml({name: value for name, value in head.items() if name < listing.items_key})
    yield b"%b:\n" % listing.items_key.encode()
    for item in listing.items:
        yield to_yaml([orjson.loads(item)])
    rest = {name: value for name, value in head.items() if name > listing.items_key}
    yield to_yaml(rest) if rest else b""


GZIP_THRESHOLD = 128 << 10
"""Answers of more than this size are compressed for clients that accept it (as upstream)."""
OFFLOAD_THRESHOLD = 256 << 10
"""Beyond this size others are served while a thread encodes or compresses."""
MAX_TOTAL_WARNING_LENGTH = 4096
MAX_WARNING_LENGTH = 256
"""Characters of all warnings together, and of each where that is not enough (as upstream)."""
JSON_HEADERS = (("Content-Type", negotiation.JSON), ("Cache-Control", "no-cache, private"))


def build_response(
    body: bytes, status: int = 200, content_type: str = negotiation.JSON, warnings: Sequence[str] = (), extra: Any = ()
) -> web.Response:
    headers: CIMultiDict[str] = CIMultiDict(extra)
    headers["Content-Type"] = content_type
    headers.setdefault("Cache-Control", "no-cache, private")
    for text in _truncate_warnings(warnings):
        headers.add(*warning_header(text))
    return web.Response(body=body, status=status, headers=headers)


def _truncate_warnings(warnings: Sequence[str]) -> Sequence[str]:
    """Warnings as long as all fit; else each cut short, and only the first of them: clients bound their headers."""
    if sum(map(len, warnings)) <= MAX_TOTAL_WARNING_LENGTH:
        return warnings
    kept: list[str] = []
    left = MAX_TOTAL_WARNING_LENGTH
    for text in warnings:
        cut = text[:MAX_WARNING_LENGTH]
        left -= len(cut)
        if left < 0:
            break
        kept.append(cut)
    return kept


def warning_header(text: str) -> tuple[str, str]:
    """A header with a quoted-string of RFC 7230; control characters cannot be said in one."""
    clean = "".join(c for c in text if c.isprintable()).replace("\\", "\\\\").replace('"', '\\"')
    return "Warning", f'299 - "{clean}"'


def status_body(error: ApiError) -> bytes:
    """Serialize an error as a compact JSON Status with a final newline."""
    return orjson.dumps(error.status(), option=orjson.OPT_APPEND_NEWLINE)


def plain_not_found() -> web.Response:
    return web.Response(status=404, text=paths.PLAIN_NOT_FOUND_MSG)


class EncodedResponse(web.Response):
    """An answer that leaves as it is."""


_PRETTY_USER_AGENTS = ("curl", "Wget", "Mozilla/5.0")
"""How the user agents of people begin: they get JSON indented (as upstream)."""
_TRUE_VALUES = frozenset(("1", "t", "T", "true", "TRUE", "True"))


def wants_pretty(request: web.BaseRequest) -> bool:
    """Whether JSON is to be indented: as the query says, or as those get it who are people, or ask for it by Accept."""
    query = request.rel_url.raw_query_string
    if "pretty" in query:
        asked = paths.parse_query(query).get("pretty", ("",))[0]
        if asked:
            return asked in _TRUE_VALUES
    headers = request.headers
    return headers.get("User-Agent", "").startswith(_PRETTY_USER_AGENTS) or ";pretty=1" in headers.get("Accept", "")


def accepts_gzip(request: web.BaseRequest) -> bool:
    accepted = request.headers.get("Accept-Encoding", "").split(",")
    return any(encoding.strip() == "gzip" for encoding in accepted)


async def encode_response(request: web.BaseRequest, response: web.Response) -> None:
    """Put an answer into the encoding that its Content-Type says, and compress a large one where that is accepted."""
    body = response.body
    if not isinstance(body, bytes) or not body:
        return
    encoding = get_encoding(response.headers["Content-Type"])
    failed = response.status >= 400
    if encoding == "json" and (failed or request.rel_url.raw_path.startswith("/api")):
        # Only API objects pass through upstream's serializer; /version, OpenAPI and OpenID documents do not.
        if wants_pretty(request) or (failed and not negotiation.accepts_status(request.headers.get("Accept", ""))):
            encoding = "pretty"
        elif not body.endswith(b"\n"):  # Lists already have the newline, which saves copying them.
            body = response.body = body + b"\n"
    if encoding not in ("", "json"):
        body = response.body = await _offload_if_large(transcode, body, encoding)
    if len(body) > GZIP_THRESHOLD and accepts_gzip(request):
        response.body = await _offload_if_large(_gzip, body)
        response.headers["Content-Encoding"] = "gzip"
        response.headers.add("Vary", "Accept-Encoding")


async def _offload_if_large(change: Callable[..., bytes], body: bytes, *more: str) -> bytes:
    """What becomes of a body; in a thread where that takes long."""
    return change(body, *more) if len(body) < OFFLOAD_THRESHOLD else await asyncio.to_thread(change, body, *more)


def _gzip(body: bytes) -> bytes:
    compressor = create_compressor()
    return b"".join((compressor.compress(body), compressor.flush()))


def create_compressor() -> Any:
    return zlib.compressobj(1, zlib.DEFLATED, 31)
