"""Test the annotation in which a board lists its free peripherals."""

import pytest

from kube32_sim.apis.kube32.inventory import format_inventory, parse_inventory
from kube32_sim.kubelet.node_types import load_board_types, load_node_types
from kube32_sim.options.firmware import RELEASE_0_2
from tests.conformance.kube32.wired_boards import GENERIC, IDLE_REPORTS


@pytest.mark.parametrize("text", IDLE_REPORTS.values())
def test_report_is_formatted_as_it_was_parsed(text):
    assert format_inventory(parse_inventory(text)) == text


@pytest.mark.parametrize("name", load_board_types())
def test_recorded_scenarios_have_the_wiring_of_each_type(name):
    assert format_inventory(load_board_types()[name].with_firmware(RELEASE_0_2).inventory) == IDLE_REPORTS[name]


@pytest.mark.parametrize(
    "text",
    [
        "",
        GENERIC.replace("1/", "2/", 1),
        GENERIC[:-2],
        f"{GENERIC}\n",
        GENERIC.replace("/3/0/6/", "/3/1/6/"),  # A bus is both free and shared.
        GENERIC.replace("/3/0/6/", "/7/0/6/"),
        GENERIC.replace("/3/0/6/", "/3/0/7/"),  # UART 0 is the console.
        GENERIC.replace("/3ff/", "/103ff/"),
        GENERIC.replace("1112", "4012"),
        GENERIC.replace("1e7fe", "1" * 13),
    ],
)
def test_malformed_report_is_recognized(text):
    assert parse_inventory(text) is None


def test_board_file_offers_only_the_buses_that_kube32_can_list(tmp_path):
    path = tmp_path / "boards.toml"
    path.write_text('[hub]\nmemory = "64Ki"\npins = [1, 2]\ni2c = { 0 = [1, 2], 5 = [] }\n')
    board = load_node_types(path)["hub"]
    assert board.compute_capacity()["esp32.io/i2c"] == 2
    assert board.with_firmware(RELEASE_0_2).compute_capacity()["esp32.io/i2c"] == 1
