"""Kestrel, the scheduling core: choose a node for a pod, and the pods to evict if no node has room.

The same nodes and pods must give the same placement on every machine, also when a capacity question places many
thousands of pods. The rules are short, but a literal implementation looks at every node and pod for each decision.

So Kestrel performs no I/O, computes only with integers, and works incrementally. `bindings` keeps free resources and
affinity counts current as pods come and go, and `nodes` keeps a journal from which each cache updates only the nodes
that have changed. No shortcut may change a result: tests compare them with a slow, literal implementation.

- `selection` picks the best node by the rules in `filters`, `affinity` and `score`. It scans nodes in plain Python
  until the time that vectorization would have saved exceeds the time to import NumPy.
- `preemption` picks the victims, and `pending` holds those that wait for a node.
- `policies` says which resources and rules count, so that the same code can schedule kube32's boards.
- `run(operations)` replays operations against an empty `cluster`. The live scheduler uses the parts above directly.

Imports no other package of this project.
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
