"""Test that a trial leaves nothing behind that changes a later one."""

from collections.abc import AsyncIterator
from itertools import permutations

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.explain.explanation import explain_placement
from kube32_sim.features.preview.questions.explain.trials import SuggestionTrials
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.results import Prediction
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import named, status_of, to_manifests
from tests.support.objects import sized_pod

NEW = sized_pod("new", "96Ki")


def fill_board(cluster: Cluster) -> None:
    for name, memory in (("database", "96Ki"), ("sensor", "48Ki"), ("blink", "48Ki")):
        cluster.create(sized_pod(name, memory))
        cluster.advance("2s")


@pytest.fixture
async def copy() -> AsyncIterator[ClusterCopy]:
    """A preview's copy of a cluster whose only board is full."""
    with Cluster(profile="kestrel", clock="virtual", nodes="esp32=1") as cluster:
        fill_board(cluster)
        state = ClusterState(cluster.list("nodes"), cluster.list("pods"))
    async with open_copy(state, "kestrel", PreviewControlPlane) as opened:
        yield opened


def test_row_about_priority_names_the_pods_that_the_cluster_evicts(tmp_path, run_cli) -> None:
    app = write_export(tmp_path / "app.json", [NEW])
    with Cluster(profile="kestrel", clock="virtual", nodes="esp32=1") as cluster:
        fill_board(cluster)
        result = run_cli("preview", "--server", cluster.url, "-f", app, "--explain=new", "-o", "json")
        cluster.create(named("scheduling.k8s.io/v1", "PriorityClass", "high", value=1))
        cluster.create(sized_pod("new", "96Ki", priorityClassName="high"))
        cluster.advance("20s")
        pending = [pod["metadata"]["name"] for pod in cluster.list("pods") if pod["status"]["phase"] == "Pending"]
    (row,) = (change for change in status_of(result)["changes"] if change["kind"] == "priority")
    assert pending == ["blink", "sensor"]
    assert sorted(row["victims"]) == ["default/blink", "default/sensor"]


async def test_trials_have_the_same_victims_in_any_order(copy: ClusterCopy) -> None:
    (placement,) = (await predict(copy, to_manifests(NEW))).placements
    suggestions = (await explain_placement(copy, placement)).suggestions
    changes = {change.kind: change for item in suggestions for change in item.changes}
    expected = {"delete": [], "board": [], "priority": ["default/blink", "default/sensor"]}
    trials = SuggestionTrials(copy, placement.final_pod, cluster=copy, manifests=(), prediction=Prediction(()))
    for order in permutations(expected):
        for kind in order:
            result = await trials.run([changes[kind]])
            assert sorted(result.victims) == expected[kind], order


async def test_trial_restores_the_revisions_and_the_schedulers_records(copy: ClusterCopy) -> None:
    state = copy.capture_state()
    records = dict(copy.scheduler.cache.pods)
    async with copy.trial():
        await copy.store.delete(PODS, "default/database", lambda stored: None)
        await copy.settle()
    assert copy.capture_state() == state
    assert copy.scheduler.cache.pods == records


async def test_pending_pod_keeps_its_place_in_the_queue_after_a_trial(copy: ClusterCopy) -> None:
    await predict(copy, to_manifests(sized_pod("older", "96Ki"), sized_pod("newer", "96Ki")))
    async with copy.trial():
        await copy.store.delete(PODS, "default/older", lambda stored: None)
    async with copy.trial():
        await copy.store.delete(PODS, "default/database", lambda stored: None)
        await copy.settle()
        assert list(copy.scheduler.cache.waiting) == ["default/newer"]
