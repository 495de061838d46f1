"""Test the warning about a call of `run_locally` whose rule applies to no container."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.python_api.handle import get_running_cluster
from kube32_sim.testing import Kube32
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod, run, start


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    """Return a cluster without rules, which takes each call for that of a test's own function."""
    with Cluster(**OPTIONS) as started:
        get_running_cluster(started).operations.ineffective_calls.is_in_test_function = lambda: True
        yield started


def pop_warnings(cluster: Kube32) -> list[str]:
    return get_running_cluster(cluster).operations.ineffective_calls.pop_warnings()


def test_rule_for_another_image_gets_one_warning_that_names_the_similar_image(cluster: Kube32) -> None:
    cluster.run_locally(image="example.com/locl:1")
    run(cluster, build_local_pod("true"))
    assert pop_warnings(cluster) == [
        'run_locally(image="example.com/locl:1", ...) affected no container: none that it matches started after the '
        'call; did you mean "example.com/local:1"?'
    ]
    assert pop_warnings(cluster) == []


def test_rule_that_comes_after_its_container_gets_a_warning(cluster: Kube32) -> None:
    cluster.wait_for(cluster.create(build_local_pod("sleep 600")), "condition=Ready")
    cluster.run_locally(image=IMAGE)
    cluster.advance("1m")
    [warning] = pop_warnings(cluster)
    assert "had already started" in warning


def test_rule_that_a_wider_rule_hides_gets_a_warning(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE)
    cluster.run_locally(namespace="default")
    run(cluster, build_local_pod("true"))
    [warning] = pop_warnings(cluster)
    assert warning.startswith('run_locally(image="example.com/local:1", ...)')
    assert warning.endswith("followed another rule")


def test_replaced_rule_gets_no_warning(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE, command=["false"])
    cluster.run_locally(image=IMAGE)
    run(cluster, build_local_pod("true"))
    assert pop_warnings(cluster) == []


def test_repeated_rule_of_a_running_container_gets_no_warning(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE)
    start(cluster, build_local_pod("echo; exec sleep 600"))
    cluster.run_locally(image=IMAGE)
    assert pop_warnings(cluster) == []


def test_rule_whose_container_cannot_start_gets_no_warning(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE)
    cluster.create(build_local_pod("true", container={"envFrom": [{"secretRef": {"name": "missing"}}]}))
    cluster.wait_for("pod/p", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=CreateContainerConfigError")
    assert pop_warnings(cluster) == []


def test_rule_that_only_a_copy_uses_gets_no_warning(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE)
    with cluster.copy() as copy:
        run(copy, build_local_pod("true"))
    assert pop_warnings(cluster) == []


def test_unused_rule_of_a_fixture_gets_no_warning(cluster: Kube32) -> None:
    get_running_cluster(cluster).operations.ineffective_calls.is_in_test_function = lambda: False
    cluster.run_locally(image=IMAGE)
    assert pop_warnings(cluster) == []
