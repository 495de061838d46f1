"""Test the `explanations` API over HTTP."""

from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.etcd import Etcd
from tests.support.objects import pod
from tests.support.rbac import grant_to_user, rule
from tests.support.restart import RestartableCluster
from tests.support.scenario import template, workload
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, RawResponse, connected

PATH = "/apis/sim.kube32.io/v1alpha1/explanations"
NOT_FOUND = "not found in namespace default or in the recorded history"
UNSCHEDULABLE = {"nodeSelector": {"no": "where"}}


@pytest_asyncio.fixture
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Engine]:
    profile = getattr(request, "param", None)
    async with Engine(
        nodes=2, board="esp32-s3", clock="virtual", profile=profile, authorization_mode="RBAC"
    ) as cluster:
        yield cluster


async def post(api: RawConnection, spec: Any) -> RawResponse:
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Explanation", "spec": spec}
    return await api("POST", PATH, body)


async def explain(api: RawConnection, name: str, **fields: str) -> dict[str, Any]:
    response = await post(api, {"pod": {"name": name, **fields}})
    assert response.status == 201, response.json()
    status: dict[str, Any] = response.json()["status"]
    return status


def reasons(status: dict[str, Any]) -> list[str]:
    return [cause["reason"] for cause in status["causes"]]


async def test_running_pod_explanation_lists_creation_and_scheduling(cluster: Engine, api: RawConnection) -> None:
    created = await cluster.client.create(PODS, "default", pod("p"))
    await cluster.advance("5s")
    status = await explain(api, "p")
    reference = {"namespace": "default", "name": "p", "uid": created["metadata"]["uid"]}
    assert status["pod"] == {**reference, "phase": "Running", "node": "esp32-node-01"}
    assert (status["summary"], reasons(status)) == ("Running on esp32-node-01", ["Created", "Scheduled"])
    first, second = status["causes"]
    assert first["about"] == {"kind": "Pod", **reference}
    assert (first["revision"], first["source"]) == (created["metadata"]["resourceVersion"], "Recorded")
    assert (second["node"], second["because"], second["actor"]) == ("esp32-node-01", [0], "default-scheduler")
    assert status["now"] == "2026-01-01T00:00:05.000000Z"
    assert status.keys() == {"now", "recordedSince", "pod", "summary", "causes", "containers", "hints"}


async def test_pending_pod_explanation_lists_reason_per_node(cluster: Engine, api: RawConnection) -> None:
    await cluster.client.create(PODS, "default", pod("p", spec=UNSCHEDULABLE))
    status = await explain(api, "p")
    assert (status["summary"], reasons(status)) == ("Pending without a node", ["Created", "FailedScheduling"])
    mismatch = "node(s) didn't match Pod's node affinity/selector"
    assert status["nodes"] == [{"name": name, "reason": mismatch} for name in ("esp32-node-01", "esp32-node-02")]


@pytest.mark.parametrize(
    ("spec", "problem"),
    [
        ({"schedulerName": "mine"}, "the pod is waiting for scheduler mine (spec.schedulerName)"),
        ({"schedulingGates": [{"name": "a"}]}, "the pod is blocked by scheduling gates: a"),
    ],
)
@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
async def test_other_scheduler_or_scheduling_gate_is_the_problem(
    cluster: Engine, api: RawConnection, spec: dict[str, Any], problem: str
) -> None:
    await cluster.client.create(PODS, "default", pod("p", spec=spec))
    status = await explain(api, "p")
    assert status["problems"] == [problem]
    assert "nodes" not in status


async def test_explanation_covers_terminating_and_deleted_pod(cluster: Engine, api: RawConnection) -> None:
    await cluster.client.create(PODS, "default", pod("p", finalizers=["example.com/held"]))
    await cluster.advance("5s")
    await cluster.client.delete(PODS, "default", "p")
    assert (await explain(api, "p"))["summary"] == "being deleted, Running on esp32-node-01"
    await cluster.advance("1s")
    status = await explain(api, "p")
    assert status["summary"] == "being deleted, Failed on esp32-node-01"
    assert "deletionTimestamp" in status["pod"]
    assert reasons(status)[-1] == "Deleted"
    await cluster.client.patch(PODS, "default", "p", {"metadata": {"finalizers": None}})
    await cluster.advance("60s")
    status = await explain(api, "p")
    assert (status["summary"], status["pod"]["gone"]) == ("deleted; last bound to esp32-node-01", True)
    assert reasons(status)[-2:] == ["Deleted", "Removed"]


async def test_reused_name_selects_latest_pod_unless_uid_is_given(cluster: Engine, api: RawConnection) -> None:
    uids = []
    for _ in range(2):
        uids.append((await cluster.client.create(PODS, "default", pod("p")))["metadata"]["uid"])
        await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert (await explain(api, "p"))["pod"]["uid"] == uids[1]
    third = await cluster.client.create(PODS, "default", pod("p"))
    first = await explain(api, "p", uid=uids[0])
    assert first["pod"]["uid"] == uids[0]
    assert first["causes"][-1]["message"] == "deleted immediately by kube32-sim as system:admin"
    assert (await explain(api, "p"))["pod"]["uid"] == third["metadata"]["uid"]


async def test_unknown_object_returns_404_with_suggestions(cluster: Engine, api: RawConnection) -> None:
    await cluster.client.create(PODS, "default", pod("sensor-one"))
    await cluster.client.create(PODS, "kube-system", pod("lone"))
    near, elsewhere, unrelated = [(await post(api, {"pod": {"name": name}})) for name in ("sensor", "lone", "zzz")]
    assert (near.status, near.json()["reason"]) == (404, "NotFound")
    assert near.json()["message"] == f'pods "sensor" {NOT_FOUND}; did you mean sensor-one?'
    assert (
        elsewhere.json()["message"] == f'pods "lone" {NOT_FOUND}; a pod with this name exists in namespace kube-system'
    )
    assert unrelated.json()["message"] == f'pods "zzz" {NOT_FOUND}'
    other = await post(api, {"pod": {"name": "sensor-one", "uid": "no"}})
    assert other.json()["message"] == f'pods "sensor-one" {NOT_FOUND} (UID no)'
    job = await post(api, {"object": {"kind": "Job", "name": "zzz"}})
    assert job.json()["message"] == f'jobs.batch "zzz" {NOT_FOUND}'


@pytest.mark.parametrize("spec", [{}, None, {"pod": {}}, {"pod": None}, {"pod": {"name": ""}}])
async def test_missing_pod_name_returns_422(api: RawConnection, spec: Any) -> None:
    response = await post(api, spec)
    assert response.status == 422
    (cause,) = response.json()["details"]["causes"]
    assert (cause["field"], cause["reason"]) == ("spec.pod.name", "FieldValueRequired")


async def test_object_must_be_the_only_target_and_of_a_known_kind(api: RawConnection) -> None:
    response = await post(api, {"pod": {"name": "p"}, "object": {"kind": "Secret", "name": "s"}})
    assert [cause["field"] for cause in response.json()["details"]["causes"]] == ["spec.pod", "spec.object.kind"]


@pytest.mark.parametrize("spec", [[], "p", {"pod": []}, {"pod": {"name": 5}}, {"pod": {"name": "p", "uid": {}}}])
async def test_malformed_spec_returns_400(api: RawConnection, spec: Any) -> None:
    assert (await post(api, spec)).status == 400


async def test_explanations_do_not_support_get(api: RawConnection) -> None:
    assert (await api("GET", PATH)).status == 405
    assert (await api("GET", f"{PATH}/p")).status in (404, 405)


async def test_history_before_restart_is_inferred_from_pod_and_events(tmp_path: Any) -> None:
    async with RestartableCluster(tmp_path, nodes=2) as restartable:
        await restartable.cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=1))
        await restartable.cluster.client.create(PODS, "default", pod("nowhere", spec=UNSCHEDULABLE))
        await restartable.cluster.advance("20s")
        (item,) = (await restartable.cluster.client.list(PODS, "default", label_selector="app=web")).items
        await restartable.restart()
        name = item["metadata"]["name"]
        async with connected(restartable.cluster.port) as api:
            status = await explain(api, name)
            since = "2026-01-01T00:00:20Z"
            assert status["notes"] == [
                f"recorded history starts at {since}; earlier steps are inferred from the pod and its events"
            ]
            created, scheduled = status["causes"]
            assert created["reason"] == "Created"
            assert created["source"] == "Object"
            assert created["actor"] == "kube-controller-manager"
            assert created["message"] == "created by kube-controller-manager for Deployment web, which owns it"
            assert (scheduled["source"], scheduled["node"]) == ("Event", item["spec"]["nodeName"])
            waiting = await explain(api, "nowhere")
            assert [cause["source"] for cause in waiting["causes"]] == ["Object", "Object", "Event"]
            assert reasons(waiting) == ["Created", "FailedScheduling", "FailedScheduling"]
            assert len(waiting["nodes"]) == 2
            await restartable.cluster.client.delete(PODS, "default", name)
            await restartable.cluster.advance("20s")
            deleted = await explain(api, name)
            assert reasons(deleted)[:1] == ["Scheduled"]
            assert reasons(deleted)[-2:] == ["Deleted", "Removed"]
            assert [cause["source"] for cause in deleted["causes"]][-2:] == ["Recorded", "Recorded"]


async def test_binding_is_inferred_from_pod_after_events_expire(tmp_path: Any) -> None:
    async with RestartableCluster(tmp_path, nodes=1) as restartable:
        await restartable.cluster.client.create(PODS, "default", pod("p"))
        await restartable.cluster.advance("2h")
        await restartable.restart()
        async with connected(restartable.cluster.port) as api:
            status = await explain(api, "p")
            assert [(cause["reason"], cause["source"]) for cause in status["causes"]] == [
                ("Created", "Object"),
                ("Bound", "Object"),
            ]


@pytest.mark.slow
async def test_causes_are_recorded_on_etcd(etcd: Etcd) -> None:
    async with Engine(nodes=1, store=f"etcd://127.0.0.1:{etcd.port}/why") as cluster:
        await eventually(lambda: cluster.store.get(("", "nodes"), "esp32-node-01") is not None, "there is a node")
        await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=1))

        def bound() -> str:
            pods = cluster.store.list(("", "pods"), "default")
            return next((item.name for item in pods if item.get_field_value("spec.nodeName")), "")

        await eventually(lambda: bool(bound()), "the pod is bound")
        await eventually(
            lambda: any(entry.node == "esp32-node-01" for entry in cluster.journal), "the binding is recorded"
        )
        async with connected(cluster.port) as api:
            status = await explain(api, bound())
            assert [(cause["about"]["kind"], cause["reason"]) for cause in status["causes"]][:2] == [
                ("Deployment", "Created"),
                ("Pod", "ScaledUp"),
            ]
            assert [cause["node"] for cause in status["causes"] if "node" in cause] == ["esp32-node-01"]
            assert status["notes"] == [
                "each replica records only its own writes; query the leader for the most complete history"
            ]


CREATE_EXPLANATIONS = rule("create", "explanations", "sim.kube32.io")
Grant = Callable[..., Awaitable[None]]


async def explain_as_mary(api: RawConnection, name: str, namespace: str = "default") -> RawResponse:
    body = {"spec": {"pod": {"name": name, "namespace": namespace}}}
    return await api("POST", PATH, body, Impersonate_User="mary")


@pytest_asyncio.fixture
async def grant(cluster: Engine) -> Grant:
    """Create the pods default/p and kube-system/other, and return a function that grants rules to mary."""
    await cluster.client.create(PODS, "default", pod("p", spec=UNSCHEDULABLE))
    await cluster.client.create(PODS, "kube-system", pod("other"))
    return partial(grant_to_user, cluster.client, "mary")


async def test_explanation_requires_create_and_get_pod_permissions(api: RawConnection, grant: Grant) -> None:
    assert (await explain_as_mary(api, "p")).status == 403
    await grant(CREATE_EXPLANATIONS)
    denied = await explain_as_mary(api, "p")
    message = 'cannot get resource "pods" in API group "" in the namespace "default"'
    message += ", which an explanation would reveal"
    assert denied.status == 403
    assert message in denied.json()["message"]
    assert (await explain_as_mary(api, "none")).status == 403
    await grant(rule("get", "pods"), namespace="default")
    assert (await explain_as_mary(api, "p")).status == 201
    assert (await explain_as_mary(api, "other", "kube-system")).status == 403


async def test_node_reasons_require_list_nodes_permission(api: RawConnection, grant: Grant) -> None:
    await grant(CREATE_EXPLANATIONS, rule("get", "pods"))
    status = (await explain_as_mary(api, "p")).json()["status"]
    assert "nodes" not in status
    assert status["notes"] == ["per-node results require permission to list nodes"]
    await grant(rule("list", "nodes"))
    status = (await explain_as_mary(api, "p")).json()["status"]
    assert [item["name"] for item in status["nodes"]] == ["esp32-node-01", "esp32-node-02"]
    assert "notes" not in status


async def test_log_lines_require_permission_to_read_the_log(cluster: Engine, api: RawConnection, grant: Grant) -> None:
    annotations = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "3", "sim.kube32.io/log": "password"}
    failing = pod("failing", spec={"restartPolicy": "Never"}, requests={"memory": "1Ki"}, annotations=annotations)
    await cluster.client.create(PODS, "default", failing)
    await cluster.advance("5s")
    await grant(CREATE_EXPLANATIONS, rule("get", "pods"))
    status = (await explain_as_mary(api, "failing")).json()["status"]
    assert "code 3" in status["problems"][0]
    assert "password" not in str(status)
    assert status["notes"] == ["details require permission to get pods/log and list events"]
    await grant(rule("get", "pods/log"), namespace="default")
    assert (await explain_as_mary(api, "failing")).json()["status"]["logs"][0]["lines"] == ["password"]


async def test_name_suggestions_require_list_pods_permission(api: RawConnection, grant: Grant) -> None:
    await grant(CREATE_EXPLANATIONS, rule("get", "pods"))
    assert (await explain_as_mary(api, "other")).json()["message"] == f'pods "other" {NOT_FOUND}'
    assert (await explain_as_mary(api, "p1")).json()["message"] == f'pods "p1" {NOT_FOUND}'
    await grant(rule("list", "pods"), namespace="default")
    assert (await explain_as_mary(api, "other")).json()["message"] == f'pods "other" {NOT_FOUND}'
    assert (await explain_as_mary(api, "p1")).json()["message"].endswith("; did you mean p?")
    await grant(rule("list", "pods"))
    message = (await explain_as_mary(api, "other")).json()["message"]
    assert message.endswith("; a pod with this name exists in namespace kube-system")


async def test_workload_is_suggested_only_to_a_user_who_may_list_it(
    cluster: Engine, api: RawConnection, grant: Grant
) -> None:
    await cluster.client.create(DAEMONSETS, "default", workload("agent", template("agent", **UNSCHEDULABLE)))
    await grant(CREATE_EXPLANATIONS, rule("get", "pods"))
    assert (await explain_as_mary(api, "agent")).json()["message"] == f'pods "agent" {NOT_FOUND}'
    await grant({"verbs": ["list"], "apiGroups": ["apps"], "resources": ["daemonsets"]}, namespace="default")
    assert (await explain_as_mary(api, "agent")).json()["message"].endswith("; did you mean daemonset/agent?")


async def test_workload_reveals_only_what_the_user_may_read(cluster: Engine, api: RawConnection, grant: Grant) -> None:
    await cluster.client.create(DAEMONSETS, "default", workload("agent", template("agent", **UNSCHEDULABLE)))
    body = {"spec": {"object": {"kind": "DaemonSet", "name": "agent"}}}
    await grant(CREATE_EXPLANATIONS)
    assert (await api("POST", PATH, body, Impersonate_User="mary")).status == 403
    for granted, note in (
        (rule("get", "daemonsets", "apps"), "the state of the pods requires permission to list pods"),
        (rule("list", "pods"), "the state of the rollout requires permission to list nodes"),
    ):
        await grant(granted)
        assert (await api("POST", PATH, body, Impersonate_User="mary")).json()["status"]["notes"] == [note]
