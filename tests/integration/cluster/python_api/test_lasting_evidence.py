"""Test that `events` and `logs` do not silently lose what a long test looks for."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.objects import named_pod

NODE = "node/esp32-node-02"


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    """A cluster whose node has been NotReady for a moment. An indirect parameter sets `strict`."""
    with Cluster(clock="virtual", strict=getattr(request, "param", False)) as started:
        started.fault(NODE, "partitioned:20s")
        started.advance("1m")
        yield started


def create_pod_events(cluster: Kube32, count: int) -> None:
    for number in range(count):
        event = {
            "metadata": {"name": f"e{number}"},
            "involvedObject": {"kind": "Pod", "name": "a", "namespace": "default"},
        }
        cluster.create({"apiVersion": "v1", "kind": "Event", **event})


@pytest.mark.parametrize("cluster", [False, True], indirect=True)
@pytest.mark.parametrize("duration", ["2h", "24h"])
def test_events_outlast_their_expiry_in_the_api(cluster: Kube32, duration: str) -> None:
    before = cluster.events(NODE)
    cluster.advance(duration)
    after = cluster.events(NODE)
    assert cluster.list("events", namespace=None) == []
    assert "NodeNotReady" in [event["reason"] for event in after]
    for event in (*before, *after):
        del event["metadata"]["resourceVersion"]
    assert after == before


@pytest.mark.parametrize("cluster", [True], indirect=True)
def test_events_include_those_that_strict_mode_drops(cluster: Kube32) -> None:
    create_pod_events(cluster, 70)
    assert len(cluster.list("events", namespace=None)) == 64
    assert "NodeNotReady" in [event["reason"] for event in cluster.events(NODE)]
    assert len(cluster.events("pod/a")) == 70
    assert cluster.events("pod/b") == []
    assert cluster.events("pod/a", namespace="kube-system") == []


@pytest.mark.parametrize("cluster", [False, True], indirect=True)
def test_event_that_the_test_deletes_is_gone(cluster: Kube32) -> None:
    create_pod_events(cluster, 1)
    cluster.delete("event/e0")
    assert cluster.events("pods") == []


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_events_outlast_their_namespace(profile: str) -> None:
    with Cluster(clock="virtual", profile=profile, nodes=1) as cluster:
        cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "lab"}})
        cluster.create(named_pod("a", nodeSelector={"absent": "label"}), namespace="lab")
        assert [event["reason"] for event in cluster.events("pod/a", namespace="lab")] == ["FailedScheduling"]
        cluster.delete("namespace/lab")
        cluster.wait_for("namespace/lab", "delete")
        assert cluster.list("events", namespace="lab") == []
        assert "FailedScheduling" in [event["reason"] for event in cluster.events("pod/a", namespace="lab")]


def fail_to_schedule_in_new_namespace(cluster: Kube32, pod_name: str) -> None:
    cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "lab"}})
    cluster.create(named_pod(pod_name, nodeSelector={"absent": "label"}), namespace="lab")
    cluster.delete(f"pod/{pod_name}", namespace="lab")
    cluster.delete("namespace/lab")
    cluster.wait_for("namespace/lab", "delete")


@pytest.mark.parametrize("cluster", [False, True], indirect=True)
@pytest.mark.parametrize("duration", ["0s", "2h"])
def test_namespace_that_is_created_again_inherits_no_events(cluster: Kube32, duration: str) -> None:
    cluster.advance("2h")
    fail_to_schedule_in_new_namespace(cluster, "old")
    fail_to_schedule_in_new_namespace(cluster, "new")
    cluster.advance(duration)
    assert {event["involvedObject"]["name"] for event in cluster.events(namespace="lab")} == {"new"}
    assert "NodeNotReady" in [event["reason"] for event in cluster.events(NODE)]


def test_namespace_that_is_created_again_inherits_no_overflow(cluster: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.features.history.event_log.MAX_BYTES", 100)
    fail_to_schedule_in_new_namespace(cluster, "old")
    cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "lab"}})
    assert cluster.events(namespace="lab") == []


def test_overflow_is_an_error_only_for_the_type_that_has_lost_events(
    cluster: Kube32, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kube32_sim.features.history.event_log.MAX_BYTES", 100)
    cluster.advance("2h")
    for reference in (NODE, "nodes", ""):
        with pytest.raises(RuntimeError, match="overflowed"):
            cluster.events(reference)
    assert cluster.events("pods") == []


def test_logs_warns_that_old_output_has_been_dropped(caplog: pytest.LogCaptureFixture) -> None:
    with Cluster(clock="virtual", profile="kubernetes", nodes=1) as cluster:
        cluster.set_behavior(script=f"echo error; for i in $(seq 300); do echo {'x' * 10_000}; done")
        pod = named_pod("a", restartPolicy="Never", containers=[{"name": "a", "image": "busybox"}])
        cluster.wait_for(cluster.create(pod), "jsonpath={.status.phase}=Succeeded")
        assert "error" not in cluster.logs("a")
    assert "the log is incomplete" in caplog.text
