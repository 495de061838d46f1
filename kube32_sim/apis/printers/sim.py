"""Printing columns of the simulator's own types."""

from __future__ import annotations

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import name_of
from kube32_sim.apimachinery.tables import Cell, Columns
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apis.printers.helpers import NAME, section, text


def _clock(obj: JsonObject) -> Sequence[Cell]:
    status = section(obj, "status")
    return name_of(obj), status.get("mode", ""), status.get("now", "")


def _fork(obj: JsonObject) -> Sequence[Cell]:
    status = section(obj, "status")
    return name_of(obj), status.get("server", ""), status.get("revision", ""), status.get("forkedAt", "")


COLUMNS = {
    (sim.GROUP, "Clock"): Columns(
        (
            NAME,
            text("Mode", "Real, or Virtual: it moves only when it is advanced."),
            text("Now", "The time by this clock."),
        ),
        _clock,
    ),
    (sim.GROUP, "Fork"): Columns(
        (
            NAME,
            text("Server", "Where it is served."),
            text("Revision", "The resourceVersion from which it goes its own way."),
            text("Forked", "What time it was then, by the clocks of both."),
        ),
        _fork,
    ),
}
