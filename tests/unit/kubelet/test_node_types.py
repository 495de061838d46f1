"""Board definitions match the chip specifications, and node addresses do not collide."""

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.kubelet.chip import Chip
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node.objects import build_lease, format_amounts
from kube32_sim.kubelet.node_types import KIB, load_board_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.options.firmware import get_firmware

NAMES = sorted(load_board_types())
C3 = load_board_types()["esp32-c3"]
C3_BUILDER = select_platform(C3).node_builder


def chip(name: str) -> Chip:
    definition = load_board_types()[name].chip
    assert definition is not None
    return definition


def test_boards_offer_the_documented_peripherals() -> None:
    chips = {name: chip(name) for name in NAMES}
    resources = [f"esp32.io/{name}" for name in ("gpio", "adc", "i2c", "uart")]
    assert {name: tuple(len(item.units[key]) for key in resources) for name, item in chips.items()} == {
        "generic": (33, 10, 2, 2),
        "cardputer": (11, 3, 1, 1),
        "atoms3-lite": (9, 6, 1, 1),
        "s31-coreboard": (22, 8, 2, 2),
        "esp32": (24, 6, 2, 2),
        "esp32-s3": (34, 10, 2, 2),
        "esp32-s3-psram8": (31, 10, 2, 2),
        "esp32-c3": (8, 4, 1, 1),
        "esp32-c6": (21, 7, 1, 1),
        "esp-mosaico": (18, 3, 1, 0),
        "atoms3r-cam": (9, 6, 1, 1),
    }
    assert chip("cardputer").adc == {0: 1, 1: 2, 9: 10}


def test_reserved_pins_are_not_offered() -> None:
    assert not chip("generic").pins & {*range(26, 33)}
    assert not chip("esp32").pins & {*range(6, 12)}
    assert not chip("esp32-s3-psram8").pins & {*range(26, 38)}
    assert not chip("esp32-c3").pins & {2, 8, 9, *range(11, 22)}
    assert not chip("esp32-c6").pins & {*range(24, 31)}


@pytest.mark.parametrize("name", NAMES)
def test_allocatable_does_not_exceed_capacity(name: str) -> None:
    capacity, allocatable = load_board_types()[name].compute_capacity(), load_board_types()[name].compute_allocatable()
    assert set(allocatable) == set(capacity)
    assert all(0 < allocatable[resource] <= capacity[resource] for resource in capacity)


def test_amounts_are_formatted_as_quantities() -> None:
    values = {"cpu": 2, "memory": 288 * KIB, "esp32.io/psram": 8192 * KIB, "esp32.io/gpio": 0}
    assert format_amounts(values) == {"cpu": "2", "memory": "288Ki", "esp32.io/psram": "8Mi", "esp32.io/gpio": "0"}


@given(st.integers(0, 40_000))
def test_consecutive_nodes_get_distinct_addresses(start: int) -> None:
    numbers = [addresses.compute_node_cidr_index(f"board-{start + step}") for step in range(50)]
    assert len({addresses.format_node_ip(number) for number in numbers}) == 50
    assert len({addresses.format_pod_cidr(number) for number in numbers}) == 50


@given(st.text(alphabet="abc-.0123456789", max_size=40))
def test_addresses_are_in_their_ranges(name: str) -> None:
    number = addresses.compute_node_cidr_index(name)
    assert ipaddress.ip_address(addresses.format_node_ip(number)) in ipaddress.ip_network("172.16.0.0/16")
    pods = ipaddress.ip_network(addresses.format_pod_cidr(number))
    assert pods.subnet_of(ipaddress.ip_network("10.128.0.0/9"))
    assert ipaddress.ip_address(addresses.allocate_pod_ip(number, set())) in pods


def test_board_types_have_stable_address_ranges() -> None:
    names = ("esp32-node-01", "esp32-node-100", "generic-0", "esp32-0", "esp32-c6-1")
    assert [addresses.compute_node_cidr_index(name) for name in names] == [0, 99, 3276, 16380, 29485]


def test_new_board_type_gets_its_own_addresses_and_moves_no_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(addresses, "_BOARD_PREFIXES", [*addresses._BOARD_PREFIXES[:10], "new-"])
    names = ("generic-0", "esp32-c6-3275", "linux-16383", "new-0", "new-32767")
    assert [addresses.compute_node_cidr_index(name) for name in names] == [3276, 32759, 49151, 52420, 21187]


def test_transition_time_changes_only_with_status() -> None:
    free = FreeResources(C3.compute_allocatable())
    node = {"metadata": {}, "status": C3_BUILDER.build_heartbeat_patch(free, None, 100.0)}
    node["status"]["conditions"][0] |= {"status": "Unknown", "lastTransitionTime": "1970-01-01T00:03:00Z"}
    conditions = {c["type"]: c for c in C3_BUILDER.build_heartbeat_patch(free, node, 200.0)["conditions"]}
    assert conditions["MemoryPressure"]["lastTransitionTime"] == "1970-01-01T00:01:40Z"
    assert conditions["MemoryPressure"]["lastHeartbeatTime"] == "1970-01-01T00:03:20Z"
    assert conditions["Ready"]["lastTransitionTime"] == "1970-01-01T00:03:20Z"


def test_last_report_is_outdated_once_allocatable_memory_changes() -> None:
    node = C3_BUILDER.build_node("n", FreeResources({"memory": 100 * KIB}), 60.0)
    assert C3_BUILDER.get_last_report_time(node, FreeResources({"memory": 100 * KIB})) == "1970-01-01T00:01:00Z"
    assert C3_BUILDER.get_last_report_time(node, FreeResources({"memory": 99 * KIB})) == ""


def test_lease_is_owned_by_its_node() -> None:
    lease = build_lease({"metadata": {"name": "bench-1", "uid": "u"}}, 15, 1.5)
    assert lease["metadata"]["ownerReferences"] == [{"apiVersion": "v1", "kind": "Node", "name": "bench-1", "uid": "u"}]
    assert lease["spec"] == {
        "holderIdentity": "bench-1",
        "leaseDurationSeconds": 15,
        "renewTime": "1970-01-01T00:00:01.500000Z",
    }


def test_memory_for_pods_under_release_0_2() -> None:
    boards = {name: board.with_firmware(get_firmware("0.2")) for name, board in load_board_types().items()}
    assert {name: board.compute_allocatable()["memory"] // KIB for name, board in boards.items()} == {
        **dict.fromkeys(("cardputer", "atoms3-lite", "esp32", "esp32-s3", "esp32-c6"), 80),
        "esp32-c3": 56,
        "generic": 1580,
        **dict.fromkeys(("s31-coreboard", "esp-mosaico"), 14392),
        **dict.fromkeys(("atoms3r-cam", "esp32-s3-psram8"), 6200),
    }


@pytest.mark.parametrize(("firmware", "channels"), [("0.1", 4), ("0.2", 3)])
def test_led_of_the_atom_takes_a_channel_only_in_release_0_2(firmware: str, channels: int) -> None:
    board = load_board_types()["atoms3-lite"].with_firmware(get_firmware(firmware))
    assert board.compute_capacity()["esp32.io/rmt-tx"] == channels


def test_node_that_is_only_named_after_a_new_board_type_keeps_its_address() -> None:
    boards = load_board_types()
    assert addresses.derive_node_ip("esp-mosaico-0", boards["s31-coreboard"]) == "172.16.73.167"
    assert addresses.derive_node_ip("esp-mosaico-0", boards["esp-mosaico"]) == "172.16.209.171"


def test_every_module_that_a_board_lists_has_a_size_and_a_digest() -> None:
    assert [name for name, module in get_firmware("0.2").modules.items() if not (module.size and module.digest)] == []
