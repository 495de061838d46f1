"""Schemas of the simulator's own API group, `sim.kube32.io`, with one module per kind.

The resource types are listed in `apis/builtin.py`, and their handlers are registered in `cluster/wiring.py`.
"""

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import (
    blobs,
    clocks,
    container_behaviors,
    explanations,
    faults,
    forks,
    previews,
    recordings,
    snapshots,
)
from kube32_sim.apis.sim.schema_helpers import API_VERSION, GROUP, PREFIX, VERSION

__all__ = ["API_VERSION", "GROUP", "PREFIX", "VERSION", "build_definitions"]

_TYPES = (blobs, clocks, container_behaviors, explanations, faults, forks, previews, recordings, snapshots)


PROFILE_LABEL = f"{GROUP}/profile"  # on the Clock, so that clients can look up the profile of a server
SCHEDULER_LABEL = f"{GROUP}/scheduler-profile"  # also on the Clock


def build_definitions() -> dict[str, JsonObject]:
    """Return the group's schemas by qualified name, in the format of `apimachinery.schema.get_all_definitions`."""
    return {f"{PREFIX}.{name}": entry for module in _TYPES for name, entry in module.build_definitions().items()}


schema.register(build_definitions)
