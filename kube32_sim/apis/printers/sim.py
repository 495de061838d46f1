"""Table columns for the simulator's own resource types."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apis.printers.helpers import (
    NAME,
    build_columns,
    build_string_column,
    get_nested_map,
)


def _build_clock_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    return get_name(obj), status.get("mode", ""), status.get("now", "")


def _build_forecast_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    deadlines = (f"{deadline['type']} at {deadline['time']}" for deadline in status.get("deadlines") or ())
    return get_name(obj), status.get("renewTime", "<none>"), next(deadlines, "<none>")


COLUMNS = {
    (sim.GROUP, "Clock"): build_columns(
        _build_clock_cells,
        NAME,
        build_string_column("Mode", "Real, Virtual, Ticking or Shared. A virtual clock moves only if advanced."),
        build_string_column("Now", "The current time of the clock."),
    ),
    (sim.GROUP, "NodeForecast"): build_columns(
        _build_forecast_cells,
        NAME,
        build_string_column("Renewed", "When the node last renewed its Lease."),
        build_string_column("Next", "The node's earliest deadline."),
    ),
}
