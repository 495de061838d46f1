"""CRD updates: immutable fields, ratcheting and status writes."""

import copy

import pytest

from tests.support.crd_objects import SCHEMA_PATH, crd, stored, version, with_fields
from tests.support.crds import object_schema
from tests.support.strategies import update_errors, update_valid, update_warnings
from tests.support.validation_messages import BAD_DNS_1035_LABEL

SCHEMA_2 = object_schema(a={"type": "string"})
IMMUTABLE = "field is immutable"


@pytest.mark.parametrize(
    ("spec", "unestablished", "established"),
    [
        ({"scope": "Cluster"}, [], [f'spec.scope: Invalid value: "Cluster": {IMMUTABLE}']),
        (
            {"names": {"plural": "widgets", "kind": "Gadget"}},
            [],
            [f'spec.names.kind: Invalid value: "Gadget": {IMMUTABLE}'],
        ),
        ({"group": "other.example.com"}, *[[f'spec.group: Invalid value: "other.example.com": {IMMUTABLE}']] * 2),
        (
            {"names": {"plural": "gadgets", "kind": "Widget"}},
            *[[f'spec.names.plural: Invalid value: "gadgets": {IMMUTABLE}']] * 2,
        ),
    ],
)
def test_immutable_fields_depend_on_established_condition(spec, unestablished, established) -> None:
    assert update_errors(stored(crd()), crd(**spec)) == unestablished
    assert update_errors(stored(crd(), "Established"), crd(**spec)) == established


def test_new_storage_version_is_added_to_stored_versions() -> None:
    old = stored(crd())
    both = crd(versions=[version(storage=False), version("v2", SCHEMA_2, storage=True)])
    obj = update_valid(old, both)
    assert obj["status"]["storedVersions"] == ["v1", "v2"]
    assert old["status"]["storedVersions"] == ["v1"]
    assert obj["metadata"]["generation"] == 2
    assert update_errors(obj, crd(versions=[version("v2", SCHEMA_2, storage=True)])) == [
        'status.storedVersions[0]: Invalid value: "v1": missing from spec.versions; v1 was previously a storage '
        "version, and must remain in spec.versions until a storage migration ensures no data remains persisted in v1 "
        "and removes v1 from status.storedVersions"
    ]
    migrated = obj | {"status": obj["status"] | {"storedVersions": ["v2"]}}
    assert update_errors(migrated, crd(versions=[version("v2", SCHEMA_2, storage=True)])) == []


def _with_legacy_schema(old, schema):
    """Return a copy of a stored CRD with a schema that bypasses validation."""
    obj = copy.deepcopy(old)
    obj["spec"]["versions"][0]["schema"] = schema if schema is None else {"openAPIV3Schema": schema}
    return obj


@pytest.mark.parametrize(
    "schema",
    [
        object_schema(a={"type": "odd"}),
        object_schema(a={"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "object"}}),
        object_schema(
            a={
                "type": "array",
                "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["k"],
                "items": object_schema(k={"type": "string"}),
            }
        ),
    ],
)
def test_existing_invalid_schema_may_be_kept(schema) -> None:
    body = crd(schema, names={"plural": "widgets", "kind": "Widget", "shortNames": ["w"]})
    assert update_errors(stored(crd()), body)
    assert update_errors(_with_legacy_schema(stored(crd()), schema), body) == []


def test_legacy_crd_needs_schema_only_for_served_versions() -> None:
    old = _with_legacy_schema(stored(crd()), None)
    body = crd(versions=[version() | {"schema": None}])
    reason = "because otherwise all fields are pruned"
    assert update_errors(old, body) == [f"spec.versions[0].schema.openAPIV3Schema: Required value: {reason}"]
    body["spec"]["versions"][0]["served"] = False
    assert update_errors(old, body) == []


def test_preserve_unknown_fields_may_be_kept_but_not_enabled() -> None:
    old = stored(crd())
    old["spec"] |= {"preserveUnknownFields": True}
    assert update_errors(old, crd(preserveUnknownFields=True)) == []
    assert len(update_errors(stored(crd()), crd(preserveUnknownFields=True))) == 1


def test_approval_annotation_is_validated_only_if_changed() -> None:
    def body(value: str | None):
        annotations = {} if value is None else {"api-approved.kubernetes.io": value}
        return crd(group="x.k8s.io") | {"metadata": {"name": "widgets.x.k8s.io", "annotations": annotations}}

    old = stored(body("unapproved, for now"))
    assert update_errors(old, body("unapproved, still")) == []
    assert len(update_errors(old, body(None))) == 1
    missing = old | {"metadata": {key: value for key, value in old["metadata"].items() if key != "annotations"}}
    assert update_errors(missing, body(None)) == []


def test_noop_update_keeps_generation() -> None:
    obj = update_valid(stored(crd()), crd())
    assert obj["metadata"]["generation"] == 1


def test_crd_update_warns_only_about_new_unknown_formats() -> None:
    old = stored(with_fields(a={"type": "string", "format": "odd"}))
    new = with_fields(a={"type": "string", "format": "odd"}, b={"type": "string", "format": "new"})
    assert update_warnings(old, new) == ['unrecognized format "new"']


def test_status_update_changes_status_but_not_spec() -> None:
    old = stored(crd())
    condition = {"type": "Established", "status": "True", "reason": "InitialNamesAccepted", "message": "m"}
    status = {
        "conditions": [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"}],
        "acceptedNames": old["spec"]["names"],
        "storedVersions": ["v1"],
    }
    obj = update_valid(old, crd(scope="Cluster") | {"status": status}, "status")
    assert (obj["status"], obj["spec"], obj["metadata"]["generation"]) == (status, old["spec"], 1)


def test_status_update_can_remove_finalizers() -> None:
    old = stored(crd())
    old["metadata"] |= {"finalizers": ["customresourcecleanup.apiextensions.k8s.io"]}
    obj = update_valid(old, crd() | {"status": old["status"]}, "status")
    assert not obj["metadata"].get("finalizers")


def test_status_update_validates_accepted_names() -> None:
    body = crd() | {"status": {"acceptedNames": {"plural": "A", "kind": ""}}}
    assert update_errors(stored(crd()), body, "status") == [
        f'status.acceptedNames.plural: Invalid value: "A": {BAD_DNS_1035_LABEL}'
    ]


def test_empty_stored_versions_default_to_storage_version() -> None:
    obj = update_valid(stored(crd()), crd() | {"status": {"storedVersions": []}}, "status")
    assert obj["status"]["storedVersions"] == ["v1"]


def test_update_validates_schema_like_create() -> None:
    body = with_fields(a={})
    assert update_errors(stored(crd()), body) == [
        f"{SCHEMA_PATH}.properties[a].type: Required value: must not be empty for specified object fields"
    ]
