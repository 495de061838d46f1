"""Test the rules that apply only to kube32 and its boards."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import find_fault_obstacle, reports_free_resources
from kube32_sim.apis.kube32.pin_annotations import parse_pins
from kube32_sim.apis.kube32.strategy import DeviceStrategy, validate_device_spec
from kube32_sim.apis.kube32_strategies import Kube32PodStrategy
from kube32_sim.apis.sim.annotations import RUNS_AS, NodeFault
from tests.support.objects import container, pod_manifest
from tests.support.strategies import builtin_object, create_errors, fields_of


@pytest.mark.parametrize(
    ("labels", "capacity", "is_board"),
    [
        ({"kube32.io/board": "esp32", "kubernetes.io/os": "linux"}, {}, True),
        ({"kubernetes.io/arch": "xtensa"}, {}, True),
        ({}, {"esp32.io/gpio": "1"}, True),
        ({"kubernetes.io/os": "linux"}, {"esp32.io/gpio": "1"}, False),
        ({}, {"memory": "16383"}, False),
        ({}, {"memory": "16Ki"}, True),
        ({}, {"memory": "32Mi"}, True),
        ({}, {"memory": "33Mi"}, False),
    ],
)
def test_board_is_recognized_by_labels_or_resources(labels: JsonObject, capacity: JsonObject, is_board: bool) -> None:
    assert reports_free_resources({"metadata": {"labels": labels}, "status": {"capacity": capacity}}) is is_board


@pytest.mark.parametrize(
    ("metadata", "possible"),
    [
        ({}, ["stopped"]),
        ({"annotations": {RUNS_AS: "esp32"}, "labels": {"kube32.io/board": "esp32"}}, ["stopped", "slow"]),
        ({"annotations": {RUNS_AS: "linux"}}, ["stopped", "slow", "shutdown"]),
    ],
)
def test_possible_faults_depend_on_the_kubelet(metadata: JsonObject, possible: list[str]) -> None:
    kinds = ("stopped", "slow", "shutdown")
    assert [kind for kind in kinds if not find_fault_obstacle({"metadata": metadata}, NodeFault(kind))] == possible


def test_memory_and_board_limits_become_requests_only_if_there_are_none() -> None:
    limits = {"cpu": "1", "memory": "8Ki", "esp32.io/gpio": "2"}
    without_requests = container(resources={"limits": limits})
    with_requests = container(resources={"limits": limits, "requests": {"esp32.io/i2c": "1"}})
    Kube32PodStrategy().set_defaults(pod_manifest(containers=[without_requests, with_requests]))
    assert without_requests["resources"]["requests"] == limits
    assert with_requests["resources"]["requests"] == {"cpu": "1", "esp32.io/i2c": "1"}


@pytest.mark.parametrize(
    ("spec", "invalid_fields"),
    [
        ({"intervalMs": 50, "i2c": {"address": "0x08"}}, []),
        ({"intervalMs": 3_600_000, "i2c": {"address": "0x77"}}, []),
        ({"intervalMs": 49, "i2c": {"address": "0x07"}}, ["spec.i2c.address", "spec.intervalMs"]),
        ({"intervalMs": 3_600_001, "i2c": {"address": "0x78"}}, ["spec.i2c.address", "spec.intervalMs"]),
        ({"i2c": {"mux": {"channel": 7}}}, []),
        ({"i2c": {"address": "0x70", "mux": {"channel": 8}}}, ["spec.i2c.address", "spec.i2c.mux.channel"]),
        ({"driver": "button", "pins": {"pin": 0}}, []),
        *(({"driver": "switch", "pins": {"pin": pin}}, []) for pin in (1, 21, 26, 48)),
        *(({"driver": "switch", "pins": {"pin": pin}}, ["spec.pins.pin"]) for pin in (0, 22, 25, 49)),
        ({"nodeName": "", "nodeSelector": {"a": "b"}}, []),
        ({"nodeName": ""}, ["spec.nodeName"]),
    ],
)
def test_device_spec_is_validated(spec: JsonObject, invalid_fields: list[str]) -> None:
    device = {"spec": {"driver": "rfid", "nodeName": "n"} | spec}
    DeviceStrategy().set_defaults(device)
    assert [error.field for error in validate_device_spec(device["spec"])] == invalid_fields


@pytest.mark.parametrize(
    ("kind", "spec", "invalid_fields"),
    [
        ("Checkpoint", {"podName": "p"}, []),
        ("FirmwareRollout", {"sha256": "A" * 64}, []),
        ("FirmwareRollout", {"sha256": "g" * 64}, ["spec.sha256"]),
        ("FirmwareRollout", {"nodeTimeoutSeconds": -1}, ["spec.sha256", "spec.nodeTimeoutSeconds"]),
    ],
)
def test_checkpoint_and_rollout_are_validated(kind: str, spec: JsonObject, invalid_fields: list[str]) -> None:
    assert fields_of(create_errors(builtin_object(kind, spec=spec))) == invalid_fields


@pytest.mark.parametrize("text", ["tx=17,rx=18,baud=300", " RX = 18, tx=17, baud=5000000,"])
def test_pin_annotation_assigns_pins_by_name(text: str) -> None:
    assert parse_pins("kube32.io/uart-1", text) == (17, 18)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("tx=1", "must be tx=<pin>,rx=<pin>"),
        ("tx=1,rx=2,hz=1000", "optionally with baud"),
        ("tx=1,rx=1", "must be different pins"),
        ("tx=1,rx=2,tx=3", "must not repeat"),
        ("tx=1,rx=2,baud=299", "between 300 and 5000000"),
        ("tx=1,rx=2,baud=5000001", "between 300 and 5000000"),
    ],
)
def test_malformed_pin_annotation_is_rejected(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_pins("kube32.io/uart-1", text)
