"""Test what the report of a failed test says about its cluster."""

from collections.abc import Iterator
from typing import Any

import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from kube32_sim.testing.hints import reword_hints
from kube32_sim.testing.report import describe_cluster
from tests.support import objects
from tests.support.handles import get_engine, run_in_cluster


def run_once_pod(name: str, **container: Any) -> dict[str, Any]:
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app:1", **container}]}
    return objects.named_pod(name, **spec)


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="ticking", nodes=1, on_unsimulated="fail") as started:
        yield started


@pytest.fixture
def api(cluster: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config(cluster.kubeconfig) as api_client:
        yield client.CoreV1Api(api_client)


def get_report(cluster: Kube32, failure: str = "") -> str:
    return reword_hints("\n".join(run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0, failure))))


def test_remedy_for_a_command_that_is_not_run_is_a_complete_call(cluster: Kube32) -> None:
    cluster.wait_for(cluster.create(run_once_pod("a")), "jsonpath={.status.phase}=Failed")
    assert 'kube32.set_behavior(image="app:1", exit_code=0' in cluster.logs("a")
    cluster.set_behavior(image="app:*", log="started\n")
    cluster.wait_for(cluster.create(run_once_pod("b")), "jsonpath={.status.phase}=Failed")
    assert 'add exit_code=0 to set_behavior(image="app:*", ...)' in cluster.logs("b")


def test_report_explains_runs_once_a_second_pod_has_used_the_first(cluster: Kube32, api: client.CoreV1Api) -> None:
    cluster.set_behavior(image="app:*", runs=[{"exit_code": 1}, {"exit_code": 0}])
    api.create_namespaced_pod("default", run_once_pod("a"))
    cluster.delete("pod/a", grace_period=0)
    assert "runs[0]" not in get_report(cluster)
    api.create_namespaced_pod("default", run_once_pod("b"))
    assert 'each of 2 pods used only runs[0] of set_behavior(image="app:*", ...)' in get_report(cluster)


@pytest.mark.parametrize("container", [{}, {"image": "busybox", "command": ["sleep", "7200"]}])
def test_report_names_the_clock_speed_that_a_poll_needs(cluster: Kube32, api: client.CoreV1Api, container) -> None:
    cluster.set_behavior(image="app:*", duration="2h")
    api.create_namespaced_pod("default", run_once_pod("a", **container))
    for _ in range(3):
        api.read_namespaced_pod("a", "default")
        cluster.advance("2s")
    assert "use @pytest.mark.kube32(clock_speed=7200)" in get_report(cluster)
    cluster.advance("2h")
    assert "clock_speed" not in get_report(cluster)


@pytest.mark.parametrize(
    ("failure", "hint"),
    [
        ("list(kube32.requests)\nTypeError: 'method' object is not iterable", "kube32.requests()"),
        ("AttributeError: 'ClientRequest' object has no attribute 'method'", "a request has verb, group"),
        (
            "kube32.apply(JOB).status\nAttributeError: 'list' object has no attribute 'status'",
            '"condition=Failed")[0]["status"]',
        ),
        ("await kube32.get('pod/p')\nTypeError: object dict can't be used in 'await' expression", "kube32.aio"),
        (
            "kube32.get('pod/p').status\nAttributeError: 'dict' object has no attribute 'status'",
            "the fixture returns dicts",
        ),
    ],
)
def test_report_answers_an_error_that_python_raises(cluster: Kube32, failure: str, hint: str) -> None:
    assert hint in get_report(cluster, failure)


@pytest.mark.parametrize("caller", ["", "kube32.list('jobs')\nmain()\n_ _ _ _\n"])
def test_report_does_not_blame_the_fixture_for_a_dict_from_another_client(cluster: Kube32, caller: str) -> None:
    failure = (
        "api.delete_namespaced_job('etl', 'default').status\nAttributeError: 'dict' object has no attribute 'status'"
    )
    assert "the fixture returns dicts" not in get_report(cluster, caller + failure)


@pytest.mark.parametrize("image", ["app:1", "app", "example.com/app:1"])
def test_report_suggests_no_other_version_for_a_behavior(cluster: Kube32, image: str) -> None:
    cluster.set_behavior(image=image, exit_code=0)
    cluster.wait_for(cluster.create(run_once_pod("a", image=image)), "jsonpath={.status.phase}=Succeeded")
    cluster.set_behavior(image="app:2", exit_code=1)
    assert get_report(cluster).splitlines()[-1] == '    set_behavior(image="app:2", ...)'


@pytest.mark.parametrize(
    ("pattern", "image", "remedy"),
    [
        ("app", "app:1", "app:*"),
        ("app:*", "example.com/app", "example.com/app"),
        ("app:latest", "app", "app"),
        ("app:2", "example.com:5000/app:2", "example.com:5000/app:2"),
    ],
)
def test_report_names_a_behavior_that_matches_no_container(
    cluster: Kube32, pattern: str, image: str, remedy: str
) -> None:
    cluster.set_behavior(image=remedy, exit_code=0)
    cluster.wait_for(cluster.create(run_once_pod("a", image=image)), "jsonpath={.status.phase}=Succeeded")
    assert get_report(cluster) == ""

    cluster.set_behavior(image=pattern, exit_code=1)
    advice = f'a pattern must match the whole image, so for {image} use image="{remedy}"'
    assert get_report(cluster).splitlines() == [
        "  ContainerBehaviors that match no existing container:",
        f'    set_behavior(image="{pattern}", ...): {advice}',
    ]


def test_timeout_and_report_say_why_a_bare_pod_never_finishes() -> None:
    with Cluster(profile="kubernetes", clock="virtual", nodes=1) as cluster:
        cluster.create(run_once_pod("task", command=["python", "app.py"]))
        with pytest.raises(
            TimeoutError, match=r"its command is not run: .*python.*reports Running until it is stopped"
        ):
            cluster.wait_for("pod/task", "jsonpath={.status.phase}=Succeeded")
        assert "its command is not run" in get_report(cluster).splitlines()[-1]


@pytest.fixture
def server(cluster: Kube32) -> Kube32:
    """A cluster with the Ready pod `web`, whose image is not run."""
    cluster.wait_for(
        cluster.create(objects.named_pod("web", containers=[{"name": "a", "image": "web:1"}])), "condition=Ready"
    )
    return cluster


def test_idle_server_is_not_mentioned_without_evidence(server: Kube32) -> None:
    with pytest.raises(TimeoutError) as caught:
        server.wait_for("pod/web", "jsonpath={.spec.nodeName}=desk", timeout=0)
    assert "is not run" not in str(caught.value)
    assert get_report(server) == ""


def test_idle_server_is_mentioned_in_a_wait_for_its_restart(server: Kube32) -> None:
    with pytest.raises(TimeoutError, match="the program in its image is not run"):
        server.wait_for("pod/web", "jsonpath={.status.containerStatuses[0].restartCount}=1", timeout=0)


def test_idle_server_is_mentioned_once_the_test_has_read_its_log(server: Kube32) -> None:
    assert server.logs("web") == ""
    assert "the program in its image is not run" in get_report(server)


def test_idle_server_is_mentioned_once_a_client_has_read_its_log(server: Kube32, api: client.CoreV1Api) -> None:
    api.read_namespaced_pod_log("web", "default")
    assert "the program in its image is not run" in get_report(server)


def test_report_shows_a_warning_event_that_has_expired() -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.fault("esp32-node-02", "partitioned:20s")
        cluster.advance("2h")
        assert "Warning NodeNotReady node/esp32-node-02" in get_report(cluster)
