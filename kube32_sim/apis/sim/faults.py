"""Schemas of `faultscenarios`, served by `features/faults/resource` (see docs/how-to/faults.md)."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    build_kind_schema,
    build_list_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_sim_ref_array,
    describe_string,
    describe_string_array,
)

_DURATION = "A Go duration (500ms, 15s, 1m30s) or a number of seconds."


def build_definitions() -> dict[str, JsonObject]:
    scenario = build_kind_schema(
        "FaultScenario",
        "Injects API faults to test clients. The only FaultScenario is named `cluster`. It is not persisted.",
        spec=describe_sim_ref("FaultScenarioSpec", "The faults to inject."),
        status=describe_sim_ref("FaultScenarioStatus", "The faults injected so far."),
    )
    spec = describe_object(
        "Fault rules and a random seed. The same sequence of requests always gets the same faults.",
        {
            "seed": describe_integer("Seed for all random decisions. Defaults to 0."),
            "rules": describe_sim_ref_array("FaultRule", "Rules, evaluated in order until one fails the request."),
        },
    )
    return {
        "FaultScenario": scenario,
        "FaultScenarioList": build_list_schema("FaultScenario"),
        "FaultScenarioSpec": spec,
        **_build_rule_schemas(),
        **_build_effect_schemas(),
        **_build_status_schemas(),
    }


def _build_rule_schemas() -> dict[str, JsonObject]:
    probability = {
        "description": "Probability, from 0 to 1, that a matching request is affected. Defaults to 1.",
        "format": "double",
        "type": ["number", "null"],
    }
    rule = describe_object(
        "A fault and the requests to which it applies.",
        {
            "name": describe_string("Name shown in responses and the transcript. Must be a DNS label. Required."),
            "match": describe_sim_ref(
                "FaultMatch", "The requests to match. Defaults to all that the effect can apply to."
            ),
            "probability": probability,
            "every": describe_integer("Affect every Nth matching request. Cannot be combined with probability."),
            "times": describe_integer("Maximum number of times to inject the fault."),
            "effect": describe_sim_ref("FaultEffect", "The fault to inject. Required."),
        },
    )
    match = describe_object(
        "Selects requests by target and client. Omitted fields match everything. In names, * is a wildcard.",
        {
            "verbs": describe_string_array(
                "Verbs, such as get, list, watch, create, update, patch, delete or deletecollection."
            ),
            "groups": describe_string_array('API groups; "" is the core group.'),
            "resources": describe_string_array(
                "Resources, such as pods, pods/status, */scale or *. A plain name does not match subresources."
            ),
            "namespaces": describe_string_array("Namespaces of the requested objects."),
            "names": describe_string_array("Object names as they appear in the URL. A create request has no name."),
            "userAgents": describe_string_array("User-Agent header values, such as kubectl/*."),
            "users": describe_string_array("Usernames, such as system:serviceaccount:default:*."),
            "from": describe_string(
                f"Start of the active period, in cluster time since the scenario was set. {_DURATION}"
            ),
            "until": describe_string(
                f"End of the active period, in cluster time since the scenario was set. {_DURATION}"
            ),
            "first": describe_integer("Apply the rule to only the first N matching requests."),
        },
    )
    return {"FaultRule": rule, "FaultMatch": match}


def _build_effect_schemas() -> dict[str, JsonObject]:
    effect = describe_object(
        "The effect on a request: a delay, a failure, an outage or the disruption of a stream.",
        {
            "status": describe_integer(
                "HTTP status to return: 401, 403, 404, 409, 410, 429, 500, 502, 503 or 504. A 404 applies to requests "
                "for one object, and does not delete it. A 409 applies to creates only if match.verbs names create, "
                "and is then a conflict over a ResourceQuota. A watch gets a 410 as an ERROR event, after HTTP 200."
            ),
            "retryAfter": describe_integer(
                "Retry-After header of a 429 or 503, in seconds. If unset, a 429 uses 1 and a 503 has no such header."
            ),
            "reset": describe_boolean("Reset the connection without sending a response."),
            "when": describe_string(
                "When to inject the fault: Before (default) or After the request is processed. "
                "After applies only to writes."
            ),
            "latency": describe_string(f"Response delay, in real time. {_DURATION}"),
            "latencyMost": describe_string(f"If set, the delay is random between latency and this value. {_DURATION}"),
            "outage": describe_string(
                "Make the server unavailable for this much real time to the clients that match.users and "
                "match.userAgents select. Their streams and requests are reset; set `status` to answer requests "
                f"with an error instead. Afterward, they must list again before they can watch. {_DURATION}"
            ),
            "watch": describe_sim_ref(
                "FaultWatch", "The disruption to apply to a watch, a followed log or an exec session."
            ),
        },
    )
    watch = describe_object(
        "A disruption of an established watch. If match.resources names pods/log or a session like pods/exec, `after` "
        "and `silence` with the ending Close or Reset also apply to a followed log or a session.",
        {
            "afterEvents": describe_integer("End the watch after this many events, excluding bookmarks."),
            "beforeEvent": describe_integer(
                "End the watch when its Nth event occurs, without sending that event. Initial events count."
            ),
            "eventType": describe_string(
                "Count only events of this type for `beforeEvent` or `afterEvents`: ADDED, MODIFIED or DELETED."
            ),
            "after": describe_string(f"End the watch after this much real time. {_DURATION}"),
            "silence": describe_string(
                "Make the stream hang for this much real time before it ends, even past its timeout. By "
                "default, it hangs after a watch's initial events or before a log's first line. To choose "
                f"another moment, set `after`, `afterEvents` or `beforeEvent`. {_DURATION}"
            ),
            "delay": describe_string(f"Send each event at least this much later, in real time. {_DURATION}"),
            "ending": describe_string(
                "How the watch ends: Close (default), Reset, or Expired (an ERROR event with code 410). After a "
                "silence, Expired also expires later watches of the resource that start from an older revision."
            ),
            "dropBookmarks": describe_boolean("Drop all bookmarks except the one that ends the initial events."),
        },
    )
    return {"FaultEffect": effect, "FaultWatch": watch}


def _build_status_schemas() -> dict[str, JsonObject]:
    status = describe_object(
        "The faults injected since the scenario was set.",
        {
            "since": describe_ref(f"{META}.MicroTime", "Time at which the scenario was set."),
            "requests": describe_integer("Number of requests evaluated."),
            "rules": describe_sim_ref_array("FaultRuleStatus", "Counters for each rule."),
            "transcript": describe_sim_ref_array("InjectedFault", "The most recently injected faults, oldest first."),
            "forgotten": describe_integer("Number of older faults dropped from the transcript."),
        },
    )
    counts = describe_object(
        "Counters for one rule.",
        {
            "name": describe_string("Name of the rule."),
            "matched": describe_integer("Number of requests that matched the rule."),
            "hit": describe_integer("Number of requests into which the fault was injected. An outage counts once."),
        },
    )
    injected = describe_object(
        "An injected fault.",
        {
            "n": describe_integer("Sequence number of the request among those evaluated."),
            "time": describe_ref(f"{META}.MicroTime", "Time of the injection, on the cluster's clock."),
            "verb": describe_string("Verb of the request."),
            "path": describe_string("URL path of the request."),
            "userAgent": describe_string("User-Agent header of the request."),
            "rule": describe_string("Name of the rule that injected the fault."),
            "effect": describe_string(
                'Summary of the effect, such as "429", "latency 120ms" or "watch Close after 3 events".'
            ),
        },
    )
    return {"FaultScenarioStatus": status, "FaultRuleStatus": counts, "InjectedFault": injected}
