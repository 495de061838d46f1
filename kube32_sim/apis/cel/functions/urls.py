"""The `kubernetes.urls` CEL library, which parses URLs like Go's ParseRequestURI."""

from kube32_sim.apimachinery.paths import parse_query
from kube32_sim.apis.cel.functions.declarations import URL, Overload, declare_function, declare_method
from kube32_sim.apis.cel.values import OpaqueValue
from kube32_sim.apis.string_formats import can_parse
from kube32_sim.apis.urls import GoUrl, parse_url


def _to_url(text: str) -> OpaqueValue:
    try:
        parse_url(text)
        parse_url(text, is_request=False)  # Upstream parses it twice, so that a fragment is not part of the path.
    except ValueError as error:
        raise ValueError(f"URL parse error during conversion from string: {error}") from None
    return OpaqueValue(URL, text)


def _unwrap_url(value: OpaqueValue) -> GoUrl:
    return parse_url(value.text, is_request=False)


OVERLOADS: list[Overload] = [
    declare_function("url", "string_to_url", ("string",), URL, _to_url),
    declare_function("isURL", "is_url_string", ("string",), "bool", lambda text: can_parse(parse_url, text)),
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
