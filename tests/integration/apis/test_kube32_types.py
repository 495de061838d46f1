"""Test the validation of Checkpoints and Devices, and what keeps a pod from moving."""

import pytest

from kube32_sim.apis.kube32.migration import find_blockers, find_entry_point
from tests.support.kube32_api import GROUP, device, wasm_pod


@pytest.fixture
def cluster(virtual_cluster):
    return virtual_cluster


def test_blockers_list_everything_that_ties_a_pod_to_its_node():
    pod = wasm_pod(
        requests=dict.fromkeys(("hardware.kube32.io/ipc", "esp32.io/psram", "esp.io/gpio-4"), "1"),
        container={"securityContext": {"capabilities": {"add": ["CHANNEL_IPC", "DISPLAY"]}}},
        spec={"volumes": [{"name": "v", "kube32.io/sd": {"claim": "notes"}}]},
        annotations={"kube32.io/migration": "Never", "kube32.io/i2c-device": "bus=0,addr=0x77"},
        ownerReferences=[{"kind": "DaemonSet"}],
    )
    assert find_blockers(pod, None) == [
        "grant esp.io/gpio-4",
        "grant capability DISPLAY",
        "grant kube32.io/i2c-device",
        "volume claim notes on node storage",
        "annotation kube32.io/migration: Never",
        "DaemonSet pod",
    ]


@pytest.mark.parametrize("sections", [b"", b"\7\x0c\1\x08k32_tick\0\0", b"\7\x08\1\4main\2\0", b"\7" + b"\xff" * 30])
def test_callback_or_malformed_module_has_no_entry_point(sections):
    assert find_entry_point(b"\0asm\1\0\0\0" + sections) == ""


async def test_checkpoint_requires_pod_name_and_known_action(api):
    status = (
        await api(
            "POST", f"{GROUP}/namespaces/default/checkpoints", {"metadata": {"name": "c"}, "spec": {"action": "Copy"}}
        )
    ).json()
    assert [cause["field"] for cause in status["details"]["causes"]] == ["spec.podName", "spec.action"]


async def test_invalid_device_error_names_the_field(api):
    for field, spec in [
        ("driver", {"driver": "other"}),
        ("driver", {"driver": None}),
        ("nodeName", {"nodeName": None}),
        ("i2c", {"driver": "chip-temp", "i2c": {}}),
        ("i2c.bus", {"i2c": {"bus": 2}}),
        ("i2c.address", {"i2c": {"address": "0x78"}}),
        ("i2c.address", {"i2c": {"address": "x"}}),
        ("i2c.address", {"i2c": {"address": 0x70, "mux": {"channel": 0}}}),
        ("i2c.mux.address", {"i2c": {"mux": {"address": "0x6f", "channel": 0}}}),
        ("i2c.mux.channel", {"i2c": {"mux": {}}}),
        ("i2c.mux.channel", {"i2c": {"mux": {"channel": 8}}}),
        ("pins.pin", {"pins": {"pin": 4}}),
        ("pins.pin", {"driver": "button"}),
        ("pins.pin", {"driver": "button", "pins": {"pin": 22}}),
        ("pins.pin", {"driver": "switch", "pins": {"pin": 0}}),
        ("intervalMs", {"intervalMs": 49}),
        ("idleSeconds", {"idleSeconds": 0}),
        ("config", {"config": {"a b": "c"}}),
        ("config.a", {"config": {"a": []}}),
        ("image", {"image": "nginx"}),
        ("activation", {"activation": "Never"}),
    ]:
        status = (await api("POST", f"{GROUP}/namespaces/default/devices", device(**spec))).json()
        assert [cause["field"] for cause in status["details"]["causes"]] == [f"spec.{field}"]
