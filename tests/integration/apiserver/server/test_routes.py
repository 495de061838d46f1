"""Test that the route of one request is not reused for a request that must be handled differently."""

import pytest

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.server.routes import Router

PODS = "/api/v1/namespaces/default/pods"


def build_no_handler(endpoint: paths.Endpoint, target: paths.RequestTarget) -> None:
    return None


@pytest.mark.parametrize(
    ("served", "rejected", "code"),
    [
        (f"{PODS}/a", f"{PODS}/..", 400),
        (f"{PODS}/a", f"{PODS}/a%25", 400),
        (f"{PODS}/a", "/api/v1/pods/a", 404),
        (f"{PODS}/a/status", f"{PODS}/a/status/extra", 404),
        (f"{PODS}/a/status", f"{PODS}//status", 400),
        ("/api/v1/watch/pods/a", "/api/v1/watch/namespaces//pods/a", 400),
    ],
)
def test_invalid_path_is_rejected_after_a_similar_valid_one(served: str, rejected: str, code: int) -> None:
    router = Router(build_builtin_table(), build_no_handler)
    assert router.find(paths.parse("GET", served)) is not None
    with pytest.raises(ApiError) as raised:
        router.find(paths.parse("GET", rejected))
    assert raised.value.code == code


def test_route_is_shared_until_the_table_changes() -> None:
    table = build_builtin_table()
    router = Router(table, build_no_handler)
    route = router.find(paths.parse("GET", f"{PODS}/a"))
    assert router.find(paths.parse("GET", f"{PODS}/b")) is route
    table.remove(route.target.resource_type)
    with pytest.raises(ApiError) as raised:
        router.find(paths.parse("GET", f"{PODS}/a"))
    assert raised.value.code == 404
