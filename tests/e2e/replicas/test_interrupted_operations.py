"""Tests that the leader completes CRD operations that another replica started."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.meta import is_condition_true
from kube32_sim.apiserver.registry import custom_types
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.crds import CRDS, crd_resource, custom_object, definition
from tests.support.etcd import Etcd
from tests.support.replicas import ELECTION
from tests.support.waiting import eventually

STORED = (CRDS.group, CRDS.plural)
WIDGETS = crd_resource()
NAME = "widgets.example.com"


@pytest_asyncio.fixture
async def pair(
    etcd: Etcd, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[list[Engine]]:
    """Yield a leader and a follower."""
    monkeypatch.setattr(custom_types, "CHECK_INTERVAL", 0.1)
    options = ServeOptions(port=0, nodes=0, store=f"{etcd.url}/{request.node.name}", election=ELECTION)
    async with Engine(options) as leader:
        assert leader.loops.candidate is not None
        assert leader.loops.candidate.elector.is_leader
        follower = Engine(options)
        await follower.start()
        try:
            yield [leader, follower]
        finally:
            await follower.stop()


def stored_crd(cluster: Engine) -> dict[str, Any] | None:
    stored = cluster.store.get(STORED, NAME)
    return None if stored is None else stored.get_object()


async def test_leader_finishes_crd_deletion_after_follower_stops(pair: list[Engine]) -> None:
    leader, follower = pair
    await follower.client.create(CRDS, "", definition())
    await eventually(lambda: WIDGETS in _served_resources(leader), "the leader serves the type")
    await leader.client.create(WIDGETS, "default", custom_object("held", metadata={"finalizers": ["example.com/hold"]}))
    await eventually(lambda: follower.store.count((WIDGETS.group, WIDGETS.plural)) == 1, "the object is cached")
    await follower.client.delete(CRDS, "", NAME)
    await eventually(
        lambda: (stored_crd(leader) or {"metadata": {}})["metadata"].get("deletionTimestamp"), "the CRD is terminating"
    )
    await follower.stop()
    assert stored_crd(leader) is not None, "the object's finalizer blocks the deletion"
    await leader.client.patch(WIDGETS, "default", "held", {"metadata": {"finalizers": None}})
    await eventually(lambda: stored_crd(leader) is None, "the leader removes the CRD")
    assert WIDGETS not in _served_resources(leader)


async def test_leader_establishes_crd_whose_post_write_hooks_never_ran(pair: list[Engine]) -> None:
    leader, follower = pair
    follower.registry._post_write_hooks.clear()
    await follower.client.create(CRDS, "", definition())
    await eventually(
        lambda: WIDGETS in _served_resources(leader) and WIDGETS in _served_resources(follower),
        "both serve the type",
    )


async def test_only_one_concurrent_crd_with_same_kind_is_accepted(pair: list[Engine]) -> None:
    for number in range(4):
        kind = f"Kind{number}"
        crds = [definition(f"{letter}{number}s", kind) for letter in "ab"]
        await asyncio.gather(*(cluster.client.create(CRDS, "", crd) for cluster, crd in zip(pair, crds, strict=True)))

        def accepted(cluster: Engine, names: list[str]) -> list[str]:
            stored = [cluster.store.get(STORED, name) for name in names]
            return [
                crd.name for crd in stored if crd is not None and is_condition_true(crd.get_object(), "NamesAccepted")
            ]

        names = [crd["metadata"]["name"] for crd in crds]
        for cluster in pair:
            await eventually(partial(_all_have_status, cluster, names), "both have a status")
        assert len(accepted(pair[0], names)) == 1
        assert accepted(pair[0], names) == accepted(pair[1], names)


def _all_have_status(cluster: Engine, names: list[str]) -> bool:
    stored = [cluster.store.get(STORED, name) for name in names]
    return all(crd is not None and crd.get_object().get("status", {}).get("conditions") for crd in stored)


def _served_resources(cluster: Engine) -> set[Resource]:
    types = cluster.registry.table.list_resource_types(WIDGETS.group)
    return {Resource(served.group, served.version, served.plural) for served in types}
