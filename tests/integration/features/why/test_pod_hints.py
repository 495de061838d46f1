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


def fill_board(cluster):
    """Start the pod `first` on the cardputer, which then lacks the memory for the pod `stuck`."""
    for name in ("first", "stuck"):
        cluster.create(objects.sized_pod(name, "64Ki", nodeName="esp32-node-02"))
        cluster.advance("5s")


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
def test_pod_on_a_full_board_starts_when_another_is_deleted_as_advised(firmware):
    with Cluster(clock="virtual", firmware=firmware) as cluster:
        fill_board(cluster)
        hint = get_common_hint(cluster, "Pod", "stuck", "condition=Ready")
        assert "the pod stays on node esp32-node-02" in hint
        assert "delete or scale down other pods" in hint
        cluster.delete("pod/first")
        cluster.wait_for("pod/stuck", "condition=Ready", timeout="10s")


@pytest.mark.parametrize(("memory", "node"), [("64Ki", "esp32-node-01"), ("32Ki", "esp32-node-02")])
def test_pod_on_a_full_board_starts_when_it_is_created_again_as_advised(cluster, memory, node):
    fill_board(cluster)
    (hint,) = explain(cluster, "Pod", "stuck")["hints"]
    assert "create the pod again for another node or with a smaller memory request" in hint
    cluster.delete("pod/stuck")
    cluster.wait_for("pod/stuck", "delete")
    cluster.create(objects.sized_pod("stuck", memory, nodeName=node))
    cluster.wait_for("pod/stuck", "condition=Ready", timeout="10s")


def test_deleted_pod_is_not_said_to_stay_on_a_full_board(cluster):
    fill_board(cluster)
    cluster.fault("esp32-node-02", "partitioned")  # Otherwise, the kubelet would finish the deletion.
    cluster.delete("pod/stuck")
    (status,) = cluster.get("pod/stuck")["status"]["containerStatuses"]
    assert status["state"]["waiting"]["reason"] == "InsufficientMemory"
    (hint,) = explain(cluster, "Pod", "stuck")["hints"]
    assert "starts once enough memory is free" not in hint


def test_unschedulable_pod_is_not_said_to_stay_on_a_board(cluster):
    cluster.create(objects.sized_pod("first", "1500Ki"))
    cluster.create(objects.sized_pod("second", "1500Ki"))
    cluster.advance("5s")
    assert "hints" not in explain(cluster, "Pod", "second")


BACKING_OFF = "jsonpath={.status.containerStatuses[0].state.waiting.reason}=ImagePullBackOff"


def fail_pull(cluster, obj):
    cluster.set_behavior(image="*", pull_error="not found")
    cluster.create(obj)
    cluster.advance("5s")


def test_failed_pull_on_a_board_names_the_profile_that_backs_off(cluster):
    fail_pull(cluster, objects.named_pod("p"))
    (hint,) = explain(cluster, "Pod", "p")["hints"]
    assert "for ImagePullBackOff, use a Linux node, or use --profile kubernetes" in hint
    assert "delete pod -n default p" in hint
    with pytest.raises(TimeoutError, match="--profile kubernetes"):
        cluster.wait_for("pod/p", BACKING_OFF, timeout="1m")

    with Cluster(profile="kubernetes", clock="virtual") as linux:
        fail_pull(linux, objects.named_pod("p"))
        linux.wait_for("pod/p", BACKING_OFF, timeout="1m")
        assert "hints" not in explain(linux, "Pod", "p")


def test_failed_pull_of_a_job_names_the_profile_too(cluster):
    fail_pull(cluster, failing_job("Never"))
    (hint,) = explain(cluster, "Job", "flash")["hints"]
    assert "--profile kubernetes" in hint


def test_missing_module_in_strict_mode_is_not_sent_to_linux_nodes():
    with Cluster(strict=True, clock="virtual") as cluster:
        cluster.create(objects.named_pod("p"))
        cluster.advance("5s")
        assert cluster.get("pod/p")["status"]["reason"] == "ErrImagePull"
        (hint,) = explain(cluster, "Pod", "p")["hints"]
        assert "Linux" not in hint


def test_memory_pressure_on_a_board_names_the_profile_that_simulates_it(cluster):
    with pytest.raises(ValueError, match="use a Linux node, or use --profile kubernetes"):
        cluster.fault("esp32-node-02", "memory-pressure")

    with Cluster(profile="kubernetes", clock="virtual") as linux:
        name = linux.list("nodes")[0]["metadata"]["name"]
        linux.fault(name, "memory-pressure")
        linux.wait_for(f"node/{name}", "condition=MemoryPressure")
