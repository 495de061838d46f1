"""Devices get a Service and a driver pod."""

import json

import pytest

from kube32_sim.client import DEVICES, EVENTS, NODES, PODS, SERVICES
from tests.support import objects
from tests.support.apiserver import list_names
from tests.support.kube32_api import (
    CONTROL_PLANE,
    GROUP,
    WORKER,
    also_strict,
    device,
    first_row,
    read_manifest,
    wasm_pod,
)
from tests.support.snapshots import load_objects

PATH = f"{GROUP}/namespaces/default/devices"


async def status_after(cluster, seconds, name="d"):
    await cluster.advance(seconds)
    return (await cluster.client.get(DEVICES, "default", name))["status"]


@also_strict
async def test_device_manifest_gets_a_service_and_driver_until_deleted(cluster, api):
    assert (await api("POST", PATH, read_manifest("09-device.yaml"))).status == 201
    status = await status_after(cluster, 5, "porch-light")
    assert status == {"phase": "Running", "nodeName": CONTROL_PLANE, "podName": "porch-light-driver"}
    service = (await cluster.client.get(SERVICES, "default", "porch-light"))["spec"]
    assert (service["selector"], service["ports"][0]["port"]) == ({"kube32.io/device": "porch-light"}, 80)
    pod = await cluster.client.get(PODS, "default", "porch-light-driver")
    assert pod["metadata"]["labels"] == {"kube32.io/device": "porch-light", "kube32.io/driver": "switch"}
    assert pod["spec"]["nodeSelector"] == {"kubernetes.io/hostname": CONTROL_PLANE}
    (container,) = pod["spec"]["containers"]
    assert container["image"] == "wasm://embedded/driver-switch"
    assert container["resources"]["limits"] == {"memory": "3Ki", "hardware.kube32.io/ipc": "1", "esp32.io/gpio-5": "1"}
    await api("DELETE", f"{PATH}/porch-light")
    await cluster.advance(5)
    assert await list_names(cluster, PODS) == []
    assert "porch-light" not in await list_names(cluster, SERVICES)


@pytest.mark.parametrize(("module", "interval"), [("camera", "5000ms"), ("interact", "500ms")])
async def test_mosaico_driver_runs_while_a_node_matches(cluster, api, module, interval):
    spec = {"driver": f"mosaico-{module}", "nodeSelector": {"slot": "filled"}, "activation": "Always"}
    assert (await api("POST", PATH, {"metadata": {"name": "d"}, "spec": spec})).status == 201
    assert (await status_after(cluster, 5))["phase"] == "Pending"
    await cluster.client.patch(NODES, "", WORKER, {"metadata": {"labels": {"slot": "filled"}}})
    assert (await status_after(cluster, 5))["phase"] == "Running"
    pod = await cluster.client.get(PODS, "default", "d-driver")
    assert pod["metadata"]["annotations"]["kube32.io/tick-interval"] == interval
    requests = pod["spec"]["containers"][0]["resources"]["requests"]
    assert requests == {"memory": "4Ki", "hardware.kube32.io/ipc": "1", f"hardware.kube32.io/{module}": "1"}
    await cluster.client.patch(NODES, "", WORKER, {"metadata": {"labels": {"slot": "empty"}}})
    assert (await status_after(cluster, 5))["message"] == "no ready node matches nodeSelector"


@also_strict
async def test_on_demand_driver_runs_until_idle_seconds_after_last_use(cluster, api):
    assert (await api("POST", f"{PATH}/d/activate", {})).status == 404
    await api("POST", PATH, device())
    assert (await status_after(cluster, 5))["phase"] == "Idle"
    for seconds in (100, 299):
        assert (await api("POST", f"{PATH}/d/activate")).status == 200
        assert (await status_after(cluster, seconds))["phase"] == "Running"
    assert (await status_after(cluster, 5))["phase"] == "Idle"
    assert await list_names(cluster, PODS) == []
    events = {event["reason"]: event["message"] for event in (await cluster.client.list(EVENTS)).items}
    assert events["Activated"] == "The Device is now Pending"
    assert events["Idle"] == "The Device is now Idle"


async def test_subscribed_pod_keeps_on_demand_driver_running(cluster):
    await cluster.client.create(PODS, "default", wasm_pod(annotations={"kube32.io/event-topics": "a, device.d"}))
    await cluster.client.create(DEVICES, "default", device(idleSeconds=10))
    assert (await status_after(cluster, 30))["phase"] == "Running"
    await cluster.client.delete(PODS, "default", "p")
    assert [(await status_after(cluster, seconds))["phase"] for seconds in (9, 2)] == ["Running", "Idle"]


async def test_finished_subscriber_does_not_start_on_demand_driver(cluster):
    subscriber = wasm_pod(annotations={"kube32.io/event-topics": "device.d"})
    await cluster.client.create(PODS, "default", subscriber)
    await cluster.client.patch(PODS, "default", "p", {"status": {"phase": "Succeeded"}}, subresource="status")
    await cluster.client.create(DEVICES, "default", device())
    assert (await status_after(cluster, 5))["phase"] == "Idle"


async def test_terminating_device_gets_no_driver(cluster):
    await cluster.client.create(DEVICES, "default", objects.with_metadata(device(), finalizers=["example.com/hold"]))
    await cluster.client.delete(DEVICES, "default", "d")
    await cluster.client.patch(DEVICES, "default", "d", {"spec": {"activation": "Always"}})
    await cluster.advance(5)
    assert await list_names(cluster, PODS) == []


async def test_label_change_updates_driver_and_spec_change_replaces_it(cluster):
    async def driver_after(patch):
        await cluster.client.patch(DEVICES, "default", "d", patch)
        await cluster.advance(5)
        return await cluster.client.get(PODS, "default", "d-driver")

    await cluster.client.create(DEVICES, "default", device(activation="Always"))
    uid = (await driver_after({}))["metadata"]["uid"]
    metadata = (await driver_after({"metadata": {"labels": {"room": "hall"}}}))["metadata"]
    assert (metadata["uid"], metadata["labels"]["room"]) == (uid, "hall")
    pod = await driver_after({"spec": {"config": {"heater-on": True}, "i2c": {"address": 0x76}}})
    assert {"name": "CONFIG_HEATER_ON", "value": "true"} in pod["spec"]["containers"][0]["env"]
    assert pod["metadata"]["annotations"]["kube32.io/i2c-device"] == "bus=0,addr=0x76"


async def test_failed_driver_is_replaced_with_backoff_unless_its_device_changes(cluster):
    await cluster.client.create(DEVICES, "default", device(driver="switch", pins={"pin": 19}, activation="Always"))
    uids = []
    for seconds in (5, 50, 15, 100, 25):
        assert (await status_after(cluster, seconds))["phase"] == "Failed"
        uids.append((await cluster.client.get(PODS, "default", "d-driver"))["metadata"]["uid"])
    assert [uids.index(uid) for uid in uids] == [0, 0, 2, 2, 4]
    await cluster.client.patch(DEVICES, "default", "d", {"spec": {"pins": {"pin": 5}}})
    assert (await status_after(cluster, 5))["phase"] == "Running"


async def test_missing_node_and_foreign_service_are_reported(cluster):
    await cluster.client.create(SERVICES, "default", objects.service("d", {"app": "other"}))
    await cluster.client.create(DEVICES, "default", device(nodeName="missing"))
    assert (await status_after(cluster, 1))["message"] == "Service d already exists and is not owned by this Device"
    await cluster.client.delete(SERVICES, "default", "d")
    assert await status_after(cluster, 1) == {"phase": "Pending", "message": "node missing not found"}


CHIP = {"bus": 0, "mux": "0x70", "channel": 2, "address": "0x77", "driver": "bme688", "chip": "BME680"}


@pytest.mark.parametrize(
    ("field", "key", "value", "chip"),
    [
        ("labels", "i2c.kube32.io/0x77", "bus-0.mux-70.2", "BME688"),
        ("annotations", "kube32.io/i2c-devices", json.dumps([1, {}, CHIP | {"bus": 9}, CHIP]), "BME680"),
    ],
)
async def test_device_is_created_for_detected_chip_and_later_marked_absent(cluster, api, field, key, value, chip):
    name = f"bme688-{WORKER}-b0-m70c2-77"
    for reported, phase in ((value, "Idle"), (None, "Absent"), (value, "Idle")):
        await cluster.client.patch(NODES, "", WORKER, {"metadata": {field: {key: reported}}})
        assert (await status_after(cluster, 1, name))["phase"] == phase
    row = await first_row(api, "devices")
    assert (row["Address"], row["Chip"], row["Node"]) == ("i2c0/0x70:2/0x77", chip, WORKER)
    await cluster.client.create(DEVICES, "default", device(nodeName=WORKER, i2c={"mux": {"channel": 2}}))
    await cluster.advance(1)
    assert await list_names(cluster, DEVICES) == ["d"]
    by_selector = {"nodeName": None, "nodeSelector": {"kubernetes.io/hostname": WORKER}}
    await cluster.client.patch(DEVICES, "default", "d", {"spec": by_selector})
    await cluster.advance(1)
    assert await list_names(cluster, DEVICES) == ["d"]


async def test_written_device_replaces_only_the_discovered_one_at_its_place(cluster):
    labels = {"i2c.kube32.io/0x77": "bus-0", "i2c.kube32.io/0x26": "bus-0"}
    await cluster.client.patch(NODES, "", WORKER, {"metadata": {"labels": labels}})
    await cluster.advance(1)
    await cluster.client.patch(DEVICES, "default", f"bme688-{WORKER}-b0-77", {"spec": {"activation": "Always"}})
    await cluster.advance(5)
    await cluster.client.create(DEVICES, "default", device(nodeName=WORKER, activation="Always"))
    assert (await status_after(cluster, 15))["phase"] == "Running"
    assert await list_names(cluster, DEVICES) == ["d", f"miniscale-{WORKER}-b0-26"]
    assert await list_names(cluster, PODS) == ["d-driver"]


async def test_second_device_for_one_chip_waits_and_names_the_first_driver(cluster):
    await cluster.client.create(DEVICES, "default", device(activation="Always"))
    await cluster.advance(5)
    await cluster.client.create(DEVICES, "default", device(activation="Always") | {"metadata": {"name": "second"}})
    status = await status_after(cluster, 5, "second")
    assert status["phase"] == "Pending"
    assert status["message"] == "BusInUse: I2C0 device i2c0/0x77 is granted to default/d-driver; retrying every 5 s"


async def test_foreign_pod_with_the_drivers_name_is_reported_and_kept(cluster):
    await cluster.client.create(PODS, "default", wasm_pod("d-driver"))
    await cluster.client.create(DEVICES, "default", device())
    assert (await status_after(cluster, 5))["message"] == "pod d-driver already exists and is not owned by this Device"
    assert await list_names(cluster, PODS) == ["d-driver"]


async def test_invalid_device_from_a_snapshot_fails(cluster):
    await load_objects(cluster, [{"apiVersion": "kube32.io/v1", "kind": "Device", **device(driver="other")}])
    status = await status_after(cluster, 1)
    assert status["phase"] == "Failed"
    assert status["message"].startswith("spec.driver: ")


async def test_names_of_detected_devices_are_shortened_and_stay_unique(cluster):
    for number in (1, 2):
        body = objects.node(f"{'n' * 60}{number}", metadata={"labels": {"i2c.kube32.io/0x77": "bus-0"}})
        await cluster.client.create(NODES, "", body)
    await cluster.advance(1)
    assert [len(name) for name in await list_names(cluster, DEVICES)] == [63, 63]
