"""Test the HorizontalPodAutoscaler controller of the `kubernetes` profile."""

import pytest

from kube32_sim.apis.sim.annotations import CPU_USAGE
from kube32_sim.client import AUTOSCALERS, DEPLOYMENTS, PODS
from kube32_sim.features.why.causal_chain import build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex
from tests.support.objects import container, deployment, pod_template
from tests.support.rules.environment import condition, pods_of

PERIOD = 15
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
AVERAGE = {"type": "AverageValue", "averageValue": "50m"}
EXTERNAL = {"type": "External", "external": {"metric": {"name": "queue"}, "target": AVERAGE}}
CONTAINER = {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "c", "target": AVERAGE}}
LARGE_TARGET = {"type": "Resource", "resource": {"name": "cpu", "target": AVERAGE | {"averageValue": "1"}}}
NO_WINDOW = {"scaleDown": {"stabilizationWindowSeconds": 0}}


async def create(env, count, usage, requested="cpu", age=20, **spec):
    """Autoscale pods that request 100m, by default to 80% utilization.

    Return after the first evaluation, at which the pods are `age` seconds old.
    """
    template = pod_template("web", containers=[container(resources={"requests": {requested: "100m"}})])
    template["metadata"]["annotations"] = {CPU_USAGE: usage}
    autoscaler = {"metadata": {"name": "web"}, "spec": {"scaleTargetRef": TARGET, "maxReplicas": 5, **spec}}
    objects = [(DEPLOYMENTS, deployment("web", count, template=template)), (AUTOSCALERS, autoscaler)]
    older, newer = objects if age > PERIOD else reversed(objects)
    await env.client.create(older[0], "default", older[1])
    await env.wait(abs(age - PERIOD))
    await env.client.create(newer[0], "default", newer[1])
    await env.wait(min(age, PERIOD))
    return await env.client.get(AUTOSCALERS, "default", "web")


async def replicas_after(env, seconds):
    await env.wait(seconds)
    return (await env.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"]


@pytest.mark.sample(6)
@pytest.mark.parametrize(
    ("count", "usage", "options", "expected", "reason"),
    [
        (1, "87m", {}, 1, "ReadyForNewScale"),
        (1, "87m", {"behavior": {"scaleUp": {"tolerance": "0.01"}}}, 2, "SucceededRescale"),
        (1, "1e30", {}, 4, "ScaleUpLimit"),
        (1, "1", {}, 4, "ScaleUpLimit"),
        (1, "1", {"maxReplicas": 2}, 2, "TooManyReplicas"),
        (1, "1", {"behavior": {"scaleUp": {"selectPolicy": "Min"}}}, 2, "ScaleUpLimit"),
        (1, "1", {"behavior": {"scaleUp": {"selectPolicy": "Disabled"}}}, 1, "ScaleUpLimit"),
        (1, "1", {"behavior": {"scaleUp": {"stabilizationWindowSeconds": 60}}}, 1, "ScaleUpStabilized"),
        (2, "0", {"behavior": NO_WINDOW}, 1, "TooFewReplicas"),
        (1, "0", {"minReplicas": 2}, 2, "SucceededRescale"),
        (0, "1", {}, 0, "ScalingDisabled"),
        (1, "1", {"requested": "memory"}, 1, "FailedGetResourceMetric"),
        (1, "1", {"age": 5}, 1, "FailedGetResourceMetric"),
        (1, "1", {"scaleTargetRef": TARGET | {"name": "other"}}, 1, "FailedGetScale"),
        (1, "120m", {"metrics": [EXTERNAL, CONTAINER]}, 3, "ValidMetricFound"),
        (2, "0", {"metrics": [EXTERNAL, CONTAINER], "behavior": NO_WINDOW}, 2, "FailedGetExternalMetric"),
    ],
)
async def test_first_evaluation_sets_replicas_and_conditions(env, count, usage, options, expected, reason):
    autoscaler = await create(env, count, usage, **options)
    assert await replicas_after(env, 0) == expected
    assert reason in [item["reason"] for item in autoscaler["status"]["conditions"]]


async def test_scale_down_waits_five_minutes(env):
    autoscaler = await create(env, 2, "10m")
    assert autoscaler["status"]["currentMetrics"][0]["resource"]["current"] == {
        "averageValue": "10m",
        "averageUtilization": 10,
    }
    assert [await replicas_after(env, seconds) for seconds in (299, 1)] == [2, 1]


async def test_scale_down_also_waits_after_a_long_steady_load(env):
    await create(env, 2, "80m")
    await env.wait(900)
    await env.client.patch(AUTOSCALERS, "default", "web", {"spec": {"metrics": [LARGE_TARGET]}})
    assert [await replicas_after(env, seconds) for seconds in (280, 40)] == [2, 1]


async def test_scale_up_policy_limits_new_replicas_per_period(env):
    await create(env, 1, "1", behavior={"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}]}})
    assert [await replicas_after(env, seconds) for seconds in (59, 1)] == [2, 3]
    newest = max(await pods_of(env), key=lambda pod: pod["metadata"]["creationTimestamp"])
    chain = build_causal_chain(JournalIndex(env.cluster.journal), newest["metadata"]["uid"])
    assert any(link.reason == "Rescaled" and CPU_USAGE in link.message for link in chain)


async def test_starting_pods_count_as_idle_when_scaling_up(env):
    await create(env, 2, "80m")
    await env.wait(10)
    busy, replaced = (pod["metadata"]["name"] for pod in await pods_of(env))
    await env.client.patch(PODS, "default", busy, {"metadata": {"annotations": {CPU_USAGE: "170m"}}})
    await env.client.delete(PODS, "default", replaced)
    assert [await replicas_after(env, seconds) for seconds in (5, 15)] == [2, 4]


async def test_autoscalers_that_share_pods_are_inactive(env):
    first = await create(env, 1, "80m")
    await env.client.create(AUTOSCALERS, "default", {"metadata": {"name": "twin"}, "spec": first["spec"]})
    await env.wait(2 * PERIOD)
    autoscalers = (await env.client.list(AUTOSCALERS)).items
    assert {condition(item, "ScalingActive")["reason"] for item in autoscalers} == {"AmbiguousSelector"}


async def test_new_or_changed_autoscaler_waits_for_its_period(env):
    await env.client.create(DEPLOYMENTS, "default", deployment("web", 1))
    spec = {"scaleTargetRef": TARGET, "minReplicas": 2, "maxReplicas": 5}
    await env.client.create(AUTOSCALERS, "default", {"metadata": {"name": "web"}, "spec": spec})
    assert [await replicas_after(env, seconds) for seconds in (PERIOD - 1, 1)] == [1, 2]
    await env.client.patch(AUTOSCALERS, "default", "web", {"spec": {"minReplicas": 3}})
    assert [await replicas_after(env, seconds) for seconds in (PERIOD - 1, 1)] == [2, 3]
