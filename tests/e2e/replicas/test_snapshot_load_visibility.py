"""Tests for conflicts between a snapshot load and guarded writes on another replica."""

from typing import Any

import pytest

from kube32_sim.client import SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.interface import TransactionConflictError
from tests.support.etcd import Etcd
from tests.support.objects import named_pod, namespaced_config_map, service_manifest, with_metadata
from tests.support.snapshots import load_objects
from tests.support.waiting import eventually

POD = with_metadata(named_pod("loaded", nodeName="n"), namespace="default")
SERVICE = with_metadata(service_manifest(), name="loaded", namespace="default")


@pytest.mark.slow
@pytest.mark.parametrize("obj", [POD, SERVICE], ids=lambda obj: obj["kind"])
async def test_load_invalidates_guard_held_by_other_replica(etcd: Etcd, obj: dict[str, Any]) -> None:
    common = {"nodes": 0, "store": f"{etcd.url}/heeded-{obj['kind']}"}
    subject = f"{obj['kind'].lower()}s"
    async with Engine(**common) as loader, Engine(**common) as other, other.store.guard(subject):
        await load_objects(loader, [obj])
        with pytest.raises(TransactionConflictError):
            await other.store.create(("", "configmaps"), "default/late", namespaced_config_map("late"))


@pytest.mark.slow
async def test_load_with_concurrent_service_creates_allocates_unique_ips(etcd: Etcd) -> None:
    common = {"nodes": 0, "store": f"{etcd.url}/outrun"}
    names = [f"s{number}" for number in range(40)]
    async with Engine(**common) as loader, Engine(**common) as other:
        loaded = [with_metadata(SERVICE, name=name) for name in names]
        created: list[str] = []

        def on_service(event: Any) -> None:  # create a competing Service for each loaded one
            if event.stored.name in names:
                body = {"metadata": {"name": f"o{len(created)}"}, "spec": {"ports": [{"port": 80}]}}
                created.append(body["metadata"]["name"])
                other.clock.spawn(other.client.create(SERVICES, "default", body), "another Service")

        other.store.subscribe(on_service, [("", "services")])
        assert (await load_objects(loader, loaded)).loaded == len(names)
        expected = 2 * len(names) + 1
        await eventually(lambda: loader.store.count(("", "services")) == expected, "all Services exist")
        addresses = [stored.get_object()["spec"]["clusterIP"] for stored in loader.store.list(("", "services"))]
        assert len(set(addresses)) == expected
