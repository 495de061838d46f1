"""Build fault rules from the short names that `api_fault` takes."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageValueError
from kube32_sim.fault_kinds import API_FAULTS, format_fault_syntax, split_fault


def build_effect(fault: str) -> JsonObject:
    """Return the `effect` of a rule for a name such as `429` or `late:2s`. Durations are validated with the rule.

    Raises:
        ValueError: The name is unknown.
    """
    if fault.isdecimal():
        return {"status": int(fault)}
    match split_fault(fault, API_FAULTS):
        case ["conflict", ""]:
            return {"status": 409}
        case ["reset", ""]:
            return {"reset": True}
        case ["lost-response", ""]:
            return {"reset": True, "when": "After"}
        case ["slow", delay]:
            return {"latency": delay}
        case ["outage", duration]:
            return {"outage": duration}
        case ["reset", after]:
            return {"watch": {"after": after, "ending": "Reset"}}
        case ["close", after]:
            return {"watch": {"after": after}}
        case ["late", delay]:
            return {"watch": {"delay": delay}}
        case ["silent", silence]:
            return {"watch": {"silence": silence}}
        case ["expire", silence]:
            return {"watch": {"silence": silence, "ending": "Expired"}}
        case ["close-before", event]:
            return {"watch": _select_event(event)}
        case ["expire-before", event]:
            return {"watch": {**_select_event(event), "silence": "1s", "ending": "Expired"}}
    raise UsageValueError(
        f"invalid fault {fault!r}: must be an HTTP status such as 500, or one of {format_fault_syntax(API_FAULTS)}"
    )


def _select_event(event: str) -> JsonObject:
    """Return the fields that select an event by its number, such as `3`, or the first of a type, such as `DELETED`."""
    return {"beforeEvent": int(event)} if event.isdecimal() else {"beforeEvent": 1, "eventType": event}


def build_rule(
    verb: str, resource: str, fault: str, *, name: str = "", nth: int | None = None, times: int | None = 1
) -> JsonObject:
    """Return a rule without a name. The arguments are those of `api_fault`."""
    if nth is not None and times != 1:
        raise UsageValueError("nth selects a single request, so it cannot be combined with times")
    match = {"verbs": [verb], "resources": [resource]}
    if name:
        match["names"] = [name]
    rule: JsonObject = {"match": match, "effect": build_effect(fault)}
    if nth is not None:
        rule["every"] = nth
    if times is not None:
        rule["times"] = times
    return rule
