"""Validation of webhooks, admission policies, CertificateSigningRequests and APIServices."""

import base64
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.certificates import certificates_for, encode_request
from tests.support.strategies import (
    NOW,
    assert_start_with,
    builtin_object,
    create_errors,
    create_valid,
    fields_of,
    update_errors,
    update_valid,
)

RULE = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
WEBHOOK: JsonObject = {
    "name": "a.example.com",
    "clientConfig": {"url": "https://example.com/x"},
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
    "rules": [RULE],
}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, []),
        ({"name": "short"}, ['.name: Invalid value: "short": should be a domain with at least three segments']),
        ({"sideEffects": None}, [".sideEffects: Required value: must specify one of None, NoneOnDryRun"]),
        (
            {"sideEffects": "Some"},
            ['.sideEffects: Unsupported value: "Some": supported values: "None", "NoneOnDryRun"'],
        ),
        ({"timeoutSeconds": 31}, [".timeoutSeconds: Invalid value: 31: the timeout value must be between 1 and 30"]),
        (
            {"admissionReviewVersions": []},
            [".admissionReviewVersions: Required value: must specify one of v1, v1beta1"],
        ),
        (
            {"admissionReviewVersions": ["v2", "v2"]},
            [
                '.admissionReviewVersions[1]: Invalid value: "v2": duplicate version',
                '.admissionReviewVersions: Invalid value: ["v2","v2"]: must include at least one of v1, v1beta1',
            ],
        ),
        ({"clientConfig": {}}, [".clientConfig: Required value: exactly one of url or service is required"]),
        (
            {"clientConfig": {"url": "http://u@example.com/?q#f"}},
            [
                ".clientConfig.url: Invalid value: \"http\": 'https' is the only allowed URL scheme; desired format: "
                "https://host[/path]",
                '.clientConfig.url: Invalid value: "u": user information is not permitted in the URL',
                '.clientConfig.url: Invalid value: "f": fragments are not permitted in the URL',
                '.clientConfig.url: Invalid value: "q": query parameters are not permitted in the URL',
            ],
        ),
        (
            {"clientConfig": {"service": {"name": "s", "path": "/a//b", "port": 0}}},
            [
                ".clientConfig.service.name: Required value",
                ".clientConfig.service.port: Invalid value: 0: port is not valid: must be between 1 and 65535",
                '.clientConfig.service.path: Invalid value: "/a//b": segment[1] may not be empty',
            ],
        ),
        (
            {
                "rules": [
                    {
                        "operations": ["*", "Odd"],
                        "apiGroups": ["*", "a"],
                        "apiVersions": [""],
                        "resources": ["*/*", "a"],
                    }
                ]
            },
            [
                '.rules[0].operations: Invalid value: ["*","Odd"]: if \'*\' is present, must not specify other',
                '.rules[0].operations[1]: Unsupported value: "Odd": supported values: "*", "CONNECT", "CREATE"',
                '.rules[0].apiGroups: Invalid value: ["*","a"]: if \'*\' is present, must not specify other API groups',
                ".rules[0].apiVersions[0]: Required value",
                '.rules[0].resources: Invalid value: ["*/*","a"]: if \'*/*\' is present, must not specify other',
            ],
        ),
        (
            {"matchConditions": [{"name": "a", "expression": " "}, {"name": "a", "expression": "true"}]},
            [
                ".matchConditions[0].expression: Required value",
                '.matchConditions[1].name: Duplicate value: "a"',
            ],
        ),
    ],
)
def test_invalid_webhook_is_rejected(fields: JsonObject, expected: list[str]) -> None:
    errors = create_errors(builtin_object("ValidatingWebhookConfiguration", webhooks=[WEBHOOK | fields]))
    assert_start_with(errors, [f"webhooks[0]{start}" for start in expected])


def test_webhooks_are_defaulted_and_need_unique_names() -> None:
    webhook = WEBHOOK | {"clientConfig": {"service": {"name": "s", "namespace": "n"}}}
    obj = create_valid(builtin_object("MutatingWebhookConfiguration", webhooks=[webhook]))
    result = obj["webhooks"][0]
    assert (result["failurePolicy"], result["matchPolicy"], result["timeoutSeconds"]) == ("Fail", "Equivalent", 10)
    assert (result["reinvocationPolicy"], result["rules"][0]["scope"]) == ("Never", "*")
    assert result["clientConfig"]["service"]["port"] == 443
    twice = builtin_object("ValidatingWebhookConfiguration", webhooks=[webhook, webhook])
    assert create_errors(twice) == ['webhooks[1].name: Duplicate value: "a.example.com"']


def policy(**spec: Any) -> JsonObject:
    defaults = {"matchConstraints": {"resourceRules": [RULE]}, "validations": [{"expression": "true"}]}
    return builtin_object("ValidatingAdmissionPolicy", spec=defaults | spec)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        (
            {"matchConstraints": None, "validations": []},
            ["spec.matchConstraints: Required", "spec.validations: Required", "spec.auditAnnotations: Required"],
        ),
        ({"matchConstraints": {}}, ["spec.matchConstraints.resourceRules: Required value"]),
        (
            {"paramKind": {"apiVersion": "a/b/c"}},
            ["spec.paramKind.apiVersion: Invalid", "spec.paramKind.kind: Required"],
        ),
        ({"variables": [{"name": "in", "expression": ""}]}, ["spec.variables[0].name", "spec.variables[0].expression"]),
        (
            {"validations": [{"expression": "", "message": "a\nb", "reason": "Odd"}]},
            [
                "spec.validations[0].expression: Required value: expression is not specified",
                'spec.validations[0].message: Invalid value: "a\\nb": must not contain line breaks',
                'spec.validations[0].reason: Unsupported value: "Odd"',
            ],
        ),
        (
            {"auditAnnotations": [{"key": "k", "valueExpression": "'a'"}, {"key": "k"}]},
            [
                "spec.auditAnnotations[1].valueExpression: Required value: valueExpression is not specified",
                'spec.auditAnnotations[1].key: Duplicate value: "k"',
            ],
        ),
    ],
)
def test_invalid_admission_policy_is_rejected(spec: JsonObject, expected: list[str]) -> None:
    assert_start_with(create_errors(policy(**spec)), expected)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"policyName": "p", "validationActions": ["Deny"]}, []),
        ({}, ["spec.policyName: Required", "spec.validationActions: Required value: at least one validation action"]),
        (
            {"policyName": "p", "validationActions": ["Warn", "Deny", "Deny"]},
            ['spec.validationActions[2]: Duplicate value: "Deny"', 'spec.validationActions: Invalid value: ["Warn"'],
        ),
        (
            {"policyName": "p", "validationActions": ["Deny"], "paramRef": {"name": "n", "selector": {}}},
            [
                "spec.paramRef.name: Forbidden: name and selector are mutually exclusive",
                "spec.paramRef.selector: Forbidden: name and selector are mutually exclusive",
                "spec.paramRef.parameterNotFoundAction: Required value",
            ],
        ),
    ],
)
def test_invalid_policy_binding_is_rejected(spec: JsonObject, expected: list[str]) -> None:
    assert_start_with(create_errors(builtin_object("ValidatingAdmissionPolicyBinding", spec=spec)), expected)


REQUEST = encode_request("CN=jane")


def request(**spec: Any) -> JsonObject:
    defaults = {"request": REQUEST, "signerName": "example.com/s", "usages": ["client auth"]}
    return builtin_object("CertificateSigningRequest", spec=defaults | spec)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        ({"request": "eA=="}, ['spec.request: Invalid value: "eA==": PEM block type must be CERTIFICATE REQUEST']),
        ({"usages": []}, ["spec.usages: Required value"]),
        ({"usages": ["any", "any"]}, ['spec.usages[1]: Duplicate value: "any"']),
        ({"signerName": ""}, ["spec.signerName: Required value"]),
        (
            {"signerName": "com/s"},
            ['spec.signerName: Invalid value: "com": should be a domain with at least two segments'],
        ),
        (
            {"signerName": "a.B/s"},
            ['spec.signerName: Invalid value: "a.B": validating label "B": a lowercase RFC 1123'],
        ),
        ({"expirationSeconds": 1}, ["spec.expirationSeconds: Invalid value: 1: may not specify a duration less than"]),
    ],
)
def test_invalid_csr_is_rejected(spec: JsonObject, expected: list[str]) -> None:
    assert_start_with(create_errors(request(**spec)), expected)


def test_csr_approval_changes_only_through_approval_subresource() -> None:
    approved = {"type": "Approved", "status": "True", "reason": "Asked"}
    body = request(signerName="kubernetes.io/kube-apiserver-client") | {"status": {"conditions": [approved]}}
    old = create_valid(body)
    assert old["status"] == {}
    assert old["spec"]["username"] == "system:admin"
    assert update_errors(old, body, "status") == [
        'status.conditions: Forbidden: updates may not add a condition of type "Approved"'
    ]
    result = update_valid(old, body, "approval")
    times = {"lastTransitionTime": NOW, "lastUpdateTime": NOW}
    assert result["status"]["conditions"] == [approved | times]
    both = body | {"status": {"conditions": [approved, approved | {"type": "Denied"}]}}
    assert update_errors(old, both, "approval") == [
        'status.conditions: Invalid value: "Denied": Approved and Denied conditions are mutually exclusive'
    ]
    assert update_errors(result, body | {"status": {}}, "approval") == [
        'status.conditions: Forbidden: updates may not remove a condition of type "Approved"'
    ]


def test_issued_certificate_is_immutable() -> None:
    old = create_valid(request())
    certificate = base64.b64encode(certificates_for("localhost")[0]).decode()
    issued = update_valid(old, request() | {"status": {"certificate": certificate}}, "status")
    reissue = request() | {"status": {"certificate": base64.b64encode(b"other").decode()}}
    assert update_errors(issued, reissue, "status") == [
        'status.certificate: Invalid value: "<certificate data>": must contain at least one CERTIFICATE PEM block',
        "status.certificate: Forbidden: updates may not modify existing certificate content",
    ]


def test_unchanged_csr_condition_keeps_transition_time() -> None:
    failed = {"type": "Failed", "status": "True", "lastTransitionTime": "2025-01-01T00:00:00Z"}
    old = create_valid(request()) | {"status": {"conditions": [failed]}}
    body = request() | {"status": {"conditions": [{"type": "Failed", "status": "True", "message": "m"}]}}
    updated = update_valid(old, body, "status")
    assert updated["status"]["conditions"][0]["lastTransitionTime"] == "2025-01-01T00:00:00Z"


def api_service(name: str = "v1.example.com", **spec: Any) -> JsonObject:
    defaults = {"group": "example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    return builtin_object("APIService", name, spec=defaults | spec)


@pytest.mark.parametrize(
    ("name", "spec", "expected"),
    [
        ("v1.example.com", {}, []),
        (
            "other",
            {},
            ['metadata.name: Invalid value: "other": must be `spec.version+"."+spec.group`: "v1.example.com"'],
        ),
        (
            "v1.example.com",
            {"versionPriority": 0},
            ["spec.versionPriority: Invalid value: 0: must be positive and less"],
        ),
        (
            "v1.example.com",
            {"service": {"port": 0}},
            ["spec.service.namespace", "spec.service.name", "spec.service.port"],
        ),
        (
            "v1.example.com",
            {"insecureSkipTLSVerify": True, "caBundle": "eHg="},
            ['spec.caBundle: Invalid value: "2 bytes"', "spec.insecureSkipTLSVerify: Invalid value: true: local"],
        ),
    ],
)
def test_invalid_apiservice_is_rejected(name: str, spec: JsonObject, expected: list[str]) -> None:
    assert_start_with(create_errors(api_service(name, **spec)), expected)


def test_only_local_apiservice_is_available() -> None:
    (condition,) = create_valid(api_service())["status"]["conditions"]
    assert condition == {
        "type": "Available",
        "status": "True",
        "reason": "Local",
        "message": "Local APIServices are always available",
        "lastTransitionTime": NOW,
    }
    (condition,) = create_valid(api_service(service={"name": "s", "namespace": "n"}))["status"]["conditions"]
    assert (condition["status"], condition["reason"]) == ("False", "NotForwarded")


def test_cluster_role_rule_errors_precede_aggregation_errors() -> None:
    invalid = {"clusterRoleSelectors": [{"matchLabels": {"bad key": "x"}}]}
    errors = create_errors(builtin_object("ClusterRole", rules=[{}], aggregationRule=invalid))
    assert fields_of(errors) == [
        "rules[0].verbs",
        "rules[0].apiGroups",
        "rules[0].resources",
        "aggregationRule.clusterRoleSelectors[0].matchLabels",
        "aggregationRule.clusterRoleSelectors[0]",
    ]
