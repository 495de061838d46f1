"""Test that a failed wait shows what it found, and gives only a hint that its object supports."""

import asyncio
from collections.abc import Iterator
from datetime import timedelta

import pytest

from kube32_sim import Cluster
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, PODS, STATEFUL_SETS
from kube32_sim.testing import AsyncKube32, Kube32
from tests.support import objects
from tests.support.handles import BlockingClient
from tests.support.waiting import eventually

WIDGETS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


@pytest.fixture(scope="module")
def fleet() -> Iterator[Kube32]:
    with Cluster(clock="virtual", nodes=12, board="generic") as cluster:
        BlockingClient(cluster).create(DEPLOYMENTS, "kube-public", objects.workload("chiller"))
        BlockingClient(cluster).create(DAEMONSETS, "default", objects.workload("agent"))
        BlockingClient(cluster).create(STATEFUL_SETS, "default", objects.workload("db"))
        BlockingClient(cluster).create(PODS, "default", objects.pod("thermometer"))
        sleeper = objects.container(command=["sleep", "86400"])
        template = objects.pod_template("slow", restartPolicy="Never", containers=[sleeper])
        BlockingClient(cluster).create(JOBS, "default", objects.job("slow", template))
        cluster.apply(WIDGETS)
        cluster.apply({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}})
        yield cluster


def describe_timeout(cluster: Kube32, reference: str, condition: str, labels: str = "") -> list[str]:
    """Return the lines of a timeout's message, without the first."""
    with pytest.raises(TimeoutError) as caught:
        cluster.wait_for(reference, condition, labels=labels)
    return [line.strip() for line in str(caught.value).splitlines()[1:]]


def test_wrong_namespace_names_the_right_one(fleet: Kube32) -> None:
    assert describe_timeout(fleet, "deployment/chiller", "rollout") == [
        "last seen: no matching object; existing objects: none",
        'hint: there is one in namespace kube-public; pass namespace="kube-public"',
    ]


def test_events_of_the_same_second_are_shown_in_order() -> None:
    with Cluster(clock="virtual") as cluster:
        BlockingClient(cluster).create(PODS, "default", objects.pod("led"))
        lines = describe_timeout(cluster, "pod/led", "delete")
    reasons = [line.split()[2] for line in lines if " Normal " in line]
    assert reasons == ["Scheduled", "Pulled", "Created", "Started"]


def test_unmatched_labels_are_shown_beside_the_existing_values(fleet: Kube32) -> None:
    assert describe_timeout(fleet, "pods", "condition=Ready", labels="app=agnet") == [
        "last seen: no matching object with labels app=agnet; the objects have app=agent, app=slow"
    ]


def test_shortened_list_of_names_keeps_the_most_similar_one(fleet: Kube32) -> None:
    (line,) = describe_timeout(fleet, "pod/termometer", "create")
    assert line.endswith("thermometer and 4 more")


def test_ready_condition_of_a_daemonset_names_rollout(fleet: Kube32) -> None:
    last_seen, *details = describe_timeout(fleet, "daemonset/agent", "condition=Ready")
    assert [line for line in details if "hint:" in line or "pod/" in line] == []
    assert last_seen.endswith('a DaemonSet never has this condition, so use "rollout"')


@pytest.mark.parametrize(
    ("reference", "condition", "expected"),
    [
        ("statefulset/db", "rollout", "stores StatefulSets but runs no controller"),
        ("job/slow", "condition=Complete", "pass a larger timeout"),
        ("widget/w", "condition=Ready", "no operator is watching widgets; the programs in Deployments' pods"),
    ],
)
def test_object_gets_the_one_hint_that_it_supports(
    fleet: Kube32, reference: str, condition: str, expected: str
) -> None:
    (hint,) = (line for line in describe_timeout(fleet, reference, condition) if line.startswith("hint:"))
    assert expected in hint


def test_pod_without_an_owner_is_not_taken_for_a_replacement(fleet: Kube32) -> None:
    last_seen = describe_timeout(fleet, "pod/thermometer", "delete")[0]
    assert last_seen == "last seen: the object exists and has no deletionTimestamp"


def test_type_that_is_not_stored_gets_no_hint(fleet: Kube32) -> None:
    (line,) = describe_timeout(fleet, "faultscenario/missing", "create")
    assert line.startswith("last seen: no matching object")


@pytest.mark.parametrize("command", [[], ["sleep", "infinity"]])
def test_pod_that_never_exits_gets_no_hint_to_wait_longer(command: list[str]) -> None:
    spec = {"restartPolicy": "Never", "containers": [objects.container(command=command)]}
    with Cluster(clock="virtual") as cluster:
        BlockingClient(cluster).create(PODS, "default", objects.pod("p", spec=spec))
        assert "larger timeout" not in describe_timeout(cluster, "pod/p", "condition=Redy")[-1]


def test_pod_with_a_known_end_gets_the_hint_to_wait_longer() -> None:
    pod = objects.pod("p", annotations={"sim.kube32.io/run-seconds": "86400"}, spec={"restartPolicy": "Never"})
    with Cluster(clock="virtual") as cluster:
        BlockingClient(cluster).create(PODS, "default", pod)
        assert "larger timeout" in describe_timeout(cluster, "pod/p", "jsonpath={.status.phase}=Succeeded")[-1]


async def create_config_map_later(cluster: AsyncKube32) -> None:
    """Act only after the clock has moved. `eventually` polls in real time, as the timer of a program would."""
    due = cluster.now + timedelta(milliseconds=50)
    await eventually(lambda: cluster.now > due, "the clock moves")
    await cluster.create(objects.config_map_manifest("late"))


async def test_timeout_on_a_virtual_clock_names_ticking_only_beside_other_tasks() -> None:
    with Cluster(clock="virtual", nodes=0) as cluster:
        with pytest.raises(TimeoutError) as alone:
            await cluster.aio.wait_for("configmap/late", "create")
        task = asyncio.create_task(asyncio.Event().wait())
        with pytest.raises(TimeoutError, match='other tasks to act; use clock="ticking"'):
            await cluster.aio.wait_for("configmap/late", "create")
        with pytest.raises(TimeoutError, match=r'use clock="ticking"\n.*await kube32\.aio\.wait_for'):
            cluster.wait_for("configmap/late", "create")
        task.cancel()
    assert "ticking" not in str(alone.value)


async def test_advised_ticking_clock_lets_another_task_act() -> None:
    async with Cluster(clock="ticking", nodes=0) as cluster:
        task = asyncio.create_task(create_config_map_later(cluster))
        with pytest.raises(TimeoutError) as caught:
            await cluster.wait_for("configmap/missing", "create", timeout=0)
        assert "ticking" not in str(caught.value)
        assert await cluster.wait_for("configmap/late", "create")
        await task
