"""Filters on a board's GPIO pins and peripherals.

The scheduler only counts them. Conflicts over a specific pin or bus are detected by `kubelet.admission`.
"""

from __future__ import annotations

import re

from kube32_sim.scheduler.plugins.node_resources import NodeResourcesFit

NAMED_BUS = re.compile(r"(esp32\.io/(?:i2c|uart))-(?:bus-)?\d+")
"""A request for a specific bus, which counts as one unit of the resource in group 1."""

filter_gpio = NodeResourcesFit("esp32.io/gpio")
filter_peripherals = NodeResourcesFit(
    "esp32.io/i2c", "esp32.io/uart", "esp32.io/adc", "esp32.io/rmt-tx", "esp32.io/rmt-rx"
)
