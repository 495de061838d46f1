"""Test that `why`, a timed-out wait and the report of a failed test give the same hint about pods."""

import pytest

from kube32_sim import Cluster
from kube32_sim.testing.report import describe_cluster
from tests.support import objects
from tests.support.explanations import explain
from tests.support.handles import get_engine, run_in_cluster


@pytest.fixture
def cluster():
    with Cluster(clock="virtual") as cluster:
        yield cluster


def get_common_hint(cluster, kind, name, condition):
    """Return the hint of `why`, after checking that a wait for `condition` and a report have it too."""
    with pytest.raises(TimeoutError) as timeout:
        cluster.wait_for(f"{kind.lower()}/{name}", condition, timeout="1s")
    (hint,) = explain(cluster, kind, name)["hints"]
    assert f"  hint: {hint}" in str(timeout.value).splitlines()
    assert f"  hint: {hint}" in run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0))
    return hint


def failing_job(restart_policy):
    container = objects.container(image="busybox", command=["false"])
    template = objects.pod_template("flash", containers=[container], restartPolicy=restart_policy)
    return objects.with_kind("Job", objects.job("flash", template))


@pytest.mark.parametrize(
    ("outage", "remedy"), [("1m", "--default-toleration-seconds"), ("6m", "set resources.requests.memory")]
)
def test_replicas_of_a_stopped_board_get_the_same_hint_everywhere(cluster, outage, remedy):
    cluster.apply(objects.with_kind("Deployment", objects.deployment("web", 2)))
    cluster.advance("10s")
    cluster.fault("esp32-node-01", "stopped")
    cluster.advance(outage)
    assert remedy in get_common_hint(cluster, "Deployment", "web", "jsonpath={.status.readyReplicas}=3")


def test_pod_that_a_finalizer_holds_gets_the_same_hint_everywhere(cluster):
    cluster.apply(objects.named_pod("p"))
    cluster.patch("pod/p", {"metadata": {"finalizers": ["example.com/hold"]}})
    cluster.delete("pod/p")
    cluster.advance("1m")
    assert "a finalizer stays until" in get_common_hint(cluster, "Pod", "p", "delete")


def test_restarting_job_gets_the_same_hint_everywhere(cluster):
    cluster.apply(failing_job("OnFailure"))
    cluster.advance("15m")
    hint = get_common_hint(cluster, "Job", "flash", "condition=Failed")
    assert "do not count toward backoffLimit" in hint
    assert "restartPolicy: Never" in hint


@pytest.mark.parametrize(("profile", "restart_policy"), [("kube32", "Never"), ("kubernetes", "OnFailure")])
def test_job_whose_failures_count_gets_no_hint_about_them(profile, restart_policy):
    with Cluster(profile=profile, clock="virtual") as cluster:
        cluster.apply(failing_job(restart_policy))
        cluster.advance("1m")
        assert "hints" not in explain(cluster, "Job", "flash")
