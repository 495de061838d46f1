"""Test memory accounting and the capability firewall on boards."""

from dataclasses import replace
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import PSRAM, RMT_CHANNELS
from kube32_sim.kubelet.board.ledger import BoardLedger, compute_board_usage
from kube32_sim.kubelet.node_types import KIB, get_builtin_node_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.pods.ledger import ResourceLedger
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.rejection import Rejection
from kube32_sim.kubelet.takeover.imported_nodes import ImportedNodeType
from tests.support import objects


def pod_claiming(claims: str = "", annotations: dict[str, str] | None = None, **spec: Any) -> JsonObject:
    """Build a 1Ki pod from requests such as `gpio=2 uart-1`. The prefix defaults to `esp32.io/`."""
    pairs = (claim.partition("=") for claim in claims.split())
    requests = {name if "/" in name else f"esp32.io/{name}": amount or "1" for name, _, amount in pairs}
    prefixed = {f"kube32.io/{name}": text for name, text in (annotations or {}).items()}
    return objects.pod("p", namespace="n", requests={"memory": "1Ki", **requests}, spec=spec, annotations=prefixed)


def sized(*resources: JsonObject) -> JsonObject:
    return pod_claiming(containers=[objects.container(resources=item) for item in resources])


def volumes(*names: str) -> list[JsonObject]:
    return [{"name": "v", "persistentVolumeClaim": {"claimName": name}} for name in names]


def board(name: str) -> ResourceLedger:
    return select_platform(replace(get_builtin_node_types()[name], control_plane=name == "generic")).create_ledger()


def admit(ledger: ResourceLedger, obj: JsonObject) -> ResourceGrant:
    grant = ledger.check(obj)
    assert isinstance(grant, ResourceGrant), grant
    ledger.add(grant)
    return grant


def reject(ledger: ResourceLedger, obj: JsonObject, reason: str = "CapabilityAdmissionFailed") -> str:
    rejection = ledger.check(obj)
    assert isinstance(rejection, Rejection)
    assert rejection.reason == reason
    return rejection.message


def units(grant: ResourceGrant) -> set[str]:
    channels = {resource.partition("/")[2] for resource in RMT_CHANNELS if grant.amounts.get(resource) == 1}
    return channels | {f"{resource.partition('/')[2]}{number}" for resource, number in grant.units}


@pytest.mark.parametrize(
    ("resources", "kib"),
    [
        ([{}], 64),
        ([{"requests": {"memory": "0"}}], 64),
        ([{"requests": {"memory": "1025"}}], 2),
        ([{"requests": {"memory": "8Ki"}, "limits": {"memory": "20Ki"}}], 20),
        ([{"requests": {"memory": "8Ki"}}, {"requests": {"memory": "3Ki"}}], 11),
        ([{"limits": {"memory": "8Ki"}}, {"limits": {"memory": "3Ki"}}], 11),
        ([{"limits": {PSRAM: "100Ki"}}, {"limits": {PSRAM: "50Ki"}}], 150),
        ([{"requests": {"memory": "32Ki", PSRAM: "768Ki"}}], 768),
        ([{"requests": {"esp.io/psram": "100Ki"}}], 100),
        ([{"requests": {"memory": "32Ki", PSRAM: "8Ki"}}], 32),
    ],
)
def test_linear_memory_is_taken_from_shared_pool(resources: list[JsonObject], kib: int) -> None:
    ledger = board("generic")
    free = ledger.compute_free([admit(ledger, sized(*resources))]).amounts
    assert free["memory"] == free[PSRAM] == (1540 - kib) * KIB


def test_separate_psram_does_not_reduce_memory() -> None:
    assert admit(board("esp32-s3-psram8"), pod_claiming("psram=1Mi")).amounts == {"memory": KIB, PSRAM: 1024 * KIB}


def test_memory_is_checked_before_claims() -> None:
    ledger = board("cardputer")
    reject(ledger, pod_claiming("psram=108Ki gpio-19"), "OutOfmemory")
    grant = admit(ledger, sized({"limits": {"memory": "107Ki"}}))
    reject(ledger, pod_claiming("gpio-19"), "InsufficientMemory")
    assert "needs 2Ki" in reject(ledger, sized({"limits": {"memory": "1025"}}), "InsufficientMemory")
    ledger.remove(grant)
    reject(ledger, pod_claiming("gpio-19"))


@pytest.mark.parametrize(
    ("name", "obj", "expected"),
    [
        ("generic", pod_claiming("hardware.kube32.io/keyboard=5 example.com/laser i2c-0 rmt-tx=0"), ""),
        ("generic", pod_claiming("gpio=2 esp.io/gpio-1 gpio-1"), "gpio1 gpio2 gpio3"),
        ("cardputer", pod_claiming("adc=3"), "adc0 adc1 adc9"),
        ("generic", pod_claiming(f"{CARD_RESOURCE}=0"), ""),
        ("generic", pod_claiming("gpio-input-0"), "gpio0"),
        ("s31-coreboard", pod_claiming("gpio-input-61"), "gpio61"),
        ("generic", pod_claiming("adc1-channel-0 adc"), "adc0 adc1"),
        ("generic", pod_claiming("i2c uart"), "i2c0 gpio8 gpio9 uart1 gpio17 gpio18"),
        ("generic", pod_claiming("i2c-bus-1", {"i2c-bus-1": " SDA = 4, scl=5,hz=400000,"}), "i2c1 gpio4 gpio5"),
        ("generic", pod_claiming("rmt-rx", {"rmt-rx": "pin=7,active=high"}), "rmt-rx gpio7"),
        ("generic", pod_claiming(volumes=volumes("a" * 32, "a" * 32)), ""),
        ("generic", pod_claiming(initContainers=pod_claiming("gpio-19")["spec"]["containers"]), ""),
        ("generic", sized({"requests": {"cpu": "9"}, "limits": {"esp32.io/gpio-19": "1"}}), ""),
        ("generic", sized({"limits": {"esp32.io/gpio-4": "1"}}), "gpio4"),
        ("generic", sized({"limits": {"esp32.io/gpio": "1"}}, {"limits": {"esp32.io/gpio": "1"}}), "gpio1 gpio2"),
        ("cardputer", pod_claiming("gpio i2c"), "i2c0 gpio1 gpio2 gpio10"),
        ("cardputer", pod_claiming("rmt-tx"), "rmt-tx gpio44"),
        ("cardputer", pod_claiming(CARD_RESOURCE, volumes=volumes("a")), ""),
    ],
)
def test_firewall_grants_requested_peripheral_units(name: str, obj: JsonObject, expected: str) -> None:
    assert units(admit(board(name), obj)) == set(expected.split())


@pytest.mark.parametrize(
    ("name", "obj", "message"),
    [
        ("generic", pod_claiming("gpio-0"), "GPIO 0 is reserved"),
        ("generic", pod_claiming("gpio-0 gpio-input-0"), "GPIO 0 is reserved"),
        ("generic", pod_claiming("gpio-input-61"), "GPIO 61 is reserved"),
        ("s31-coreboard", pod_claiming("gpio-61"), "GPIO 61 is reserved"),
        ("generic", pod_claiming("esp.io/gpio-19=0"), "GPIO 19 is reserved"),
        ("generic", pod_claiming("gpio-x"), "must be followed by a number"),
        ("generic", pod_claiming("gpio=33 gpio-1"), "requested 33, available 32"),
        ("generic", pod_claiming("uart-0"), "UART 0 is reserved"),
        ("generic", pod_claiming("uart-2"), 'kube32.io/uart-2 to "tx=<pin>,rx=<pin>"'),
        ("generic", pod_claiming("i2c=2"), "no default pins for i2c-bus-1"),
        ("generic", pod_claiming("i2c", {"i2c-bus-0": "sda=1"}), "kube32.io/i2c-bus-0 is invalid"),
        ("generic", pod_claiming("rmt-tx"), "no default pins for rmt-tx"),
        ("generic", pod_claiming("rmt-tx", {"rmt-tx": "pin=44"}), "GPIO 44 (rmt-tx) is reserved"),
        ("generic", pod_claiming(CARD_RESOURCE, volumes=volumes("a")), "microSD"),
        ("generic", pod_claiming(volumes=[{"name": "a", "kube32.io/sd": {}}, {"name": "b"}]), "microSD"),
        ("generic", pod_claiming(volumes=volumes("a", "b")), "only one volume claim"),
        ("generic", pod_claiming(volumes=volumes("a.b")), "1 to 32"),
        ("generic", pod_claiming(volumes=volumes("a" * 33)), "1 to 32"),
        ("generic", pod_claiming(volumes=volumes("-a")), "not start with"),
        ("cardputer", pod_claiming(CARD_RESOURCE), "requires a persistentVolumeClaim"),
        ("cardputer", pod_claiming(containers=[{"securityContext": {"capabilities": {"add": ["SD"]}}}]), "requires a"),
        ("generic", pod_claiming(containers=[{"securityContext": {"capabilities": {"add": ["SD_CARD"]}}}]), "requires"),
        ("cardputer", pod_claiming("rmt-tx=2"), "only one channel"),
        ("cardputer", pod_claiming("rmt-rx", {"rmt-rx": "pin=44"}), "GPIO 44 (rmt-rx) is reserved"),
        ("cardputer", pod_claiming("adc1-channel-2"), "ADC1 channel 2 is reserved"),
        ("cardputer", pod_claiming("i2c-bus-1"), "I2C bus 1 is reserved"),
        ("cardputer", pod_claiming("i2c uart"), "GPIO 2 (uart-1) twice"),
    ],
)
def test_firewall_rejects_invalid_claims(name: str, obj: JsonObject, message: str) -> None:
    assert message in reject(board(name), obj)


@pytest.mark.parametrize(
    ("first", "second"),
    [("gpio", "esp.io/gpio-1"), ("i2c", "i2c-bus-0"), ("i2c", "uart"), ("adc", "adc1-channel-0"), ("rmt-tx", "rmt-tx")],
)
def test_peripheral_units_are_exclusive_until_released(first: str, second: str) -> None:
    ledger = board("cardputer")
    grant = admit(ledger, pod_claiming(first))
    assert reject(ledger, pod_claiming(second)).endswith("already claimed by n/p")
    ledger.remove(grant)
    admit(ledger, pod_claiming(second))


def test_allocatable_counts_bus_pins_but_not_infrared_led() -> None:
    ledger = board("cardputer")
    free = ledger.compute_free([admit(ledger, pod_claiming("i2c rmt-tx"))]).amounts
    assert [free[f"esp32.io/{name}"] for name in ("gpio", "i2c", "uart", "rmt-tx")] == [9, 0, 1, 3]


def test_restored_counted_claims_do_not_take_named_pins() -> None:
    ledger, restored = board("generic"), []
    for obj in sorted([pod_claiming("gpio"), pod_claiming("gpio-1")], key=BoardLedger.get_restore_sort_key):
        ledger.add(grant := ledger.restore(obj))
        restored.append((obj, units(grant)))
    assert restored == [(pod_claiming("gpio-1"), {"gpio1"}), (pod_claiming("gpio"), {"gpio2"})]


def test_restored_pod_gets_a_free_pin_if_its_own_is_taken() -> None:
    ledger = board("generic")
    admit(ledger, pod_claiming("gpio"))
    assert units(ledger.restore(pod_claiming("gpio-1"))) == {"gpio2"}


def test_imported_board_checks_only_counts() -> None:
    amounts = {"memory": 9 * KIB, "esp32.io/gpio": 1}
    ledger = select_platform(ImportedNodeType("imported", is_board=True, allocatable_amounts=amounts)).create_ledger()
    admit(ledger, pod_claiming("gpio-19"))
    assert reject(ledger, pod_claiming("gpio")).endswith("requested 1, available 0")


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("esp32-c3", {"memory": 24 * KIB}),
        ("generic", {"memory": 24 * KIB, PSRAM: 24 * KIB}),
        ("esp32-s3-psram8", {"memory": 21 * KIB, PSRAM: 4 * KIB}),
    ],
)
def test_runtime_overhead_is_added_to_the_memory_of_each_pod(name: str, expected: dict[str, int]) -> None:
    node_type = get_builtin_node_types()[name]
    assert admit(BoardLedger(node_type, strict=True), pod_claiming("psram=4Ki")).amounts == expected


def test_board_usage_counts_the_pins_of_buses_only_for_a_known_board() -> None:
    pods = [pod_claiming("i2c"), pod_claiming("gpio=3")]
    unknown = compute_board_usage(pods)
    assert (unknown["memory"], unknown["esp32.io/i2c"], unknown["esp32.io/gpio"]) == (2 * KIB, 1, 3)
    assert compute_board_usage(pods, get_builtin_node_types()["esp32-s3"])["esp32.io/gpio"] == 5
