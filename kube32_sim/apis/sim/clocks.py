"""Schemas of `clocks` and its `advance` subresource, served by `features/clock`."""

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

_MODE = "Real follows the wall clock. Virtual moves only when it is advanced."
_NOW = "The current time on this clock."


def definitions() -> dict[str, JsonObject]:
    status = object_schema(
        "The mode and current time of a clock.", {"mode": string(_MODE), "now": reference(f"{META}.MicroTime", _NOW)}
    )
    spec = object_schema(
        "The amount by which to advance the clock.",
        {"duration": string("A Go duration (500ms, 15s, 1m30s) or a number of seconds. Required.")},
    )
    clock = kind_schema(
        "Clock",
        "The simulator's clock, a singleton named `cluster`.",
        status=sim_reference("ClockStatus", "The mode and current time."),
    )
    clocks = list_schema("Clock")
    advance = kind_schema(
        "ClockAdvance",
        "Advances a virtual clock. The request returns once all work due by the new time has run.",
        spec=sim_reference("ClockAdvanceSpec", "The amount by which to advance the clock."),
        status=sim_reference("ClockStatus", "The state of the clock after advancing."),
    )
    schemas = {"Clock": clock, "ClockList": clocks, "ClockStatus": status}
    return {**schemas, "ClockAdvance": advance, "ClockAdvanceSpec": spec}
