"""Test that the shorter write path for the simulator's own Events has the same results as a regular create."""

from __future__ import annotations

from copy import deepcopy

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.loopback import LocalClient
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
