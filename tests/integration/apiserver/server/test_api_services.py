"""Test that aggregated APIServices are stored but their requests are not forwarded."""

import json

import pytest

from kube32_sim.client import API_SERVICES
from kube32_sim.cluster.engine import Engine
from tests.support.wire import RawConnection

METRICS = {
    "metadata": {"name": "v1beta1.metrics.k8s.io"},
    "spec": {
        "group": "metrics.k8s.io",
        "version": "v1beta1",
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
        "insecureSkipTLSVerify": True,
        "service": {"namespace": "kube-system", "name": "metrics-server"},
    },
}


@pytest.mark.parametrize(
    "path", ["/apis/metrics.k8s.io", "/apis/metrics.k8s.io/v1beta1", "/apis/metrics.k8s.io/v1beta1/nodes"]
)
async def test_request_to_aggregated_api_returns_501(bare: Engine, wire: RawConnection, path: str) -> None:
    assert (await wire("GET", path)).status == 404
    created = await bare.client.create(API_SERVICES, "", json.loads(json.dumps(METRICS)))
    (condition,) = created["status"]["conditions"]
    assert (condition["type"], condition["status"], condition["reason"]) == ("Available", "False", "NotForwarded")
    response = await wire("GET", path)
    assert (response.status, response.json()["reason"]) == (501, "NotImplemented")
    assert response.json()["message"] == (
        "kube32-sim does not forward requests to aggregated API servers: "
        "APIService v1beta1.metrics.k8s.io is stored but not served"
    )
    assert (await wire("GET", "/apis/metrics.k8s.io/v2/nodes")).status == 404
    assert "metrics.k8s.io" not in (await wire("GET", "/apis")).body.decode()
