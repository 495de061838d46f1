"""Tests for the fixture methods and scenario steps that control containers and read their logs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import timedelta

import pytest

from kube32_sim.client import ApiError
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.testing import Kube32
from kube32_sim.testing.report import describe_cluster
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


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        ({"exitcode": 1}, TypeError, "unknown argument 'exitcode'; valid arguments: .*did you mean .exit_code"),
        ({"runs": [{}], "log": "a"}, ValueError, "runs cannot be combined with log"),
        ({"runs": [{}, {"exit": 1}]}, TypeError, r"unknown key 'exit' in runs\[1\].*valid keys: duration, exit_code"),
        ({"probes": {"ready": False}}, TypeError, "unknown key 'ready' in probes; valid keys: startup, readiness"),
        ({"exec": [{"cmd": "ls"}]}, TypeError, r"unknown key 'cmd' in exec\[0\];.* did you mean .command"),
        ({"runs": {"exit_code": 1}}, TypeError, "runs must be a list of dicts with some of the keys duration"),
        ({"runs": [1, 0]}, TypeError, r"runs\[0\] must be a dict with some of the keys duration"),
        ({"runs": [{"exitCode": "1"}]}, TypeError, r"runs\[0\]\['exitCode'\] must be an integer, not str"),
        ({"command": ["python", "app.py"]}, TypeError, "command must be a string, such as"),
        ({"stderr": "boom"}, TypeError, 'did you mean "log"'),
        ({"pull_error": True}, TypeError, "(?s)pull_error must be a string.*pull_error=.not found"),
        ({"logs": [], "exec": {}}, TypeError, "(?s)unknown argument 'logs'.*exec must be a list"),
        ({"runs": [{"reason": "ErrImagePull"}]}, ApiError, r"runs\[0\].reason.*spec.imagePull.error .pull_error"),
        ({"reason": "Evicted", "exit_code": 137}, ApiError, "cannot exit with this reason; inject the pod fault"),
        ({"reason": "OomKilled"}, ApiError, "needs an exit code.*did you mean .OOMKilled"),
        ({"duration": -1}, ApiError, r"spec.runs\[0\].duration"),
    ],
)
def test_invalid_arguments_create_nothing(cluster: Kube32, arguments, error, message) -> None:
    with pytest.raises(error, match=message):
        cluster.set_behavior(**arguments)
    assert cluster.list("containerbehaviors") == []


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
    with pytest.raises(ValueError, match="node/linux-0 has no logs"):
        cluster.logs("node/linux-0")


@pytest.mark.parametrize("profile", ["kubernetes", "kube32"])
def test_logs_follow_the_attempts_of_a_crash_loop(profile: str) -> None:
    with Cluster(profile=profile, clock="virtual", nodes=1) as cluster:
        cluster.set_behavior(runs=[{"exit_code": 1, "duration": 5, "log": f"{number}\n"} for number in range(4)])
        cluster.create(named_pod("p"))
        cluster.wait_for("pod/p", "jsonpath={.status.containerStatuses[0].restartCount}=2")
        assert (cluster.logs("p"), cluster.logs("p", previous=True)) == ("2\n", "1\n")
        cluster.wait_for("pod/p", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=CrashLoopBackOff")
        assert (cluster.logs("p"), cluster.logs("p", previous=True)) == ("2\n", "2\n")


def test_report_names_a_behavior_that_matches_no_container(cluster: Kube32) -> None:
    cluster.set_behavior(image="etl", exit_code=1)  # The pattern lacks the tag.
    cluster.apply(JOB)
    cluster.wait_for("job/etl", "condition=Complete")
    report = cluster.run(describe_cluster(cluster.cluster, 0))
    assert report[-2:] == [
        "  ContainerBehaviors that match no existing container:",
        '    set_behavior(image="etl", ...): a pattern must match the whole image, so for etl:1 use image="etl:*"',
    ]


def test_report_omits_a_behavior_that_matches(cluster: Kube32) -> None:
    cluster.set_behavior(image="etl:*", exit_code=0)
    cluster.apply(JOB)
    cluster.wait_for("job/etl", "condition=Complete")
    assert cluster.run(describe_cluster(cluster.cluster, 0)) == []


def test_timeout_and_report_say_why_a_bare_pod_never_finishes(cluster: Kube32) -> None:
    cluster.create(named_pod("task", restartPolicy="Never", containers=[container(command=["python", "app.py"])]))
    with pytest.raises(TimeoutError, match=r"its command is not run: .*python.*runs until it is stopped"):
        cluster.wait_for("pod/task", "jsonpath={.status.phase}=Succeeded")
    assert "its command is not run" in cluster.run(describe_cluster(cluster.cluster, 0))[-1]


def test_pull_error_and_reason_with_an_exit_code_cause_no_warning(cluster: Kube32) -> None:
    cluster.set_behavior(runs=[{"reason": "OOMKilled"}, {"reason": "StartError", "exit_code": 128}])
    cluster.set_behavior(pull_error="manifest unknown")
    cluster.apply(named_pod("task", **SPEC))
    cluster.wait_for("pod/task", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=ImagePullBackOff")
    assert cluster.cluster.log_requests().pop_warnings() == []


def test_unknown_argument_of_a_method_lists_the_valid_ones(cluster: Kube32) -> None:
    with pytest.raises(TypeError, match=r"^list.*'label_selector'; valid arguments: kind, namespace, labels, fields"):
        cluster.list("pods", label_selector="app=etl")  # type: ignore[call-arg]


@pytest.mark.parametrize(
    ("guess", "remedy"),
    [
        (lambda cluster: cluster.wait_for("pod/task", "phase=Running"), 'use "jsonpath={.status.phase}=Running"'),
        (lambda cluster: cluster.wait_for("pod/task", "CrashLoopBackOff"), "waiting.reason}=CrashLoopBackOff"),
        (lambda cluster: cluster.wait_for("pod/task", "ready"), 'use "condition=Ready"'),
        (lambda cluster: cluster.wait_for("pod/task", "delete"), 'timeout="2h"'),
        (lambda cluster: cluster.wait_for([], "delete"), "takes one object"),
        (lambda cluster: cluster.logs("task"), 'first call kube32.wait_for("pod/task"'),
        (lambda cluster: cluster.fail_requests, "'fail_requests'; it has"),
        (lambda cluster: cluster.evict, 'kube32.fault("pod/web", "evict")'),
        (lambda cluster: cluster.fault("evict", "pod/task"), "the target comes first"),
        (lambda cluster: cluster.api_fault("create", "pods", status=503), "fault=503"),
        (lambda cluster: cluster.list("pods", selector="", ns=""), "arguments 'selector', 'ns'"),
        (lambda cluster: cluster.wait_for("pod/task", "condition=Running"), "use jsonpath={.status.phase}=Running"),
        (lambda cluster: cluster.wait_for("pod/task", lambda pod: pod.status.phase), "the function gets a dict"),
        (lambda cluster: cluster.wait_for("task", "condition=Ready"), "use TYPE/NAME"),
        (lambda cluster: cluster.advance_time("5s"), 'did you mean "advance"?'),
    ],
)
def test_wrong_guess_is_answered_with_the_remedy(cluster: Kube32, guess, remedy) -> None:
    cluster.apply(named_pod("task"))
    with pytest.raises(Exception, match=re.escape(remedy)):
        guess(cluster)
