"""Table columns that `kubectl get` prints for built-in kinds.

Follows `pkg/printers/internalversion` of Kubernetes 1.36.

Each printer module defines `COLUMNS`, keyed by (group, kind). Other kinds show their name and creation time.
"""

from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell, ColumnDefinition, Columns
from kube32_sim.apis.printers import access, autoscaling, config, kube32, network, nodes, pods, sim, storage, workloads
from kube32_sim.apis.printers.helpers import NAME


def _build_default_cells(obj: dict[str, Any]) -> Sequence[Cell]:
    return get_name(obj), obj["metadata"].get("creationTimestamp")


DEFAULT_COLUMNS = Columns(
    (NAME, ColumnDefinition("Created At", "When the object was created.", type="date")), _build_default_cells
)

_BY_KIND: dict[tuple[str, str], Columns] = {
    **pods.COLUMNS,
    **nodes.COLUMNS,
    **workloads.COLUMNS,
    **autoscaling.COLUMNS,
    **network.COLUMNS,
    **config.COLUMNS,
    **storage.COLUMNS,
    **access.COLUMNS,
    **kube32.COLUMNS,
    **sim.COLUMNS,
}


def get_columns(group: str, kind: str) -> Columns:
    """Return the table columns of a built-in kind."""
    return _BY_KIND.get((group, kind), DEFAULT_COLUMNS)
