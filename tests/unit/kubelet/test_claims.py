"""Test resource accounting and kubelet admission on boards."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.kubelet.admission import Rejection, admit, compute_allocatable, pod_requests, sum_requests
from kube32_sim.kubelet.node_types import KIB, builtin_node_types
from tests.support import objects

S3 = builtin_node_types()["esp32-s3"]
C3 = builtin_node_types()["esp32-c3"]


def pod(*containers: dict[str, str], init: tuple[dict[str, str], ...] = ()) -> dict[str, Any]:
    spec = {
        "containers": [{"name": f"c{n}", "resources": {"requests": requests}} for n, requests in enumerate(containers)],
        "initContainers": [{"name": f"i{n}", "resources": {"requests": requests}} for n, requests in enumerate(init)],
    }
    return objects.pod("p", namespace="n", uid="u", spec=spec)


def requests_of(**requests: str) -> dict[str, int]:
    return pod_requests(pod(requests))


def test_pod_request_is_max_of_container_sum_and_largest_init() -> None:
    both = pod(
        {"memory": "20Ki", "esp32.io/gpio": "1"}, {"memory": "10Ki"}, init=({"memory": "25Ki"}, {"memory": "40Ki"})
    )
    assert pod_requests(both) == {"memory": 40 * KIB, "esp32.io/gpio": 1}


def test_limit_is_used_when_request_is_missing() -> None:
    resources = {"limits": {"memory": "64Ki", "esp32.io/adc": "2"}, "requests": {"memory": "32Ki"}}
    assert pod_requests({"spec": {"containers": [{"resources": resources}]}}) == {"memory": 32 * KIB, "esp32.io/adc": 2}


@pytest.mark.parametrize(
    ("requests", "memory"),
    [
        ({}, 16 * KIB),
        ({"memory": "0"}, 0),
        ({"memory": "1"}, KIB),
        ({"memory": "1025"}, 2 * KIB),
        ({"memory": "7Zi"}, 0),
    ],
)
def test_memory_rounds_up_to_kib_and_defaults_to_16(requests: dict[str, str], memory: int) -> None:
    assert pod_requests(pod(requests))["memory"] == memory


def test_psram_alias_is_resolved() -> None:
    assert pod_requests(pod({"esp.io/psram": "1Ki"}))["esp32.io/psram"] == KIB


def test_named_devices_count_toward_totals() -> None:
    used = sum_requests(
        [
            requests_of(**{"esp32.io/i2c-bus-0": "1", "esp32.io/i2c": "1", "memory": "0"}),
            requests_of(**{"esp32.io/uart-1": "1", "memory": "0"}),
            requests_of(**{"esp32.io/gpio-4": "1", "esp32.io/gpio-5": "1", "memory": "0"}),
            requests_of(**{"esp32.io/gpio": "3", "esp32.io/gpio-6": "1", "memory": "0"}),
        ]
    )
    assert used == {"memory": 0, "esp32.io/i2c": 2, "esp32.io/uart": 1, "esp32.io/gpio": 5}


def test_allocatable_shrinks_but_not_below_zero() -> None:
    allocatable = compute_allocatable(
        S3, [requests_of(memory="88Ki", **{"esp32.io/gpio": "4"}), requests_of(**{"esp32.io/rmt-tx": "9", "cpu": "7"})]
    )
    assert allocatable["memory"] == (288 - 88 - 16) * KIB
    assert allocatable["esp32.io/gpio"] == 34 - 4
    assert allocatable["esp32.io/rmt-tx"] == 0
    assert allocatable["cpu"] == 2
    assert allocatable["hardware.kube32.io/wifi"] == 1


@pytest.mark.parametrize(
    "requests",
    [
        {},
        {"memory": "288Ki"},
        {"cpu": "64", "ephemeral-storage": "1Ti"},
        {"hardware.kube32.io/wifi": "1"},
        {"hardware.kube32.io/dac": "0"},
        {"esp32.io/gpio-4": "1"},
        {"esp32.io/uart-1": "1"},
        {"esp32.io/i2c-bus-1": "1"},
        {"esp32.io/rmt-tx": "4"},
    ],
)
def test_pod_within_capacity_is_admitted(requests: dict[str, str]) -> None:
    assert admit(pod(requests), S3, []) is None


@pytest.mark.parametrize(
    ("requests", "reason", "numbers"),
    [
        ({"memory": "289Ki"}, "memory", "requested: 295936, used: 0, capacity: 294912"),
        ({"esp32.io/psram": "1"}, "esp32.io/psram", "requested: 1024, used: 0, capacity: 0"),
        ({"esp32.io/gpio": "35"}, "esp32.io/gpio", "requested: 35, used: 0, capacity: 34"),
        ({"hardware.kube32.io/dac": "1"}, "hardware.kube32.io/dac", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-27": "1"}, "esp32.io/gpio-27", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-04": "1"}, "esp32.io/gpio-04", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-pin-4": "1"}, "esp32.io/gpio-pin-4", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-99999": "1"}, "esp32.io/gpio-99999", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-43": "1"}, "esp32.io/gpio-43", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/gpio-4": "2"}, "esp32.io/gpio-4", "requested: 2, used: 0, capacity: 1"),
        ({"esp32.io/uart-0": "1"}, "esp32.io/uart-0", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/i2c-bus-2": "1"}, "esp32.io/i2c-bus-2", "requested: 1, used: 0, capacity: 0"),
        ({"esp32.io/i2c-bus": "1"}, "esp32.io/i2c-bus", "requested: 1, used: 0, capacity: 0"),
        ({"example.com/laser": "1"}, "example.com/laser", "requested: 1, used: 0, capacity: 0"),
    ],
)
def test_unavailable_resource_is_rejected(requests: dict[str, str], reason: str, numbers: str) -> None:
    message = f"Pod was rejected: Node didn't have enough resource: {reason}, {numbers}"
    assert admit(pod(requests), S3, []) == Rejection(f"OutOf{reason}", message)


def test_resources_held_by_other_pods_are_rejected() -> None:
    others = [requests_of(memory="200Ki", **{"esp32.io/gpio-4": "1", "esp32.io/i2c-bus-0": "1"})]
    assert admit(pod({"memory": "88Ki"}), S3, others) is None
    assert admit(pod({"memory": "89Ki"}), S3, others) == Rejection(
        "OutOfmemory",
        "Pod was rejected: Node didn't have enough resource: memory, requested: 91136, used: 204800, capacity: 294912",
    )
    rejected = [admit(pod({name: "1"}), S3, others) for name in ("esp32.io/gpio-4", "esp32.io/i2c-bus-0")]
    assert [rejection.reason for rejection in rejected if rejection] == [
        "OutOfesp32.io/gpio-4",
        "OutOfesp32.io/i2c-bus-0",
    ]
    assert admit(pod({"esp32.io/gpio-5": "1", "esp32.io/i2c-bus-1": "1"}), S3, others) is None


def test_bus_aliases_refer_to_same_device() -> None:
    others = [requests_of(**{"esp32.io/i2c-bus-0": "1"})]
    rejected = admit(pod({"esp32.io/i2c-0": "1"}), S3, others)
    assert rejected is not None
    assert rejected.message.endswith("esp32.io/i2c-0, requested: 1, used: 1, capacity: 1")
    twice = admit(pod({"esp32.io/uart-1": "1"}, {"esp32.io/uart-port-1": "1"}), S3, [])
    assert twice is not None
    assert twice.message.endswith("esp32.io/uart-1, requested: 2, used: 0, capacity: 1")


def test_containers_cannot_share_pin() -> None:
    rejected = admit(pod({"esp32.io/gpio-4": "1"}, {"esp32.io/gpio-4": "1"}), S3, [])
    assert rejected is not None
    assert rejected.message.endswith("esp32.io/gpio-4, requested: 2, used: 0, capacity: 1")


def test_named_pin_is_rejected_when_pin_count_is_exhausted() -> None:
    rejected = admit(pod({"esp32.io/gpio-4": "1"}), S3, [requests_of(**{"esp32.io/gpio": "34"})])
    assert rejected is not None
    assert rejected.reason == "OutOfesp32.io/gpio"


def test_rmt_channels_are_shared_between_tx_and_rx() -> None:
    """The ESP32's 8 channels work in either direction. Later chips have dedicated channels."""
    esp32 = builtin_node_types()["esp32"]
    six = [requests_of(**{"esp32.io/rmt-tx": "4", "esp32.io/rmt-rx": "2"})]
    allocatable = compute_allocatable(esp32, six)
    assert (allocatable["esp32.io/rmt-tx"], allocatable["esp32.io/rmt-rx"]) == (2, 2)
    assert admit(pod({"esp32.io/rmt-rx": "2"}), esp32, six) is None
    rejected = admit(pod({"esp32.io/rmt-rx": "2", "esp32.io/rmt-tx": "1"}), esp32, six)
    assert rejected is not None
    assert rejected.message.endswith("esp32.io/rmt-tx, requested: 3, used: 6, capacity: 8")
    assert admit(pod({"esp32.io/rmt-rx": "4", "esp32.io/rmt-tx": "4"}), S3, []) is None
    assert (compute_allocatable(S3, six)["esp32.io/rmt-tx"], compute_allocatable(S3, six)["esp32.io/rmt-rx"]) == (0, 2)


@given(
    st.lists(st.dictionaries(st.sampled_from(["memory", "esp32.io/psram"]), st.integers(0, 9 << 20)), max_size=5),
    st.sampled_from(sorted(builtin_node_types())),
)
def test_allocatable_memory_is_multiple_of_kib(amounts: list[dict[str, int]], board: str) -> None:
    requests = [pod_requests(pod({name: str(amount) for name, amount in item.items()})) for item in amounts]
    allocatable = compute_allocatable(builtin_node_types()[board], requests)
    assert all(allocatable.get(name, 0) % KIB == 0 for name in ("memory", "esp32.io/psram"))


def test_esp32_c3_admits_uart_one() -> None:
    assert admit(pod({"esp32.io/uart-1": "1"}), C3, []) is None
