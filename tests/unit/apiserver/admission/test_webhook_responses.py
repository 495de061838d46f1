"""Test the parsing of admission webhook responses and configurations."""

import base64
from typing import Any

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apis.admissionregistration import REVIEW_VERSIONS
from kube32_sim.apiserver.admission.webhook import review
from kube32_sim.apiserver.admission.webhook.configuration import compile_webhooks

JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-5, 700) | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=4), inner, max_size=3),
    max_leaves=8,
)
RESPONSE = st.fixed_dictionaries(
    {},
    optional={
        "uid": st.just("u") | JSON,
        "allowed": JSON,
        "status": st.fixed_dictionaries({}, optional=dict.fromkeys(("code", "message", "reason", "details"), JSON))
        | JSON,
        "patch": st.sampled_from(["", "W10=", "e30=", "bnVsbA=="]) | JSON,
        "patchType": st.just("JSONPatch") | JSON,
        "warnings": JSON,
    },
)


@pytest.mark.slow
@given(RESPONSE, st.sampled_from(REVIEW_VERSIONS), st.booleans())
def test_arbitrary_response_is_parsed_or_rejected_cleanly(
    response: dict[str, Any], version: str, mutating: bool
) -> None:
    body = {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{version}", "response": response}
    try:
        parsed = review.parse_response(200, orjson.dumps(body), "u", version, mutating=mutating)
    except review.InvalidResponseError:
        return
    error = review.build_denied_error("w", parsed.status)
    assert 400 <= error.code <= 599
    orjson.dumps(error.to_status())
    assert all(isinstance(text, str) for text in parsed.warnings)
    assert parsed.patch is None or all(isinstance(operation, dict) for operation in parsed.patch)


@given(st.integers(100, 599), st.binary(max_size=40))
def test_arbitrary_bytes_are_rejected(code: int, data: bytes) -> None:
    with pytest.raises(review.InvalidResponseError):
        review.parse_response(code, data, "u", "v1", mutating=True)


def encoded(value: Any) -> str:
    return base64.b64encode(orjson.dumps(value)).decode()


INVALID_PATCHES = [
    (True, {"patch": "W10="}, "webhook returned response.patch but not response.patchType"),
    (True, {"patchType": "JSONPatch"}, "webhook returned response.patchType but not response.patch"),
    (True, {"patch": "W10=", "patchType": ""}, 'webhook returned invalid response.patchType of ""'),
    (True, {"patch": encoded([{}]), "patchType": "Merge"}, 'unsupported patch type "Merge"'),
    (True, {"patch": "!", "patchType": "JSONPatch"}, "illegal base64 data"),
    (True, {"patch": encoded({}), "patchType": "JSONPatch"}, "received undecodable patch in webhook response"),
    (True, {"patch": encoded([1]), "patchType": "JSONPatch"}, "received undecodable patch in webhook response"),
    (True, {"patch": "W1s=", "patchType": "JSONPatch"}, "received undecodable patch in webhook response"),
    (False, {"patch": "W10=", "patchType": "JSONPatch"}, "validating webhook may not return response.patch"),
    (False, {"patchType": "JSONPatch"}, "validating webhook may not return response.patchType"),
]


@pytest.mark.parametrize(("mutating", "response", "message"), INVALID_PATCHES)
def test_invalid_patch_response_is_rejected(mutating: bool, response: dict[str, Any], message: str) -> None:
    response = {"uid": "u", "allowed": True, **response}
    body = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response}
    with pytest.raises(review.InvalidResponseError) as caught:
        review.parse_response(200, orjson.dumps(body), "u", "v1", mutating=mutating)
    assert message in str(caught.value)


def test_empty_patch_is_ignored() -> None:
    response = {"uid": "u", "allowed": True, "patch": "W10=", "patchType": "JSONPatch"}
    body = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response}
    assert not review.parse_response(200, orjson.dumps(body), "u", "v1", mutating=True).patch


MESSAGES_BY_STATUS = {
    400: "the server rejected our request for an unknown reason",
    403: "said",
    418: "the server responded with the status code 418 but did not return more information",
    429: "the server has received too many requests and has asked us to try again later",
    500: 'an error on the server ("said") has prevented the request from succeeding',
    503: "the server is currently unable to handle the request",
}


@pytest.mark.parametrize("code", MESSAGES_BY_STATUS)
def test_http_error_status_produces_upstream_message(code: int) -> None:
    with pytest.raises(review.InvalidResponseError) as caught:
        review.parse_response(code, b" said\n", "u", "v1", mutating=False)
    assert str(caught.value) == f"failed to call webhook: {MESSAGES_BY_STATUS[code]}"


def test_compile_webhooks_applies_settings_and_defaults() -> None:
    hooks: list[dict[str, Any]] = [
        {
            "name": "a",
            "sideEffects": "Some",
            "failurePolicy": "Ignore",
            "admissionReviewVersions": ["v9", "v1beta1", "v1"],
        },
        {"name": "b", "sideEffects": "NoneOnDryRun", "reinvocationPolicy": "IfNeeded", "timeoutSeconds": 3},
        {"name": "c", "sideEffects": "None", "matchConditions": [{"name": "n", "expression": "true"}]},
    ]
    compiled = compile_webhooks({"metadata": {"name": "m"}, "webhooks": hooks})
    assert [hook.key for hook in compiled] == [("m", "a"), ("m", "b"), ("m", "c")]
    assert [
        (hook.version, hook.timeout, hook.fail_open, hook.reinvoke, hook.supports_dry_run) for hook in compiled
    ] == [
        ("v1beta1", 10, True, False, False),
        ("", 3, False, True, True),
        ("", 10, False, False, True),
    ]
    assert [hook.conditions is not None for hook in compiled] == [False, False, True]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"response": None}, "webhook response was absent"),
        ({"response": {"uid": "other"}}, 'expected response.uid="u", got "other"'),
        ({"response": {"uid": "u", "allowed": "false"}}, "cannot unmarshal"),
        ({"kind": "Other"}, 'no kind "Other" is registered'),
        ({"apiVersion": "v1"}, 'is registered for version "v1"'),
        ({"apiVersion": "admission.k8s.io/v1beta1"}, "unknown conversion"),
        ({"response": []}, "cannot unmarshal"),
        ({"response": {"uid": "u", "patch": 1}}, "cannot unmarshal"),
        ({"kind": ""}, "got admission.k8s.io/v1, Kind=$"),
    ],
)
def test_malformed_review_is_rejected(change: dict[str, Any], message: str) -> None:
    body = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": {"uid": "u"}} | change
    with pytest.raises(review.InvalidResponseError, match=message):
        review.parse_response(200, orjson.dumps(body), "u", "v1", mutating=False)
