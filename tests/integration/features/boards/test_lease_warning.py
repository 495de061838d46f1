"""Test the warning for an external kubelet that renews its Lease, but does not report its status again."""

from typing import Literal

import pytest

from kube32_sim import Cluster
from tests.support.handles import get_engine


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_renewal_after_an_expiry_gets_a_warning_only_if_no_report_follows(
    profile: Literal["kube32", "kubernetes"], caplog: pytest.LogCaptureFixture
) -> None:
    ready = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    with Cluster(profile=profile, clock="virtual", nodes=1) as cluster:

        def renew() -> list[str]:
            spec = {"renewTime": f"{cluster.now:%Y-%m-%dT%H:%M:%S.%fZ}"}
            lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
            cluster.apply(lease | {"spec": spec}, namespace="kube-node-lease")
            cluster.advance(5)
            return get_engine(cluster).history.log_requests().pop_warnings()

        (built_in,) = (node["metadata"]["name"] for node in cluster.list("nodes"))
        cluster.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "desk"}, **ready})
        assert renew() == []
        # A correct kubelet renews its Lease first, and then reports.
        cluster.advance("2m")
        assert renew() == []
        cluster.patch("node/desk", ready, subresource="status")
        assert "stays NotReady" not in caplog.text

        cluster.fault(built_in)
        cluster.advance("2m")
        cluster.heal(built_in)
        assert renew() == []
        for _ in range(2):
            (warning,) = renew()
            assert "node desk stays NotReady" in warning
            assert "/api/v1/nodes/desk/status" in warning
        assert caplog.text.count("stays NotReady") == 2  # `apply` logs the warnings of each call.
        cluster.patch("node/desk", ready, subresource="status")
        assert renew() == []
