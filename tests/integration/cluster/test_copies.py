"""A copy of a cluster is its template after a restart, with the logs and with its own credentials."""

import gc
import weakref
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.client import API_SERVICES, CONFIG_MAPS, PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from tests.support import objects
from tests.support.crds import CRDS, definition, version
from tests.support.handles import BlockingClient, get_engine
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod, is_alive, start
from tests.support.pod_cluster import PodCluster, running_pod_cluster
from tests.support.scripts import script
from tests.support.stores import check_consistency
from tests.support.waiting import until


@pytest.mark.parametrize(("profile", "count"), [("kube32", 3), ("kubernetes", 4)])  # kube32 runs no StatefulSets.
async def test_copy_writes_to_no_pod_or_workload(profile: Any, count: int) -> None:
    async with Engine(profile=profile, clock="virtual") as template:
        for kind in ("Deployment", "StatefulSet", "DaemonSet"):
            resource = Resource("apps", "v1", f"{kind.lower()}s")
            await template.client.create(resource, "default", objects.workload(kind.lower()))
        await template.advance("1m")
        assert [pod["status"]["phase"] for pod in (await template.client.list(PODS)).items] == ["Running"] * count
        async with template.copy() as copy:
            await copy.advance("10m")
            for group, plural in template.store.list_group_resources():
                if group == "apps" or plural == "pods":
                    assert copy.store.list((group, plural)) == template.store.list((group, plural))


async def test_changes_reach_neither_the_template_nor_its_files(tmp_path: Path) -> None:
    options: Any = {"clock": "virtual", "store": f"sqlite:{tmp_path}/db", "kubeconfig": tmp_path / "config"}
    async with Engine(**options) as template:
        shared = await template.client.create(CONFIG_MAPS, "default", objects.config_map("shared"))
        async with template.copy() as copy:
            await template.client.create(CONFIG_MAPS, "default", objects.config_map("new"))
            new = await copy.client.create(CONFIG_MAPS, "default", objects.config_map("new"))
            await copy.client.delete(CONFIG_MAPS, "default", "shared")
            assert template.store.get_by_uid(new["metadata"]["uid"]) is None
            check_consistency(copy.store)
        assert await template.client.get(CONFIG_MAPS, "default", "shared") == shared
        assert template.url in (tmp_path / "config").read_text()


async def test_copy_keeps_custom_resources_and_their_api_services() -> None:
    bolts = Resource("example.com", "v2", "bolts")
    async with Engine(nodes=0, clock="virtual") as template:
        await template.client.create(CRDS, "", definition("axles", "Axle", version("v1"), scope="Cluster"))
        await template.client.create(CRDS, "", definition("bolts", "Bolt", version("v2"), scope="Cluster"))
        bolt = await template.client.create(bolts, "", objects.manifest("Bolt", "b", apiVersion="example.com/v2"))
        async with template.copy() as copy:
            for resource in (bolts, API_SERVICES):
                assert (await copy.client.list(resource)).items == (await template.client.list(resource)).items
            await copy.client.delete(CRDS, "", "bolts.example.com")
        assert (await template.client.list(bolts)).items == [bolt]


async def test_copy_neither_repeats_nor_skips_log_lines() -> None:
    async with running_pod_cluster(start_time="2020-01-01T00:00:00Z") as pods:
        await pods.advance(0.5)  # A status keeps only whole seconds, so the copy's script runs ahead of this one.
        await pods.create(script("for i in 1 2 3 4; do echo $i; sleep 1; done; sleep 600"))
        await pods.set_behavior(runs=[{"log": "started\n"}])
        await pods.create(name="server")
        await pods.advance(1.7)
        async with pods.cluster.copy() as copy:
            assert copy.clock.now() == pods.cluster.clock.now()
            for side in (PodCluster(copy), pods):
                await side.advance(5)
                assert (await side.read_log(), await side.read_log(name="server")) == ("1\n2\n3\n4\n", "started\n")


async def test_copy_publishes_its_own_ca() -> None:
    async with Engine(**OPTIONS) as template, template.copy() as copy:
        await copy.settle()
        assert copy.access.token != template.access.token
        for name, key in (("kube-root-ca.crt", "ca.crt"), ("extension-apiserver-authentication", "client-ca-file")):
            published = await copy.client.get(CONFIG_MAPS, "kube-system", name)
            assert published["data"][key].encode() == copy.access.ca != template.access.ca


@pytest.mark.parametrize("option", [{"profile": "kubernetes"}, {"start_time": "now"}, {"store": "sqlite:x"}], ids=str)
async def test_copy_rejects_an_option_that_a_restart_could_not_change(option: Any) -> None:
    async with Engine(nodes=0, clock="virtual") as template:
        template.copy(profile="kube32")
        with pytest.raises(OptionError, match="a copy cannot change"):
            template.copy(**option)


async def test_copy_needs_a_running_template() -> None:
    with pytest.raises(OptionError, match="the template is not running"):
        await Engine().copy().start()


@pytest.mark.slow
async def test_template_does_not_keep_its_copies_alive() -> None:
    async with Engine(clock="virtual") as template:
        async with template.copy() as copy:
            await copy.client.create(PODS, "default", objects.pod("p"))
            await copy.advance(5)
            store = weakref.ref(copy.store)
        del copy
        await template.advance(5)
        gc.collect()
        assert store() is None


@pytest.mark.slow
def test_copy_starts_its_own_local_program_but_none_for_a_changed_pod() -> None:
    with Cluster(**OPTIONS) as template:
        template.run_locally(image=IMAGE)
        [process] = start(template, build_local_pod("echo $$$$; exec sleep 600", restartPolicy="Always"))
        template.create(build_local_pod("sleep 600", name="changed", container={"image": "x"}, restartPolicy="Always"))
        template.advance(1)
        change = {"spec": {"containers": [{"name": "main", "image": IMAGE}]}}
        BlockingClient(template).patch(PODS, "default", "changed", change, kind="strategic")
        template.advance(60)
        with template.copy() as copy:
            [own] = until(lambda: copy.logs("p").split()[1:], "the program starts again")
            assert own != process
            assert get_engine(copy).runtime.find_record(copy.get("pod/changed")).attempts["main"].local_rule is None
        assert (is_alive(process), is_alive(own)) == (True, False)
