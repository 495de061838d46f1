"""Tests for the Deployment scale subresource (rule D8) and Deployment validation."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS
from tests.support.rules.deployments import create, deploy, get, live, names, patch, rolled_out, web_deployment
from tests.support.rules.environment import ClusterEnv

UNAVAILABLE = "spec.strategy.rollingUpdate.maxUnavailable"
IMMUTABLE = "field is immutable"
MISMATCH = "`selector` does not match template `labels`"


async def scale(env: ClusterEnv, change: JsonObject) -> JsonObject:
    return await env.client.patch(DEPLOYMENTS, env.namespace, "web", change, subresource="scale")


@pytest.mark.rule("D8")
@pytest.mark.all_environments
async def test_scale_gets_and_sets_replicas(env: ClusterEnv) -> None:
    created = await deploy(env, replicas=2)
    result = await scale(env, {})
    assert (result["kind"], result["apiVersion"]) == ("Scale", "autoscaling/v1")
    copied = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
    assert result["metadata"] == {key: created["metadata"][key] for key in copied}
    assert result["spec"] == {"replicas": 2}
    assert result["status"] == {"replicas": 2, "selector": "app=web"}
    for number in (3, 0, 1):
        result = await scale(env, {"spec": {"replicas": number}})
        assert result["spec"].get("replicas", 0) == number
        current = await rolled_out(env)
        assert current["spec"]["replicas"] == number
        assert len(await live(env)) == number


@pytest.mark.rule("D8")
async def test_scale_rejects_stale_version_and_invalid_replicas(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    old = await scale(env, {})
    await scale(env, {"spec": {"replicas": 3}})
    for version in (old["metadata"]["resourceVersion"], "1"):
        stale = old | {"metadata": {"name": "web", "namespace": "default", "resourceVersion": version}}
        with pytest.raises(ApiError) as raised:
            await env.client.update(DEPLOYMENTS, "default", stale, subresource="scale")
        assert (raised.value.code, raised.value.reason) == (409, "Conflict")
    with pytest.raises(ApiError) as raised:
        await scale(env, {"spec": {"replicas": -1}})
    assert (raised.value.code, raised.value.message) == (
        422,
        'Scale.autoscaling "web" is invalid: spec.replicas: Invalid value: -1: must be greater than or equal to 0',
    )
    for invalid in ("three", 2**31, 1.5):
        with pytest.raises(ApiError) as raised:
            await scale(env, {"spec": {"replicas": invalid}})
        assert raised.value.code in (400, 422)
    assert (await get(env))["spec"]["replicas"] == 3


@pytest.mark.rule("D8")
async def test_scaling_does_not_start_rollout(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    before = await names(env)
    await scale(env, {"spec": {"replicas": 4}})
    current = await rolled_out(env)
    assert set(before) < set(await names(env))
    assert current["status"]["updatedReplicas"] == 4


async def create_invalid(env: ClusterEnv, obj: JsonObject) -> tuple[int, list[tuple[str, str]]]:
    with pytest.raises(ApiError) as raised:
        await env.client.create(DEPLOYMENTS, env.namespace, obj)
    return raised.value.code, causes(raised.value)


def causes(error: ApiError) -> list[tuple[str, str]]:
    return [(cause["field"], cause["message"]) for cause in (error.details or {})["causes"]]


@pytest.mark.rule("D2")
async def test_selector_must_match_template_and_is_immutable(env: ClusterEnv) -> None:
    code, errors = await create_invalid(env, web_deployment(1, selector={"matchLabels": {"app": "other"}}))
    assert code == 422
    assert errors == [("spec.template.metadata.labels", f'Invalid value: {{"app":"web"}}: {MISMATCH}')]
    await create(env, replicas=1)
    with pytest.raises(ApiError) as raised:
        await patch(env, {"spec": {"template": {"metadata": {"labels": {"app": "other"}}}}})
    assert [field for field, _ in causes(raised.value)] == ["spec.template.metadata.labels"]
    labels = {"app": "other"}
    change = {"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}}
    with pytest.raises(ApiError) as raised:
        await patch(env, change)
    assert raised.value.code == 422
    ((field, message),) = causes(raised.value)
    assert (field, message.endswith(IMMUTABLE)) == ("spec.selector", True)


def without(*path: str) -> JsonObject:
    obj = web_deployment(1)
    parent = obj["spec"]
    for key in path[:-1]:
        parent = parent[key]
    del parent[path[-1]]
    return obj


def rolling_with(**numbers: Any) -> JsonObject:
    return web_deployment(1, strategy={"rollingUpdate": numbers})


def with_pod_spec(**spec: Any) -> JsonObject:
    obj = web_deployment(1)
    obj["spec"]["template"]["spec"] |= spec
    return obj


@pytest.mark.rule("D2")
@pytest.mark.parametrize(
    ("obj", "fields"),
    [
        (without("selector"), ["spec.selector", "spec.template.metadata.labels"]),
        (without("template", "metadata"), ["spec.template.metadata.labels"]),
        (without("template"), ["spec.template.metadata.labels", "spec.template.spec.containers"]),
        (web_deployment(-1), ["spec.replicas"]),
        (web_deployment(1, minReadySeconds=-1), ["spec.minReadySeconds"]),
        (web_deployment(1, progressDeadlineSeconds=5, minReadySeconds=5), ["spec.progressDeadlineSeconds"]),
        (web_deployment(1, strategy={"type": "Blue"}), ["spec.strategy"]),
        (web_deployment(1, strategy={"type": "Recreate", "rollingUpdate": {}}), ["spec.strategy.rollingUpdate"]),
        (
            rolling_with(maxUnavailable="110%"),
            [UNAVAILABLE],
        ),
        (rolling_with(maxUnavailable=-1), [UNAVAILABLE]),
        (rolling_with(maxUnavailable="x"), [UNAVAILABLE]),
        (
            rolling_with(maxUnavailable=0, maxSurge=0),
            [UNAVAILABLE],
        ),
        (with_pod_spec(restartPolicy="Never"), ["spec.template.spec.restartPolicy"]),
        (with_pod_spec(containers=[]), ["spec.template.spec.containers"]),
    ],
)
async def test_invalid_deployment_is_rejected_with_field_paths(env, obj, fields) -> None:
    code, errors = await create_invalid(env, obj)
    assert code == 422
    assert [field for field, _ in errors] == fields
