"""Test the placement, retention and validation of DaemonSet pods."""

import pytest
from kube32_controllers.kube32.daemonset import compute_revision_hash

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, NODES, PODS
from tests.support import objects
from tests.support.objects import with_metadata, workload
from tests.support.rules.daemonsets import create, get_rejection_causes, running_on
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, is_ready, pods_of
from tests.support.rules.scheduling import add_node
from tests.support.rules.workloads import (
    HASH,
    HOSTNAME,
    by_node,
    controller_reference,
    daemonset,
    get_daemonset,
    names,
    owned_pods,
    pod_names,
    template,
)

SENSORS = {"nodeSelector": {"role": "sensor"}}


async def label(env: ClusterEnv, name: str, **labels: str | None) -> None:
    await env.client.patch(NODES, "", name, {"metadata": {"labels": labels}})


@pytest.mark.all_environments
@pytest.mark.rule("DS1", "DS3")
async def test_pods_track_nodes_that_match_selector(make_env: MakeEnv):
    env = await make_env(nodes=3)
    first, second, third = env.nodes
    await label(env, first, role="sensor")
    await label(env, second, role="sensor")
    owner = await create(env, daemonset(pod=SENSORS))
    before = await running_on(env, owner, first, second)
    await label(env, third, role="sensor")
    await label(env, first, role="gateway")
    after = await running_on(env, owner, second, third)
    assert after[second]["metadata"]["uid"] == before[second]["metadata"]["uid"]


@pytest.mark.rule("DS1")
async def test_new_node_gets_pod_in_next_pass(env: ClusterEnv):
    owner = await create(env)
    await running_on(env, owner, *env.nodes)
    await env.client.create(NODES, "", objects.node("esp32-node-10", metadata={"labels": {HOSTNAME: "esp32-node-10"}}))
    await env.wait(env.timings.reconcile)
    (pod,) = [pod for pod in await owned_pods(env, owner) if pod["spec"]["nodeSelector"][HOSTNAME] == "esp32-node-10"]
    await env.wait(env.timings.reconcile)
    bound = await env.client.get(PODS, env.namespace, pod["metadata"]["name"])
    assert bound["spec"]["nodeName"] == "esp32-node-10"


@pytest.mark.rule("DS1")
async def test_cordoned_and_unreachable_nodes_get_pending_pods(make_env: MakeEnv):
    env = await make_env(nodes=3)
    cordoned, lost, good = env.nodes
    await env.unplug(lost)
    await env.client.patch(NODES, "", cordoned, {"spec": {"unschedulable": True}})
    await env.wait(env.timings.lease + 1)
    owner = await create(env)
    await env.wait(5)
    pods = {pod["spec"]["nodeSelector"][HOSTNAME]: pod for pod in await owned_pods(env, owner)}
    assert pods.keys() == set(env.nodes)
    assert [pods[name]["spec"].get("nodeName") for name in env.nodes] == [None, None, good]
    assert condition(pods[cordoned], "PodScheduled")["reason"] == "Unschedulable"
    assert (await get_daemonset(env))["status"] == {
        "desiredNumberScheduled": 3,
        "currentNumberScheduled": 1,
        "numberMisscheduled": 0,
        "numberReady": 1,
        "numberAvailable": 1,
        "numberUnavailable": 2,
        "updatedNumberScheduled": 3,
        "observedGeneration": 1,
    }
    await env.client.patch(NODES, "", cordoned, {"spec": {"unschedulable": None}})
    await env.plug_in(lost)
    after = await running_on(env, owner, *env.nodes)
    assert names(after.values()) == names(pods.values())


@pytest.mark.rule("DS1")
async def test_pod_stays_when_node_is_cordoned(env: ClusterEnv):
    owner = await create(env)
    before = await running_on(env, owner, *env.nodes)
    await env.client.patch(NODES, "", env.nodes[0], {"spec": {"unschedulable": True}})
    await env.wait(60)
    assert names(await owned_pods(env, owner)) == names(before.values())


@pytest.mark.rule("DS3")
async def test_pod_is_deleted_and_recreated_with_its_node(env: ClusterEnv):
    owner = await create(env)
    before = await running_on(env, owner, *env.nodes)
    spec = (await env.client.get(NODES, "", env.nodes[0]))["spec"]
    await env.client.delete(NODES, "", env.nodes[0])
    await env.wait(env.timings.reconcile)
    assert (await by_node(env, owner)).keys() == {env.nodes[1]}
    await env.wait(env.timings.reconcile)
    status = (await get_daemonset(env))["status"]
    assert (status["desiredNumberScheduled"], status["numberMisscheduled"]) == (1, 0)
    assert [event["message"] for event in await events_of(env, "agent", "SuccessfulDelete")] == [
        f"Deleted pod: {before[env.nodes[0]]['metadata']['name']}"
    ]
    await env.client.create(
        NODES, "", {"metadata": {"name": env.nodes[0], "labels": {HOSTNAME: env.nodes[0]}}, "spec": spec}
    )
    after = await running_on(env, owner, *env.nodes)
    assert after[env.nodes[0]]["metadata"]["uid"] != before[env.nodes[0]]["metadata"]["uid"]
    assert after[env.nodes[1]]["metadata"]["uid"] == before[env.nodes[1]]["metadata"]["uid"]


@pytest.mark.rule("DS3")
async def test_pod_of_deleted_unreachable_node_is_removed(env: ClusterEnv):
    owner = await create(env)
    await running_on(env, owner, *env.nodes)
    await env.unplug(env.nodes[0])
    await env.client.delete(NODES, "", env.nodes[0])
    await env.wait(90)
    assert (await by_node(env, owner)).keys() == {env.nodes[1]}


@pytest.mark.rule("DS3", "W2")
async def test_extra_owned_pod_is_deleted(env: ClusterEnv):
    owner = await create(env)
    before = await running_on(env, owner, *env.nodes)
    reference = before[env.nodes[0]]["metadata"]["ownerReferences"]
    metadata = {"name": "by-hand", "labels": {"app": "it"}, "ownerReferences": reference}
    spec = {**template()["spec"], "nodeName": env.nodes[0]}
    await env.client.create(PODS, env.namespace, {"metadata": metadata, "spec": spec})
    await env.wait(2)
    assert names(await pods_of(env)) == names(before.values())


@pytest.mark.rule("W2")
async def test_pod_matching_selector_is_not_adopted(env: ClusterEnv):
    await env.client.create(PODS, env.namespace, objects.pod("mine", labels={"app": "it"}))
    owner = await create(env)
    await running_on(env, owner, *env.nodes)
    await env.client.delete(DAEMONSETS, env.namespace, "agent")
    await env.wait(2)
    assert names(await pods_of(env)) == ["mine"]


@pytest.mark.rule("DS2", "W2", "N18")
async def test_pod_has_hostname_selector_owner_and_tolerations(env: ClusterEnv):
    for name in env.nodes:
        await label(env, name, role="sensor")
    owner = await create(env, daemonset(pod=SENSORS))
    pods = await running_on(env, owner, *env.nodes)
    pod = pods[env.nodes[0]]
    metadata = pod["metadata"]
    assert pod["spec"]["nodeSelector"] == {"role": "sensor", HOSTNAME: env.nodes[0]}
    assert metadata["labels"] == {"app": "it", HASH: compute_revision_hash(owner)}
    assert metadata["generateName"] == "agent-"
    assert metadata["name"].startswith("agent-")
    assert len(metadata["name"]) == len("agent-") + 5
    assert metadata["ownerReferences"] == [controller_reference("apps/v1", "DaemonSet", owner)]
    assert pod["spec"]["tolerations"] == [
        {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute"},
        {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute"},
    ]
    created = await events_of(env, "agent", "SuccessfulCreate")
    assert sorted(event["message"] for event in created) == [f"Created pod: {name}" for name in names(pods.values())]


@pytest.mark.all_environments
@pytest.mark.rule("DS4", "N18", "N22", "N10")
async def test_unreachable_node_keeps_daemon_pod_but_loses_deployment_pod(env: ClusterEnv):
    lost, other = env.nodes
    owner = await create(env)
    before = await running_on(env, owner, *env.nodes)
    deployment = await env.client.create(DEPLOYMENTS, env.namespace, objects.deployment("web", 2))

    async def spread() -> bool:
        pods = await owned_pods(env, deployment)
        return {pod["spec"].get("nodeName") for pod in pods} == {lost, other} and all(map(is_ready, pods))

    await env.until(spread, "the Deployment is on both nodes", 10)
    await env.unplug(lost)

    async def moved() -> bool:
        return {pod["spec"].get("nodeName") for pod in await owned_pods(env, deployment)} == {other}

    timings = env.timings
    await env.until(moved, "its pods have moved", timings.lease + timings.eviction + timings.toleration + 10)
    await env.wait(timings.lease)
    remaining = await by_node(env, owner)
    assert {name: pod["metadata"]["uid"] for name, pod in remaining.items()} == {
        name: pod["metadata"]["uid"] for name, pod in before.items()
    }
    assert "deletionTimestamp" not in remaining[lost]["metadata"]
    assert await events_of(env, remaining[lost]["metadata"]["name"], "Evicted") == []
    await env.plug_in(lost)
    after = await running_on(env, owner, *env.nodes)
    assert names(after.values()) == names(before.values())


@pytest.mark.rule("DS4")
async def test_pod_survives_an_hour_on_unreachable_node(env: ClusterEnv):
    lost = env.nodes[0]
    owner = await create(env)
    before = (await running_on(env, owner, *env.nodes))[lost]
    await env.unplug(lost)
    await env.wait(3600)
    after = (await by_node(env, owner))[lost]
    assert (after["metadata"]["uid"], after["spec"]) == (before["metadata"]["uid"], before["spec"])
    assert after["status"]["phase"] == "Running"
    assert "deletionTimestamp" not in after["metadata"]
    assert await events_of(env, before["metadata"]["name"], "Evicted") == []


@pytest.mark.rule("DS4", "DS7")
async def test_pod_deleted_on_unreachable_node_is_replaced_after_recovery(env: ClusterEnv):
    lost = env.nodes[0]
    owner = await create(env)
    before = (await running_on(env, owner, *env.nodes))[lost]
    await env.unplug(lost)
    await env.wait(60)
    await env.client.delete(PODS, env.namespace, before["metadata"]["name"])
    await env.wait(600)
    still = (await by_node(env, owner))[lost]
    assert still["metadata"]["uid"] == before["metadata"]["uid"]
    assert "deletionTimestamp" in still["metadata"]
    await env.plug_in(lost)
    await env.wait(0.5)  # the stop latency
    after = await running_on(env, owner, *env.nodes)
    assert after[lost]["metadata"]["uid"] != before["metadata"]["uid"]


async def test_selector_must_match_template_and_is_immutable(env: ClusterEnv):
    other = {"matchLabels": {"app": "other"}}
    mismatch = "`selector` does not match template `labels`"
    assert await get_rejection_causes(env, daemonset(selector=other)) == [
        ("spec.template.metadata.labels", f'Invalid value: {{"app":"it"}}: {mismatch}')
    ]
    await create(env)
    labels = {"app": "it", "tier": "edge"}
    patch = {"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}}
    with pytest.raises(ApiError) as caught:
        await env.client.patch(DAEMONSETS, env.namespace, "agent", patch)
    assert [cause["field"] for cause in (caught.value.details or {})["causes"]] == ["spec.selector"]
    assert "field is immutable" in caught.value.message


@pytest.mark.rule("DS2")
@pytest.mark.parametrize("labels", [{HOSTNAME: "b"}, {}])
async def test_daemon_pod_is_pending_until_hostname_label_equals_node_name(make_env: MakeEnv, labels) -> None:
    env = await make_env(nodes=0)
    await add_node(env, "a", labels=labels)
    await env.client.create(DAEMONSETS, "default", daemonset(pod={"nodeName": "ignored"}))
    await env.wait(3)
    (waiting,) = await pods_of(env)
    assert (waiting["spec"]["nodeSelector"], waiting["spec"].get("nodeName")) == ({HOSTNAME: "a"}, None)
    await env.client.patch(NODES, "", "a", {"metadata": {"labels": {HOSTNAME: "a"}}})
    await env.wait(1)
    assert [item["spec"]["nodeName"] for item in await pods_of(env)] == ["a"]


async def test_daemonset_that_is_being_deleted_creates_no_pods(env: ClusterEnv) -> None:
    await env.client.create(
        DAEMONSETS, env.namespace, with_metadata(workload("agent"), finalizers=["example.com/hold"])
    )
    await env.client.delete(DAEMONSETS, env.namespace, "agent")
    before = await pod_names(env)
    await add_node(env, "new")
    await env.wait(5)
    assert await pod_names(env) == before
