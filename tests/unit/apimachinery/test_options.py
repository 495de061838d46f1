"""Test the parsing and validation of request options."""

import contextlib
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery import options
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import Query, parse_query
from tests.support.strategies import get_type

CONFIG_MAP_TYPE = get_type("", "configmaps")


def parse_list(text: str, *, watch: bool = False, name: str = "") -> options.ListOptions:
    return options.parse_list_options(parse_query(text), CONFIG_MAP_TYPE, watch=watch, name=name)


def error_of(call: Callable[[], Any]) -> tuple[int, str]:
    with pytest.raises(ApiError) as caught:
        call()
    return caught.value.code, caught.value.message


def test_list_options_are_parsed() -> None:
    plain = parse_list("")
    assert (plain.limit, plain.resource_version, plain.watch, plain.labels.matches_all) == (0, None, False, True)
    full = parse_list(
        "limit=5&continue=t&timeoutSeconds=7&labelSelector=a&labelSelector=b&fieldSelector=metadata.name%3Dx"
    )
    assert (full.limit, full.continue_, full.timeout_seconds) == (5, "t", 7)
    assert full.labels.text == "a"
    assert full.fields.get_required_value("metadata.name") == "x"
    assert parse_list("continue=t&resourceVersion=0").continue_ == "t"
    assert parse_list("resourceVersion=0&resourceVersionMatch=NotOlderThan").match == "NotOlderThan"
    assert parse_list("limit=-1").limit == 0
    assert parse_list("resourceVersion=0").resource_version == 0
    assert parse_list("resourceVersion=").resource_version is None
    assert parse_list("resourceVersion=17&resourceVersionMatch=Exact").match == "Exact"
    assert parse_list("allowWatchBookmarks=x").allow_bookmarks


def test_watch_options_are_parsed() -> None:
    query = "sendInitialEvents=true&allowWatchBookmarks=1&resourceVersionMatch=NotOlderThan"
    parsed = parse_list(query, watch=True)
    assert (parsed.watch, parsed.send_initial_events, parsed.allow_bookmarks) == (True, True, True)
    assert (
        parse_list("sendInitialEvents=false&resourceVersionMatch=NotOlderThan", watch=True).send_initial_events is False
    )
    by_name = parse_list("", watch=True, name="two")
    assert by_name.fields.get_required_value("metadata.name") == "two"
    same = parse_list("fieldSelector=metadata.name=two", watch=True, name="two")
    assert same.fields.text == by_name.fields.text


@pytest.mark.parametrize("text", ["metadata.name=three", "metadata.name!=two", "metadata.namespace=d"])
def test_field_selector_must_match_name_in_path(text: str) -> None:
    error = error_of(lambda: parse_list(f"fieldSelector={text}", watch=True, name="two"))
    assert error == (400, "fieldSelector metadata.name doesn't match requested name")


@pytest.mark.parametrize(
    ("text", "watch", "message"),
    [
        (
            "resourceVersion=0&resourceVersionMatch=Exact",
            False,
            'resourceVersionMatch: Forbidden: resourceVersionMatch "exact" is forbidden for resourceVersion "0"',
        ),
        (
            "resourceVersionMatch=Exact",
            False,
            "resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden unless resourceVersion is provided",
        ),
        (
            "resourceVersion=1&resourceVersionMatch=Bogus",
            False,
            'resourceVersionMatch: Unsupported value: "Bogus": supported values: "Exact", "NotOlderThan", ""',
        ),
        ("sendInitialEvents=true", False, "sendInitialEvents: Forbidden: sendInitialEvents is forbidden for list"),
        (
            "sendInitialEvents=true",
            True,
            "resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
        ),
        (
            "sendInitialEvents=true&resourceVersionMatch=Exact",
            True,
            "[resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to "
            "NotOlderThan, "
            'resourceVersionMatch: Unsupported value: "Exact": supported values: "NotOlderThan"]',
        ),
        (
            "resourceVersionMatch=NotOlderThan",
            True,
            "resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden for watch unless sendInitialEvents is "
            "provided",
        ),
    ],
)
def test_invalid_list_options_return_422(text: str, watch: bool, message: str) -> None:
    assert error_of(lambda: parse_list(text, watch=watch)) == (422, f'ListOptions.meta.k8s.io "" is invalid: {message}')


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("limit=abc", 'strconv.ParseInt: parsing "abc": invalid syntax'),
        ("limit=1.5", 'strconv.ParseInt: parsing "1.5": invalid syntax'),
        ("limit=99999999999999999999", 'strconv.ParseInt: parsing "99999999999999999999": value out of range'),
        ("timeoutSeconds=1_0", 'strconv.ParseInt: parsing "1_0": invalid syntax'),
        (
            "resourceVersion=abc",
            'invalid resource version: resourceVersion: Invalid value: "abc": strconv.ParseUint: parsing "abc": '
            "invalid syntax",
        ),
        (
            "resourceVersion=-1",
            'invalid resource version: resourceVersion: Invalid value: "-1": strconv.ParseUint: parsing "-1": '
            "invalid syntax",
        ),
        ("continue=x&resourceVersion=5", "specifying resource version is not allowed when using continue"),
    ],
)
def test_malformed_list_parameters_return_400(text: str, message: str) -> None:
    assert error_of(lambda: parse_list(text)) == (400, message)


def test_write_options_are_parsed() -> None:
    assert options.parse_create_options({}) == options.WriteOptions()
    query = parse_query("dryRun=All&dryRun=All&fieldManager=me&fieldValidation=Strict")
    assert options.parse_update_options(query) == options.WriteOptions(True, "me", "Strict")
    assert options.parse_update_options({"fieldManager": ["plain é ✓"]}).field_manager == "plain é ✓"
    assert options.parse_update_options({"fieldManager": ["m" * 128]}).field_manager == "m" * 128
    forced = parse_query("fieldManager=me&force=true")
    assert options.parse_patch_options(forced, apply=True) == options.WriteOptions(field_manager="me", force=True)


@pytest.mark.parametrize(
    ("read", "text", "message"),
    [
        (
            options.parse_create_options,
            "dryRun=all",
            'CreateOptions.meta.k8s.io "" is invalid: dryRun: Unsupported value: ["all"]: supported values: "All"',
        ),
        (
            options.parse_create_options,
            "dryRun=",
            'CreateOptions.meta.k8s.io "" is invalid: dryRun: Unsupported value: [""]: supported values: "All"',
        ),
        (
            options.parse_update_options,
            "fieldValidation=strict",
            'UpdateOptions.meta.k8s.io "" is invalid: fieldValidation: Unsupported value: "strict": supported values: '
            '"", "Ignore", "Strict", "Warn"',
        ),
        (
            options.parse_patch_options,
            "force=true",
            'PatchOptions.meta.k8s.io "" is invalid: force: Forbidden: may not be specified for non-apply patch',
        ),
        (
            lambda query: options.parse_patch_options(query, apply=True),
            "",
            'PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: is required for apply patch',
        ),
        (
            options.parse_patch_options,
            f"fieldManager={'m' * 129}",
            'PatchOptions.meta.k8s.io "" is invalid: fieldManager: Too long: may not be more than 128 bytes',
        ),
    ],
)
def test_invalid_write_options_return_422(read: Callable[[Query], Any], text: str, message: str) -> None:
    assert error_of(lambda: read(parse_query(text))) == (422, message)


def test_delete_options_are_parsed_from_query_or_body() -> None:
    query = parse_query("gracePeriodSeconds=0&propagationPolicy=Foreground&dryRun=All")
    assert options.parse_delete_options(query) == options.DeleteOptions(True, 0, "Foreground")
    body = {
        "kind": "DeleteOptions",
        "apiVersion": "apps/v1",
        "preconditions": {"uid": "u", "resourceVersion": "5"},
        "gracePeriodSeconds": -5,
    }
    expected = options.DeleteOptions(grace_period_seconds=-5, uid="u", resource_version="5")
    assert options.parse_delete_options(query, body) == expected, "the body overrides query parameters"
    assert options.parse_delete_options({}, {"orphanDependents": True}).propagation_policy == "Orphan"
    assert options.parse_delete_options({}, {"orphanDependents": False}).propagation_policy == "Background"
    assert options.parse_delete_options({}, {}) == options.DeleteOptions()


@pytest.mark.parametrize(
    ("body", "code", "message"),
    [
        (
            {"propagationPolicy": "Sideways"},
            422,
            'DeleteOptions.meta.k8s.io "" is invalid: propagationPolicy: Unsupported value: "Sideways": supported '
            'values: "Foreground", "Background", "Orphan", "nil"',
        ),
        (
            {"orphanDependents": True, "propagationPolicy": "Background"},
            422,
            'DeleteOptions.meta.k8s.io "" is invalid: propagationPolicy: Invalid value: "Background": '
            "orphanDependents and deletionPropagation cannot be both set",
        ),
        (
            {"dryRun": ["Bogus"]},
            422,
            'DeleteOptions.meta.k8s.io "" is invalid: dryRun: Unsupported value: ["Bogus"]: supported values: "All"',
        ),
        (
            {"kind": "Pod", "apiVersion": "v1"},
            400,
            'no kind "Pod" is registered for version "v1" in scheme "pkg/api/legacyscheme"',
        ),
        (
            {"gracePeriodSeconds": "5"},
            400,
            "json: cannot unmarshal string into Go struct field DeleteOptions.gracePeriodSeconds of type int64",
        ),
    ],
)
def test_invalid_delete_options_are_rejected(body: dict[str, Any], code: int, message: str) -> None:
    assert error_of(lambda: options.parse_delete_options({}, body)) == (code, message)


JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(max_size=3), inner, max_size=2),
    max_leaves=4,
)
FIELDS = st.sampled_from(
    ["kind", "apiVersion", "dryRun", "gracePeriodSeconds", "propagationPolicy", "orphanDependents", "preconditions"]
)


@pytest.mark.slow
@given(st.dictionaries(FIELDS, JSON_VALUES | st.fixed_dictionaries({"uid": JSON_VALUES})))
def test_arbitrary_delete_body_raises_only_api_error(body: dict[str, Any]) -> None:
    with contextlib.suppress(ApiError):
        options.parse_delete_options({}, body)


@given(st.dictionaries(st.sampled_from(["limit", "resourceVersion", "dryRun", "force", "watch"]), st.lists(st.text())))
def test_arbitrary_query_raises_only_api_error(query: dict[str, list[str]]) -> None:
    for read in (
        options.parse_create_options,
        options.parse_patch_options,
        options.parse_delete_options,
        options.parse_get_options,
    ):
        with contextlib.suppress(ApiError):
            read(query)
    with contextlib.suppress(ApiError):
        options.parse_list_options(query, CONFIG_MAP_TYPE)


def parse_log(text: str) -> options.LogOptions:
    return options.parse_log_options(parse_query(text), "p")


def test_log_options_are_parsed() -> None:
    assert parse_log("") == parse_log("sinceTime=&container=&previous=false&follow=0") == options.LogOptions()
    assert parse_log("container=c&previous=true&follow=1&timestamps=true&tailLines=0&limitBytes=1&sinceSeconds=1") == (
        options.LogOptions("c", True, True, True, 0, 1, 1)
    )
    assert parse_log("sinceTime=1970-01-01T01:00:10.5%2B01:00").since_time == 10.0


@pytest.mark.parametrize(
    ("query", "code", "message"),
    [
        ("tailLines=x", 400, 'strconv.ParseInt: parsing "x": invalid syntax'),
        ("tailLines=1_0", 400, 'strconv.ParseInt: parsing "1_0": invalid syntax'),
        ("limitBytes=" + "9" * 5000, 400, "value out of range"),
        ("tailLines=-1", 422, "tailLines: Invalid value: -1: must be greater than or equal to 0"),
        ("limitBytes=0", 422, "limitBytes: Invalid value: 0: must be greater than 0"),
        ("sinceSeconds=0", 422, "sinceSeconds: Invalid value: 0: must be greater than 0"),
        ("sinceSeconds=1&sinceTime=2026-01-01T00:00:00Z", 422, "at most one of `sinceTime` or `sinceSeconds`"),
        ("sinceTime=noon", 400, 'parsing time "noon" as "2006-01-02T15:04:05Z07:00": cannot parse "noon" as "2006"'),
    ],
)
def test_invalid_log_options_are_rejected(query: str, code: int, message: str) -> None:
    error = error_of(lambda: parse_log(query))
    assert error[0] == code
    assert message in error[1]


@pytest.mark.parametrize(
    ("manager", "messages"),
    [
        ("a\tb", ["invalid character U+0009 (at position 1)"]),
        ("é\n\x7f", ["invalid character U+000A (at position 2)", "invalid character U+007F (at position 3)"]),
    ],
)
def test_field_manager_must_be_printable(manager: str, messages: list[str]) -> None:
    with pytest.raises(ApiError) as caught:
        options.parse_update_options({"fieldManager": [manager]})
    causes = (caught.value.details or {})["causes"]
    assert [cause["message"].rpartition(": ")[2] for cause in causes] == messages
