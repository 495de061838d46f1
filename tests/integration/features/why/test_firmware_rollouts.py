"""`why` says which board a FirmwareRollout waits for, for what, and until when."""

import pytest

from kube32_sim.client import EXPLANATIONS, FIRMWARE_ROLLOUTS, NODES
from kube32_sim.cluster.engine import Engine
from tests.support.firmware import stage_firmware
from tests.support.node_health import set_node_fault


@pytest.fixture
async def fleet():
    async with Engine(nodes=2, clock="virtual") as cluster:
        yield cluster


async def roll_out(cluster):
    digest = await stage_firmware(cluster.url, "v2")
    await cluster.client.create(FIRMWARE_ROLLOUTS, "", {"metadata": {"name": "v2"}, "spec": {"sha256": digest}})
    await cluster.settle()
    return digest[:12]


async def explain(cluster):
    spec = {"object": {"kind": "FirmwareRollout", "name": "v2"}}
    return (await cluster.client.create(EXPLANATIONS, "", {"spec": spec}))["status"]


async def test_board_that_has_yet_to_confirm_the_image(fleet):
    image = await roll_out(fleet)
    await fleet.advance(20)
    status = await explain(fleet)
    assert status["summary"] == "Progressing, 0 of 2 nodes updated"
    assert status["problems"] == [
        f"the rollout is waiting for node esp32-node-02 to confirm image {image}, by setting "
        "kube32.io/firmware-state to Confirmed; it is Verifying",
        f"node esp32-node-02 reports Verifying: verifying image {image}",
    ]
    assert status["upcoming"] == [
        "the rollout fails at 2026-01-01T00:15:00Z (in 14m40s) unless node esp32-node-02 confirms the image"
    ]


async def test_script_that_takes_no_part(fleet):
    await fleet.client.create(NODES, "", {"metadata": {"name": "desk"}})
    await roll_out(fleet)
    status = await explain(fleet)
    assert "is waiting for node desk to download image" in status["problems"][0]
    assert "docs/how-to/external-kubelet.md" in status["hints"][0]


async def test_failed_rollout_has_no_deadline_and_says_how_to_retry(fleet):
    await fleet.client.patch(
        NODES, "", "esp32-node-02", {"metadata": {"annotations": {"sim.kube32.io/fault": "stopped"}}}
    )
    await roll_out(fleet)
    await fleet.advance(901)
    status = await explain(fleet)
    assert status["problems"][0] == "node esp32-node-02 did not confirm the image within 900s"
    assert "node esp32-node-02 is NotReady" in status["problems"]
    assert "upcoming" not in status
    assert "delete the FirmwareRollout and create it again" in status["hints"][0]


async def test_complete_rollout_has_no_problems(fleet):
    await roll_out(fleet)
    await fleet.advance(120)
    status = await explain(fleet)
    assert status["summary"] == "Complete, 2 of 2 nodes updated"
    assert status.keys().isdisjoint({"problems", "upcoming", "hints"})


async def test_bad_firmware_is_named_as_the_cause_even_after_it_is_healed(fleet):
    await set_node_fault(fleet, "esp32-node-02", "bad-firmware")
    await roll_out(fleet)
    await fleet.advance(30)
    (hint,) = (await explain(fleet))["hints"]
    assert hint.startswith("node esp32-node-02 has the injected fault bad-firmware")
    assert "annotate node esp32-node-02 sim.kube32.io/fault-`, and then delete the FirmwareRollout" in hint
    await set_node_fault(fleet, "esp32-node-02", None)
    status = await explain(fleet)
    assert status["problems"][0].endswith("rolled back, because the injected fault bad-firmware reset it")
    assert status["hints"][0].startswith("a failed rollout never continues")


async def test_strict_rollout_that_is_not_the_first_says_what_to_delete():
    async with Engine(clock="virtual", strict=True) as fleet:
        await fleet.client.create(FIRMWARE_ROLLOUTS, "", {"metadata": {"name": "v1"}, "spec": {"sha256": "0" * 64}})
        await fleet.settle()
        await roll_out(fleet)
        status = await explain(fleet)
    assert status["problems"] == ["FirmwareRollout v1 is older, and only that one is acted on"]
    assert "delete the older ones, then delete v2 and create it again" in status["hints"][0]


async def test_finished_rollout_is_not_blamed_under_a_firmware_that_ignores_it():
    async with Engine(clock="virtual", strict=True, firmware="0.2") as fleet:
        await fleet.client.create(FIRMWARE_ROLLOUTS, "", {"metadata": {"name": "v1"}, "spec": {"sha256": "0" * 64}})
        await fleet.settle()
        await roll_out(fleet)
        status = await explain(fleet)
    assert "acts only on" not in str(status)
