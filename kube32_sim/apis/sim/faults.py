"""Schemas of `faultscenarios`, served by `features/faults/resource` (see docs/how-to/faults.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    boolean,
    integer,
    kind_schema,
    list_schema,
    object_schema,
    reference,
    sim_reference,
    string,
    string_array,
)

_DURATION = "A Go duration (500ms, 15s, 1m30s) or a number of seconds."


def _build_ref_array_schema(name: str, description: str) -> JsonObject:
    return {"description": description, "items": sim_reference(name, description), "type": ["array", "null"]}


def definitions() -> dict[str, JsonObject]:
    scenario = kind_schema(
        "FaultScenario",
        "Injects API faults to test clients. The only FaultScenario is named `cluster`. It is not persisted.",
        spec=sim_reference("FaultScenarioSpec", "The faults to inject."),
        status=sim_reference("FaultScenarioStatus", "The faults injected so far."),
    )
    spec = object_schema(
        "Fault rules and a random seed. The same sequence of requests always gets the same faults.",
        {
            "seed": integer("Seed for all random decisions. Defaults to 0."),
            "rules": _build_ref_array_schema("FaultRule", "Rules, evaluated in order until one fails the request."),
        },
    )
    return {
        "FaultScenario": scenario,
        "FaultScenarioList": list_schema("FaultScenario"),
        "FaultScenarioSpec": spec,
        **_build_rule_schemas(),
        **_build_status_schemas(),
    }


def _build_rule_schemas() -> dict[str, JsonObject]:
    probability = {
        "description": "Probability, from 0 to 1, that a matching request is affected. Defaults to 1.",
        "format": "double",
        "type": ["number", "null"],
    }
    rule = object_schema(
        "A fault and the requests to which it applies.",
        {
            "name": string("Name shown in responses and the transcript. Must be a DNS label. Required."),
            "match": sim_reference("FaultMatch", "The requests to match. Defaults to all that support the effect."),
            "probability": probability,
            "every": integer("Affect every Nth matching request. Cannot be combined with probability."),
            "times": integer("Maximum number of times to inject the fault."),
            "effect": sim_reference("FaultEffect", "The fault to inject. Required."),
        },
    )
    match = object_schema(
        "Selects requests by target and client. Omitted fields match everything. In names, * is a wildcard.",
        {
            "verbs": string_array(
                "Verbs, such as get, list, watch, create, update, patch, delete or deletecollection."
            ),
            "groups": string_array('API groups; "" is the core group.'),
            "resources": string_array(
                "Resources, such as pods, pods/status, */scale or *. A plain name does not match subresources."
            ),
            "namespaces": string_array("Namespaces of the requested objects."),
            "names": string_array("Object names as they appear in the URL. A create request has no name."),
            "userAgents": string_array("User-Agent header values, such as kubectl/*."),
            "users": string_array("Usernames, such as system:serviceaccount:default:*."),
            "from": string(f"Start of the active period, in cluster time since the scenario was set. {_DURATION}"),
            "until": string(f"End of the active period, in cluster time since the scenario was set. {_DURATION}"),
            "first": integer("Apply the rule to only the first N matching requests."),
        },
    )
    effect = object_schema(
        "The effect on a request: a delay, a failure or a watch disruption.",
        {
            "status": integer("HTTP status to return: 409, 410, 429, 500, 503 or 504."),
            "retryAfter": integer("Retry-After header in seconds. Defaults to 1 for a 429 and is omitted for a 503."),
            "reset": boolean("Reset the connection without sending a response."),
            "when": string("Before (default) fails the request without processing it. After processes it first."),
            "latency": string(f"Response delay, in real time. {_DURATION}"),
            "latencyMost": string(f"If set, the delay is random between latency and this value. {_DURATION}"),
            "watch": sim_reference("FaultWatch", "The disruption to apply to a watch."),
        },
    )
    watch = object_schema(
        "A disruption of an established watch.",
        {
            "afterEvents": integer("End the watch after this many events, excluding bookmarks."),
            "after": string(f"End the watch after this much real time. {_DURATION}"),
            "ending": string("How the watch ends: Close (default), Reset, or Expired (an ERROR event with code 410)."),
            "dropBookmarks": boolean("Drop all bookmarks except the one that ends the initial events."),
        },
    )
    return {"FaultRule": rule, "FaultMatch": match, "FaultEffect": effect, "FaultWatch": watch}


def _build_status_schemas() -> dict[str, JsonObject]:
    status = object_schema(
        "The faults injected since the scenario was set.",
        {
            "since": reference(f"{META}.MicroTime", "Time at which the scenario was set."),
            "requests": integer("Number of requests evaluated."),
            "rules": _build_ref_array_schema("FaultRuleStatus", "Counters for each rule."),
            "transcript": _build_ref_array_schema("InjectedFault", "The most recently injected faults, oldest first."),
            "forgotten": integer("Number of older faults dropped from the transcript."),
        },
    )
    counts = object_schema(
        "Counters for one rule.",
        {
            "name": string("Name of the rule."),
            "matched": integer("Number of requests that matched the rule."),
            "hit": integer("Number of requests into which the fault was injected."),
        },
    )
    injected = object_schema(
        "An injected fault.",
        {
            "n": integer("Sequence number of the request among those evaluated."),
            "time": reference(f"{META}.MicroTime", "Time of the injection, on the cluster's clock."),
            "verb": string("Verb of the request."),
            "path": string("URL path of the request."),
            "userAgent": string("User-Agent header of the request."),
            "rule": string("Name of the rule that injected the fault."),
            "effect": string("The effect, for example: 429, reset after, latency 120ms, watch Close after 3 events."),
        },
    )
    return {"FaultScenarioStatus": status, "FaultRuleStatus": counts, "InjectedFault": injected}
