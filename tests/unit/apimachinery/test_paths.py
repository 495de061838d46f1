"""Test the parsing, resolution and construction of request paths."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import (
    RequestInfo,
    build_path,
    parse,
    parse_query,
    resolve,
    uses_plain_text_not_found,
)
from kube32_sim.apimachinery.resources import ResourceType
from tests.support.strategies import TABLE


def resource(path: str, method: str = "GET", query: str = "") -> tuple[str, ...]:
    info = parse(method, path, parse_query(query))
    assert info.kind == "resource"
    return info.verb, info.group, info.version, info.namespace, info.plural, info.name, info.subresource


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/api/v1/pods", ("list", "", "v1", "", "pods", "", "")),
        ("/api/v1/namespaces/d/pods/", ("list", "", "v1", "d", "pods", "", "")),
        ("/api/v1/namespaces/d/configmaps/a%2Eb", ("get", "", "v1", "d", "configmaps", "a.b", "")),
        ("/apis/apps/v1/namespaces/d/deployments/x/scale", ("get", "apps", "v1", "d", "deployments", "x", "scale")),
        ("/api/v1/namespaces", ("list", "", "v1", "", "namespaces", "", "")),
        ("/api/v1/namespaces/d", ("get", "", "v1", "", "namespaces", "d", "")),
        ("/api/v1/namespaces/d/status", ("get", "", "v1", "", "namespaces", "d", "status")),
        ("/api/v1/namespaces/d/finalize", ("get", "", "v1", "", "namespaces", "d", "finalize")),
        ("/api/v1/nodes/n/proxy/a/b", ("get", "", "v1", "", "nodes", "n", "proxy")),
        ("/api/v1/watch/namespaces/d/configmaps/two", ("watch", "", "v1", "d", "configmaps", "two", "")),
        ("/api/v1/watch/namespaces/d", ("watch", "", "v1", "", "namespaces", "d", "")),
        ("/apis/apps/v1/watch/deployments", ("watch", "apps", "v1", "", "deployments", "", "")),
        ("/api/v1/namespaces/d/pods//", ("list", "", "v1", "d", "pods", "", "")),
        ("/api/v1/namespaces/d/pods/p//", ("get", "", "v1", "d", "pods", "p", "")),
        ("/api/v1/namespaces//pods", ("list", "", "v1", "", "pods", "", "")),
        ("/api/v1/namespaces/d/pods//log", ("get", "", "v1", "d", "pods", "", "log")),
    ],
)
def test_resource_path_is_split_into_parts(path: str, expected: tuple[str, ...]) -> None:
    assert resource(path) == expected


@pytest.mark.parametrize(
    ("method", "path", "query", "verb"),
    [
        ("GET", "/api/v1/pods", "watch=1", "watch"),
        ("GET", "/api/v1/pods", "watch=maybe", "watch"),
        ("GET", "/api/v1/pods", "watch", "watch"),
        ("GET", "/api/v1/pods", "watch=false", "list"),
        ("GET", "/api/v1/pods", "watch=False", "list"),
        ("GET", "/api/v1/pods", "watch=0", "list"),
        ("GET", "/api/v1/namespaces/d/pods/p", "watch=1", "get"),
        ("POST", "/api/v1/namespaces/d/pods", "", "create"),
        ("DELETE", "/api/v1/namespaces/d/pods", "", "deletecollection"),
        ("DELETE", "/api/v1/namespaces/d/pods/p", "", "delete"),
        ("PUT", "/api/v1/namespaces/d/pods/p", "", "update"),
        ("PATCH", "/api/v1/namespaces/d/pods/p", "", "patch"),
        ("OPTIONS", "/api/v1/namespaces/d/pods", "", "options"),
    ],
)
def test_verb_is_derived_from_method_path_and_query(method: str, path: str, query: str, verb: str) -> None:
    assert resource(path, method, query)[0] == verb


@pytest.mark.parametrize(
    ("path", "kind", "rest"),
    [
        ("/api", "discovery", ""),
        ("/apis/", "discovery", ""),
        ("/apis/apps", "discovery", ""),
        ("/apis/apps/v1", "discovery", ""),
        ("/api/v1/", "discovery", ""),
        ("/openapi/v3/apis/apps/v1", "openapi", "v3/apis/apps/v1"),
        ("/livez/ping", "health", "ping"),
        ("/version/", "version", ""),
        ("/metrics", "metrics", ""),
        ("/", "index", ""),
        ("/API/v1", "other", ""),
        ("//api/v1", "other", ""),
        ("/apis//v1/pods", "other", ""),
        ("", "other", ""),
    ],
)
def test_non_resource_paths_are_classified(path: str, kind: str, rest: str) -> None:
    info = parse("GET", path)
    assert (info.kind, info.rest) == (kind, rest)


def error_code(method: str, path: str) -> int:
    with pytest.raises(ApiError) as caught:
        resolve(TABLE, parse(method, path))
    return caught.value.code


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/api/v1/namespaces/d/widgets"),
        ("GET", "/api/v1/widgets/x"),
        ("GET", "/api/v1/namespaces/d/ConfigMaps"),
        ("GET", "/api/v1/Namespaces/d/configmaps"),
        ("GET", "/apis/apps/v9/deployments"),
        ("GET", "/api/v2/pods"),
        ("GET", "/api/v1/pods/x"),
        ("GET", "/api/v1/namespaces/d/nodes"),
        ("GET", "/api/v1/namespaces/d/pods/x/nosuch"),
        ("GET", "/api/v1/namespaces/d/pods/x/status/more"),
        ("POST", "/api/v1/namespaces/d/widgets"),
        ("POST", "/api/v1/bindings"),
        ("GET", "/apis/authorization.k8s.io/v1/subjectaccessreviews/x"),
        ("GET", "/api//v1/pods"),
        ("GET", "/api/v1//pods"),
        ("GET", "/api/v1/pods//log"),
        ("GET", "/api/v1/namespaces/d//pods"),
        ("GET", "/api/v1/namespaces/d/pods//x"),
        ("GET", "/apis/apps//v1/deployments"),
    ],
)
def test_unknown_path_returns_404(method: str, path: str) -> None:
    assert error_code(method, path) == 404


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/api/v1/namespaces/d/configmaps/a"),
        ("PUT", "/api/v1/namespaces/d/configmaps"),
        ("PATCH", "/api/v1/namespaces/d/configmaps"),
        ("DELETE", "/api/v1/nodes/x/status"),
        ("POST", "/api/v1/namespaces/d/pods/x/status"),
        ("GET", "/api/v1/namespaces/d/pods/x/binding"),
        ("GET", "/api/v1/namespaces/d/pods/x/eviction"),
        ("DELETE", "/api/v1/configmaps"),
        ("POST", "/api/v1/pods"),
        ("DELETE", "/apis/apps/v1/namespaces/d/deployments/x/scale"),
        ("GET", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"),
        ("OPTIONS", "/api/v1/namespaces/d/configmaps"),
        ("HEAD", "/api/v1/namespaces/d/configmaps/a"),
        ("DELETE", "/api/v1/namespaces"),
        ("POST", "/api/v1/watch/configmaps"),
    ],
)
def test_unsupported_method_returns_405(method: str, path: str) -> None:
    assert error_code(method, path) == 405


def test_resolve_returns_type_and_subresource() -> None:
    target = resolve(TABLE, parse("POST", "/api/v1/namespaces/d/pods/x/eviction"))
    assert target.resource_type.kind == "Pod"
    assert target.subresource is not None
    assert target.subresource.kind == "Eviction"
    assert resolve(TABLE, parse("GET", "/api/v1/watch/namespaces/d/pods/x")).resource_type.plural == "pods"


@pytest.mark.parametrize(
    ("path", "plain"),
    [
        ("/nosuch", True),
        ("/apis/nosuch.example", True),
        ("/apis/nosuch.example/v1/things", True),
        ("/apis/apps/v9/deployments", False),
        ("/api/v2/pods", False),
        ("/apis/apps/v1/deployments", False),
    ],
)
def test_not_found_is_plain_text_outside_served_groups(path: str, plain: bool) -> None:
    assert uses_plain_text_not_found(TABLE, parse("GET", path)) is plain


def test_query_parameters_are_decoded() -> None:
    assert parse_query("labelSelector=a%3Db+c&limit=5&watch&limit=6&&x=") == {
        "labelSelector": ["a=b c"],
        "limit": ["5", "6"],
        "watch": [""],
        "x": [""],
    }
    assert parse_query("") == {}


@pytest.mark.parametrize("resource_type", list(TABLE), ids=lambda row: f"{row.plural}.{row.version}.{row.group}")
def test_build_path_is_inverse_of_parse(resource_type: ResourceType) -> None:
    namespace = "ns" if resource_type.namespaced else ""
    info = parse("GET", build_path(resource_type, namespace, "x", "status"))
    assert info == RequestInfo(
        "resource",
        "get",
        info.path,
        "apis" if resource_type.group else "api",
        resource_type.group,
        resource_type.version,
        resource_type.plural,
        namespace,
        "x",
        "status",
    )


@given(st.text(), st.text())
def test_parse_accepts_arbitrary_input(path: str, query: str) -> None:
    info = parse("GET", f"/{path}", parse_query(query))
    assert info.kind


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/api/v1/namespaces/d/pods/..", "Name parameter invalid: \"..\": may not be '..'"),
        ("/api/v1/namespaces/d/pods/./log", "Name parameter invalid: \".\": may not be '.'"),
        ("/api/v1/nodes/a%25b", "Name parameter invalid: \"a%b\": may not contain '%'"),
        ("/api/v1/namespaces/d/pods//log", "name must be provided"),
        ("/api/v1/namespaces//pods/p", "Namespace parameter required."),
    ],
)
def test_invalid_name_in_path_returns_400(path: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        resolve(TABLE, parse("GET", path))
    assert (caught.value.code, caught.value.message) == (400, message)


@pytest.mark.parametrize("path", ["/api/v1/namespaces/d/configmaps/a", "/api/v1/namespaces/d/configmaps"])
@pytest.mark.parametrize("method", ["DELETE", "POST", "PUT", "PATCH"])
def test_legacy_watch_paths_reject_writes(method: str, path: str) -> None:
    assert error_code(method, path.replace("/v1/", "/v1/watch/")) == 405


def test_malformed_query_parameters_are_dropped() -> None:
    assert parse_query("a=1;b=2&c=%zz&d=%2&%=1&e=%3B&f=+") == {"e": [";"], "f": [" "]}
