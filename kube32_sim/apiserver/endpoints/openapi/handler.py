"""Route OpenAPI requests and negotiate their encoding.

The v2 document is served as JSON or protobuf. The v3 documents are served only as JSON, so a request for one of them
that accepts only protobuf gets a 406.
"""

import hashlib
from collections.abc import Callable, Hashable
from dataclasses import replace
from threading import Lock

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import format_http_date
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.serializer.negotiation import JSON, TEXT_CONTENT_TYPE, parse_accept
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.openapi.documents import CRDSource, DocumentCache
from kube32_sim.apiserver.endpoints.responses import NonResourceResponse

PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
_DEPRECATED_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
"""The media type that Go clients request. Responses use `PROTOBUF`."""
_YEAR = 365 * 86400


def _get_no_crds() -> dict[Hashable, Callable[[], JsonObject]]:
    return {}


class OpenAPIHandler:
    """Handler that serves the OpenAPI documents of a resource table and the stored CRDs."""

    def __init__(self, table: ResourceTable, definitions: CRDSource | None = None) -> None:
        self._documents = DocumentCache(table, _get_no_crds if definitions is None else definitions)
        self._lock = Lock()  # Requests are handled in worker threads.

    def handle(self, info: RequestInfo, query: Query, accept: str = "", if_none_match: str = "") -> NonResourceResponse:
        """Handle a request under `/openapi`."""
        with self._lock:
            self._documents.refresh()
            return self._route(info, query, accept, if_none_match)

    def _route(self, info: RequestInfo, query: Query, accept: str, if_none_match: str) -> NonResourceResponse:
        if info.rest == "v2":
            return self._handle_v2(accept, if_none_match)
        if info.rest == "v3":
            return _respond_with_etag(self._documents.encode_index(), TEXT_CONTENT_TYPE, if_none_match)
        name = info.rest.removeprefix("v3/")
        if name == info.rest or name not in self._documents:
            return NonResourceResponse(b"404 page not found\n", TEXT_CONTENT_TYPE, 404)
        if _negotiate(accept, (JSON,)) is None:
            return _build_not_acceptable_response()
        return self._handle_v3(name, query.get("hash", ("",))[0], if_none_match)

    def _handle_v2(self, accept: str, if_none_match: str) -> NonResourceResponse:
        media_type = _negotiate(accept, (JSON, PROTOBUF, _DEPRECATED_PROTOBUF))
        if media_type is None:
            return _build_not_acceptable_response()
        # As in upstream, both encodings share an ETag, and caches distinguish them through Vary.
        tag = self._documents.compute_v2_etag()
        if media_type == JSON:
            return _respond_with_etag(self._documents.get_json("v2"), JSON, if_none_match, tag)
        return _respond_with_etag(self._documents.get_v2_protobuf(), PROTOBUF, if_none_match, tag)

    def _handle_v3(self, name: str, requested_hash: str, if_none_match: str) -> NonResourceResponse:
        current = self._documents.compute_hash(name)
        if requested_hash and requested_hash != current:
            return NonResourceResponse(b"", JSON, 301, {"Location": f"/openapi/v3/{name}?hash={current}"})
        response = _respond_with_etag(self._documents.get_json(name), JSON, if_none_match, current)
        if not requested_hash:
            return response
        expires = format_http_date(RealClock().now() + _YEAR)  # Clients compare it with real time.
        return replace(response, headers={**response.headers, "Cache-Control": "public, immutable", "Expires": expires})


def _build_not_acceptable_response() -> NonResourceResponse:
    return NonResourceResponse(b"", TEXT_CONTENT_TYPE, 406, {"Vary": "Accept"})


def _negotiate(accept: str, offered: tuple[str, ...]) -> str | None:
    """Return the offered media type that the client prefers, or None if it accepts none of them."""
    for clause in parse_accept(accept or "*/*"):
        for media_type in offered:
            if f"{clause.type}/{clause.subtype}" in (media_type, "*/*", "application/*"):
                return media_type
    return None


def _respond_with_etag(body: bytes, content_type: str, if_none_match: str, tag: str = "") -> NonResourceResponse:
    """Return the document with its ETag, or a 304 if the client's copy is current."""
    quoted = f'"{tag or hashlib.sha512(body).hexdigest().upper()}"'
    headers = {"ETag": quoted, "Vary": "Accept"}
    if quoted in if_none_match or if_none_match.strip() == "*":
        return NonResourceResponse(b"", content_type, 304, headers)
    return NonResourceResponse(body, content_type, 200, headers)
