"""Tests for name and metadata validation on create and update."""

from typing import Any

import pytest

from kube32_sim.apimachinery.leniency import LAST_APPLIED, run_validation
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import (
    validate_metadata,
    validate_metadata_update,
    validate_template_metadata,
)
from tests.support.strategies import assert_start_with, get_type
from tests.support.validation_messages import BAD_SUBDOMAIN

CONFIG_MAP = get_type("", "configmaps")
DEPLOYMENT = get_type("apps", "deployments")


def metadata_errors(**metadata: Any) -> list[str]:
    full = {"name": "a", "namespace": "ns", **metadata}
    return [str(error) for error in validate_metadata(full, CONFIG_MAP)]


@pytest.mark.parametrize("name", ["a", "a.b-c", "0", "x" * 253])
def test_valid_subdomains_are_accepted(name: str) -> None:
    assert not names.validate_dns1123_subdomain(name)


@pytest.mark.parametrize("name", ["Upper", "under_score", "-dash", "dash-", "a..b", "a/b", "has space", "a\n", "", "é"])
def test_invalid_subdomains_are_rejected(name: str) -> None:
    assert names.validate_dns1123_subdomain(name) == [BAD_SUBDOMAIN]


def test_name_prefix_may_end_with_dash() -> None:
    assert not names.validate_dns1123_subdomain("gen-", prefix=True)
    assert not names.validate_dns1123_label("gen-", prefix=True)
    assert names.validate_dns1123_subdomain("Bad_", prefix=True) == [BAD_SUBDOMAIN]
    assert names.validate_dns1123_subdomain("gen--", prefix=True) == []
    assert names.validate_dns1123_subdomain(".-", prefix=True) == []  # masked to a letter, as upstream does


def test_overlong_names_are_rejected() -> None:
    assert names.validate_dns1123_subdomain("x" * 254) == ["must be no more than 253 characters"]
    assert names.validate_dns1123_label("x" * 64) == ["must be no more than 63 characters"]
    assert names.validate_label_value("x" * 64) == ["must be no more than 63 bytes"]
    assert names.validate_qualified_name(f"a.b/{'x' * 64}") == ["name part must be no more than 63 bytes"]


@pytest.mark.parametrize(
    ("validate", "at_limit", "beyond_limit"),
    [
        (names.validate_dns1123_label, "x" * 63, "x" * 64),
        (names.validate_dns1035_label, "x" * 63, "x" * 64),
        (names.validate_label_value, "x" * 63, "x" * 64),
        (names.validate_config_map_key, "x" * 253, "x" * 254),
        (names.validate_port_name, "x" * 15, "x" * 16),
        (names.validate_port_number, 1, 0),
        (names.validate_port_number, 65535, 65536),
        (names.validate_user_or_group_id, 0, -1),
        (names.validate_user_or_group_id, 2147483647, 2147483648),
    ],
)
def test_limits_are_inclusive(validate: Any, at_limit: Any, beyond_limit: Any) -> None:
    assert validate(at_limit) == []
    assert len(validate(beyond_limit)) == 1


@pytest.mark.parametrize("name", ["80", "a--b", "-a", "a-", "aB"])
def test_invalid_port_names_are_rejected(name: str) -> None:
    assert len(names.validate_port_name(name)) == 1


def test_dns_label_rejects_dots() -> None:
    assert names.validate_dns1123_label("a.b") == ["must not contain dots"]


@pytest.mark.parametrize("key", ["a", "A_b.c-d", "example.com/a", "a/B", "x" * 63])
def test_valid_qualified_names_are_accepted(key: str) -> None:
    assert not names.validate_qualified_name(key)


@pytest.mark.parametrize(
    ("key", "starts"),
    [
        ("bad key", ["name part must consist"]),
        ("UPPER.example/k", ["prefix part a lowercase RFC 1123 subdomain"]),
        ("a/b/c", ["a valid label key must consist"]),
        ("/a", ["prefix part must be non-empty"]),
        ("example.com/", ["name part must be non-empty", "name part must consist"]),
        ("", ["name part must be non-empty", "name part must consist"]),
    ],
)
def test_invalid_qualified_names_are_rejected(key: str, starts: list[str]) -> None:
    assert_start_with(names.validate_qualified_name(key), starts)


def test_path_segment_rejects_dots_slashes_and_percent() -> None:
    assert names.validate_path_segment("system:node") == []
    assert names.validate_path_segment("..") == ["may not be '..'"]
    assert names.validate_path_segment("a/b%") == ["may not contain '/'", "may not contain '%'"]


def test_valid_metadata_is_accepted() -> None:
    assert not metadata_errors(
        labels={"app": "web", "example.com/x": ""}, annotations={"UPPER/k": "any thing"}, generation=7
    )


def test_name_and_namespace_are_required() -> None:
    assert metadata_errors(name="") == ["metadata.name: Required value: name or generateName is required"]
    assert metadata_errors(namespace="") == ["metadata.namespace: Required value"]


def test_cluster_scoped_object_rejects_namespace() -> None:
    errors = validate_metadata({"name": "n", "namespace": "ns"}, get_type("", "nodes"))
    assert [str(error) for error in errors] == ["metadata.namespace: Forbidden: not allowed on this type"]


def test_invalid_generate_name_is_reported_with_invalid_name() -> None:
    errors = metadata_errors(generateName="Bad_", name="Bad_x7z2p")
    assert errors == [
        f'metadata.generateName: Invalid value: "Bad_": {BAD_SUBDOMAIN}',
        f'metadata.name: Invalid value: "Bad_x7z2p": {BAD_SUBDOMAIN}',
    ]


def test_annotations_are_at_most_256_kibibytes() -> None:
    assert not metadata_errors(annotations={"k": "x" * (256 * 1024 - 1)})
    text = "metadata.annotations: Too long: may not be more than 262144 bytes"
    assert metadata_errors(annotations={"k": "x" * (256 * 1024)}) == [text]
    assert metadata_errors(annotations={"k": "é" * (128 * 1024)}) == [text]


@pytest.mark.parametrize(
    ("key", "prefix", "lenient_errors"),
    [("kube32.io/wasm-base64", "", 0), (LAST_APPLIED, '"kube32.io/wasm-base64"', 0), (LAST_APPLIED, "", 1)],
)
def test_kube32_exempts_inline_modules_from_the_annotation_limit(key: str, prefix: str, lenient_errors: int) -> None:
    metadata = {"name": "a", "namespace": "ns", "annotations": {key: prefix + "x" * 262144}}
    assert len(run_validation(lambda: validate_metadata(metadata, CONFIG_MAP), lenient=True)) == lenient_errors
    assert len(validate_metadata(metadata, CONFIG_MAP)) == 1


def test_finalizers_must_be_standard_or_qualified() -> None:
    text = "name is neither a standard finalizer name nor is it fully qualified"
    assert metadata_errors(finalizers=["noslash"]) == [f'metadata.finalizers[0]: Invalid value: "noslash": {text}']
    assert not metadata_errors(finalizers=["example.com/x", "foregroundDeletion"])
    assert metadata_errors(finalizers=["orphan", "foregroundDeletion"]) == [
        'metadata.finalizers: Invalid value: ["orphan","foregroundDeletion"]: '
        "finalizer orphan and foregroundDeletion cannot be both set"
    ]


def owner(**changes: Any) -> JsonObject:
    full = {"uid": "u", "name": "p", "kind": "Pod", "apiVersion": "v1", **changes}
    return {key: value for key, value in full.items() if value is not None}


def test_owner_reference_requires_api_version_and_uid() -> None:
    assert not metadata_errors(ownerReferences=[owner(controller=True), owner(uid="w")])
    assert metadata_errors(ownerReferences=[owner(uid=None, apiVersion=None)]) == [
        'metadata.ownerReferences.apiVersion: Invalid value: "": version must not be empty',
        'metadata.ownerReferences.uid: Invalid value: "": must not be empty',
    ]


def test_only_one_owner_may_be_controller() -> None:
    errors = metadata_errors(ownerReferences=[owner(controller=True), owner(uid="w", name="q", controller=True)])
    assert errors == [
        'metadata.ownerReferences: Invalid value: [{"apiVersion":"v1","kind":"Pod","name":"p","uid":"u","controller":'
        'true},{"apiVersion":"v1","kind":"Pod","name":"q","uid":"w","controller":true}]: Only one reference can have '
        'Controller set to true. Found "true" in references for Pod/p and Pod/q'
    ]


def test_event_cannot_be_owner() -> None:
    assert metadata_errors(ownerReferences=[owner(kind="Event")]) == [
        'metadata.ownerReferences: Invalid value: {"apiVersion":"v1","kind":"Event","name":"p","uid":"u"}: '
        "/v1, Kind=Event is disallowed from being an owner"
    ]


def metadata_update_errors(old: JsonObject, **new: Any) -> list[str]:
    before = {"name": "a", "namespace": "ns", "uid": "u", "creationTimestamp": "t", **old}
    after = {**before, **new}
    return [str(error) for error in validate_metadata_update(after, before)]


def test_uid_and_deletion_timestamp_are_immutable() -> None:
    assert not metadata_update_errors({}, labels={"a": "b"})
    assert metadata_update_errors({}, uid="w") == ['metadata.uid: Invalid value: "w": field is immutable']
    assert metadata_update_errors({}, deletionTimestamp="t") == [
        'metadata.deletionTimestamp: Invalid value: "t": field is immutable'
    ]


def test_terminating_object_rejects_new_finalizers() -> None:
    old = {"deletionTimestamp": "t", "finalizers": ["x.io/a"]}
    assert not metadata_update_errors(old, finalizers=[])
    assert metadata_update_errors(old, finalizers=["x.io/a", "x.io/b"]) == [
        "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new "
        'finalizers []string{"x.io/b"}'
    ]


@pytest.mark.parametrize(("resource_type", "times"), [(DEPLOYMENT, 3), (CONFIG_MAP, 4)])
def test_update_reports_invalid_label_once_per_validation_pass(resource_type: ResourceType, times: int) -> None:
    old = {"name": "a", "namespace": "ns"}
    errors = validate_metadata_update({**old, "labels": {"bad key": "x"}}, old, resource_type)
    assert len(errors) == times
    assert len(set(errors)) == 1


@pytest.mark.parametrize(("resource_type", "times"), [(DEPLOYMENT, 1), (CONFIG_MAP, 2)])
def test_update_reports_invalid_finalizer_once_per_validation_pass(resource_type: ResourceType, times: int) -> None:
    old = {"name": "a", "namespace": "ns"}
    errors = validate_metadata_update({**old, "finalizers": ["nope"]}, old, resource_type)
    assert [error.field for error in errors] == ["metadata.finalizers[0]"] * times


def test_template_error_paths_omit_metadata_segment() -> None:
    errors = validate_template_metadata({"labels": {"a": "b c"}, "annotations": {"a b": ""}}, "spec.template")
    assert [error.field for error in errors] == ["spec.template.labels", "spec.template.annotations"]


def test_valid_qualified_name_uses_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(names, "validate_dns1123_subdomain")
    assert names.validate_qualified_name("app.kubernetes.io/name") == []
    assert names.validate_qualified_name("a" * 253 + "/" + "b" * 63) == []
    with pytest.raises(NameError):
        names.validate_qualified_name("a" * 254 + "/b")
