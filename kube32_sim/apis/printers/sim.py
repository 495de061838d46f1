"""Table columns for the simulator's own resource types."""

from __future__ import annotations

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_integer_column,
    build_string_column,
    get_nested_map,
)


def _build_clock_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    return get_name(obj), status.get("mode", ""), status.get("now", "")


def _build_fork_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    return get_name(obj), status.get("server", ""), status.get("revision", ""), status.get("forkedAt", "")


def _build_container_behavior_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    match = ",".join(f"{field}={value}" for field, value in get_nested_map(spec, "match").items() if value)
    properties = ",".join(field for field, value in spec.items() if field != "match" and value is not None)
    runs = len(spec.get("runs") or ())
    return get_name(obj), match or "<all>", runs, properties or "<none>", build_age_cell(obj)


COLUMNS = {
    (sim.GROUP, "ContainerBehavior"): build_columns(
        _build_container_behavior_cells,
        NAME,
        build_string_column("Match", "The containers that the behavior selects."),
        build_integer_column("Runs", "The number of attempts that the behavior describes."),
        build_string_column("Sets", "The properties that the behavior sets."),
        AGE,
    ),
    (sim.GROUP, "Clock"): build_columns(
        _build_clock_cells,
        NAME,
        build_string_column("Mode", "Real, Virtual or Ticking. A virtual clock moves only when it is advanced."),
        build_string_column("Now", "The current time of the clock."),
    ),
    (sim.GROUP, "Fork"): build_columns(
        _build_fork_cells,
        NAME,
        build_string_column("Server", "The URL of the fork's API server."),
        build_string_column("Revision", "The resourceVersion at which the cluster was forked."),
        build_string_column("Forked", "The cluster time at which the fork was created."),
    ),
}
