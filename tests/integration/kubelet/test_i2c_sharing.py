"""Test how pods share an I2C bus. The devices are those of kube32's own tests, behind a multiplexer on a cardputer."""

import pytest

from kube32_sim.client import NODES
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster

BOARD = "cardputer-0"
BME = "bus=0,addr=0x77,mux=0x70:2"
SCALE = "bus=0,addr=0x26,mux=0x70:3"

pytestmark = pytest.mark.pod_cluster(profile="kube32", nodes="cardputer=1")


async def create(pods: PodCluster, name: str, *claims: str, grant: str = "", node: str = BOARD) -> None:
    requests = {"memory": "8Ki", **{f"esp32.io/{claim}": "1" for claim in claims}}
    metadata = {"annotations": {"kube32.io/i2c-device": grant}} if grant else {}
    await pods.create(container(resources={"requests": requests}), name=name, metadata=metadata, nodeName=node)


async def get_free_buses_and_pins(pods: PodCluster, node: str = BOARD) -> tuple[str, str]:
    await pods.advance(2)
    allocatable = (await pods.client.get(NODES, "", node))["status"]["allocatable"]
    return allocatable["esp32.io/i2c"], allocatable["esp32.io/gpio"]


async def test_first_grant_takes_the_bus_and_its_pins_and_the_last_returns_them(pods: PodCluster) -> None:
    await create(pods, "bme", grant=BME)
    assert await get_free_buses_and_pins(pods) == ("0", "9")
    await create(pods, "scale", grant=SCALE)
    await create(pods, "other-channel", grant="bus=0,addr=0x77,mux=0x70:4")
    assert await pods.list_phases() == ["Running", "Running", "Running"]
    await pods.delete("bme")
    await pods.delete("other-channel")
    assert await get_free_buses_and_pins(pods) == ("0", "9")
    await pods.delete("scale")
    assert await get_free_buses_and_pins(pods) == ("1", "11")
    await create(pods, "uart", "uart-1")
    assert await pods.list_phases() == ["Running"]


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        (
            BME,
            "i2c-bus-0",
            "I2C bus 0 is shared by 1 device grant(s) (kube32.io/i2c-device): "
            "the pod claims it whole (esp32.io/i2c-bus-0) once they are released by default/first",
        ),
        (
            "i2c-bus-0",
            BME,
            "I2C bus 0 is claimed whole by default/first (esp32.io/i2c-bus-0): "
            "the device grant waits until it is released",
        ),
        (BME, "mux=0X70:2, addr=0x77, bus=0", "I2C0 device i2c0/0x70:2/0x77 is granted to default/first"),
        ("uart-1", BME, "Hardware Collision: GPIO 2 (I2C0) already claimed by default/first"),
    ],
)
async def test_second_pod_waits_until_the_first_is_gone(
    pods: PodCluster, first: str, second: str, message: str
) -> None:
    for name, need in (("first", first), ("second", second)):
        await (create(pods, name, grant=need) if "=" in need else create(pods, name, need))
    assert (await pods.get_status("second"))["phase"] == "Pending"
    waiting = (await pods.get_container(name="second"))["state"]["waiting"]
    assert waiting == {"reason": "BusInUse", "message": f"{message}; retrying every 5 s"}
    await pods.delete("first")
    await pods.advance(4)
    assert await pods.get_state(name="second") == "BusInUse"
    await pods.advance(1)
    assert await pods.get_state(name="second") == "Running"


async def test_waiting_pod_is_not_polled_while_time_is_skipped(pods: PodCluster) -> None:
    await create(pods, "bme", grant=BME)
    await create(pods, "whole", "i2c-bus-0")
    await pods.advance("8760h")  # Six million retries would not finish.
    await pods.delete("bme")
    await pods.advance(5)
    assert await pods.get_state(name="whole") == "Running"


@pytest.mark.parametrize("claim", ["uart-1", "gpio-2"])
async def test_claim_on_the_pins_of_a_shared_bus_fails(pods: PodCluster, claim: str) -> None:
    await create(pods, "bme", grant=BME)
    await create(pods, "p", claim)
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "CapabilityAdmissionFailed")
    assert status["message"].endswith("already claimed by I2C0 (shared by device grants)")


@pytest.mark.parametrize(
    ("claims", "grant", "message"),
    [
        ((), "bus=1,addr=0x77", "I2C bus 1 is not offered by the cardputer board"),
        (("i2c-bus-0",), "bus=0,addr=0x77", "claim one or the other"),
        (("gpio-1",), "bus=0,addr=0x77", "the pod claims GPIO 1 and a device on I2C bus 0"),
        ((), "bus=0,addr=0x70,mux=0x70:2", "addr is the multiplexer's own address"),
        ((), "bus=0,addr=0x90", "addr must be 0x08 to 0x77"),
        ((), "bus=0,addr=0x77,mux=0x70:9", "mux must be <0x70 to 0x77>:<channel 0 to 7>"),
        ((), "bus=0", "bus and addr are required"),
        ((), "bus=0,address=0x77", 'unknown setting "address"'),
    ],
)
async def test_impossible_grant_fails(pods: PodCluster, claims: tuple[str, ...], grant: str, message: str) -> None:
    await create(pods, "p", *claims, grant=grant)
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "CapabilityAdmissionFailed")
    assert message in status["message"]


@pytest.mark.pod_cluster(profile="kube32", nodes="generic=1")
async def test_grant_fails_on_a_bus_without_default_pins(pods: PodCluster) -> None:
    await create(pods, "p", grant="bus=1,addr=0x77", node="generic-0")
    assert "I2C1 has no default pins on the generic board" in (await pods.get_status())["message"]


async def test_pin_that_is_requested_by_count_avoids_the_pods_own_shared_bus(pods: PodCluster) -> None:
    await create(pods, "bme", "gpio", grant=BME)
    await create(pods, "p", "gpio-10")
    assert (await pods.get_status())["message"].endswith("GPIO 10 already claimed by default/bme")


@pytest.mark.parametrize("firmware", ["baseline", pytest.param("0.1", marks=pytest.mark.slow)])
async def test_shared_bus_and_waiting_pod_are_restored_after_a_restart(database: str, firmware: str) -> None:
    async with running_pod_cluster("kube32", nodes="cardputer=1", store=database, firmware=firmware) as pods:
        await create(pods, "bme", grant=BME)
        await create(pods, "scale", grant=SCALE)
        await create(pods, "a-whole", "i2c-bus-0")
    async with running_pod_cluster("kube32", nodes="cardputer=1", store=database, firmware=firmware) as pods:
        await pods.delete("bme")
        await pods.advance(10)
        assert await pods.get_state(name="a-whole") == "BusInUse"
        assert await get_free_buses_and_pins(pods) == ("0", "9")
        await pods.delete("scale")
        await pods.advance(5)
        assert await pods.get_state(name="a-whole") == "Running"
