"""Endpoints and EndpointSlices are computed, so every write is rejected regardless of its body."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.cluster.engine import Engine
from tests.support.wire import RawConnection, connected

COLLECTIONS = (
    "/api/v1/namespaces/default/endpoints",
    "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
)
APPLY = "application/apply-patch+yaml"


@pytest_asyncio.fixture
async def wire() -> AsyncIterator[RawConnection]:
    async with Engine(nodes=0, clock="virtual") as cluster, connected(cluster.port) as opened:
        yield opened


@pytest.mark.sample(5)
@pytest.mark.parametrize("collection", COLLECTIONS)
@pytest.mark.parametrize(
    ("method", "name", "body", "headers"),
    [
        ("POST", "", b"{}", {}),
        ("POST", "?dryRun=All", b"no JSON", {}),
        ("PUT", "/s", b"{}", {}),
        ("PUT", "/s", b'{"metadata":{"name":"other"}}', {}),
        ("PATCH", "/s", b"{}", {"Content_Type": "application/merge-patch+json"}),
        ("PATCH", "/s", b"{}", {"Content_Type": "application/json"}),
        ("PATCH", "/s?fieldManager=me", b"{}", {"Content_Type": APPLY}),
        ("PATCH", "/s", b"{}", {"Content_Type": APPLY}),
        ("DELETE", "/s", b"", {}),
        ("DELETE", "", b"no options", {}),
    ],
)
async def test_every_write_to_computed_endpoints_returns_405(
    wire: RawConnection, collection: str, method: str, name: str, body: bytes, headers: dict[str, Any]
) -> None:
    response = await wire(method, f"{collection}{name}", body, **headers)
    assert (response.status, response.json()["reason"]) == (405, "MethodNotAllowed")
    assert response.json()["message"].endswith(": they are computed from Services and Pods")
