"""Test that stores, snapshots and templates remember their firmware."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from kube32_sim.storage.interface import StoreError
from tests.support import objects

conflicts = pytest.mark.parametrize(
    ("saved", "other"), [("0.1", "baseline"), (None, "0.1"), ("0.2", "0.1"), (None, "0.2")]
)


async def read_worker_memory(cluster):
    return (await cluster.client.get(NODES, "", "esp32-node-02"))["status"]["allocatable"]["memory"]


async def test_a_restart_and_a_copy_keep_the_firmware(tmp_path):
    store = f"sqlite:{tmp_path / 'cluster.db'}"
    async with Engine(clock="virtual", store=store, firmware="0.1"):
        pass
    async with Engine(clock="virtual", store=store) as restarted, restarted.copy() as copy:
        assert await read_worker_memory(restarted) == "80Ki"
        assert await read_worker_memory(copy) == "80Ki"
        assert copy.options.firmware == "0.1"


@conflicts
async def test_another_firmware_is_refused_and_leaves_the_store_unchanged(tmp_path, saved, other):
    path = tmp_path / "cluster.db"
    async with Engine(clock="virtual", store=f"sqlite:{path}", firmware=saved) as template:
        template.copy(firmware=saved or "baseline")
        with pytest.raises(OptionError, match="a copy cannot change firmware"):
            template.copy(firmware=other)
    before = path.read_bytes()
    with pytest.raises(StoreError, match=f"--firmware {other} conflicts .* has the {saved or 'baseline'} firmware"):
        await Engine(clock="virtual", store=f"sqlite:{path}", firmware=other).start()
    assert path.read_bytes() == before


async def test_a_store_of_the_kubernetes_profile_takes_no_firmware(tmp_path):
    store = f"sqlite:{tmp_path / 'cluster.db'}"
    async with Engine(store=store, profile="kubernetes", controllers="none", nodes=0):
        pass
    with pytest.raises(StoreError, match=r"--firmware baseline conflicts .* has the kubernetes profile"):
        await Engine(store=store, firmware="baseline").start()


@conflicts
def test_a_snapshot_loads_only_under_its_own_firmware(tmp_path, run_cli, saved, other):
    file = tmp_path / "cluster.jsonl"
    with Cluster(clock="virtual", nodes=0, firmware=saved) as cluster:
        cluster.apply(objects.config_map_manifest("c"))
        assert run_cli("snapshot", "save", file, "--server", cluster.url).exit_code == 0

    with Cluster(clock="virtual", nodes=0, firmware=other) as cluster:
        result = run_cli("snapshot", "load", file, "--server", cluster.url)
        assert result.exit_code == 1
        assert f"start the server with --firmware {saved or 'baseline'}" in result.stderr
        assert "c" not in [item["metadata"]["name"] for item in cluster.list("configmaps")]

    with Cluster(clock="virtual", nodes=0, firmware=saved) as cluster:
        assert run_cli("snapshot", "load", file, "--server", cluster.url).exit_code == 0


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
def test_the_kubernetes_profile_takes_no_firmware(firmware):
    with pytest.raises(OptionError, match="cannot be used with --profile kubernetes"):
        Cluster(profile="kubernetes", firmware=firmware)
