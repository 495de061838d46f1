"""Test that a step of a workload does not read the pods that have not changed."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, PODS, STATEFUL_SETS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.objects import StoredObject
from tests.support.objects import deployment

CASES = [(profile, resource) for profile in ("kube32", "kubernetes") for resource in (DEPLOYMENTS, DAEMONSETS)]


@pytest.mark.parametrize(("profile", "resource"), [*CASES, ("kubernetes", STATEFUL_SETS)])
async def test_replacing_a_pod_decodes_no_other_pod(
    profile: str, resource: Resource, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Engine(profile=profile, clock="virtual") as cluster:
        await cluster.client.create(resource, "default", deployment("web", 2))
        await cluster.advance(30)
        kept, deleted = cluster.store.list(PODS.group_resource)
        get_object = StoredObject.get_object
        read: set[str] = set()

        def record(stored: StoredObject) -> JsonObject:
            read.add(stored.uid)
            return get_object(stored)

        monkeypatch.setattr(StoredObject, "get_object", record)
        await cluster.client.delete(PODS, "default", deleted.name)
        await cluster.advance(60)
        (replacement,) = (item for item in cluster.store.list(PODS.group_resource) if item is not kept)
        assert replacement.uid in read - {deleted.uid}
        assert kept.uid not in read
