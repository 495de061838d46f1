"""Tests for fencing a leader that has not detected the loss of its lease."""

import asyncio
import logging

import pytest

from kube32_sim.client import DEPLOYMENTS, LEASES
from kube32_sim.client.runtime.leader_election import LeaderElector
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.etcd import Etcd
from tests.support.objects import deployment
from tests.support.replicas import ELECTION
from tests.support.waiting import eventually

PODS = ("", "pods")


async def test_stale_leader_writes_are_rejected(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The old leader's controllers keep running, so without fencing each pod would be created twice."""
    caplog.set_level(logging.DEBUG, "kube32_sim.client.runtime.failures")
    options = ServeOptions(port=0, nodes=1, reconcile_interval=0.05, store=f"{etcd.url}/deposed", election=ELECTION)
    async with Engine(options) as old:
        assert old.loops.candidate is not None
        stale = old.loops.candidate.elector
        assert stale.is_leader
        renew, resume, blocked = LeaderElector._try_acquire_or_renew, asyncio.Event(), asyncio.Event()

        async def blocked_renew(elector: LeaderElector, timeout: float) -> bool:
            if elector is stale:
                blocked.set()
                await resume.wait()
            return await renew(elector, timeout)

        monkeypatch.setattr(LeaderElector, "_try_acquire_or_renew", blocked_renew)
        await eventually(blocked.is_set, "the first stops renewing")
        await old.client.patch(LEASES, "kube-system", "kube32-sim", {"spec": {"leaseDurationSeconds": 1}})
        async with Engine(options) as new:
            assert new.loops.candidate is not None
            second = new.loops.candidate.elector
            await eventually(lambda: second.is_leader, "the second leads")
            assert stale.is_leader
            created: list[str] = []
            new.store.subscribe(
                lambda event: created.append(event.stored.name) if event.type == "ADDED" else None, [PODS]
            )
            await old.client.create(DEPLOYMENTS, "default", deployment("web", 5))

            def available() -> bool:
                stored = new.store.get(("apps", "deployments"), "default/web")
                return stored is not None and stored.get_object()["status"].get("availableReplicas") == 5

            await eventually(available, "the new leader runs the Deployment")
            await eventually(lambda: "no longer the leader" in caplog.text, "a stale write is rejected")
            assert stale.is_leader
            assert len(created) == 5
            resume.set()
            await eventually(lambda: not stale.is_leader, "the old leader steps down")
