"""Build HTTP responses: headers, warnings, body encoding and compression.

Everything makes its answers as JSON; `finish` puts them into what their Content-Type says, at the end.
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

_STRING = "tag:yaml.org,2002:str"
_TIME = r"[0-9]{1,2}:[0-9]{1,2}:[0-9]{1,2}(?:[.,][0-9]+)?"
_TAKEN_FOR_OTHER = re.compile(
    rf"[0-9]{{4}}-[0-9]{{1,2}}-[0-9]{{1,2}}(?:[Tt]{_TIME}(?:Z|[-+][0-9]{{2}}:[0-9]{{2}})| {_TIME})?"
    r"|[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?|<<"
)
"""Times, numbers to the base of 60 and the merge key, as Go's YAML knows them."""


class Listing(NamedTuple):
    """A list whose items are made as they are asked for.

    head: all but the items, as JSON.  array: what the items are called, `items` or `rows`.  items: JSON of each.
    """

    head: bytes
    array: str
    items: Iterable[bytes]


def encoding_of(content_type: str) -> str:
    """`json`, `yaml` or `protobuf`; "" for an answer that is no object."""
    return negotiation.ENCODINGS.get(content_type.partition(";")[0], "")


def encoded(body: bytes, encoding: str) -> bytes:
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

    data: bytes = yaml.dump(value, Dumper=_dumper(), allow_unicode=True, encoding="utf-8", width=1 << 30)
    return data


@cache
def _dumper() -> Any:
    import yaml

    from kube32_sim.apimachinery.serializer.yamltext import is_text

    class Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
        def ignore_aliases(self, data: Any) -> bool:
            return True

    def text_node(dumper: Any, text: str) -> Any:
        """Text that Go might read as something else has double quotes; PyYAML alone would not have, or single ones."""
        plain = is_text(text) and _TAKEN_FOR_OTHER.fullmatch(text) is None
        style = "|" if "\n" in text else None if plain else '"'
        return dumper.represent_scalar(_STRING, text, style=style)

    Dumper.add_representer(str, text_node)
    return Dumper


def pieces(listing: Listing, encoding: str) -> Iterator[bytes]:
    """A list that has items, as JSON, YAML or `pretty`."""
    if encoding == "yaml":
        return _yaml_pieces(listing)
    return _indented_pieces(listing) if encoding == "pretty" else _json_pieces(listing)


def _json_pieces(listing: Listing) -> Iterator[bytes]:
    before = listing.head[:-1] + b',"%b":[' % listing.array.encode()
    for item in listing.items:
        yield before
        yield item
        before = b","
    yield b"]}\n"


def _indented_pieces(listing: Listing) -> Iterator[bytes]:
    before = encoded(listing.head, "pretty")[:-2] + b',\n  "%b": [\n    ' % listing.array.encode()
    for item in listing.items:
        yield before
        yield encoded(item, "pretty").replace(b"\n", b"\n    ")  # a line never ends within a string
        before = b",\n    "
    yield b"\n  ]\n}"


def _yaml_pieces(listing: Listing) -> Iterator[bytes]:
    """Keys are sorted, as everywhere; items stand at the margin."""
    head = orjson.loads(listing.head)
    yield to_yaml({name: value for name, value in head.items() if name < listing.array})
    yield b"%b:\n" % listing.array.encode()
    for item in listing.items:
        yield to_yaml([orjson.loads(item)])
    rest = {name: value for name, value in head.items() if name > listing.array}
    yield to_yaml(rest) if rest else b""


GZIP_FROM = 128 << 10
"""Answers of more than this size are compressed for clients that accept it (as upstream)."""
ASIDE_FROM = 256 << 10
"""Beyond this size others are served while a thread encodes or compresses."""
MOST_WARNED = 4096
LONGEST_WARNING = 256
"""Characters of all warnings together, and of each where that is not enough (as upstream)."""
JSON_HEADERS = (("Content-Type", negotiation.JSON), ("Cache-Control", "no-cache, private"))


def answer(
    body: bytes, status: int = 200, content_type: str = negotiation.JSON, warnings: Sequence[str] = (), extra: Any = ()
) -> web.Response:
    headers: CIMultiDict[str] = CIMultiDict(extra)
    headers["Content-Type"] = content_type
    headers.setdefault("Cache-Control", "no-cache, private")
    for text in _within_bounds(warnings):
        headers.add(*warning(text))
    return web.Response(body=body, status=status, headers=headers)


def _within_bounds(warnings: Sequence[str]) -> Sequence[str]:
    """Warnings as long as all fit; else each cut short, and only the first of them: clients bound their headers."""
    if sum(map(len, warnings)) <= MOST_WARNED:
        return warnings
    kept: list[str] = []
    left = MOST_WARNED
    for text in warnings:
        cut = text[:LONGEST_WARNING]
        left -= len(cut)
        if left < 0:
            break
        kept.append(cut)
    return kept


def warning(text: str) -> tuple[str, str]:
    """A header with a quoted-string of RFC 7230; control characters cannot be said in one."""
    clean = "".join(c for c in text if c.isprintable()).replace("\\", "\\\\").replace('"', '\\"')
    return "Warning", f'299 - "{clean}"'


def status_body(error: ApiError) -> bytes:
    """Serialize an error as a compact JSON Status with a final newline."""
    return orjson.dumps(error.status(), option=orjson.OPT_APPEND_NEWLINE)


def plain_not_found() -> web.Response:
    return web.Response(status=404, text=paths.PLAIN_NOT_FOUND)


class Ready(web.Response):
    """An answer that leaves as it is."""


_PEOPLE = ("curl", "Wget", "Mozilla/5.0")
"""How the user agents of people begin: they get JSON indented (as upstream)."""
_TRUE = frozenset(("1", "t", "T", "true", "TRUE", "True"))


def wants_pretty(request: web.BaseRequest) -> bool:
    """Whether JSON is to be indented: as the query says, or as those get it who are people, or ask for it by Accept."""
    query = request.rel_url.raw_query_string
    if "pretty" in query:
        asked = paths.parse_query(query).get("pretty", ("",))[0]
        if asked:
            return asked in _TRUE
    headers = request.headers
    return headers.get("User-Agent", "").startswith(_PEOPLE) or ";pretty=1" in headers.get("Accept", "")


def takes_gzip(request: web.BaseRequest) -> bool:
    accepted = request.headers.get("Accept-Encoding", "").split(",")
    return any(encoding.strip() == "gzip" for encoding in accepted)


async def finish(request: web.BaseRequest, response: web.Response) -> None:
    """Put an answer into the encoding that its Content-Type says, and compress a large one where that is accepted."""
    body = response.body
    if not isinstance(body, bytes) or not body:
        return
    encoding = encoding_of(response.headers["Content-Type"])
    failed = response.status >= 400
    if encoding == "json" and (failed or request.rel_url.raw_path.startswith("/api")):
        # Only API objects pass through upstream's serializer; /version, OpenAPI and OpenID documents do not.
        if wants_pretty(request) or (failed and not negotiation.accepts_status(request.headers.get("Accept", ""))):
            encoding = "pretty"
        elif not body.endswith(b"\n"):  # Lists already have the newline, which saves copying them.
            body = response.body = body + b"\n"
    if encoding not in ("", "json"):
        body = response.body = await _aside(encoded, body, encoding)
    if len(body) > GZIP_FROM and takes_gzip(request):
        response.body = await _aside(_gzip, body)
        response.headers["Content-Encoding"] = "gzip"
        response.headers.add("Vary", "Accept-Encoding")


async def _aside(change: Callable[..., bytes], body: bytes, *more: str) -> bytes:
    """What becomes of a body; in a thread where that takes long."""
    return change(body, *more) if len(body) < ASIDE_FROM else await asyncio.to_thread(change, body, *more)


def _gzip(body: bytes) -> bytes:
    compressor = compressing()
    return b"".join((compressor.compress(body), compressor.flush()))


def compressing() -> Any:
    return zlib.compressobj(1, zlib.DEFLATED, 31)
