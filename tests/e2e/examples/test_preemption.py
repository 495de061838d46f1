"""Kestrel goes by requests on the boards of both example kubelets, which have 256Ki and deduct only requests."""

import pytest

from kube32_sim import Cluster
from tests.integration.scheduler.board_memory import PRIORITY_CLASSES, URGENT, build_pod, list_victims, replicate


@pytest.mark.parametrize(("memory", "urgent", "evictions"), [("50", "", 0), ("60", "32/512", 1)])
def test_urgent_pod_runs_after_the_evictions_that_its_request_needs(connect_kubelet, memory, urgent, evictions):
    with Cluster(profile="kestrel", clock="virtual", nodes=0) as cluster:
        cluster.apply(PRIORITY_CLASSES)
        kubelet = connect_kubelet(f"127.0.0.1:{cluster.port}")
        kubelet.register()
        for manifest in (replicate(build_pod("low", memory), 4), build_pod("urgent", urgent, URGENT)):
            cluster.create(manifest)
            for _ in range(5):
                kubelet.sync()
                kubelet.heartbeat()
                cluster.advance("2s")
        assert cluster.get("pod/urgent")["status"]["phase"] == "Running"
        assert len(list_victims(cluster.events())) == evictions
