"""Look up the write strategy of a kind.

Each module in `_MODULES` defines `STRATEGIES`, keyed by (group, kind). Other kinds use the generic strategy.
"""

from functools import cache
from importlib import import_module

from kube32_sim.apimachinery.strategy import Strategy

_MODULES = (
    "admissionregistration.strategy",
    "apiextensions.strategy",
    "apiregistration",
    "apps.strategy",
    "autoscaling.strategy",
    "batch.strategy",
    "certificates",
    "coordination",
    "core.config_strategy",
    "core.pod.strategy",
    "core.service.strategy",
    "core.strategy",
    "core.volume.strategy",
    "discovery.strategy",
    "flowcontrol",
    "kube32.strategy",
    "networking",
    "node",
    "policy",
    "rbac.strategy",
    "resource.strategy",
    "scheduling",
    "storage",
)


@cache
def _load_strategies() -> dict[tuple[str, str], Strategy]:
    merged: dict[tuple[str, str], Strategy] = {}
    for module in _MODULES:
        merged.update(import_module(f"kube32_sim.apis.{module}").STRATEGIES)
    return merged


_GENERIC = Strategy()


def get_strategy(group: str, kind: str) -> Strategy:
    """Return the write strategy of a kind, which all of its versions share."""
    return _load_strategies().get((group, kind), _GENERIC)
