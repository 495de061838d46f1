"""A restart of the server does not change which pods get the memory of an overfilled board."""

import random

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.testing import Kube32
from tests.support.objects import container, named_pod


def limited_pod(name: str, limit: int):
    """Build a pod that the scheduler takes for a small one, but that a board charges `limit` Ki."""
    resources = {"requests": {"memory": "4Ki"}, "limits": {"memory": f"{limit}Ki"}}
    return named_pod(name, containers=[container(resources=resources)])


def get_ready_pods(cluster: Kube32):
    return {get_name(pod): (pod["spec"]["nodeName"], pod["status"]) for pod in cluster.list("pods") if is_ready(pod)}


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(50))
def test_restart_keeps_the_same_pods_running_on_a_random_fleet(tmp_path, seed):
    rng = random.Random(seed)
    options = {
        "nodes": rng.choice(["cardputer=1", "esp32=1", "esp32=2", "cardputer=2,esp32=1"]),
        "profile": rng.choice(["kube32", "kestrel"]),
        "firmware": rng.choice([None, "0.1"]),
        "clock": "virtual",
        "store": f"sqlite:{tmp_path}/store",
    }
    names = [f"pod-{number}" for number in rng.sample(range(100), 14)]
    with Cluster(**options) as cluster:
        for number, name in enumerate(names):
            # The first pods arrive together, so that the scheduler is sure to overfill a board with them.
            cluster.create(limited_pod(name, rng.choice([56, 64, 80, 100])))
            cluster.advance(0 if number < 8 else rng.choice([0, 1, 15]))
        cluster.advance(30)
        # A pod that is younger than a waiting one can take the memory that a deletion frees.
        cluster.delete(f"pod/{names.pop(0)}")
        cluster.advance(60)
        # These edits make the revisions of the pods differ from their ages.
        for name in rng.sample(names, 8):
            cluster.patch(f"pod/{name}", {"metadata": {"labels": {"edited": "true"}}})
        before = get_ready_pods(cluster)
        assert any(pod["spec"].get("nodeName") and not is_ready(pod) for pod in cluster.list("pods"))
    with Cluster(**options) as cluster:
        cluster.advance(120)
        assert get_ready_pods(cluster) == before


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_edited", [False, True])
def test_board_starts_the_pod_that_was_bound_first(tmp_path, restarts, is_edited):
    options = {"nodes": "cardputer=1", "clock": "virtual", "store": f"sqlite:{tmp_path}/store", "pod_start_latency": 5}
    with Cluster(**options) as cluster:
        cluster.create(limited_pod("web", 64))
        # Within one second, only the revisions show the order, and an edit would hide it.
        cluster.advance(1 if is_edited else 0)
        cluster.create(limited_pod("api", 64))
        if is_edited:
            cluster.patch("pod/web", {"metadata": {"labels": {"edited": "true"}}})
        cluster.advance(0 if restarts else 30)
        assert len(get_ready_pods(cluster)) == (0 if restarts else 1)
    with Cluster(**options) as cluster:
        cluster.advance(30)
        assert list(get_ready_pods(cluster)) == ["web"]
