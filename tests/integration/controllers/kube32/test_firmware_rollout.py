"""Firmware is rolled out node by node."""

import pytest

from kube32_sim.client import EVENTS, FIRMWARE_ROLLOUTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.firmware_images import DIGEST, IMAGE, upload
from tests.support.kube32_api import (
    CONTROL_PLANE,
    GROUP,
    WORKER,
    also_strict,
    event_reasons,
    first_row,
    wasm_pod,
)
from tests.support.node_health import set_node_fault
from tests.support.wire import connected

only_strict = pytest.mark.parametrize("cluster", [True], ids=["strict"], indirect=True)


async def roll_out(cluster, name="firmware", **spec):
    await cluster.client.create(FIRMWARE_ROLLOUTS, "", {"metadata": {"name": name}, "spec": {"sha256": DIGEST, **spec}})


async def status_after(cluster, seconds, name="firmware"):
    await cluster.advance(seconds)
    return (await cluster.client.get(FIRMWARE_ROLLOUTS, "", name))["status"]


async def firmware_of(cluster, name):
    """Return a node's update step, firmware slot and firmware state."""
    node = await cluster.client.get(NODES, "", name)
    (step,) = (item["reason"] for item in node["status"]["conditions"] if item["type"] == "FirmwareUpdate")
    return step, *(node["metadata"]["annotations"][f"kube32.io/firmware-{key}"] for key in ("slot", "state"))


async def test_rollout_requires_a_valid_and_staged_digest(cluster, api):
    for spec in ({}, {"sha256": "abc"}):
        status = (await api("POST", f"{GROUP}/firmwarerollouts", {"metadata": {"name": "f"}, "spec": spec})).json()
        assert [cause["field"] for cause in status["details"]["causes"]] == ["spec.sha256"]
    await roll_out(cluster)
    status = await status_after(cluster, 1)
    assert (status["phase"], "is not staged" in status["message"]) == ("Failed", True)


@also_strict
async def test_rollout_reboots_the_worker_and_then_the_control_plane(cluster, api):
    await cluster.client.create(PODS, "default", wasm_pod(spec={"nodeName": WORKER}))
    await upload(api)
    await roll_out(cluster)
    for seconds, step in ((1, "Downloading"), (5, "Rebooting"), (3, "Verifying"), (28.5, "Verifying")):
        assert (await status_after(cluster, seconds))["node"] == WORKER
        assert (await firmware_of(cluster, WORKER))[0] == step
        assert await firmware_of(cluster, CONTROL_PLANE) == ("UpToDate", "ota_0", "Confirmed")
    status = await status_after(cluster, 1)
    assert (status["phase"], status["node"], status["updatedNodes"]) == ("Progressing", CONTROL_PLANE, 1)
    await cluster.advance(40)
    row = await first_row(api, "firmwarerollouts")
    assert (row["Phase"], row["Version"], row["Updated"]) == ("Complete", "v2.0", "2/2")
    for node in (WORKER, CONTROL_PLANE):
        assert await firmware_of(cluster, node) == ("UpToDate", "ota_1", "Confirmed")
    pod = (await cluster.client.get(PODS, "default", "p"))["status"]
    assert pod["containerStatuses"][0]["state"]["running"]["startedAt"].endswith(":08Z")
    assert {"FirmwareRolloutStarted", "FirmwareUpdated", "FirmwareRolloutComplete"} <= await event_reasons(cluster)


@pytest.mark.parametrize(("fault", "seconds"), [("stopped", 2), ("brownout", 5), ("partitioned", 310)])
async def test_unconfirmed_image_is_rolled_back_and_can_be_retried(cluster, api, fault, seconds):
    await upload(api)
    await roll_out(cluster)
    await cluster.advance(20)
    await set_node_fault(cluster, WORKER, fault)
    await cluster.advance(seconds)
    await set_node_fault(cluster, WORKER, None)
    status = await status_after(cluster, 60)
    assert (status["phase"], status["node"], status["updatedNodes"]) == ("Failed", WORKER, 0)
    assert status["message"].endswith(f"failed to update: image {DIGEST[:12]} was not confirmed and was rolled back")
    assert await firmware_of(cluster, WORKER) == ("RolledBack", "ota_0", "Confirmed")
    await roll_out(cluster, "retry")
    assert (await status_after(cluster, 80, "retry"))["phase"] == "Complete"


async def test_rollout_fails_at_its_node_timeout(cluster, api):
    await upload(api)
    await set_node_fault(cluster, WORKER, "stopped")
    await roll_out(cluster, nodeTimeoutSeconds=60)
    await cluster.advance(30)
    assert [(await status_after(cluster, seconds))["phase"] for seconds in (29, 2)] == ["Progressing", "Failed"]


async def test_active_rollout_blocks_uploads_and_rollouts_until_deleted(cluster, api):
    await upload(api)
    await roll_out(cluster)
    assert (await upload(api)).status == 409
    await roll_out(cluster, "another")
    assert (await status_after(cluster, 1, "another"))["phase"] == "Failed"
    await cluster.client.delete(FIRMWARE_ROLLOUTS, "", "firmware")
    await cluster.advance(60)
    assert await firmware_of(cluster, WORKER) == ("UpToDate", "ota_0", "Confirmed")
    assert (await upload(api)).status == 200


async def test_rollout_continues_after_restart_and_in_a_copy(tmp_path):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/state.db"}
    async with Engine(**options) as first, connected(first.port) as api:
        await upload(api)
        await roll_out(first)
        await first.advance(20)
    async with Engine(**options) as second, second.copy() as copy:
        for cluster in (copy, second):
            assert (await status_after(cluster, 80))["phase"] == "Complete"


async def test_rollout_of_partly_uploaded_image_fails_with_a_warning(cluster, api):
    await upload(api, IMAGE[:100])
    await roll_out(cluster)
    status = await status_after(cluster, 1)
    assert status["message"] == f"image {DIGEST[:12]} is not staged; upload it and create the rollout again"
    events = (await cluster.client.list(EVENTS)).items
    assert [event["reason"] for event in events if event["type"] == "Warning"] == ["FirmwareRolloutFailed"]


@also_strict
async def test_bad_firmware_resets_after_ten_seconds_and_fails_the_rollout_there(cluster, api):
    await set_node_fault(cluster, CONTROL_PLANE, "bad-firmware")
    await upload(api)
    await roll_out(cluster)
    await cluster.advance(58)  # The worker takes 38 seconds. This board boots after 8 more, and is back after 13 more.
    assert await firmware_of(cluster, CONTROL_PLANE) == ("Verifying", "ota_1", "Verifying")
    status = await status_after(cluster, 2)
    assert await firmware_of(cluster, CONTROL_PLANE) == ("RolledBack", "ota_0", "Confirmed")
    assert (status["phase"], status["node"], status["updatedNodes"]) == ("Failed", CONTROL_PLANE, 1)
    node = await cluster.client.get(NODES, "", CONTROL_PLANE)
    assert node["metadata"]["annotations"]["kube32.io/firmware-failed"] == DIGEST


async def test_bad_firmware_restarts_pods_only_for_the_update_and_the_rollback(cluster, api):
    async def count_restarts():
        return (await cluster.client.get(PODS, "default", "p"))["status"]["containerStatuses"][0]["restartCount"]

    await cluster.client.create(PODS, "default", wasm_pod(spec={"nodeName": WORKER}))
    await set_node_fault(cluster, WORKER, "bad-firmware")
    await cluster.advance(600)
    assert await count_restarts() == 0
    await upload(api)
    await roll_out(cluster)
    await cluster.advance(600)
    assert await count_restarts() == 2


@pytest.mark.parametrize("fault", [None, "bad-firmware"], ids=["update", "rollback"])
async def test_firmware_reboot_is_not_reported_as_a_brownout(cluster, api, fault):
    await cluster.client.create(PODS, "default", wasm_pod(spec={"nodeName": WORKER}))
    await set_node_fault(cluster, WORKER, fault)
    await upload(api)
    await roll_out(cluster)
    await cluster.advance(90)
    (container,) = (await cluster.client.get(PODS, "default", "p"))["status"]["containerStatuses"]
    assert "message" not in container["lastState"]["terminated"]


@also_strict
async def test_bad_firmware_fails_each_rollout_until_it_is_healed(cluster, api):
    await upload(api)
    for fault, phase in (("bad-firmware", "Failed"), ("bad-firmware", "Failed"), (None, "Complete")):
        await set_node_fault(cluster, WORKER, fault)
        await roll_out(cluster)
        assert (await status_after(cluster, 90))["phase"] == phase
        await cluster.client.delete(FIRMWARE_ROLLOUTS, "", "firmware")


@pytest.mark.parametrize(
    ("before", "seconds", "after", "phase"),
    [
        ("bad-firmware", 15, None, "Complete"),
        ("bad-firmware", 19, None, "Failed"),
        (None, 30, "bad-firmware", "Failed"),
    ],
    ids=["healed before the reset", "healed during the reset", "injected before the confirmation"],
)
async def test_bad_firmware_counts_while_the_image_is_unconfirmed(cluster, api, before, seconds, after, phase):
    await set_node_fault(cluster, WORKER, before)
    await upload(api)
    await roll_out(cluster)
    await cluster.advance(seconds)
    await set_node_fault(cluster, WORKER, after)
    status = await status_after(cluster, 90)
    assert status["phase"] == phase
    assert ("bad-firmware" in status["message"]) is (phase == "Failed")


@pytest.mark.parametrize("seconds", [2, 7, 12, 19], ids=["downloading", "rebooting", "verifying", "resetting"])
async def test_bad_firmware_outlasts_a_restart_of_the_server(tmp_path, seconds):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/state.db"}
    async with Engine(**options) as first, connected(first.port) as api:
        await set_node_fault(first, WORKER, "bad-firmware")
        await upload(api)
        await roll_out(first)
        await first.advance(seconds)
    async with Engine(**options) as second:
        assert (await status_after(second, 30))["message"].endswith("the injected fault bad-firmware reset it")


@only_strict
async def test_strict_rollout_fails_while_a_finished_one_exists(cluster, api):
    await upload(api)
    await roll_out(cluster, "v2")
    await cluster.advance(90)
    await roll_out(cluster, "v3")
    assert await status_after(cluster, 1, "v3") == {
        "phase": "Failed",
        "message": "FirmwareRollout v2 is older, and only that one is acted on",
        "updatedNodes": 0,
        "totalNodes": 0,
    }
    assert (await status_after(cluster, 0, "v2"))["phase"] == "Complete"
    await cluster.client.delete(FIRMWARE_ROLLOUTS, "", "v2")
    assert (await status_after(cluster, 90, "v3"))["phase"] == "Failed"
    await cluster.client.delete(FIRMWARE_ROLLOUTS, "", "v3")
    await roll_out(cluster, "v3")
    assert (await status_after(cluster, 1, "v3"))["phase"] == "Complete"


@only_strict
@pytest.mark.parametrize("seconds", [0, 2, 90], ids=["same second", "progressing", "complete"])
async def test_strict_rollout_fails_beside_an_older_one_with_a_later_name(cluster, api, seconds):
    await upload(api)
    await roll_out(cluster, "v9")
    await cluster.advance(seconds)
    await roll_out(cluster, "v10")
    assert (await status_after(cluster, 90, "v10"))["phase"] == "Failed"
    assert (await status_after(cluster, 0, "v9"))["phase"] == "Complete"


@only_strict
async def test_strict_rollout_that_fails_keeps_its_reason_beside_one_of_the_same_second(cluster, api):
    await set_node_fault(cluster, WORKER, "bad-firmware")
    await upload(api)
    await roll_out(cluster, "v9")
    await roll_out(cluster, "v10")
    assert "bad-firmware" in (await status_after(cluster, 90, "v9"))["message"]
