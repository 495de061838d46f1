"""Test the units in which previews and explanations show the scheduler's amounts."""

import pytest

from kube32_sim.features.why.amounts import format_quantity


@pytest.mark.parametrize(
    "resource", ["memory", "ephemeral-storage", "esp32.io/psram", "esp.io/psram", "hardware.kube32.io/sd"]
)
def test_bytes_get_a_binary_suffix(resource: str) -> None:
    assert format_quantity(resource, 2048) == "2Ki"


def test_cpu_is_read_as_millicores() -> None:
    assert format_quantity("cpu", 1500) == "1500m"


def test_counts_get_no_binary_suffix() -> None:
    assert format_quantity("example.com/widgets", 2048) == "2048"
