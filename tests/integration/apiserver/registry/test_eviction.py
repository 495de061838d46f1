"""Test the pod eviction subresource and its use of PodDisruptionBudgets."""

import asyncio
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry import eviction
from kube32_sim.client import BUDGETS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import patch_pod_status
from tests.support.objects import node, pod
from tests.support.webhook import expect_api_error


async def patch_budget_status(cluster: Engine, **status: Any) -> None:
    await cluster.client.patch(BUDGETS, "default", "b", {"status": status}, subresource="status")


async def create_pods_with_budget(cluster: Engine, allowed: int, count: int = 3) -> None:
    client = cluster.client
    await client.create(NODES, "", node("n1"))
    for number in range(count):
        await client.create(PODS, "default", pod(f"p{number}", labels={"app": "x"}, spec={"nodeName": "n1"}))
        await patch_pod_status(cluster, f"p{number}", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    budget = {"metadata": {"name": "b"}, "spec": {"selector": {"matchLabels": {"app": "x"}}, "minAvailable": 1}}
    await client.create(BUDGETS, "default", budget)
    await patch_budget_status(
        cluster, disruptionsAllowed=allowed, observedGeneration=1, currentHealthy=count, desiredHealthy=1
    )


async def evict(cluster: Engine, name: str, **options: Any) -> JsonObject:
    body = {"metadata": {"name": name}, **({"deleteOptions": options} if options else {})}
    return await cluster.client.create(PODS, "default", body, subresource="eviction", name=name)


async def test_concurrent_evictions_respect_budget(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=1)

    async def attempt(name: str) -> int:
        try:
            await evict(cluster, name)
        except ApiError as error:
            return error.code
        return 201

    assert sorted(await asyncio.gather(*(attempt(f"p{number}") for number in range(3)))) == [201, 429, 429]
    budget = await cluster.client.get(BUDGETS, "default", "b")
    assert budget["status"]["disruptionsAllowed"] == 0
    assert len(budget["status"]["disruptedPods"]) == 1


async def test_eviction_sets_disruption_target_condition(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    await evict(cluster, "p0", gracePeriodSeconds=5)
    evicted = await cluster.client.get(PODS, "default", "p0")
    assert evicted["metadata"]["deletionGracePeriodSeconds"] == 5
    target = next(c for c in evicted["status"]["conditions"] if c["type"] == "DisruptionTarget")
    assert (target["status"], target["reason"]) == ("True", "EvictionByEvictionAPI")


async def test_eviction_enforces_preconditions(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    seen = (await cluster.client.get(PODS, "default", "p0"))["metadata"]
    before = cluster.store.get(("", "pods"), "default/p0")
    for mismatched in ({"uid": "other"}, {"resourceVersion": "1"}, {"uid": seen["uid"], "resourceVersion": "1"}):
        error = await expect_api_error(evict(cluster, "p0", preconditions=mismatched))
        assert (error.code, error.reason) == (409, "Conflict")
        assert cluster.store.get(("", "pods"), "default/p0") is before
    matching = {"uid": seen["uid"], "resourceVersion": seen["resourceVersion"]}
    await evict(cluster, "p0", preconditions=matching)
    assert "deletionTimestamp" in (await cluster.client.get(PODS, "default", "p0"))["metadata"]


async def test_pending_finished_and_terminating_pods_bypass_budget(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=0)
    await cluster.client.create(PODS, "default", pod("pending", labels={"app": "x"}))
    await patch_pod_status(cluster, "p1", phase="Failed")
    await cluster.client.delete(PODS, "default", "p2")
    for name in ("pending", "p1", "p2"):
        await evict(cluster, name)
    assert (await expect_api_error(evict(cluster, "p0"))).code == 429
    assert (await expect_api_error(evict(cluster, "nobody"))).code == 404


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("healthy", "reason", "message", "detail"),
    [
        (1, "InsufficientPods", "", "needs 2 healthy pods and has 1 currently"),
        (2, "InsufficientPods", "", "needs 2 healthy pods and has 2 currently"),
        (3, "SufficientPods", "", "does not allow evicting pods currently"),
        (3, "Mine", "not today", "does not allow evicting pods currently (Mine): not today"),
        (3, "SyncFailed", "no scale", "does not allow evicting pods currently because it failed sync: no scale"),
        (1, "SyncFailed", "no scale", "does not allow evicting pods currently because it failed sync: no scale"),
    ],
)
async def test_exhausted_budget_returns_429_with_cause(cluster: Engine, healthy, reason, message, detail) -> None:
    await create_pods_with_budget(cluster, allowed=0)
    timestamp = {"lastTransitionTime": "2026-01-01T00:00:00Z"}
    condition = {"type": "DisruptionAllowed", "status": "False", "reason": reason, "message": message, **timestamp}
    await patch_budget_status(cluster, currentHealthy=healthy, desiredHealthy=2, conditions=[condition])
    error = await expect_api_error(evict(cluster, "p0"))
    assert (error.code, error.reason) == (429, "TooManyRequests")
    assert error.message == "Cannot evict pod as it would violate the pod's disruption budget."
    assert error.details == {"causes": [{"reason": "DisruptionBudget", "message": f"The disruption budget b {detail}"}]}
    assert error.headers == ()


async def test_stale_budget_returns_retry_after(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    await cluster.client.patch(BUDGETS, "default", "b", {"spec": {"minAvailable": 2}})
    error = await expect_api_error(evict(cluster, "p0"))
    assert error.code == 429
    detail = "The disruption budget b is still being processed by the server."
    assert error.details == {"causes": [{"reason": "DisruptionBudget", "message": detail}], "retryAfterSeconds": 10}
    assert error.headers == (("Retry-After", "10"),)


async def test_eviction_updates_budget_status(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=2)
    allowed = {"type": "DisruptionAllowed", "status": "True", "reason": "SufficientPods", "message": ""}
    others = {"type": "Mine", "status": "True", "reason": "R", "message": "m"}
    common = {"lastTransitionTime": "2026-01-01T00:00:00Z", "observedGeneration": 1}
    await patch_budget_status(cluster, conditions=[{**allowed, **common}, {**others, **common}])

    await evict(cluster, "p0")
    status = (await cluster.client.get(BUDGETS, "default", "b"))["status"]
    now = cluster.clock.now_rfc3339()
    assert (status["disruptionsAllowed"], status["disruptedPods"]) == (1, {"p0": now})
    assert [condition["status"] for condition in status["conditions"]] == ["True", "True"]

    await evict(cluster, "p1")
    status = (await cluster.client.get(BUDGETS, "default", "b"))["status"]
    assert (status["disruptionsAllowed"], status["disruptedPods"]) == (0, {"p0": now, "p1": now})
    first, second = status["conditions"]
    assert first == {**allowed, "status": "False", "reason": "InsufficientPods", **common, "lastTransitionTime": now}
    assert second == {**others, **common}


async def test_unready_pod_eviction_follows_unhealthy_pod_policy(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=0)
    for name in ("p0", "p1", "p2"):
        await patch_pod_status(cluster, name, conditions=[{"type": "Ready", "status": "False"}])
    await patch_budget_status(cluster, currentHealthy=1, desiredHealthy=1)
    await evict(cluster, "p0")
    status = (await cluster.client.get(BUDGETS, "default", "b"))["status"]
    assert "disruptedPods" not in status

    await patch_budget_status(cluster, currentHealthy=0)
    assert (await expect_api_error(evict(cluster, "p1"))).code == 429
    await patch_budget_status(cluster, currentHealthy=0, desiredHealthy=0)
    assert (await expect_api_error(evict(cluster, "p1"))).code == 429
    await cluster.client.patch(BUDGETS, "default", "b", {"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}})
    await evict(cluster, "p1")  # allowed even though the budget's status is stale


async def test_eviction_is_rejected_when_disrupted_pods_map_is_too_big(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    now = cluster.clock.now_rfc3339()
    await patch_budget_status(cluster, disruptedPods={f"gone-{number}": now for number in range(2000)})
    await evict(cluster, "p0")
    error = await expect_api_error(evict(cluster, "p1"))
    assert (error.code, error.reason) == (403, "Forbidden")
    assert "DisruptedPods map too big" in error.message


async def test_pod_with_two_budgets_returns_500(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    select_all: JsonObject = {"metadata": {"name": "all"}, "spec": {"selector": {}, "minAvailable": 0}}
    await cluster.client.create(BUDGETS, "default", select_all)
    error = await expect_api_error(evict(cluster, "p0"))
    assert (error.code, error.reason) == (500, "")
    assert "more than one PodDisruptionBudget" in error.message
    await cluster.client.delete(BUDGETS, "default", "all")
    await cluster.client.create(BUDGETS, "default", {**select_all, "spec": {"minAvailable": 0}})  # selects nothing
    await evict(cluster, "p0")


async def test_dry_run_checks_budget_without_writing(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=1)
    before = cluster.store.revision
    await evict(cluster, "p0", dryRun=["All"])
    await evict(cluster, "p1", dryRun=["All"])
    in_query = write_request(cluster, PODS, "p2", "eviction", dry_run=True)
    await eviction.evict(cluster.registry, in_query, {"metadata": {"name": "p2"}})
    assert cluster.store.revision == before
    await evict(cluster, "p0")
    assert (await expect_api_error(evict(cluster, "p1", dryRun=["All"]))).code == 429


@pytest.mark.parametrize(
    ("options", "code", "fragment"),
    [
        ({"dryRun": ["Some"]}, 422, "dryRun"),
        ({"propagationPolicy": "Sometimes"}, 422, "propagationPolicy"),
        ({"propagationPolicy": "Orphan", "orphanDependents": True}, 422, "orphanDependents"),
        ({"kind": "Pod", "apiVersion": "v1"}, 400, '"Pod"'),
    ],
)
async def test_invalid_delete_options_are_rejected(
    cluster: Engine, options: JsonObject, code: int, fragment: str
) -> None:
    await create_pods_with_budget(cluster, allowed=3)
    before = cluster.store.revision
    error = await expect_api_error(evict(cluster, "p0", **options))
    assert error.code == code
    assert fragment in error.message
    assert cluster.store.revision == before


async def test_unscheduled_pod_is_evicted_immediately(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("waits"))
    await evict(cluster, "waits")
    assert (await expect_api_error(cluster.client.get(PODS, "default", "waits"))).code == 404


async def test_evicting_terminating_pod_adds_condition_once_and_keeps_deadline(cluster: Engine) -> None:
    await create_pods_with_budget(cluster, allowed=0)
    await cluster.client.delete(PODS, "default", "p0")
    before = await cluster.client.get(PODS, "default", "p0")
    await evict(cluster, "p0")
    after = await cluster.client.get(PODS, "default", "p0")
    assert after["metadata"]["deletionTimestamp"] == before["metadata"]["deletionTimestamp"]
    assert [c["type"] for c in after["status"]["conditions"]] == ["Ready", "DisruptionTarget"]
    await cluster.clock.advance(5)
    await evict(cluster, "p0")
    assert await cluster.client.get(PODS, "default", "p0") == after
