"""A wait for a whole type pays for the objects that change, and still notices each of them."""

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.python_api import operations


def build_pod(number, script):
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app", "command": ["sh", "-c", script]}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"app-{number:02}"}, "spec": spec}


@pytest.fixture
def cluster():
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        yield cluster


@pytest.mark.parametrize("order", [1, -1])
def test_wait_does_not_check_every_pod_at_every_step(cluster, order):
    cluster.apply([build_pod(number, f"sleep {100 + order * number}") for number in range(60)])
    checked = []
    pods = cluster.wait_for("pods", lambda pod: checked.append(pod) or pod["status"]["phase"] == "Succeeded")
    assert [pod["status"]["phase"] for pod in pods] == ["Succeeded"] * 60
    assert len(checked) < 600  # Checking them all after each pod's end would take 1,800.


def test_wait_fails_early_for_a_pod_behind_one_that_is_still_running(cluster, monkeypatch):
    # Servers that other tests have left in this process could replace the pod, so the wait would go on.
    monkeypatch.setattr(operations, "has_concurrent_code", lambda old_threads: False)
    cluster.apply([build_pod(0, "sleep 500"), build_pod(1, "sleep 20; exit 1")])
    started = cluster.now
    with pytest.raises(TimeoutError, match="pod/app-01 has finished as Failed"):
        cluster.wait_for("pods", "jsonpath={.status.phase}=Succeeded")
    assert (cluster.now - started).total_seconds() < 30


def test_wait_goes_on_for_a_pod_that_no_longer_meets_the_condition(cluster):
    cluster.apply([build_pod(0, "sleep 10"), build_pod(1, "sleep 20")])
    cluster.advance("5s")
    phases = {"app-00": "Running", "app-01": "Succeeded"}  # These never hold at the same time.
    with pytest.raises(TimeoutError, match="was not met within"):
        cluster.wait_for("pods", lambda pod: pod["status"]["phase"] == phases[pod["metadata"]["name"]], timeout="1m")
