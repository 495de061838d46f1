"""Test that a hand-written Node cannot silently declare other amounts than its type has."""

import pytest

from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from tests.support.fleets import described_node, write_fleet
from tests.support.objects import sized_pod

NODE_PATH = "/api/v1/nodes"
SMALL = {"allocatable": {"memory": "90Ki"}}
CAPACITY = {"capacity": {"memory": "320Ki"}}
CONFLICT = "status.allocatable.memory of node bay is 90Ki, but its type esp32-c3 has 224Ki"


def board(status):
    return described_node("bay", "esp32-c3") | {"status": status}


@pytest.fixture
async def cluster():
    async with Engine(clock="virtual", nodes=0) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("status", "field"),
    [
        (SMALL, "status.allocatable.memory"),
        ({"capacity": {"memory": "90Ki"}, "conditions": [{"type": "Ready", "status": "True"}]}, "status.capacity.mem"),
        ({"capacity": {"cpu": 4}}, "status.capacity.cpu"),
        ({"capacity": {"esp.io/gpio": "1"}}, "status.capacity.esp.io/gpio"),
        ({"capacity": {"esp32.io/psram": "8Mi"}}, "status.capacity.esp32.io/psram"),
    ],
)
async def test_fleet_file_with_another_amount_is_refused(tmp_path, status, field):
    with pytest.raises(OptionError, match=f"{field}.*--board-file"):
        await Engine(clock="virtual", nodes=write_fleet(tmp_path / "fleet.yaml", board(status))).start()


async def test_amounts_of_the_type_and_foreign_resources_get_no_warning(api):
    status = {"capacity": {"example.com/camera": "1"}, "allocatable": {"memory": "229376"}}
    assert not (await api("POST", NODE_PATH, board(status))).header("Warning")


async def test_capacity_of_the_type_does_not_count_as_allocatable(api):
    assert not (await api("POST", NODE_PATH, board(CAPACITY))).header("Warning")


async def test_api_warns_about_a_new_node(api):
    assert CONFLICT in (await api("POST", NODE_PATH, board(SMALL))).header("Warning")


async def test_api_warns_about_an_edit_but_not_about_the_reported_status(cluster, api):
    await api("POST", NODE_PATH, board({}))
    await cluster.client.create(PODS, "default", sized_pod("p", "64Ki"))
    await cluster.advance("1m")
    merge = {"Content_Type": "application/merge-patch+json"}
    assert not (await api("PATCH", f"{NODE_PATH}/bay", {"metadata": {"labels": {"a": "b"}}}, **merge)).header("Warning")
    assert CONFLICT in (await api("PATCH", f"{NODE_PATH}/bay", board(SMALL), **merge)).header("Warning")


async def test_api_warns_when_kubectl_applies_the_same_file_again(cluster, api):
    await api("POST", NODE_PATH, board(SMALL))
    await cluster.advance("1m")
    path = f"{NODE_PATH}/bay?fieldManager=kubectl-client-side-apply"
    response = await api("PATCH", path, {"status": SMALL}, Content_Type="application/strategic-merge-patch+json")
    assert CONFLICT in response.header("Warning")


async def test_export_of_a_busy_board_declares_nothing(cluster, api, tmp_path):
    await api("POST", NODE_PATH, board({}))
    await cluster.client.create(PODS, "default", sized_pod("p", "64Ki"))
    await cluster.advance("1m")
    export = await cluster.client.get(NODES, "", "bay")
    assert export["status"]["allocatable"]["memory"] == "160Ki"
    async with Engine(clock="virtual", nodes=write_fleet(tmp_path / "fleet.yaml", export)):
        pass
    await cluster.client.delete(NODES, "", "bay")
    assert not (await api("POST", NODE_PATH, board(export["status"]))).header("Warning")


def test_preview_refuses_a_fleet_file_with_another_amount(tmp_path, run_cli):
    fleet = write_fleet(tmp_path / "fleet.yaml", board(SMALL))
    pod = write_fleet(tmp_path / "pod.yaml", sized_pod("p", "150Ki"))
    result = run_cli("preview", "--nodes", str(fleet), "-f", str(pod))
    assert result.exit_code == 2
    assert CONFLICT in result.stderr


def test_preview_accepts_the_capacity_of_the_type(tmp_path, run_cli):
    fleet = write_fleet(tmp_path / "fleet.yaml", board(CAPACITY))
    pod = write_fleet(tmp_path / "pod.yaml", sized_pod("p", "150Ki"))
    assert run_cli("preview", "--nodes", str(fleet), "-f", str(pod)).exit_code == 0


def test_preview_of_a_new_node_shows_the_warning(tmp_path, run_cli):
    fleet = write_fleet(tmp_path / "fleet.yaml", described_node("pump", "esp32-s3"))
    change = write_fleet(tmp_path / "change.yaml", board(SMALL), sized_pod("p", "24Ki"))
    assert run_cli("preview", "--nodes", str(fleet), "-f", str(change)).stderr.count(CONFLICT) == 1
