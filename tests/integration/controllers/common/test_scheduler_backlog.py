"""A large backlog of unschedulable pods is retried without blocking the event loop."""

import asyncio
from collections import Counter

import pytest
from kube32_controllers.common import scheduler
from kube32_controllers.common.scheduler import BATCH_SIZE, MAX_FAILURES_PER_PASS, build_unschedulable_condition

from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import EVENTS, PODS
from tests.support.rules.scheduling import add_node
from tests.support.scheduling_objects import container, defaulted_pod


class WorkCounter:
    """Counts the scheduler's decisions and writes per event loop iteration."""

    def __init__(self, plane, monkeypatch):
        self.current = {"decided": 0, "written": 0}
        self.peak = {"decided": 0, "written": 0}
        self.total = {"decided": 0, "written": 0}
        decide = plane.scheduler.algorithm.decide
        monkeypatch.setattr(
            plane.scheduler.algorithm, "decide", lambda request: self._count("decided") or decide(request)
        )
        plane.store.subscribe(lambda event: self._count("written"), [("", "pods"), ("", "events")])

    def _count(self, kind):
        self.current[kind] += 1
        self.total[kind] += 1

    async def watch(self):
        while True:
            self.peak = {kind: max(peak, self.current[kind]) for kind, peak in self.peak.items()}
            self.current = dict.fromkeys(self.current, 0)
            await yield_to_loop()

    async def during(self, work):
        """Await `work` and return the total counts and the peak counts per iteration."""
        self.total = dict.fromkeys(self.total, 0)
        sampler = asyncio.ensure_future(self.watch())
        await work
        sampler.cancel()
        return self.total, self.peak


async def create_pending_pods(plane, count, *, distinct=False, message=""):
    """Create pending pods, optionally with distinct requests or an existing Unschedulable message."""
    status = {"conditions": [build_unschedulable_condition(message, "2026-01-01T00:00:00Z", 1)]} if message else {}
    for number in range(count):
        base = container({"memory": f"{1000 + (number if distinct else 0)}Ki"})
        obj = defaulted_pod(f"p{number}", containers=[{**base, "image": "i"}], status=status)
        await plane.store.create(("", "pods"), f"default/p{number}", obj)


async def messages(plane):
    """Count the pods by scheduling message."""
    pods = (await plane.client.list(PODS, "default")).items
    return Counter(condition["message"] for item in pods for condition in item["status"].get("conditions", ()))


@pytest.mark.slow
async def test_5000_unschedulable_pods_do_not_block_event_loop(plane, monkeypatch):
    await add_node(plane, "small", {"memory": "100Ki"})
    await create_pending_pods(plane, 5000, distinct=True)
    counter = WorkCounter(plane, monkeypatch)
    plane.run(plane.scheduler, 1.0)
    total, peak = await counter.during(plane.clock.advance(1.0))
    assert total["decided"] > 2 * 5000
    assert total["written"] >= 2 * 2 * MAX_FAILURES_PER_PASS
    assert peak["decided"] <= 2 * BATCH_SIZE
    assert peak["written"] <= BATCH_SIZE
    assert await messages(plane) == {"0/1 nodes are available: 1 Insufficient memory.": 2 * MAX_FAILURES_PER_PASS}


@pytest.mark.slow
async def test_new_failure_message_reaches_pending_pods_in_batches(plane, monkeypatch):
    monkeypatch.setattr(scheduler, "MAX_FAILURES_PER_PASS", 50)
    await create_pending_pods(plane, 160)
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(10.5)
    await add_node(plane, "cordoned", {"memory": "1Gi"}, spec={"unschedulable": True})
    message = "0/1 nodes are available: 1 node(s) were unschedulable."
    await plane.clock.advance(1.0)
    assert 50 <= (await messages(plane))[message] < 160  # one batch, plus pods already due for a retry
    await plane.clock.advance(3.0)
    assert (await messages(plane))[message] == 160


async def test_every_pending_pod_gets_event_even_if_status_is_unchanged(plane, monkeypatch):
    monkeypatch.setattr(scheduler, "MAX_FAILURES_PER_PASS", 50)
    await create_pending_pods(plane, 160, message="no nodes available to schedule pods")
    plane.run(plane.scheduler, 1.0)
    before = await messages(plane)
    await plane.clock.advance(3.0)
    assert await messages(plane) == before
    events = (await plane.client.list(EVENTS, "default")).items
    assert len(events) == len({event["involvedObject"]["name"] for event in events}) == 160


async def test_oldest_pending_pod_gets_new_capacity_in_next_pass(plane, monkeypatch):
    monkeypatch.setattr(scheduler, "MAX_FAILURES_PER_PASS", 50)
    await create_pending_pods(plane, 160)
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(12.0)
    await add_node(plane, "new", {"memory": "1000Ki"})
    await plane.clock.advance(1.0)
    bound = (await plane.client.list(PODS, "default", field_selector="spec.nodeName=new")).items
    assert [item["metadata"]["name"] for item in bound] == ["p0"]
