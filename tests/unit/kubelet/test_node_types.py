"""Board definitions match the chip specifications, and node addresses do not collide."""

import ipaddress
import tomllib
from importlib.resources import files
from typing import Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.kubelet import addresses
from kube32_sim.kubelet.node_object import build_lease, build_node, format_amounts, heartbeat_patch
from kube32_sim.kubelet.node_types import KIB, Chip, NodeType, load_board_types

NAMES = sorted(load_board_types())
DATA: dict[str, dict[str, Any]] = tomllib.loads(
    files("kube32_sim.kubelet").joinpath("boards.toml").read_text(encoding="utf-8")
)


class Caps(NamedTuple):
    """Values copied from `components/soc/CHIP/include/soc/soc_caps.h` in ESP-IDF 5."""

    gpio_mask: int
    cores: int
    i2c: int
    uart_hp: int
    adc: tuple[int, ...]
    rmt: int
    rmt_tx: int
    rmt_rx: int
    supported: frozenset[str]


COMMON = {"WIFI", "BLE", "TWAI", "I2S"}
S3 = Caps(
    0x1_FFFF_FC3F_FFFF, 2, 2, 3, (10, 10), 8, 4, 4,
    frozenset(COMMON | {"TOUCH_SENSOR", "USB_OTG", "USB_SERIAL_JTAG", "PCNT", "MCPWM", "SDMMC_HOST", "LCDCAM"}),
)  # fmt: skip
CAPS = {
    "esp32": Caps(
        0xFF_0EFF_FFFF, 2, 2, 3, (8, 10), 8, 8, 8,
        frozenset(COMMON | {"BT_CLASSIC", "DAC", "TOUCH_SENSOR", "EMAC", "PCNT", "MCPWM", "SDMMC_HOST"}),
    ),
    "esp32-s3": S3,
    "esp32-s3-psram8": S3,
    "esp32-c3": Caps(0x3F_FFFF, 1, 1, 2, (5, 1), 4, 2, 2, frozenset(COMMON | {"USB_SERIAL_JTAG"})),
    "esp32-c6": Caps(
        0x7FFF_FFFF, 1, 1, 2, (7,), 4, 2, 2,
        frozenset(COMMON | {"IEEE802154", "PCNT", "MCPWM", "USB_SERIAL_JTAG", "LP_CORE"}),
    ),
}  # fmt: skip
ONLY_IN_OTHER_PACKAGES = {"esp32": {20}}  # Only the ESP32-PICO-V3 has GPIO20.
NOT_IN_SOC_CAPS = {"vector", "psram"}


def chip(name: str) -> Chip:
    definition = load_board_types()[name].chip
    assert definition is not None
    return definition


@pytest.mark.parametrize("name", NAMES)
def test_peripheral_counts_match_soc_caps(name: str) -> None:
    entry, caps = DATA[name], CAPS[name]
    valid = {pin for pin in range(64) if caps.gpio_mask >> pin & 1}
    assert set(entry["chip-pins"]) == valid - ONLY_IN_OTHER_PACKAGES.get(name, set())
    assert entry["cores"] == caps.cores
    assert entry["i2c"] == caps.i2c
    assert entry["uart"] == caps.uart_hp - 1  # One UART is the console.
    assert len(entry["adc-pins"]) == sum(caps.adc)
    assert (entry["rmt"], entry["rmt-tx"], entry["rmt-rx"]) == (caps.rmt, caps.rmt_tx, caps.rmt_rx)
    macros = {DATA["capabilities"][hardware] for hardware in entry["hardware"] if hardware not in NOT_IN_SOC_CAPS}
    assert macros == {f"SOC_{word}_SUPPORTED" for word in caps.supported}


@pytest.mark.parametrize("name", NAMES)
def test_usable_pins_exclude_memory_and_console_pins(name: str) -> None:
    entry, pins = DATA[name], chip(name).pins
    memory, absent, console = (set(entry[key]) for key in ("memory-pins", "absent-pins", "console"))
    assert all(part <= set(entry["chip-pins"]) for part in (memory, absent, console, set(entry["adc-pins"])))
    assert len(memory | absent | console) == len(memory) + len(absent) + len(console)
    assert entry["module-gpios"] == len(entry["chip-pins"]) - len(memory) - len(absent) == len(pins) + 2
    assert not pins & (memory | absent | console)


def test_boards_expose_expected_pins_and_adc_channels() -> None:
    actual = {name: (len(chip(name).pins), chip(name).adc) for name in load_board_types()}
    assert actual == {
        "esp32": (24, 16),  # GPIO37 and GPIO38, both ADC channels, are not exposed.
        "esp32-s3": (34, 20),
        "esp32-s3-psram8": (31, 20),
        "esp32-c3": (13, 6),
        "esp32-c6": (21, 7),
    }
    assert not chip("esp32").pins & {6, 7, 8, 9, 10, 11}
    assert not chip("esp32-s3-psram8").pins & {*range(26, 38)}
    assert not chip("esp32-c3").pins & {*range(11, 18)}
    assert not chip("esp32-c6").pins & {*range(24, 31)}


@pytest.mark.parametrize("name", NAMES)
def test_allocatable_memory_is_heap_minus_system(name: str) -> None:
    entry, profile = DATA[name], load_board_types()[name]
    assert entry["heap"] == round(entry["hello-world"] / KIB / 8) * 8
    assert 64 < entry["heap"] - entry["system"] < entry["heap"] < entry["sram"]
    assert profile.allocatable()["memory"] == (entry["heap"] - entry["system"]) * KIB
    assert (chip(name).psram > 0) == ("psram" in chip(name).hardware) == ("esp32.io/psram" in profile.capacity())


@pytest.mark.parametrize("name", NAMES)
def test_allocatable_does_not_exceed_capacity(name: str) -> None:
    capacity, allocatable = load_board_types()[name].capacity(), load_board_types()[name].allocatable()
    assert set(allocatable) == set(capacity)
    assert all(allocatable[resource] <= capacity[resource] for resource in capacity)
    sizes = ("memory", "ephemeral-storage", "esp32.io/psram")
    assert all(amounts.get(size, 0) % KIB == 0 for amounts in (capacity, allocatable) for size in sizes)


def test_boards_cite_datasheets_and_use_all_capabilities() -> None:
    assert set(DATA) == {"capabilities", *NAMES}
    assert all(entry["source"].endswith("_datasheet_en.pdf") for entry in map(DATA.__getitem__, NAMES))
    used = {hardware for name in NAMES for hardware in DATA[name]["hardware"]}
    assert set(DATA["capabilities"]) == used


def test_only_one_board_has_psram() -> None:
    assert [name for name in NAMES if chip(name).psram] == ["esp32-s3-psram8"]
    assert load_board_types()["esp32-s3-psram8"].capacity()["esp32.io/psram"] == 8 * 1024 * KIB


def test_amounts_are_formatted_as_quantities() -> None:
    values = {"cpu": 2, "memory": 288 * KIB, "esp32.io/psram": 8192 * KIB, "esp32.io/gpio": 0}
    assert format_amounts(values) == {"cpu": "2", "memory": "288Ki", "esp32.io/psram": "8Mi", "esp32.io/gpio": "0"}


@given(st.integers(0, 40_000))
def test_consecutive_nodes_get_distinct_addresses(start: int) -> None:
    numbers = [addresses.node_cidr_index(f"board-{start + step}") for step in range(50)]
    assert len({addresses.node_ip(number) for number in numbers}) == 50
    assert len({addresses.pod_cidr(number) for number in numbers}) == 50


@given(st.text(alphabet="abc-.0123456789", max_size=40))
def test_addresses_are_in_their_ranges(name: str) -> None:
    number = addresses.node_cidr_index(name)
    assert ipaddress.ip_address(addresses.node_ip(number)) in ipaddress.ip_network("172.16.0.0/16")
    pods = ipaddress.ip_network(addresses.pod_cidr(number))
    assert pods.subnet_of(ipaddress.ip_network("10.128.0.0/9"))
    assert ipaddress.ip_address(addresses.allocate_pod_ip(number, set())) in pods


def test_board_types_have_stable_address_ranges() -> None:
    """Each of the five board types owns a fixed fifth of the index space."""
    actual = {name: addresses.node_cidr_index(f"{name}-1") for name in load_board_types()}
    assert actual == {"esp32": 1, "esp32-s3": 6554, "esp32-s3-psram8": 13107, "esp32-c3": 19660, "esp32-c6": 26213}


def test_released_pod_ip_is_reused() -> None:
    taken = {addresses.allocate_pod_ip(7, set())}
    second = addresses.allocate_pod_ip(7, taken)
    assert second not in taken
    assert addresses.allocate_pod_ip(7, {second}) in taken


def c3() -> NodeType:
    return load_board_types()["esp32-c3"]


def test_node_reports_labels_resources_and_conditions() -> None:
    node = build_node("bench-1", c3(), c3().allocatable(), 0.0)
    assert (
        node["metadata"]["labels"].items()
        >= {
            "kubernetes.io/hostname": "bench-1",
            "kubernetes.io/arch": "riscv32",
            "kube32.io/board": "esp32-c3",
            "hardware.kube32.io/wifi": "true",
        }.items()
    )
    assert node["status"]["allocatable"]["memory"] == "224Ki"
    assert node["status"]["capacity"]["memory"] == "320Ki"
    assert {c["type"]: c["status"] for c in node["status"]["conditions"]} == {
        "MemoryPressure": "False",
        "DiskPressure": "False",
        "PIDPressure": "False",
        "Ready": "True",
    }


def test_transition_time_changes_only_with_status() -> None:
    free = c3().allocatable()
    node = {"status": heartbeat_patch(free, None, 100.0)}
    node["status"]["conditions"][3] |= {"status": "Unknown", "lastTransitionTime": "1970-01-01T00:03:00Z"}
    conditions = {c["type"]: c for c in heartbeat_patch(free, node, 200.0)["conditions"]}
    assert conditions["DiskPressure"]["lastTransitionTime"] == "1970-01-01T00:01:40Z"
    assert conditions["DiskPressure"]["lastHeartbeatTime"] == "1970-01-01T00:03:20Z"
    assert conditions["Ready"]["lastTransitionTime"] == "1970-01-01T00:03:20Z"


def test_lease_is_owned_by_its_node() -> None:
    lease = build_lease({"metadata": {"name": "bench-1", "uid": "u"}}, 15, 1.5)
    assert lease["metadata"]["ownerReferences"] == [{"apiVersion": "v1", "kind": "Node", "name": "bench-1", "uid": "u"}]
    assert lease["spec"] == {
        "holderIdentity": "bench-1",
        "leaseDurationSeconds": 15,
        "renewTime": "1970-01-01T00:00:01.500000Z",
    }
