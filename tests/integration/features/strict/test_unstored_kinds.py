"""Test which of the kinds that are not stored get the warning that kube32 does not serve them."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.kube32_api import WORKER, wasm_pod


@pytest.fixture
async def cluster():
    async with Engine(clock="virtual") as cluster:
        yield cluster


async def test_binding_succeeds_with_a_warning(api):
    pod = wasm_pod(spec={"nodeSelector": {"room": "attic"}})
    await api("POST", "/api/v1/namespaces/default/pods", pod)
    binding = {"metadata": {"name": pod["metadata"]["name"]}, "target": {"name": WORKER}}
    response = await api("POST", "/api/v1/namespaces/default/bindings", binding)
    assert response.status == 201
    assert response.headers["warning"] == [
        '299 - "kube32 does not serve bindings, so real boards would reject this request"'
    ]


@pytest.mark.parametrize(
    ("path", "spec"),
    [
        ("authorization.k8s.io/v1/subjectaccessreviews", {"user": "ada", "resourceAttributes": {"verb": "get"}}),
        ("authentication.k8s.io/v1/tokenreviews", {"token": "unknown"}),
    ],
)
async def test_review_gets_no_warning(api, path, spec):
    response = await api("POST", f"/apis/{path}", {"spec": spec})
    assert response.status == 201
    assert not response.header("Warning")
