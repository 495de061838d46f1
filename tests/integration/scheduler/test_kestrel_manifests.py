"""Test which fields of a pod Kestrel honors, ignores or refuses, and what it tells their author."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL, get_scheduled_condition
from tests.integration.features.preview.helpers import nodes_of, preview
from tests.support import objects
from tests.support.wire import connected, request_once

POD_PATH = "/api/v1/namespaces/default/pods"
APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
STORE = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["store", "cache"]}]}
APART = {"labelSelector": STORE, "topologyKey": HOSTNAME_LABEL}
SPREAD = {"maxSkew": 1, "topologyKey": HOSTNAME_LABEL, "labelSelector": STORE, "whenUnsatisfiable": "DoNotSchedule"}
ONLY_ON_BOARDS = {
    "volumes[0].persistentVolumeClaim": {"volumes": [{"name": "card", "persistentVolumeClaim": {"claimName": "card"}}]},
    "containers[0].ports[0].hostPort": {
        "containers": [objects.container(ports=[{"containerPort": 80, "hostPort": 80}])]
    },
    "containers[0].resources.requests[ephemeral-storage]": {
        "containers": [objects.container(resources={"requests": {"ephemeral-storage": "1Ki"}})]
    },
}
EACH_BOARD_FIELD = pytest.mark.parametrize(("field", "spec"), ONLY_ON_BOARDS.items(), ids=list(ONLY_ON_BOARDS))


def keep_apart(**fields: str) -> JsonObject:
    return {"podAntiAffinity": {REQUIRED: [{**APART, **fields}]}}


def avoid_node(name: str) -> JsonObject:
    expression = {"key": HOSTNAME_LABEL, "operator": "NotIn", "values": [name]}
    return {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}}}


async def create(cluster: Engine, obj: JsonObject, path: str = POD_PATH) -> list[str]:
    """Create an object over HTTP, and return the warnings."""
    response = await request_once(cluster.port, "POST", path, obj)
    assert response.status == 201, response
    return list(parse_warning_headers(response.headers.get("warning", ())))


async def get_node_name(cluster: Engine, name: str) -> str | None:
    return (await cluster.client.get(PODS, "default", name))["spec"].get("nodeName")


@pytest.fixture
async def boards() -> AsyncIterator[Engine]:
    async with Engine(profile="kestrel", clock="virtual", nodes="cardputer=2") as cluster:
        yield cluster


async def test_anti_affinity_with_expressions_is_honored_without_a_warning(boards: Engine) -> None:
    pods = [objects.pod(name, spec={"affinity": keep_apart()}, labels={"app": "store"}) for name in "abc"]
    assert nodes_of(await preview(boards, pods=pods)) == ["cardputer-0", "cardputer-1", None]
    for pod in pods:
        assert await create(boards, pod) == []
    assert [await get_node_name(boards, name) for name in "abc"] == ["cardputer-0", "cardputer-1", None]


async def test_preemption_honors_node_affinity_and_expressions(boards: Engine) -> None:
    small = objects.sized_pod("", "16Ki")["spec"]  # A cardputer has memory for only one pod without a request.
    await create(boards, objects.pod("first", spec={**small, "nodeName": "cardputer-0"}, labels={"app": "cache"}))
    await create(boards, objects.pod("second", spec={**small, "nodeName": "cardputer-1"}, labels={"app": "cache"}))
    spec = {"affinity": keep_apart() | avoid_node("cardputer-0"), "priorityClassName": "system-cluster-critical"}
    await create(boards, objects.pod("urgent", spec=spec))
    await boards.advance("1m")
    pods = (await boards.client.list(PODS)).items
    assert {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods} == {
        "first": "cardputer-0",
        "second": "cardputer-0",
        "urgent": "cardputer-1",
    }


async def test_pod_with_preferences_is_scheduled_with_one_warning(boards: Engine) -> None:
    spec = {
        "affinity": {"podAntiAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": APART}]}},
        "topologySpreadConstraints": [{**SPREAD, "whenUnsatisfiable": "ScheduleAnyway"}],
    }
    assert await create(boards, objects.pod("p", spec=spec)) == [
        f"Kestrel's score ignores the preferences in spec.affinity.podAntiAffinity.{PREFERRED}, "
        "spec.topologySpreadConstraints[0]"
    ]
    assert await get_node_name(boards, "p") == "cardputer-0"


@EACH_BOARD_FIELD
async def test_field_that_restricts_no_board_keeps_a_pod_only_off_linux_nodes(field: str, spec: JsonObject) -> None:
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=1,cardputer=1") as cluster:
        assert await create(cluster, objects.pod("anywhere", spec=spec)) == []
        assert await get_node_name(cluster, "anywhere") == "cardputer-0"
        await cluster.client.patch(NODES, "", "cardputer-0", {"spec": {"unschedulable": True}})
        await create(cluster, objects.pod("waiting", spec=spec))
        condition = get_scheduled_condition(await cluster.client.get(PODS, "default", "waiting"))
        assert f"1 node(s) were not boards (spec.{field}: " in condition["message"]
        (warning,) = await create(cluster, objects.pod("linux", spec={**spec, "affinity": avoid_node("cardputer-0")}))
        assert warning.startswith(f"spec.{field}: Kestrel supports ")
        assert "only on boards, so the pod will stay Pending; run the pod on a board" in warning


async def test_zone_term_is_announced_only_while_a_node_has_no_zone(boards: Engine) -> None:
    spec = {"affinity": keep_apart(topologyKey=ZONE_LABEL)}
    await boards.client.patch(NODES, "", "cardputer-0", {"metadata": {"labels": {ZONE_LABEL: "a"}}})
    (warning,) = await create(boards, objects.pod("early", spec=spec))
    assert warning.startswith(f"spec.affinity.podAntiAffinity.{REQUIRED}[0].topologyKey: node cardputer-1 has no ")
    assert f"will stay Pending; label every node with {ZONE_LABEL}" in warning
    await boards.client.patch(NODES, "", "cardputer-1", {"metadata": {"labels": {ZONE_LABEL: "b"}}})
    assert await create(boards, objects.pod("late", spec=spec)) == []


async def test_refusal_because_of_a_bound_pod_is_announced(boards: Engine) -> None:
    spec = {"affinity": keep_apart(topologyKey="rack"), "nodeName": "cardputer-0"}
    assert await create(boards, objects.pod("forced", spec=spec)) == []
    (warning,) = await create(boards, objects.pod("p", labels={"app": "store"}))
    assert warning.startswith("metadata.labels: may match a term of pod default/forced on node cardputer-0")


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_refusal_of_a_workload_names_the_field_in_its_template(profile: str) -> None:
    template = objects.pod_template(
        "store", topologySpreadConstraints=[SPREAD], priorityClassName="system-node-critical"
    )
    async with Engine(profile=profile, scheduler_profile="kestrel", clock="virtual") as cluster:
        assert await create(cluster, objects.deployment("store", template=template), f"{APPS}/deployments") == [
            "spec.template.spec.topologySpreadConstraints[0].whenUnsatisfiable: "
            "Kestrel does not support DoNotSchedule, so the pods will stay Pending; "
            "use a required podAntiAffinity term for one pod in each node or zone, or ScheduleAnyway, which is ignored"
        ]
        await cluster.advance("5s")
        (pod,) = (await cluster.client.list(PODS, "default")).items
        assert "nodeName" not in pod["spec"]


async def test_only_a_change_of_the_template_repeats_the_warning(boards: Engine) -> None:
    template = objects.pod_template("store", topologySpreadConstraints=[SPREAD])
    await create(boards, objects.deployment("store", template=template), f"{APPS}/deployments")
    async with connected(boards.port) as connection:
        scaled = await connection.merge_patch(f"{APPS}/deployments/store", {"spec": {"replicas": 2}})
        patch = {"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}}
        changed = await connection.merge_patch(f"{APPS}/deployments/store", patch)
    assert "warning" not in scaled.headers
    assert "will stay Pending" in changed.header("warning")


async def test_refusals_of_upstream_kinds_name_the_fields_that_their_authors_wrote() -> None:
    stateful_set = objects.workload("db", volumeClaimTemplates=[objects.claim_manifest("data")])
    template = objects.pod_template("report", restartPolicy="Never", topologySpreadConstraints=[SPREAD])
    cron_job = {
        "metadata": {"name": "report"},
        "spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": template}}},
    }
    async with Engine(profile="kubernetes", scheduler_profile="kestrel", clock="virtual") as cluster:
        (warning,) = await create(cluster, stateful_set, f"{APPS}/statefulsets")
        assert warning.startswith("spec.volumeClaimTemplates[0]: Kestrel supports volume claims only on boards")
        (warning,) = await create(cluster, cron_job, f"{BATCH}/cronjobs")
        assert warning.startswith("spec.jobTemplate.spec.template.spec.topologySpreadConstraints[0]")


async def test_daemon_set_is_warned_about_the_linux_nodes_among_its_boards() -> None:
    spec = ONLY_ON_BOARDS["volumes[0].persistentVolumeClaim"]

    async def create_daemon_set(name: str, **fields: JsonObject) -> list[str]:
        template = objects.pod_template(name, **spec, **fields)
        return await create(cluster, objects.workload(name, template=template), f"{APPS}/daemonsets")

    async with Engine(profile="kestrel", clock="virtual", nodes="linux=1,cardputer=1") as cluster:
        (warning,) = await create_daemon_set("everywhere")
        assert warning.startswith("spec.template.spec.volumes[0].persistentVolumeClaim: ")
        assert "so the pods for Linux nodes will stay Pending" in warning
        assert await create_daemon_set("boards", affinity=avoid_node("linux-0")) == []
        await cluster.client.patch(NODES, "", "linux-0", {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}})
        assert await create_daemon_set("untolerating") == []


async def test_daemon_set_of_the_kubernetes_profile_is_told_what_kestrel_refuses() -> None:
    template = objects.pod_template("agent", **ONLY_ON_BOARDS["containers[0].ports[0].hostPort"])
    async with Engine(profile="kubernetes", scheduler_profile="kestrel", clock="virtual") as cluster:
        (warning,) = await create(cluster, objects.workload("agent", template=template), f"{APPS}/daemonsets")
    assert warning.startswith("spec.template.spec.containers[0].ports[0].hostPort: ")
    assert "so the pods will stay Pending" in warning
