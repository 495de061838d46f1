"""Test that `wait_for` fails at once if, and only if, its condition can no longer be met."""

import asyncio
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.python_api import operations
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.objects import workload

SPEC = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "etl:1"}]}
POD: dict[str, Any] = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "task"}, "spec": SPEC}
JOB = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "etl"}, "spec": {"template": {"spec": SPEC}}}
PHASE = "jsonpath={.status.phase}"


@pytest.fixture(autouse=True)
def ignore_other_tests(monkeypatch: pytest.MonkeyPatch) -> None:
    """Other tests leave threads and servers in this process. tests/e2e/testing covers their detection."""
    monkeypatch.setattr(operations, "has_concurrent_code", lambda old_threads: False)


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", nodes=1) as started:
        started.set_behavior(exit_code=0)
        yield started


def test_wait_ends_when_a_job_or_pod_finishes_otherwise(cluster: Kube32) -> None:
    start = cluster.now
    cluster.apply([JOB, POD])
    for reference, condition, outcome in [
        ("job/etl", "condition=Failed", "job/etl has finished as Complete"),
        ("jobs", "jsonpath={.status.failed}=1", "job/etl has finished as Complete"),
        ("pod/task", f"{PHASE}=Failed", "pod/task has finished as Succeeded"),
        ("pod/task", "condition=Ready", "pod/task has finished as Succeeded"),
        ("pods", "jsonpath={.status.containerStatuses[0].restartCount}=1", "pod/task has finished as Succeeded"),
    ]:
        with pytest.raises(TimeoutError, match=f"can no longer be met, because {outcome}\n  last seen"):
            cluster.wait_for(reference, condition)
    assert (cluster.now - start).total_seconds() < 10


def test_wait_continues_while_an_init_container_of_a_finished_pod_stops(cluster: Kube32) -> None:
    cluster.set_behavior(container="setup", duration="forever", stop_after=5)
    cluster.apply(POD | {"spec": SPEC | {"initContainers": [{"name": "setup", "image": "etl:1"}]}})
    state = "jsonpath={.status.initContainerStatuses[0].state"
    cluster.wait_for("pod/task", f"{state}.running}}")
    cluster.patch("pod/task", {"status": {"phase": "Failed"}}, subresource="status")
    cluster.wait_for("pod/task", f"{state}.terminated}}")


def test_finished_job_can_still_be_deleted_or_satisfy_a_function(cluster: Kube32) -> None:
    cluster.apply(JOB | {"spec": {"template": {"spec": SPEC}, "ttlSecondsAfterFinished": 60}})
    cluster.wait_for("job/etl", "condition=Complete")
    later = get_engine(cluster).clock.now() + 5
    cluster.wait_for("job/etl", lambda job: get_engine(cluster).clock.now() >= later, timeout=10)
    cluster.wait_for("job/etl", "delete")


def test_finished_job_that_expires_does_not_end_a_wait_for_all_jobs(cluster: Kube32) -> None:
    cluster.apply(JOB | {"spec": {"template": {"spec": SPEC}, "ttlSecondsAfterFinished": 60}})
    cluster.apply(JOB | {"metadata": {"name": "held"}, "spec": {"template": {"spec": SPEC}, "suspend": True}})
    (job,) = cluster.wait_for("jobs", "condition=Suspended")
    assert job["metadata"]["name"] == "held"


def test_failed_pod_of_a_stateful_set_is_awaited(cluster: Kube32) -> None:
    cluster.set_behavior(duration="forever")
    cluster.apply({"apiVersion": "apps/v1", "kind": "StatefulSet", **workload("db")})
    cluster.wait_for("pod/db-0", "condition=Ready")
    cluster.patch("pod/db-0", {"metadata": {"finalizers": ["example.com/hold"]}})
    cluster.fault("pod/db-0", "evict")
    cluster.wait_for("pod/db-0", f"{PHASE}=Failed")
    with pytest.raises(TimeoutError, match="was not met within"):
        cluster.wait_for("pod/db-0", "condition=Ready", timeout=5)


def test_finished_pod_of_a_deleted_board_is_awaited() -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.set_behavior(exit_code=1)
        cluster.apply(POD)
        (pod,) = cluster.wait_for("pod/task", f"{PHASE}=Failed")
        with pytest.raises(TimeoutError, match="can no longer be met"):
            cluster.wait_for("pod/task", f"{PHASE}=Succeeded")
        cluster.set_behavior(exit_code=0)
        cluster.fault(pod["spec"]["nodeName"])
        cluster.delete(f"node/{pod['spec']['nodeName']}")
        cluster.wait_for("pod/task", f"{PHASE}=Succeeded")


async def test_timeout_of_a_blocking_wait_mentions_aio_if_tasks_were_starved(cluster: Kube32) -> None:
    task = asyncio.create_task(cluster.aio.apply(POD))
    with pytest.raises(TimeoutError, match=r"other tasks could not run; use `await kube32\.aio\.wait_for"):
        cluster.wait_for("pod/task", "create", timeout=1)
    await task
    with pytest.raises(TimeoutError) as caught:
        await asyncio.to_thread(cluster.wait_for, "pod/other", "create", timeout=1)
    assert "aio" not in str(caught.value)


def test_wait_continues_while_a_client_could_replace_the_finished_pod(cluster: Kube32) -> None:
    cluster.wait_for(cluster.apply(POD), f"{PHASE}=Succeeded")
    with (
        httpx.stream("GET", f"{cluster.url}/api/v1/pods?watch=1", trust_env=False, timeout=None),
        pytest.raises(TimeoutError, match="was not met within"),
    ):
        cluster.wait_for("pod/task", f"{PHASE}=Failed", timeout=0.1)
