"""Tests for the modules that each firmware has built in. The expected figures are from kube32's host simulator."""

import pytest

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apis.kube32.strategy import DRIVERS
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import FIRMWARES
from tests.support.kube32_api import wasm_pod
from tests.support.objects import with_kind
from tests.support.snapshots import load_objects
from tests.support.wire import request_once


def module_pod(module, memory, *, node="esp32-node-01", **metadata):
    spec = {"nodeSelector": {"kubernetes.io/hostname": node}, "restartPolicy": "Never"}
    image = f"wasm://embedded/{module}"
    return wasm_pod(requests={"memory": memory}, container={"image": image}, spec=spec, **metadata)


async def run_pod(pod, **options):
    """Return the phase of a new pod, or why it has failed, and the warning about it."""
    async with Engine(clock="virtual", **options) as cluster:
        created = await request_once(cluster.port, "POST", "/api/v1/namespaces/default/pods", pod)
        await cluster.advance("3s")
        status = (await cluster.client.get(PODS, "default", "p"))["status"]
    if status["phase"] != "Failed":
        return status["phase"], created.header("warning")
    state = status["containerStatuses"][0]["state"]
    return status.get("reason") or state["terminated"]["reason"], created.header("warning")


@pytest.mark.parametrize(
    ("firmware", "module", "memory", "stack", "overhead"),
    [
        ("0.1", "echo", "64Ki", None, "11Ki"),
        ("0.1", "echo", "128Ki", None, "11Ki"),
        ("0.1", "echo", "64Ki", "32Ki", "43Ki"),
        ("0.1", "tessera-api", "2Mi", None, "257Ki"),
        ("0.1", "mosaico-verify", "256Ki", None, None),
        ("0.2", "echo", "64Ki", None, "12Ki"),
    ],
)
async def test_overhead_is_that_of_the_module(firmware, module, memory, stack, overhead):
    pod = module_pod(module, memory, annotations={"kube32.io/wasm-stack": stack} if stack else {})
    async with Engine(nodes=0, clock="virtual", firmware=firmware) as cluster:
        spec = (await cluster.client.create(PODS, "default", pod))["spec"]
    assert spec.get("overhead", {}).get("memory") == overhead


@pytest.mark.parametrize(
    ("firmware", "module", "memory", "node", "outcome"),
    [
        ("0.1", "echo", "64Ki", "esp32-node-02", "Running"),
        ("0.1", "echo", "8351", "esp32-node-01", "Running"),
        ("0.1", "echo", "8350", "esp32-node-01", "StartError"),
        ("0.2", "echo", "8Ki", "esp32-node-01", "Running"),
        ("0.1", "i2cscan", "16Ki", "esp32-node-02", "StartError"),
        ("baseline", "driver-chip-temp", "3Ki", "esp32-node-01", "Running"),
        ("baseline", "webhook", "16Ki", "esp32-node-01", "ErrImagePull"),
        ("0.1", "webhook", "16Ki", "esp32-node-01", "Running"),
        ("0.1", "driver-mosaico-camera", "4Ki", "esp32-node-01", "ErrImagePull"),
        ("0.2", "driver-mosaico-camera", "4Ki", "esp32-node-01", "Running"),
        ("0.2", "tessera-core", "16Ki", "esp32-node-01", "Pending"),  # Its scheduler knows each board's modules.
    ],
)
async def test_strict_board_starts_only_a_module_that_it_has_and_that_fits(firmware, module, memory, node, outcome):
    result, _ = await run_pod(module_pod(module, memory, node=node), firmware=firmware, strict=True)
    assert result == outcome


@pytest.mark.parametrize(
    ("module", "memory", "text"), [("echo", "8Ki", "at least 9Ki of memory"), ("webhook", "16Ki", "ErrImagePull")]
)
async def test_pod_that_a_board_would_fail_runs_with_a_warning_without_strict(module, memory, text):
    phase, warning = await run_pod(module_pod(module, memory))
    assert phase == "Running"
    assert text in warning


def test_each_driver_gets_enough_memory_for_its_module():
    for name, driver in DRIVERS.items():
        assert parse_amount(driver.memory) >= FIRMWARES["0.2"].modules[f"driver-{name}"].least_memory


async def test_stored_pod_keeps_the_overhead_that_it_has():
    pod = with_kind("Pod", wasm_pod(spec={"overhead": {"memory": "20Ki"}, "nodeName": "esp32-node-01"}))
    async with Engine(clock="virtual", firmware="0.1") as cluster:
        await load_objects(cluster, [pod])
        await cluster.advance("3s")
        patched = await cluster.client.patch(PODS, "default", "p", {"metadata": {"labels": {"a": "b"}}})
    assert patched["status"]["phase"] == "Running"
    assert patched["spec"]["overhead"] == {"memory": "20Ki"}
