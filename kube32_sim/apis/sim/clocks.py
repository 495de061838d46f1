"""`clocks`: what time it is, and `advance`; `features/clock` answers."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    kind_schema,
    list_schema,
    object_schema,
    reference,
    sim_reference,
    string,
)

_MODE = "Real: time moves by itself. Virtual: it moves only when it is advanced."
_NOW = "The time that it is, by this clock."


def definitions() -> dict[str, JsonObject]:
    status = object_schema(
        "How a clock goes, and what time it is.", {"mode": string(_MODE), "now": reference(f"{META}.MicroTime", _NOW)}
    )
    asked = object_schema(
        "How far a clock is to be advanced.",
        {"duration": string("How far, as Go writes durations: 500ms, 15s, 1m30s; or a number of seconds. Required.")},
    )
    clock = kind_schema(
        "Clock",
        "The simulator's clock: there is one, named cluster.",
        status=sim_reference("ClockStatus", "What it shows."),
    )
    clocks = list_schema("Clock")
    advance = kind_schema(
        "ClockAdvance",
        "Moves a virtual clock on. The answer comes when everything due by then has run.",
        spec=sim_reference("ClockAdvanceSpec", "How far."),
        status=sim_reference("ClockStatus", "The clock afterwards."),
    )
    found = {"Clock": clock, "ClockList": clocks, "ClockStatus": status}
    return {**found, "ClockAdvance": advance, "ClockAdvanceSpec": asked}
