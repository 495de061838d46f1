"""Negotiate request and response media types as kube-apiserver does.

As in upstream, the Accept header is checked twice: coarsely by the route, then by the handler. Unlike upstream, JSON is
chosen over protobuf if the client accepts both, because stored objects are already encoded as JSON.
"""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.errors import ApiError, not_acceptable, unsupported_media_type
from kube32_sim.apimachinery.groupkinds import get_internal_type_name
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.util.caches import memoize_short_strings

TEXT_CONTENT_TYPE = "text/plain; charset=utf-8"
JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"
STREAM = ";stream=watch"
# Only this much of an Accept header is parsed. Sorting its clauses takes quadratic time, and is needed even to answer a
# client without credentials. The longest headers of real clients have a few hundred characters.
MAX_ACCEPT_LENGTH = 1024

Encoding = Literal["json", "yaml", "protobuf"]

RESPONSE_MEDIA_TYPES = (JSON, YAML, PROTOBUF)
_ROUTE_STREAMS = (*RESPONSE_MEDIA_TYPES, f"{JSON}{STREAM}", f"{PROTOBUF}{STREAM}")
ENCODINGS: dict[str, Encoding] = {JSON: "json", YAML: "yaml", PROTOBUF: "protobuf"}
_META = frozenset(("v1", "v1beta1"))
_TRANSFORMS = {"Table": "table", "PartialObjectMetadata": "partial", "PartialObjectMetadataList": "partial-list"}


class NegotiatedFormat(NamedTuple):
    """The negotiated representation of a response.

    Attributes:
        form: One of object, table, partial, partial-list or discovery.
        version: API version of that form, such as `v1beta1`.
    """

    form: str = "object"
    version: str = ""
    encoding: Encoding = "json"
    content_type: str = JSON


DEFAULT_FORMAT = NegotiatedFormat()


class _AcceptClause(NamedTuple):
    type: str
    subtype: str
    parameters: tuple[tuple[str, str], ...]
    quality: float


def _parse_clause(text: str) -> _AcceptClause | None:
    """Parse one Accept clause, or return None if it is malformed. `*` means `*/*`; an invalid quality is 0."""
    media, *rest = text.split(";")
    kind, slash, subtype = (part.strip() for part in media.partition("/"))
    if "/" in subtype or (not subtype and kind != "*"):
        return None
    parameters = []
    quality = 1.0
    for item in rest:
        key, _, value = (part.strip() for part in item.partition("="))
        if not value or "=" in value:
            continue
        if key == "q":
            quality = _parse_quality(value)
        else:
            parameters.append((key, value))
    return _AcceptClause(kind, subtype if slash and subtype else "*", tuple(parameters), quality)


def _parse_quality(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return 0.0


def _precedes(clause: _AcceptClause, other: _AcceptClause) -> bool:
    """Return whether `clause` has a higher quality than `other`, or names a type or subtype for which `other` has `*`.

    As in upstream, this is not a strict ordering, so the final order depends on the sort algorithm.
    """
    if clause.quality > other.quality or (clause.type != "*" and other.type == "*"):
        return True
    return clause.subtype != "*" and other.subtype == "*"


def parse_accept(accept: str) -> list[_AcceptClause]:
    """Parse an Accept header into clauses, best first. Use insertion sort, as Go does for short slices."""
    clauses: list[_AcceptClause] = []
    for text in accept[:MAX_ACCEPT_LENGTH].split(","):
        clause = _parse_clause(text)
        if clause is None:
            continue
        index = len(clauses)
        while index and _precedes(clause, clauses[index - 1]):
            index -= 1
        clauses.insert(index, clause)
    return clauses


def _matches(clause: _AcceptClause, media: str) -> bool:
    if clause.type == "*":
        return clause.subtype == "*"
    kind, _, subtype = media.partition("/")
    return clause.type == kind and clause.subtype in (subtype, "*")


def _accepts_any_media_type(accept: str, produced: tuple[str, ...]) -> bool:
    """Return whether an Accept header allows any of the media types that a route produces.

    As in upstream, this check understands `*/*` and exact types, but not `application/*`.
    """
    media_types = {part.split(";", 1)[0].strip() for part in accept[:MAX_ACCEPT_LENGTH].split(",")}
    return "*/*" in media_types or not media_types.isdisjoint(produced)


def _build_not_acceptable_error(*media_types: str) -> ApiError:
    return not_acceptable(f"only the following media types are accepted: {', '.join(media_types)}")


TransformSelector = Callable[[dict[str, str], str], tuple[str, str] | None]
"""Maps a clause's `as`, `g` and `v` parameters and a media type to (form, version), or None if unsupported."""


def _select_format(accept: str, convert: TransformSelector, server_version: str = "") -> NegotiatedFormat | None:
    """Return the best acceptable format, if any. Plain JSON is always the `DEFAULT_FORMAT` singleton."""
    protobuf: NegotiatedFormat | None = None
    for clause in parse_accept(accept):
        parameters = dict(clause.parameters)
        if parameters.get("stream", "watch") != "watch" or parameters.get("sv", server_version) != server_version:
            continue
        requested: dict[str, str] = {key: parameters[key] for key in ("as", "g", "v") if key in parameters}
        for media in RESPONSE_MEDIA_TYPES:
            form = convert(requested, media) if _matches(clause, media) else None
            if form is None or (media == YAML and "stream" in parameters):
                continue
            candidate = NegotiatedFormat(*form, ENCODINGS[media], media)
            if protobuf is None and media != PROTOBUF:
                return DEFAULT_FORMAT if candidate == DEFAULT_FORMAT else candidate
            if protobuf is not None and media == JSON and form == protobuf[:2]:
                return DEFAULT_FORMAT if candidate == DEFAULT_FORMAT else candidate
            protobuf = protobuf or candidate
            break
    return protobuf


def _select_meta_transform(
    protobuf: bool, table: bool, requested: dict[str, str], media: str
) -> tuple[str, str] | None:
    """Return the (form, version) that an Accept clause requests, or None if it cannot be served as `media`.

    `protobuf` and `table` indicate whether the resource type supports those formats. Metadata-only forms are available
    as protobuf for every type.
    """
    if not requested:
        return ("object", "") if protobuf or media != PROTOBUF else None
    form = _TRANSFORMS.get(requested.get("as", ""))
    version = requested.get("v", "")
    if not form or requested.get("g") != "meta.k8s.io" or version not in _META:
        return None
    return None if form == "table" and (media == PROTOBUF or not table) else (form, version)


def _select_no_transform(requested: dict[str, str], _: str) -> tuple[str, str] | None:
    return None if requested else ("object", "")


def negotiate(
    accept: str,
    resource_type: ResourceType | None = None,
    *,
    watch: bool = False,
    collection: bool = False,
    table: bool = True,
) -> NegotiatedFormat:
    """Choose the response format for a resource request, raising a 406 if none is acceptable.

    Args:
        accept: The Accept header.
        resource_type: The requested type. If None, protobuf and tables are assumed to be supported.
        watch: The request is a watch.
        collection: The request is a GET on a collection, whose route also offers stream types.
        table: False for a subresource that has no table form.
    """
    if not accept or accept == JSON:
        return DEFAULT_FORMAT
    protobuf = resource_type is None or supports_protobuf(resource_type)
    table = table and (resource_type is None or "list" in resource_type.verbs)
    # Upstream's router also checks the Accept header, but requests for custom resources bypass it.
    routed = resource_type is None or not resource_type.unstructured
    return _negotiate(accept, protobuf, table, watch, watch or collection, routed)


def supports_protobuf(resource_type: ResourceType) -> bool:
    """Return whether a resource type has a protobuf encoding. Only built-in Kubernetes types do."""
    from kube32_sim.apimachinery.serializer.protobuf.messages import find_message_name

    return (
        not resource_type.unstructured and find_message_name(resource_type.api_version, resource_type.kind) is not None
    )


@lru_cache(maxsize=512)
def _negotiate(accept: str, protobuf: bool, table: bool, watch: bool, streams: bool, routed: bool) -> NegotiatedFormat:
    if routed:
        check_route_accept(accept, *(_ROUTE_STREAMS if streams else RESPONSE_MEDIA_TYPES))
    accepted = _select_format(accept, partial(_select_meta_transform, protobuf, table), "v1")
    if accepted is None:
        raise _build_not_acceptable_error(*RESPONSE_MEDIA_TYPES)
    if watch and accepted.encoding == "yaml":
        raise _build_not_acceptable_error(f"{JSON}{STREAM}", f"{PROTOBUF}{STREAM}")
    return accepted


def check_route_accept(accept: str, *produced: str) -> None:
    """Raise a 406 if the client accepts none of the media types that a route produces."""
    if accept and not _accepts_any_media_type(accept, produced):
        raise not_acceptable(f"406: Not Acceptable\n\nAvailable representations: {', '.join(produced)}", {})


def check_log_accept(accept: str) -> None:
    """Raise a 406 unless a log request accepts plain text, JSON, YAML or protobuf. Logs are always sent as text."""
    check_route_accept(accept, "text/plain", *RESPONSE_MEDIA_TYPES)


def get_watch_content_type(accepted: NegotiatedFormat) -> str:
    """Return the Content-Type of a watch response."""
    return f"{PROTOBUF}{STREAM}" if accepted.encoding == "protobuf" else JSON


@memoize_short_strings
def negotiate_error(accept: str) -> NegotiatedFormat:
    """Choose the encoding of an error Status, falling back to JSON."""
    if not accept or accept == JSON:
        return DEFAULT_FORMAT
    return _select_format(accept, _select_no_transform) or DEFAULT_FORMAT


@memoize_short_strings
def accepts_status(accept: str) -> bool:
    """Return whether an Accept header allows a plain Status. If not, upstream sends errors as indented JSON."""
    return not accept or _select_format(accept, _select_no_transform) is not None


def _select_discovery_transform(requested: dict[str, str], _: str) -> tuple[str, str] | None:
    if not requested:
        return "object", ""
    version = requested.get("v", "")
    is_discovery = requested.get("as") == "APIGroupDiscoveryList" and requested.get("g") == "apidiscovery.k8s.io"
    return ("discovery", version) if is_discovery and version == "v2" else None


@lru_cache(maxsize=128)
def negotiate_discovery(accept: str, *, aggregated: bool, routed: bool = True) -> NegotiatedFormat:
    """Choose the format of a discovery response, raising a 406 if none is acceptable.

    Set `aggregated` for /api and /apis, which also serve aggregated discovery. Pass `routed=False` for /apis and
    /apis/GROUP, for which upstream's router does not check the Accept header.
    """
    if not accept or accept == JSON:
        return DEFAULT_FORMAT
    if routed:
        check_route_accept(accept, *RESPONSE_MEDIA_TYPES)
    accepted = _select_format(accept, _select_discovery_transform if aggregated else _select_no_transform)
    if accepted is None:
        raise _build_not_acceptable_error(*RESPONSE_MEDIA_TYPES)
    if accepted.form == "discovery":
        suffix = f";g=apidiscovery.k8s.io;v={accepted.version};as=APIGroupDiscoveryList"
        return accepted._replace(content_type=f"{accepted.content_type}{suffix}")
    return accepted


def check_transform(accepted: NegotiatedFormat, resource_type: ResourceType, *, is_list: bool) -> None:
    """Raise a 406 if the requested metadata-only form does not fit the response.

    PartialObjectMetadata requires a single object, and PartialObjectMetadataList requires a list.
    """
    if accepted.form == "partial" and is_list:
        detail = (
            f"PartialObjectMetadata, but the requested object is a list (*{_get_internal_type_name(resource_type)}List)"
        )
    elif accepted.form == "partial-list" and not is_list:
        type_name = _get_internal_type_name(resource_type)
        detail = f"PartialObjectMetadataList, but the requested object is not a list (*{type_name})"
    else:
        return
    raise not_acceptable(f"you requested {detail}")


def _get_internal_type_name(resource_type: ResourceType) -> str:
    """Return the name of the internal Go type, such as `core.Pod`."""
    if resource_type.unstructured:
        return "unstructured.Unstructured"
    return get_internal_type_name(resource_type.group, resource_type.kind)


_BODY_ENCODINGS = {"": "json", JSON: "json", YAML: "yaml", PROTOBUF: "protobuf"}
_TOKEN = r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+"
_MEDIA_TYPE = re.compile(
    rf"\s*({_TOKEN}(?:/{_TOKEN})?)\s*((?:;\s*{_TOKEN}\s*=\s*(?:{_TOKEN}|\"(?:[^\"\\\r\n]|\\.)*\")\s*)*);?\s*"
)


@lru_cache(maxsize=128)
def get_body_encoding(content_type: str, *, protobuf: bool = True) -> str:
    """Map a request's Content-Type to `json`, `yaml` or `protobuf`, raising a 415 if it is unsupported.

    Pass `protobuf=False` for types without a protobuf encoding, such as custom resources.
    """
    match = _MEDIA_TYPE.fullmatch(content_type)
    media = _BODY_ENCODINGS.get(match[1].lower() if match else content_type)
    if media is None or (media == "protobuf" and not protobuf):
        supported = ", ".join(RESPONSE_MEDIA_TYPES if media is None else (JSON, YAML))
        raise unsupported_media_type(
            f"the body of the request was in an unknown format - accepted media types include: {supported}"
        )
    return media
