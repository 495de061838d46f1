"""Test that the shorter write path for the simulator's own Events has the same results as the regular one."""

from copy import deepcopy
from unittest.mock import patch

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry import own_events
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import DEPLOYMENTS, EVENTS, PODS
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.client.runtime.recorder import build_event
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import enforce_policy
from tests.support.objects import deployment, pod
from tests.support.policies import policy
from tests.support.webhook import rule


async def record_events(profile: str) -> list[bytes]:
    async with Engine(profile=profile, clock="virtual", seed=1) as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", deployment("web", 2))
        await cluster.advance(3)
        await cluster.client.create(PODS, "default", pod("pending", spec={"nodeSelector": {"no": "where"}}))
        await cluster.client.delete(DEPLOYMENTS, "default", "web")
        await cluster.advance(400)
        return [stored.raw for stored in cluster.store.list(EVENTS.group_resource)]


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_stored_events_equal_those_of_a_regular_create(profile: str, monkeypatch: pytest.MonkeyPatch) -> None:
    events = await record_events(profile)
    monkeypatch.setattr(
        LocalClient, "create_event", lambda self, event: self.create(EVENTS, event["metadata"]["namespace"], event)
    )
    assert events == await record_events(profile)
    assert len(events) > 8


@pytest.mark.parametrize("obstacle", ["policy", "namespace", "name"])
async def test_own_event_is_rejected_like_any_other(obstacle: str) -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        namespace = "missing" if obstacle == "namespace" else "default"
        emit = Emit({"kind": "Pod", "namespace": namespace, "name": "p"}, "Normal", "Reason", "message", "test")
        event = build_event(emit, "p.1", 0, 0, 1)
        if obstacle == "policy":
            await enforce_policy(cluster, policy("false", rules=[rule(["events"], ["*"], version="*")]))
        elif obstacle == "name":
            await cluster.client.create_event(deepcopy(event))
        with pytest.raises(ApiError) as own:
            await cluster.client.create_event(deepcopy(event))
        with pytest.raises(ApiError) as regular:
            await cluster.client.create(EVENTS, namespace, event)
        assert own.value.to_status() == regular.value.to_status()


async def create_event(cluster: Engine, action: str = "") -> None:
    emit = Emit({"kind": "Pod", "namespace": "default", "name": "p"}, "Normal", "Reason", "text", "test", action=action)
    await cluster.client.create_event(build_event(emit, "p.1", 0, 0, 1))


def count_fields(count: int) -> dict:
    return {"lastTimestamp": f"1970-01-01T00:00:0{count}Z", "count": count}


def series_fields(count: int) -> dict:
    return {"series": {"count": count, "lastObservedTime": f"1970-01-01T00:00:0{count}.000000Z"}}


async def repeat_event(action: str, edit: dict | None) -> list[bytes]:
    """Return an Event after each repetition. The third changes nothing, and another client edits it after that."""
    versions = []
    async with Engine(clock="virtual", seed=1, nodes=0) as cluster:
        await create_event(cluster, action)
        for time, count in enumerate([2, 3, 3, 4, 5]):
            if edit and count == 4:
                await cluster.client.with_identity("other").patch(EVENTS, "default", "p.1", edit)
            fields = series_fields(count) if action else count_fields(count)
            await cluster.client.repeat_event("default", "p.1", fields, time)
            versions.append(cluster.store.get(EVENTS.group_resource, "default/p.1").raw)
    return versions


@pytest.mark.parametrize("action", ["", "Scheduling"])
@pytest.mark.parametrize("edit", [None, {"count": 9}, {"metadata": {"managedFields": [{}]}}])
async def test_repeated_event_equals_that_of_a_regular_patch(action, edit, monkeypatch: pytest.MonkeyPatch) -> None:
    versions = await repeat_event(action, edit)
    monkeypatch.setattr(own_events, "_keeps_ownership", lambda *_: False)
    assert versions == await repeat_event(action, edit)


async def test_repeating_an_own_event_needs_no_regular_patch() -> None:
    async with Engine(clock="virtual", nodes=0) as cluster:
        await create_event(cluster)
        with patch.object(Registry, "patch") as regular_patch:
            await cluster.client.repeat_event("default", "p.1", count_fields(2), 2)
        assert regular_patch.call_count == 0
        assert (await cluster.client.get(EVENTS, "default", "p.1"))["count"] == 2


async def test_policy_sees_the_repetition_of_an_own_event() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await create_event(cluster)
        await enforce_policy(cluster, policy("false", rules=[rule(["events"], ["*"], version="*")]))
        with pytest.raises(ApiError, match="denied"):
            await cluster.client.repeat_event("default", "p.1", count_fields(2), 2)
