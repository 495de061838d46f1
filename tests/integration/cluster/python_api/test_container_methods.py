"""Tests for the fixture methods that control containers and read their logs."""

from collections.abc import Iterator
from datetime import timedelta

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.objects import container, manifest, named_pod, pod, with_kind

SPEC = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "etl:1"}]}
JOB = manifest("Job", "etl", spec={"template": {"spec": SPEC}})


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", nodes=1) as started:
        yield started


def test_keyword_arguments_become_a_container_behavior(cluster: Kube32) -> None:
    behavior = cluster.set_behavior(
        "slow",
        image="etl:*",
        labels="app=etl",
        pull_duration=10,
        duration=timedelta(minutes=1, milliseconds=500),
        exit_code=2,
        ready_after="5s",
        probes={"liveness": False},
        exec=[{"command": "ls*", "exit_code": 1}],
    )
    assert behavior["metadata"]["name"] == "slow"
    assert behavior["spec"] == {
        "match": {"image": "etl:*", "labelSelector": "app=etl"},
        "imagePull": {"duration": "10s"},
        "runs": [{"duration": "60.5s", "exitCode": 2}],
        "readyAfter": "5s",
        "probes": {"liveness": False},
        "exec": [{"command": "ls*", "exitCode": 1}],
    }


def test_later_behavior_takes_precedence(cluster: Kube32) -> None:
    cluster.set_behavior(log="first\n")
    cluster.set_behavior(image="etl:*", log="second\n")
    cluster.create(JOB)
    cluster.wait_for("job/etl", "condition=Complete")
    assert cluster.logs("job/etl") == "second\n"


def test_logs_selects_the_container_and_the_attempt(cluster: Kube32) -> None:
    cluster.set_behavior(container="a", log="from a\n")
    cluster.set_behavior(container="b", runs=[{"exit_code": 1, "log": "crashed\n"}, {"log": "up\n"}])
    annotations = {"kubectl.kubernetes.io/default-container": "b"}
    spec = {"containers": [container(name="a"), container(name="b")]}
    cluster.create(with_kind("Pod", pod("p", spec=spec, annotations=annotations)))
    cluster.advance("1m")
    assert cluster.logs("p") == "up\n"
    assert cluster.logs("pod/p", previous=True) == "crashed\n"
    assert cluster.logs("pod/p", container="a") == "from a\n"


@pytest.mark.parametrize("profile", ["kubernetes", "kube32"])
def test_logs_follow_the_attempts_of_a_crash_loop(profile: str) -> None:
    with Cluster(profile=profile, clock="virtual", nodes=1) as cluster:
        cluster.set_behavior(runs=[{"exit_code": 1, "duration": 5, "log": f"{number}\n"} for number in range(4)])
        cluster.create(named_pod("p"))
        cluster.wait_for("pod/p", "jsonpath={.status.containerStatuses[0].restartCount}=2")
        assert (cluster.logs("p"), cluster.logs("p", previous=True)) == ("2\n", "1\n")
        cluster.wait_for("pod/p", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=CrashLoopBackOff")
        assert (cluster.logs("p"), cluster.logs("p", previous=True)) == ("2\n", "2\n")


def test_pull_error_and_reason_with_an_exit_code_cause_no_warning(cluster: Kube32) -> None:
    cluster.set_behavior(runs=[{"reason": "OOMKilled"}, {"reason": "StartError", "exit_code": 128}])
    cluster.set_behavior(pull_error="manifest unknown")
    cluster.apply(named_pod("task", **SPEC))
    cluster.wait_for("pod/task", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=ImagePullBackOff")
    assert get_engine(cluster).history.log_requests().pop_warnings() == []
