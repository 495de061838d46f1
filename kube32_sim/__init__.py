"""kube32-sim: a Kubernetes-API-compatible fake control plane for ESP32 boards.

Start a cluster with `with kube32_sim.Cluster() as cluster`. This package also exports its options and errors.
The types of the handles are in `kube32_sim.testing`.
"""

import sys
from typing import TYPE_CHECKING, Any

from kube32_sim import version as _version

# If a test imported this later, under `freeze_time(ignore=["kube32_sim"])`, it would keep freezegun's `datetime`.
from kube32_sim.apimachinery.mock_defenses import unmocked as _unmocked  # noqa: F401

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api import (
        ApiError,
        BackgroundTaskError,
        Cluster,
        EtcdTlsOptions,
        LeaderElectionOptions,
        Limits,
        OptionError,
        ServeOptions,
        StoreError,
        UnknownOptionError,
    )

__version__ = _version.VERSION

__all__ = [
    "ApiError",
    "BackgroundTaskError",
    "Cluster",
    "EtcdTlsOptions",
    "LeaderElectionOptions",
    "Limits",
    "OptionError",
    "ServeOptions",
    "StoreError",
    "UnknownOptionError",
]

if not TYPE_CHECKING:  # Type checkers would accept every name.

    def __getattr__(name: str) -> Any:
        """Import the public classes lazily, so that `kube32-sim --help` starts quickly."""
        if name in __all__:
            from kube32_sim.cluster import python_api

            return getattr(python_api, name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    """Offer the lazy names for tab completion, except to freezegun, which reads every name of every module."""
    return list(globals() if "freezegun" in sys.modules else {*globals(), *__all__})
