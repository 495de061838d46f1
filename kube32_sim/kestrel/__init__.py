"""Kestrel, the scheduling core: pure, incremental and integer-only.

`run(operations)` replays operations against an empty cluster. Imports no other package of this project.

Kestrel scans nodes in plain Python until the time that vectorization would have saved exceeds the time to import
NumPy. Tests check that both implementations give the same results.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kube32_sim.kestrel.operations import run

__all__ = ["run"]


def __getattr__(name: str) -> Any:
    """Import `run` lazily, because the live scheduler does not need it."""
    if name == "run":
        from kube32_sim.kestrel.operations import run

        return run
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
