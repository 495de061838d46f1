"""Parse URLs like Go's `net/url`, for the `uri` format of CRDs and for CEL."""

import re
from typing import NamedTuple
from urllib.parse import quote, unquote

from kube32_sim.apimachinery.errors import format_go_value
from kube32_sim.apis.ip_validation import is_ipv6

_PARTS = re.compile(r"(?:([a-zA-Z][a-zA-Z0-9+.-]*):)?([^?]*)\??(.*)")  # scheme, authority and path, query
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_USER_INFO = re.compile(r"[A-Za-z0-9\-._:~!$&'()*+,;=%@]*")
_INVALID_ESCAPE = re.compile(r"%(?![0-9a-fA-F]{2}).{0,2}")
_INVALID_HOST_ESCAPE = re.compile(r"%(?!25|[89a-fA-F][0-9a-fA-F]).{0,2}")  # Of ASCII, a host may escape only "%".
_INVALID_HOST_CHAR = re.compile(r"[ #\\^`{|}]")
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


def parse_url(text: str, *, is_request: bool = True) -> GoUrl:
    """Parse an absolute URL, an absolute path or `*` like Go's `url.ParseRequestURI`.

    Unless `is_request` is set, recognize a fragment and a host without a scheme, as `url.Parse` does.

    Raises:
        ValueError: The URL is invalid. The message is Go's.
    """
    try:
        return _parse(text, is_request)
    except ValueError as error:
        raise ValueError(f"parse {format_go_value(text)}: {error}") from None


def _parse(text: str, is_request: bool) -> GoUrl:
    if _CONTROL.search(text):
        raise ValueError("net/url: invalid control character in URL")
    if not text:
        raise ValueError("empty url")
    if not is_request:
        text, _, fragment = text.partition("#")
        _check_escapes(fragment)
    scheme, rest, query = _PARTS.findall(text)[0]
    scheme = scheme.lower()
    if not rest.startswith("/") and text != "*":
        if scheme:  # an opaque URL, such as mailto:x
            return GoUrl(scheme, "", "", query)
        raise ValueError("missing protocol scheme" if text.startswith(":") else "invalid URI for request")
    host = ""
    if rest.startswith("//") and (scheme or not (is_request or rest.startswith("///"))):
        authority, slash, path = rest[2:].partition("/")
        host = _parse_host(scheme, authority)
        rest = slash + path
    _check_escapes(rest)
    return GoUrl(scheme, host, quote(rest, safe=_PATH_SAFE_CHARS), query)


def _parse_host(scheme: str, authority: str) -> str:
    user, _, host = authority.rpartition("@")
    if not _USER_INFO.fullmatch(user):
        raise ValueError("net/url: invalid userinfo")
    _check_escapes(user)
    if "[" in host:
        address, closing, port = host[1:].rpartition("]")
        if not closing:
            raise ValueError("missing ']' in host")
        if not is_ipv6(address.partition("%25")[0]):
            raise ValueError("invalid IP-literal")
    else:
        # Other schemes may list several hosts, as in mongodb://a:1,b:2.
        colon = host.find(":") if scheme in ("http", "https") else host.rfind(":")
        port = host[colon:] if colon >= 0 else ""
    if port and not re.fullmatch(r":[0-9]*", port):
        raise ValueError(f"invalid port {format_go_value(port)} after host")
    if invalid := _INVALID_HOST_CHAR.search(host):
        raise ValueError(f"invalid character {format_go_value(invalid[0])} in host name")
    _check_escapes(host, _INVALID_HOST_ESCAPE)
    return unquote(host)


def _check_escapes(text: str, pattern: re.Pattern[str] = _INVALID_ESCAPE) -> None:
    if invalid := pattern.search(text):
        raise ValueError(f"invalid URL escape {format_go_value(invalid[0])}")
