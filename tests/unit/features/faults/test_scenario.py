"""Test the validation and request matching of fault scenarios."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.features.faults.named import build_effect, build_rule
from kube32_sim.features.faults.reachability import check_rule
from kube32_sim.features.faults.scenario import (
    STATUSES,
    VERBS,
    RequestAttributes,
    Rule,
    decode_scenario,
    format_error,
    parse_spec,
)
from tests.support.faults import rule


def spec_errors(*rules: JsonObject, **spec: Any) -> dict[str, str]:
    return {error.field: error.message for error in parse_spec({"rules": list(rules), **spec})[1]}


def parse_rule(effect: JsonObject | None = None, **match: Any) -> Rule:
    scenario, errors = parse_spec({"rules": [rule(effect=effect or {"latency": "1s"}, match=match)]})
    assert not errors
    return scenario.rules[0]


def request(verb: str = "get", resource: str = "pods", **overrides: Any) -> RequestAttributes:
    defaults = {"group": "", "namespace": "default", "name": "web-0", "user_agent": "kubectl/v1.36.0", "user": "bob"}
    return RequestAttributes(verb=verb, resource=resource, **{**defaults, **overrides})


@pytest.mark.parametrize(
    ("effect", "field", "message"),
    [
        ({}, "", "Required value: must specify `status`, `reset`, `latency`, `outage` or `watch`"),
        ({"status": 418}, ".status", 'values: "401", "403", "404", "409", "410", "429", "500", "502", "503", "504"'),
        ({"status": 503, "reset": True}, ".reset", "cannot be combined with `status`"),
        ({"status": 503, "watch": {"after": "1s"}}, ".watch", "cannot be combined with `status`"),
        ({"reset": True, "watch": {"after": "1s"}}, ".watch", "cannot be combined with `reset`"),
        ({"status": 429, "when": "After"}, ".when", "429 implies that nothing was written"),
        ({"status": 503, "when": "Later"}, ".when", 'supported values: "Before", "After"'),
        ({"watch": {"after": "1s"}, "when": "After"}, ".when", "'After' cannot be combined with `watch`"),
        ({"status": 500, "retryAfter": 1}, ".retryAfter", "requires `status` to be 429 or 503"),
        ({"status": 429, "retryAfter": -1}, ".retryAfter", "must be at least 0"),
        ({"latency": "soon"}, ".latency", "invalid duration"),
        ({"latency": "11m"}, ".latency", "no longer than 600s"),
        ({"latencyMost": "1s"}, ".latency", "Required value"),
        ({"latency": "2s", "latencyMost": "1s"}, ".latencyMost", "less than `latency`"),
        ({"watch": {}}, ".watch", "`beforeEvent`, `afterEvents`, `after`, `silence`, `delay` or `dropBookmarks`"),
        ({"watch": {"ending": "Reset"}}, ".watch.after", "`afterEvents` or `silence` if `ending` is set"),
        ({"watch": {"after": "1s", "ending": "Loudly"}}, ".watch.ending", '"Close", "Reset", "Expired"'),
        ({"watch": {"afterEvents": 0}}, ".watch.afterEvents", "must be at least 1"),
        ({"watch": {"beforeEvent": 0}}, ".watch.beforeEvent", "must be at least 1"),
        ({"watch": {"beforeEvent": 2, "afterEvents": 1}}, ".watch.beforeEvent", "combined with `afterEvents`"),
        ({"watch": {"beforeEvent": 1, "eventType": "Gone"}}, ".watch.eventType", '"ADDED", "MODIFIED", "DELETED"'),
        ({"watch": {"after": "1s", "eventType": "ADDED"}}, ".watch.eventType", "requires `beforeEvent`"),
        ({"outage": "0s"}, ".outage", "must be longer than 0s"),
        ({"outage": "5s", "status": 409}, ".status", "429, 500, 502, 503, 504 in an outage"),
        ({"outage": "5s", "when": "After"}, ".when", "cannot be combined with `outage`"),
        ({"outage": "5s", "latency": "1s"}, ".latency", "cannot be combined with `outage`"),
        ({"outage": "5s", "watch": {"after": "1s"}}, ".watch", "cannot be combined with `outage`"),
    ],
)
def test_invalid_effect_is_rejected(effect: JsonObject, field: str, message: str) -> None:
    assert message in spec_errors(rule(effect=effect))[f"spec.rules[0].effect{field}"]


@pytest.mark.parametrize(
    ("broken", "field", "message"),
    [
        ({"name": ""}, "name", "Required value"),
        ({"name": "a b"}, "name", "must be a DNS label"),
        ({"name": "a" * 64}, "name", "must be a DNS label"),
        ({"probability": 1.01}, "probability", "between 0 and 1"),
        ({"probability": -0.5}, "probability", "between 0 and 1"),
        ({"probability": 0.5, "every": 2}, "every", "cannot be combined with `probability`"),
        ({"every": 0}, "every", "at least 1"),
        ({"every": 3, "match": {"first": 2}}, "every", "would never fire"),
        ({"times": 0}, "times", "at least 1"),
        ({"match": {"first": 0}}, "match.first", "at least 1"),
        ({"match": {"from": "x"}}, "match.from", "invalid duration"),
        ({"match": {"from": "2s", "until": "1s"}}, "match.until", "later than `match.from`"),
        ({"match": {"from": "2s", "until": "2s"}}, "match.until", "later than `match.from`"),
        ({"match": {"verbs": ["get", "post"]}}, "match.verbs[1]", "Unsupported value"),
        ({"match": {"verbs": ["get"]}, "effect": {"status": 409}}, "match.verbs[0]", "create, update, patch, delete"),
        ({"match": {"verbs": ["get"]}, "effect": {"status": 410}}, "match.verbs[0]", "verbs: list, watch"),
        ({"match": {"verbs": ["list"]}, "effect": {"watch": {"after": "1s"}}}, "match.verbs[0]", "verbs: watch"),
        ({"match": {"verbs": ["get"]}, "effect": {"reset": True, "when": "After"}}, "match.verbs[0]", "verbs: create"),
        ({"match": {"groups": ["sim.kube32.io"]}}, "match.groups[0]", "faults cannot be injected"),
        ({"match": {"resources": ["pods/"]}}, "match.resources[0]", "pods/status"),
        ({"match": {"users": [""]}}, "match.users[0]", "Required value"),
        ({"match": {"names": ["n" * 254]}}, "match.names[0]", "Too long"),
        ({"match": {"names": ["n"] * 101}}, "match.names", "Too many"),
    ],
)
def test_invalid_rule_is_rejected(broken: JsonObject, field: str, message: str) -> None:
    errors = spec_errors({**rule(), **broken})
    assert message in errors[f"spec.rules[0].{field}"]


def test_values_at_the_limits_are_accepted() -> None:
    effect = {"latency": "10m", "latencyMost": "10m", "status": 429, "retryAfter": 0}
    assert spec_errors(rule("a" * 63, effect, {"first": 2, "names": ["n" * 253] * 100}, every=2)) == {}
    assert spec_errors(*(rule(f"r{number}") for number in range(100))) == {}


def test_invalid_scenario_is_rejected() -> None:
    assert spec_errors() == {"spec.rules": "Required value: must contain at least one rule"}
    assert spec_errors(rule("a"), rule("a")) == {"spec.rules[1].name": 'Duplicate value: "a"'}
    assert "spec.rules" in spec_errors(*(rule(f"r{number}") for number in range(101)))
    assert spec_errors(rule(), seed=-1) == {"spec.seed": "Invalid value: -1: must be at least 0"}


@pytest.mark.parametrize(
    ("match", "effect", "message"),
    [
        ({"resources": ["pods", "pod"]}, None, 'resources[1]: Invalid value: "pod": can never match: use the plural'),
        ({"resources": ["deployments.apps"]}, None, "use the plural name, deployments"),
        ({"resources": ["ConfigMap"]}, None, "use the plural name, configmaps"),
        ({"resources": ["pods/logs"]}, None, "the subresources of pods are: "),
        ({"resources": ["jobs"], "groups": ["apps"]}, None, "have no such resource"),
        ({"resources": ["widgets/log"]}, None, "have no such resource"),
        ({"groups": ["apps/v1"]}, None, "without a version"),
        ({"groups": ["core"]}, None, "the core group is"),
        ({"resources": ["pods/status"], "verbs": ["list"]}, None, "the possible verbs are: get, patch, update"),
        ({"verbs": ["list", "watch"], "names": ["web"]}, None, "no name in their URL"),
        ({"resources": ["pods"], "verbs": ["create"], "names": ["web"]}, None, "no name in their URL"),
        ({"resources": ["nodes"], "namespaces": ["default"]}, None, "cluster-scoped"),
        ({"resources": ["nodes"], "verbs": ["create"]}, {"status": 409}, "conflicts only over a ResourceQuota"),
        ({"resources": ["pods/status"]}, {"watch": {"after": "1s"}}, "the effect applies to no request"),
        ({"resources": ["pods/log"]}, {"watch": {"afterEvents": 1}}, "the effect applies to no request"),
        ({"resources": ["pods/log"]}, {"watch": {"delay": "1s"}}, "the effect applies to no request"),
        ({"resources": ["pods/log"]}, build_effect("expire:1s"), "the effect applies to no request"),
        ({"resources": ["pods"], "verbs": ["get"]}, {"watch": {"after": "1s"}}, "the possible verbs are: watch"),
    ],
)
def test_rule_that_can_never_match_is_rejected(match: JsonObject, effect: JsonObject | None, message: str) -> None:
    (error,) = check_rule("rule", parse_rule(effect, **match), build_builtin_table())
    assert message in f"{error.field}: {error.message}"


@pytest.mark.parametrize(
    ("field", "message"),
    [("effects: {}", 'unknown field "spec.rules[0].effects"'), ("probability: often", "of type float64")],
)
def test_unknown_or_mistyped_field_is_rejected(field: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        decode_scenario(f"kind: FaultScenario\nspec:\n  rules:\n  - {field}")
    assert message in format_error(caught.value)


@pytest.mark.parametrize(
    ("match", "attributes", "expected"),
    [
        ({}, {}, True),
        ({"verbs": ["list", "get"]}, {}, True),
        ({"verbs": ["list"]}, {}, False),
        ({"verbs": ["*"]}, {}, True),
        ({"groups": [""]}, {}, True),
        ({"groups": ["apps"]}, {}, False),
        ({"groups": []}, {}, True),
        ({"resources": ["pods"]}, {"resource": "pods/status"}, False),
        ({"resources": ["pods/*"]}, {"resource": "pods/status"}, True),
        ({"resources": ["pods/*"]}, {}, False),
        ({"resources": ["*/status"]}, {"resource": "pods/status"}, True),
        ({"resources": ["*"]}, {"resource": "pods/status"}, True),
        ({"namespaces": ["kube-*"]}, {}, False),
        ({"names": ["web-*"]}, {}, True),
        ({"names": ["*"]}, {"name": ""}, True),
        ({"userAgents": ["kubectl/*"]}, {}, True),
        ({"userAgents": ["Kubectl/*"]}, {}, False),
        ({"users": ["alice", "bob"]}, {}, True),
    ],
)
def test_rule_matches_request_attributes(match: JsonObject, attributes: JsonObject, expected: bool) -> None:
    assert parse_rule(**match).matches(request(**attributes), 0.0) is expected


def test_rule_matches_only_within_time_window() -> None:
    timed = parse_rule(**{"from": "10s", "until": "1m"})
    assert [elapsed for elapsed in (0, 9.9, 10, 59.9, 60, 3600) if timed.matches(request(), elapsed)] == [10, 59.9]


@pytest.mark.parametrize("status", STATUSES)
def test_status_applies_only_to_verbs_that_can_return_it(status: int) -> None:
    matched = {verb for verb in VERBS if parse_rule({"status": status}).matches(request(verb), 0.0)}
    named = {"get", "update", "patch", "delete"}
    assert matched == {404: named, 409: {"update", "patch", "delete"}, 410: set()}.get(status, set(VERBS))
    matched_historical = {
        verb for verb in VERBS if parse_rule({"status": status}).matches(request(verb, reads_history=True), 0.0)
    }
    assert matched_historical == {404: named, 409: {"update", "patch", "delete"}, 410: {"list", "watch"}}.get(
        status, set(VERBS)
    )


def test_conflict_applies_only_to_creates_that_a_quota_can_count() -> None:
    conflict = parse_rule({"status": 409}, verbs=["create"])
    assert conflict.matches(request("create"), 0.0)
    assert not conflict.matches(request("create", "nodes", namespace=""), 0.0)
    assert not conflict.matches(request("create", "pods/eviction"), 0.0)


def test_watch_effect_applies_to_a_log_only_if_it_is_named_and_followed() -> None:
    close = {"watch": {"after": "1s"}}
    followed = request("get", "pods/log", is_stream=True)
    assert parse_rule(close, resources=["pods/log"]).matches(followed, 0.0)
    assert not parse_rule(close, resources=["*"]).matches(followed, 0.0)
    assert not parse_rule(close, resources=["pods/log"]).matches(request("get", "pods/log"), 0.0)


@pytest.mark.parametrize(
    ("name", "summary"),
    [
        ("429", "429"),
        ("conflict", "409"),
        ("reset", "reset"),
        ("lost-response", "reset after"),
        ("slow:2s", "latency 2s"),
        ("reset:2s", "watch Reset after 2s"),
        ("close:2s", "watch Close after 2s"),
        ("late:2s", "watch 2s late"),
        ("expire:2s", "watch Expired after 0s, silent for 2s first"),
        ("outage:2s", "outage 2s, reset"),
        ("close-before:DELETED", "watch Close before DELETED event 1"),
    ],
)
def test_short_name_stands_for_an_effect(name: str, summary: str) -> None:
    assert parse_rule(build_effect(name)).effect.summary == summary


def test_rule_for_the_nth_request_fires_once() -> None:
    match = {"verbs": ["get"], "resources": ["pods"], "names": ["web"]}
    built = build_rule("get", "pods", "500", name="web", nth=3)
    assert built == {"match": match, "effect": {"status": 500}, "every": 3, "times": 1}
    with pytest.raises(ValueError, match="cannot be combined with times"):
        build_rule("get", "pods", "500", nth=3, times=2)


def test_fault_effect_is_formatted_as_summary() -> None:
    expected = {
        "500 after": {"status": 500, "when": "After"},
        "latency 0.2s to 2s, 503": {"status": 503, "latency": "200ms", "latencyMost": "2s"},
        "latency 1s after": {"latency": "1s", "when": "After"},
        "reset": {"reset": True},
        "watch 1s late, Close after 0s, silent for 5s first": {"watch": {"delay": "1s", "silence": "5s"}},
        "watch Expired after 3 events or 10s, no bookmarks": {
            "watch": {"afterEvents": 3, "after": "10s", "ending": "Expired", "dropBookmarks": True}
        },
    }
    assert [parse_rule(effect).effect.summary for effect in expected.values()] == list(expected)


def test_scenario_can_be_a_yaml_flow_mapping() -> None:
    assert decode_scenario("{kind: FaultScenario, spec: {seed: 7}}")["spec"]["seed"] == 7
