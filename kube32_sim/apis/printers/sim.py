"""Table columns for the simulator's own resource types."""

from __future__ import annotations

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apis.printers.helpers import NAME, build_string_column, build_table, get_nested_map


def _print_clock(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    return get_name(obj), status.get("mode", ""), status.get("now", "")


def _print_fork(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    return get_name(obj), status.get("server", ""), status.get("revision", ""), status.get("forkedAt", "")


COLUMNS = {
    (sim.GROUP, "Clock"): build_table(
        _print_clock,
        NAME,
        build_string_column("Mode", "Real or Virtual. A virtual clock moves only when it is advanced."),
        build_string_column("Now", "The current time of the clock."),
    ),
    (sim.GROUP, "Fork"): build_table(
        _print_fork,
        NAME,
        build_string_column("Server", "The URL of the fork's API server."),
        build_string_column("Revision", "The resourceVersion at which the cluster was forked."),
        build_string_column("Forked", "The cluster time at which the fork was created."),
    ),
}
