"""Test that a cluster and its preview agree on which of Kestrel's possible victims is the newest."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.acting.scenarios import build_priority_class
from tests.integration.features.preview.exports import updated, write_export
from tests.support import objects


def build_pod(name, priority, requests, **container):
    containers = [objects.container(resources={"requests": requests}, **container)]
    return objects.named_pod(name, containers=containers, priorityClassName=priority)


@pytest.mark.parametrize(("delay", "victim"), [(5, "preemptor"), (60, "bystander")])
def test_preemptor_is_as_new_as_its_binding(run_cli, tmp_path, delay, victim):
    """The preemptor waits 20 seconds for its own victim. The bystander is bound during that time, or after it."""
    urgent = build_pod("urgent", "high", {"cpu": "2"})
    with Cluster(clock="virtual", profile="kubernetes", scheduler_profile="kestrel", nodes="linux=1") as cluster:
        cluster.apply([build_priority_class(name, value) for value, name in enumerate(("low", "middle", "high"))])
        cluster.apply(build_pod("slow", "low", {"memory": "12Gi"}, lifecycle={"preStop": {"sleep": {"seconds": 20}}}))
        cluster.advance(10)
        cluster.apply(build_pod("preemptor", "middle", {"memory": "12Gi", "cpu": "1500m"}))
        cluster.advance(delay)
        cluster.apply(updated(build_pod("bystander", "middle", {"cpu": "1500m"}), "spec", nodeName="linux-0"))
        cluster.advance(60)
        result = run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "app.json", [urgent]))
        cluster.apply(urgent)
        cluster.advance(60)
        running = {pod["metadata"]["name"] for pod in cluster.list("pods") if pod["status"]["phase"] == "Running"}
    assert {"urgent", "preemptor", "bystander"} - running == {victim}
    assert f"evicts 1: default/{victim}" in result.stdout
