"""The `kubernetes.urls` CEL library, which parses URLs like Go's ParseRequestURI."""

from __future__ import annotations

import json
import re
from typing import NamedTuple
from urllib.parse import quote, unquote

from kube32_sim.apimachinery.paths import parse_query
from kube32_sim.apis.cel.functions.declarations import URL, Overload, can_parse, declare_function, declare_method
from kube32_sim.apis.cel.values import OpaqueValue
from kube32_sim.apis.string_formats import URL_USER_INFO

_SCHEME = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_INVALID_ESCAPE = re.compile(r"%(?![0-9a-fA-F]{2})(.{0,2})", re.DOTALL)
_INVALID_HOST_CHAR = re.compile(r"[ \"<>\\^`{|}]")
_PATH_SAFE_CHARS = "$&+,/:;=@!'()*~%[]-._"


class GoUrl(NamedTuple):
    """A parsed URL. `host` includes brackets and port, and `path` is escaped like Go's `EscapedPath`."""

    scheme: str
    host: str
    path: str
    query: str

    @property
    def hostname(self) -> str:
        if self.host.startswith("["):
            return self.host[1:].partition("]")[0]
        return self.host.partition(":")[0]

    @property
    def port(self) -> str:
        rest = self.host.partition("]")[2] if self.host.startswith("[") else self.host
        return rest.partition(":")[2]


def parse_request_uri(text: str) -> GoUrl:
    """Parse a URL like Go's `url.ParseRequestURI`, or raise `ValueError` with Go's message."""
    try:
        return _parse(text)
    except ValueError as error:
        raise ValueError(f"parse {json.dumps(text, ensure_ascii=False)}: {error}") from None


def _parse(text: str) -> GoUrl:
    if _CONTROL.search(text):
        raise ValueError("net/url: invalid control character in URL")
    if not text:
        raise ValueError("empty url")
    scheme, rest = _split_scheme(text)
    rest, _, _fragment = rest.partition("#")
    rest, _, query = rest.partition("?")
    if not rest.startswith("/"):
        if scheme:  # an opaque URL, such as mailto:x
            return GoUrl(scheme, "", "", query)
        raise ValueError("invalid URI for request")
    host = ""
    if rest.startswith("//") and (scheme or not rest.startswith("///")):
        authority, slash, path = rest[2:].partition("/")
        host = _parse_host(authority)
        rest = slash + path
    _check_escapes(rest)
    return GoUrl(scheme, host, quote(rest, safe=_PATH_SAFE_CHARS), query)


def _split_scheme(text: str) -> tuple[str, str]:
    scheme, colon, rest = text.partition(":")
    if not colon or re.search(r"[^a-zA-Z0-9+.-]", scheme):
        return "", text
    if not scheme:
        raise ValueError("missing protocol scheme")
    if not _SCHEME.fullmatch(scheme):
        return "", text
    return scheme.lower(), rest


def _parse_host(authority: str) -> str:
    user, at, host = authority.rpartition("@")
    if at and not URL_USER_INFO.fullmatch(user):
        raise ValueError("net/url: invalid userinfo")
    if host.startswith("["):
        inside, closing, port = host.rpartition("]")
        if not closing:
            raise ValueError("missing ']' in host")
        _check_port(port, port)
        _check_escapes(inside)
    else:
        _check_port(host[host.rindex(":") :] if ":" in host else "", host)
    invalid = _INVALID_HOST_CHAR.search(host)
    if invalid:
        raise ValueError(f"invalid character {json.dumps(invalid[0])} in host name")
    _check_escapes(host)
    return unquote(host)


def _check_port(port: str, host: str) -> None:
    if host.count(":") > 1 or (port and not re.fullmatch(r":[0-9]*", port)):
        invalid_port = host[host.index(":") :] if host.count(":") > 1 else port
        raise ValueError(f"invalid port {json.dumps(invalid_port)} after host")


def _check_escapes(text: str) -> None:
    invalid = _INVALID_ESCAPE.search(text)
    if invalid:
        raise ValueError(f"invalid URL escape {json.dumps('%' + invalid[1], ensure_ascii=False)}")


def _to_url(text: str) -> OpaqueValue:
    try:
        parse_request_uri(text)
    except ValueError as error:
        raise ValueError(f"URL parse error during conversion from string: {error}") from None
    return OpaqueValue(URL, text)


def _unwrap_url(value: OpaqueValue) -> GoUrl:
    return parse_request_uri(value.text)


OVERLOADS: list[Overload] = [
    declare_function("url", "string_to_url", ("string",), URL, _to_url),
    declare_function("isURL", "is_url_string", ("string",), "bool", lambda text: can_parse(parse_request_uri, text)),
    declare_method("getScheme", "url_get_scheme", (URL,), "string", lambda value: _unwrap_url(value).scheme),
    declare_method("getHost", "url_get_host", (URL,), "string", lambda value: _unwrap_url(value).host),
    declare_method("getHostname", "url_get_hostname", (URL,), "string", lambda value: _unwrap_url(value).hostname),
    declare_method("getPort", "url_get_port", (URL,), "string", lambda value: _unwrap_url(value).port),
    declare_method("getEscapedPath", "url_get_escaped_path", (URL,), "string", lambda value: _unwrap_url(value).path),
    declare_method(
        "getQuery",
        "url_get_query",
        (URL,),
        "map<string, list<string>>",
        lambda value: dict(parse_query(_unwrap_url(value).query)),
    ),
]
