"""Filters on a board's GPIO pins and peripherals.

The scheduler only counts them. Conflicts over a specific pin or bus are detected by `kubelet.admission`.
"""

from __future__ import annotations

from kube32_sim.scheduler.plugins.node_resources import NodeResourcesFit

NAMED_BUSES = {"esp32.io/i2c-bus-": "esp32.io/i2c", "esp32.io/uart-": "esp32.io/uart"}
"""Map from the resource name prefix of a specific bus to the resource that counts buses of that kind."""

filter_gpio = NodeResourcesFit("esp32.io/gpio")
filter_peripherals = NodeResourcesFit(
    "esp32.io/i2c", "esp32.io/uart", "esp32.io/adc", "esp32.io/rmt-tx", "esp32.io/rmt-rx"
)
