"""Schemas of the simulator's own API group, `sim.kube32.io`, with one module per kind.

The resource types are listed in `apis/builtin.py`, and their handlers are registered in `cluster/sim_resources.py`.
"""

from kube32_sim.apis.sim import (
    blobs,
    clocks,
    explanations,
    faults,
    node_forecasts,
    previews,
    snapshots,
)
from kube32_sim.apis.sim.schema_helpers import API_VERSION, GROUP, PREFIX, VERSION, register_definitions

__all__ = ["API_VERSION", "FAULT_SCENARIO_NAME", "GROUP", "PREFIX", "VERSION"]

FAULT_SCENARIO_NAME = "cluster"  # A cluster has at most one FaultScenario.
_TYPES = (blobs, clocks, explanations, faults, node_forecasts, previews, snapshots)


PROFILE_LABEL = f"{GROUP}/profile"  # on the Clock, so that clients can look up the profile of a server
FIRMWARE_LABEL = f"{GROUP}/firmware"  # also on the Clock, unless the firmware is the baseline
SCHEDULER_LABEL = f"{GROUP}/scheduler-profile"  # also on the Clock
# Also on the Clock: a JSON object of the `ServeOptions` that affect previews and differ from their defaults.
PREVIEW_OPTIONS_ANNOTATION = f"{GROUP}/preview-options"


for _module in _TYPES:
    register_definitions(_module.build_definitions)
