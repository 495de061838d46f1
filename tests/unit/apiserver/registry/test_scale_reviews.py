"""Tests for the scale subresource, reviews and token requests."""

from collections.abc import Sequence
from typing import Any

import pytest

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.autoscaling.scale import apply_scale, to_scale
from kube32_sim.apis.core.service_account_tokens import SigningKey, verify_token
from kube32_sim.apiserver.registry.reviews import (
    AuthenticationResult,
    ReviewContext,
    check_token_request,
    issue_token,
    review,
)
from tests.support.strategies import NOW, TABLE, UID

ADMIN = User("admin", "", ("system:masters", "system:authenticated"))


def type_of(group: str, kind: str) -> ResourceType:
    resource_type = TABLE.get_by_kind(group, "v1", kind)
    assert resource_type is not None
    return resource_type


DEPLOYMENT = type_of("apps", "Deployment")


def scaled_object() -> JsonObject:
    metadata = {"name": "d", "namespace": "ns", "uid": UID, "resourceVersion": "7", "creationTimestamp": NOW}
    selector = {"matchLabels": {"b": "2", "a": "1"}, "matchExpressions": [{"key": "c", "operator": "Exists"}]}
    return {
        "metadata": {**metadata, "generation": 3, "labels": {"x": "y"}},
        "spec": {"replicas": 2, "selector": selector},
        "status": {"replicas": 1},
    }


def test_to_scale_copies_identity_replicas_and_selector() -> None:
    assert to_scale(DEPLOYMENT, scaled_object()) == {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {"name": "d", "namespace": "ns", "uid": UID, "resourceVersion": "7", "creationTimestamp": NOW},
        "spec": {"replicas": 2},
        "status": {"replicas": 1, "selector": "a=1,b=2,c"},
    }


def test_apply_scale_sets_replicas() -> None:
    obj = scaled_object()
    scale = to_scale(DEPLOYMENT, obj)
    scale["spec"] = {}
    assert apply_scale(DEPLOYMENT, obj, scale)["spec"]["replicas"] == 0
    scale["spec"] = {"replicas": 9}
    assert apply_scale(DEPLOYMENT, obj, scale)["spec"]["replicas"] == 9


@pytest.mark.parametrize(
    ("metadata", "replicas", "code", "message"),
    [
        ({"name": "d"}, -1, 422, 'Scale.autoscaling "d" is invalid: spec.replicas: Invalid value: -1: must be greater'),
        ({"name": "d", "resourceVersion": "6"}, 1, 409, 'Operation cannot be fulfilled on deployments.apps "d": '),
        (
            {"name": "d", "uid": "other", "resourceVersion": "6"},
            1,
            409,
            'Operation cannot be fulfilled on deployments/scale.apps "d": Precondition failed: UID in precondition: ',
        ),
        ({"name": "e"}, 1, 400, "the name of the object (e) does not match the name on the URL (d)"),
        ({}, 1, 400, "the name of the object (d based on URL) was undeterminable"),
        ({"name": "d", "namespace": "o"}, 1, 400, "the namespace of the provided object does not match"),
    ],
)
def test_apply_scale_rejects_invalid_scale(metadata: JsonObject, replicas: int, code: int, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        apply_scale(DEPLOYMENT, scaled_object(), {"metadata": metadata, "spec": {"replicas": replicas}})
    assert (caught.value.code, caught.value.message[: len(message)]) == (code, message)


class FakeAuthenticator:
    """Authenticator that accepts the token "known" for any audience."""

    def authenticate_token(self, token: str, audiences: Sequence[str] = ()) -> AuthenticationResult | None:
        if token == "expired":
            return AuthenticationResult(None, failure="service account token has expired")
        return AuthenticationResult(User("ann", "7", ("devs",)), audiences or ["api"]) if token == "known" else None


def submit_review(kind: str, **fields: Any) -> JsonObject:
    group = "authentication.k8s.io" if kind in ("TokenReview", "SelfSubjectReview") else "authorization.k8s.io"
    return review(type_of(group, kind), fields, ReviewContext(ADMIN, NOW, ALWAYS_ALLOW, FakeAuthenticator()))


ATTRIBUTES = {"verb": "get", "resource": "pods", "namespace": "ns"}


def test_self_subject_review_returns_user() -> None:
    assert submit_review("SelfSubjectReview") == {
        "kind": "SelfSubjectReview",
        "apiVersion": "authentication.k8s.io/v1",
        "metadata": {"creationTimestamp": NOW},
        "status": {"userInfo": {"username": "admin", "groups": ["system:masters", "system:authenticated"]}},
    }


@pytest.mark.parametrize(
    ("kind", "spec", "allowed"),
    [
        ("SelfSubjectAccessReview", {}, True),
        ("SubjectAccessReview", {"user": "ann"}, True),
        ("SubjectAccessReview", {"user": "system:anonymous"}, False),
        ("SubjectAccessReview", {"groups": ["system:unauthenticated"]}, False),
        ("LocalSubjectAccessReview", {"user": "ann"}, True),
    ],
)
def test_access_review_allows_only_authenticated_users(kind: str, spec: JsonObject, allowed: bool) -> None:
    metadata = {"namespace": "ns"} if kind.startswith("Local") else {}
    response = submit_review(kind, metadata=metadata, spec={**spec, "resourceAttributes": ATTRIBUTES})
    assert response["status"]["allowed"] is allowed
    assert response["spec"]["resourceAttributes"] == ATTRIBUTES


def test_rules_review_returns_all_rules_and_requires_namespace() -> None:
    status = submit_review("SelfSubjectRulesReview", spec={"namespace": "ns"})["status"]
    assert status["resourceRules"] == [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]
    with pytest.raises(ApiError, match="no namespace on request"):
        submit_review("SelfSubjectRulesReview", spec={})


def test_access_review_rejects_missing_or_conflicting_attributes() -> None:
    with pytest.raises(ApiError) as caught:
        submit_review("SubjectAccessReview", spec={})
    fields = [cause["field"] for cause in (caught.value.details or {})["causes"]]
    assert fields == ["spec.resourceAttributes", "spec.user"]
    both = {"user": "u", "resourceAttributes": ATTRIBUTES, "nonResourceAttributes": {"path": "/", "verb": "get"}}
    with pytest.raises(ApiError, match="cannot be specified in combination"):
        submit_review("SubjectAccessReview", spec=both)
    with pytest.raises(ApiError, match=r"must match metadata\.namespace"):
        submit_review(
            "LocalSubjectAccessReview",
            metadata={"namespace": "other"},
            spec={"user": "u", "resourceAttributes": ATTRIBUTES},
        )


@pytest.mark.parametrize(
    ("kind", "metadata", "attributes", "message"),
    [
        ("SelfSubjectAccessReview", {"name": "x"}, {}, 'metadata: Invalid value: {"name":"x"}: must be empty'),
        (
            "SubjectAccessReview",
            {"generateName": "x"},
            {},
            'metadata: Invalid value: {"generateName":"x"}: must be empty',
        ),
        (
            "LocalSubjectAccessReview",
            {"name": "x", "namespace": "ns"},
            {},
            'metadata: Invalid value: {"name":"x","namespace":"ns"}: must be empty except for namespace',
        ),
        (
            "SubjectAccessReview",
            {},
            {"fieldSelector": {}},
            "spec.resourceAttributes.fieldSelector.requirements: Required value: when "
            "spec.resourceAttributes.fieldSelector is specified, requirements or rawSelector is required",
        ),
        (
            "SubjectAccessReview",
            {},
            {"labelSelector": {"rawSelector": "a=b", "requirements": [{"key": "a", "operator": "Newer"}]}},
            'spec.resourceAttributes.labelSelector.rawSelector: Invalid value: "a=b": '
            "may not specified at the same time as requirements",
        ),
        (
            "SelfSubjectAccessReview",
            {},
            {"fieldSelector": {"requirements": [{"operator": "In", "values": ["x"]}]}},
            "spec.resourceAttributes.fieldSelector.requirements[0].key: Required value: must be specified",
        ),
        (
            "SelfSubjectAccessReview",
            {},
            {"labelSelector": {"requirements": [{"key": "a", "operator": "Exists", "values": ["x"]}]}},
            "spec.resourceAttributes.labelSelector.requirements[0].values: Forbidden: may not be specified when "
            "`operator` is 'Exists' or 'DoesNotExist'",
        ),
        (
            "SelfSubjectAccessReview",
            {},
            {"labelSelector": {"requirements": [{"key": "a", "operator": "NotIn"}]}},
            "spec.resourceAttributes.labelSelector.requirements[0].values: Required value: must be specified when "
            "`operator` is 'In' or 'NotIn'",
        ),
    ],
)
def test_access_review_rejects_invalid_metadata_and_selectors(
    kind: str, metadata: JsonObject, attributes: JsonObject, message: str
) -> None:
    spec = {"user": "u", "resourceAttributes": {**ATTRIBUTES, **attributes}}
    with pytest.raises(ApiError) as caught:
        submit_review(kind, metadata=metadata, spec=spec)
    assert caught.value.message == f'.authorization.k8s.io "" is invalid: {message}'


def test_local_access_review_rejects_non_resource_attributes() -> None:
    spec = {"user": "u", "nonResourceAttributes": {"path": "/", "verb": "get"}}
    with pytest.raises(ApiError, match="disallowed on this kind of request") as caught:
        submit_review("LocalSubjectAccessReview", metadata={"namespace": "ns"}, spec=spec)
    assert (caught.value.details or {})["causes"][0]["reason"] == "FieldValueInvalid"


ACCOUNT = {"metadata": {"name": "sa", "namespace": "ns", "uid": UID}}
STARTED = parse_time(NOW)


def test_issued_token_verifies_with_expected_claims() -> None:
    key = SigningKey()
    response = issue_token({"spec": {"expirationSeconds": 600}}, ACCOUNT, STARTED, IdGenerator(1), {}, key)
    assert response["spec"] == {"audiences": ["https://kubernetes.default.svc"], "expirationSeconds": 600}
    assert response["status"]["expirationTimestamp"] == "2026-01-01T00:10:00Z"
    claims = verify_token(response["status"]["token"], key) or {}
    assert (claims["sub"], claims["exp"] - claims["iat"]) == ("system:serviceaccount:ns:sa", 600)
    assert claims["kubernetes.io"] == {"namespace": "ns", "serviceaccount": {"name": "sa", "uid": UID}}


ANN = {"username": "ann", "uid": "7", "groups": ["devs"]}


@pytest.mark.parametrize(
    ("spec", "status"),
    [
        ({"token": "known"}, {"authenticated": True, "user": ANN, "audiences": ["api"]}),
        ({"token": "known", "audiences": ["b"]}, {"authenticated": True, "user": ANN, "audiences": ["b"]}),
        (
            {"token": "expired"},
            {"user": {}, "error": "[invalid bearer token, service account token has expired]"},
        ),
        ({"token": "other"}, {"user": {}, "error": "invalid bearer token"}),
    ],
)
def test_token_review_reports_user_or_error(spec: JsonObject, status: JsonObject) -> None:
    assert submit_review("TokenReview", spec=spec)["status"] == status


@pytest.mark.parametrize("seconds", [599, 2**32 + 1])
def test_token_request_rejects_out_of_range_expiration(seconds: int) -> None:
    with pytest.raises(ApiError, match="may not specify a duration"):
        check_token_request({"spec": {"expirationSeconds": seconds}})
