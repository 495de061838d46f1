"""Schemas of `clocks` and its `advance` subresource, served by `features/clock/resource.py`."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    build_kind_schema,
    build_list_schema,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_string,
)

_MODE = (
    "Real follows the wall clock. "
    "Virtual moves only when it is advanced. Ticking moves by itself and can also be advanced. "
    "Shared is the clock of a pytest process, and skips ahead while that is idle."
)
_NOW = "The current time on this clock."


def build_definitions() -> dict[str, JsonObject]:
    status = describe_object(
        "The mode and current time of a clock.",
        {
            "message": describe_string(
                "If an advance has waited five seconds for external kubelets or other programs, this names them."
            ),
            "mode": describe_string(_MODE),
            "now": describe_ref(f"{META}.MicroTime", _NOW),
            "speed": describe_string(
                "Simulated seconds per real second, as a decimal number. Set only in Ticking mode."
            ),
        },
    )
    spec = describe_object(
        "The amount by which to advance the clock.",
        {"duration": describe_string("A Go duration (500ms, 15s, 1m30s) or a number of seconds. Required.")},
    )
    clock = build_kind_schema(
        "Clock",
        "The simulator's clock, a singleton named `cluster`.",
        status=describe_sim_ref("ClockStatus", "The mode and current time."),
    )
    clocks = build_list_schema("Clock")
    advance = build_kind_schema(
        "ClockAdvance",
        "Advances any clock but the real one. The request returns once all work due by the new time has run.",
        spec=describe_sim_ref("ClockAdvanceSpec", "The amount by which to advance the clock."),
        status=describe_sim_ref("ClockStatus", "The state of the clock after advancing."),
    )
    schemas = {"Clock": clock, "ClockList": clocks, "ClockStatus": status}
    return {**schemas, "ClockAdvance": advance, "ClockAdvanceSpec": spec}
