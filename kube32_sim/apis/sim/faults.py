"""`faultscenarios`: faults of the API that were asked for; `features/faults/resource` keeps them (docs/faults.md)."""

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
    text_list,
)

_DURATION = "As Go writes durations (500ms, 15s, 1m30s), or a number of seconds."


def _ref_array(name: str, description: str) -> JsonObject:
    return {"description": description, "items": sim_reference(name, description), "type": ["array", "null"]}


def definitions() -> dict[str, JsonObject]:
    scenario = kind_schema(
        "FaultScenario",
        "Faults of the API, for clients to be tried with: there is at most one, named cluster. Nothing keeps it.",
        spec=sim_reference("FaultScenarioSpec", "Which faults."),
        status=sim_reference("FaultScenarioStatus", "What they did."),
    )
    spec = object_schema(
        "Rules, and the seed of their chance: the same requests in the same order meet the same faults.",
        {
            "seed": integer("Of all chance. 0 unless given."),
            "rules": _ref_array("FaultRule", "Looked at in their order, up to the first that fails the request."),
        },
    )
    return {
        "FaultScenario": scenario,
        "FaultScenarioList": list_schema("FaultScenario"),
        "FaultScenarioSpec": spec,
        **_rule_schemas(),
        **_status_schemas(),
    }


def _rule_schemas() -> dict[str, JsonObject]:
    chance = {
        "description": "Of each request that matches, from 0 to 1. 1 unless given.",
        "format": "double",
        "type": ["number", "null"],
    }
    rule = object_schema(
        "One fault, and which requests it is for.",
        {
            "name": string("Of the rule, as answers and the transcript tell it: a DNS label. Required."),
            "match": sim_reference("FaultMatch", "Which requests; all that the effect can be of unless given."),
            "probability": chance,
            "every": integer("Every so manieth request that matches, instead of a probability."),
            "times": integer("It happens so often and no more."),
            "effect": sim_reference("FaultEffect", "What happens. Required."),
        },
    )
    match = object_schema(
        "Requests by what they ask for and who asks; what is not given matches all. In names * stands for anything.",
        {
            "verbs": text_list("Such as get, list, watch, create, update, patch, delete, deletecollection."),
            "groups": text_list('API groups; "" is the core group.'),
            "resources": text_list("Such as pods, pods/status, */scale or *; pods alone is without its subresources."),
            "namespaces": text_list("Of the objects."),
            "names": text_list("Of the objects, as the URL has them: a create has none."),
            "userAgents": text_list("As the header User-Agent has them, such as kubectl/*."),
            "users": text_list("Names of who asks, such as system:serviceaccount:default:*."),
            "from": string(f"How long after the scenario was set, by the cluster's clock, it begins. {_DURATION}"),
            "until": string(f"The same of its end. {_DURATION}"),
            "first": integer("Only so many of the requests that match."),
        },
    )
    effect = object_schema(
        "What happens to a request: a delay, a failure, or what becomes of its watch.",
        {
            "status": integer("It is answered with 409, 410, 429, 500, 503 or 504."),
            "retryAfter": integer("Seconds in the header Retry-After of a 429 (1 unless given) or 503 (none)."),
            "reset": boolean("Its connection is reset, without an answer."),
            "when": string("Before the work (the default), or After: a write happens and its answer is lost."),
            "latency": string(f"Its answer is so late, in real time. {_DURATION}"),
            "latencyMost": string(f"Or between latency and this, by chance. {_DURATION}"),
            "watch": sim_reference("FaultWatch", "What becomes of a watch."),
        },
    )
    watch = object_schema(
        "What becomes of a watch that has begun.",
        {
            "afterEvents": integer("It ends after so many events, bookmarks not counted."),
            "after": string(f"It ends after this time, in real time. {_DURATION}"),
            "ending": string("How: Close (the default), Reset, or Expired, an ERROR event of 410."),
            "dropBookmarks": boolean("No bookmarks are sent, but for that which ends the initial events."),
        },
    )
    return {"FaultRule": rule, "FaultMatch": match, "FaultEffect": effect, "FaultWatch": watch}


def _status_schemas() -> dict[str, JsonObject]:
    status = object_schema(
        "What the faults did since the scenario was set.",
        {
            "since": reference(f"{META}.MicroTime", "When it was set."),
            "requests": integer("How many requests were looked at."),
            "rules": _ref_array("FaultRuleStatus", "The same of each rule."),
            "transcript": _ref_array("FaultMet", "The latest faults that happened, the first first."),
            "forgotten": integer("How many happened before those in the transcript."),
        },
    )
    counts = object_schema(
        "What one rule did.",
        {
            "name": string("Of the rule."),
            "matched": integer("How many requests were of those it is for."),
            "hit": integer("To how many it happened."),
        },
    )
    met = object_schema(
        "One fault that happened.",
        {
            "n": integer("Which of the requests that were looked at."),
            "time": reference(f"{META}.MicroTime", "When, by the cluster's clock."),
            "verb": string("Of the request."),
            "path": string("Of the request."),
            "userAgent": string("Who sent it."),
            "rule": string("Whose fault it is."),
            "effect": string("What happened: 429, reset after, latency 120ms, watch Close after 3 events."),
        },
    )
    return {"FaultScenarioStatus": status, "FaultRuleStatus": counts, "FaultMet": met}
