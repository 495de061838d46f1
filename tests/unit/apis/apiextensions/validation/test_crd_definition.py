"""Defaults and validation of new CRDs: names, versions, columns, subresources and conversion."""

import pytest

from tests.support.crd_objects import SCHEMA_PATH, crd, one_version, version, with_fields
from tests.support.crds import object_schema
from tests.support.strategies import create_errors, create_valid, create_warnings, run_create
from tests.support.validation_messages import BAD_DNS_1035_LABEL

COLUMN = {"name": "Size", "type": "integer", "jsonPath": ".spec.size"}
SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
HOOK = {"clientConfig": {"url": "https://hook.example.com/x"}, "conversionReviewVersions": ["v1"]}
NO_STORED = "status.storedVersions: Invalid value: null: must have at least one stored version"
STORAGE_JSON = (
    '{"Name":"v1","Served":true,"Storage":true,"Deprecated":false,"DeprecationWarning":null,"Schema":null,'
    '"Subresources":null,"AdditionalPrinterColumns":null,"SelectableFields":null}'
)
SERVED_JSON = STORAGE_JSON.replace('"Storage":true', '"Storage":false')
MIXED = "may have mixed case, but should otherwise match:"
NAME = 'must be spec.names.plural+"."+spec.group'
SEE = "see https://github.com/kubernetes/enhancements/pull/1111"
APPROVAL = 'protected groups must have approval annotation "api-approved.kubernetes.io"'
NOT_SCALAR = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)


def test_create_applies_defaults() -> None:
    obj, errors, warnings = run_create(crd())
    assert (errors, warnings) == ([], [])
    names = {"kind": "Widget", "listKind": "WidgetList", "plural": "widgets", "singular": "widget"}
    assert obj["spec"]["names"] == names
    assert obj["spec"]["conversion"] == {"strategy": "None"}
    accepted = {"plural": "", "kind": ""}
    assert obj["status"] == {"conditions": None, "acceptedNames": accepted, "storedVersions": ["v1"]}
    assert obj["metadata"]["generation"] == 1


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"group": ""},
            [f'metadata.name: Invalid value: "widgets.g.example.com": {NAME}', "spec.group: Required value"],
        ),
        (
            {"group": "nodots"},
            [
                f'metadata.name: Invalid value: "widgets.g.example.com": {NAME}',
                'spec.group: Invalid value: "nodots": should be a domain with at least one dot',
            ],
        ),
        ({"scope": ""}, ["spec.scope: Required value"]),
        ({"scope": "Odd"}, ['spec.scope: Unsupported value: "Odd": supported values: "Cluster", "Namespaced"']),
        (
            {"preserveUnknownFields": True},
            [
                "spec.preserveUnknownFields: Invalid value: true: cannot set to true, set "
                "x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
            ],
        ),
        (
            {"versions": []},
            ["spec.versions: Invalid value: []: must have exactly one version marked as storage version", NO_STORED],
        ),
        (
            {"versions": [version(schema=None) | {"schema": None}]},
            ["spec.versions[0].schema.openAPIV3Schema: Required value"],
        ),
        (
            {"versions": [version(), version("v2", {"type": "object", "title": "t"}) | {"schema": {}}]},
            ["spec.versions[1].schema.openAPIV3Schema: Required value"],
        ),
        (
            {"versions": [version(), version() | {"storage": False}]},
            [f"spec.versions: Invalid value: [{STORAGE_JSON},{SERVED_JSON}]: must contain unique version names"],
        ),
        (
            {"versions": [version("V1", storage=True)]},
            [
                f'spec.versions[0].name: Invalid value: "V1": {BAD_DNS_1035_LABEL}',
                f'spec.version: Invalid value: "V1": {BAD_DNS_1035_LABEL}',
            ],
        ),
    ],
)
def test_invalid_spec_is_rejected(spec, expected) -> None:
    assert create_errors(crd(**spec)) == expected


def test_two_storage_versions_are_rejected() -> None:
    first, second = create_errors(crd(versions=[version(), version("v2", storage=True)]))
    assert first.endswith("must have exactly one version marked as storage version")
    assert second == 'status.storedVersions: Invalid value: ["v1"]: must have the storage version v2'


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (
            {"kind": ""},
            [
                "spec.names.singular: Required value",
                "spec.names.kind: Required value",
                "spec.names.listKind: Required value",
            ],
        ),
        (
            {"kind": "My_Kind", "singular": "w"},
            [
                f'spec.names.kind: Invalid value: "My_Kind": {MIXED} {BAD_DNS_1035_LABEL}',
                f'spec.names.listKind: Invalid value: "My_KindList": {MIXED} {BAD_DNS_1035_LABEL}',
            ],
        ),
        (
            {"listKind": "Widget"},
            ['spec.names.listKind: Invalid value: "Widget": kind and listKind may not be the same'],
        ),
        ({"singular": "A"}, [f'spec.names.singular: Invalid value: "A": {BAD_DNS_1035_LABEL}']),
        ({"shortNames": ["w", "W"]}, [f'spec.names.shortNames[1]: Invalid value: "W": {BAD_DNS_1035_LABEL}']),
        ({"categories": ["all", ""]}, [f'spec.names.categories[1]: Invalid value: "": {BAD_DNS_1035_LABEL}']),
    ],
)
def test_invalid_names_are_rejected(names, expected) -> None:
    assert create_errors(crd(names={"plural": "widgets", "kind": "Widget"} | names)) == expected


@pytest.mark.parametrize(
    ("column", "expected"),
    [
        ({"name": ""}, ["name: Required value"]),
        ({"type": ""}, ["type: Required value: must be one of boolean,date,integer,number,string"]),
        ({"type": "object"}, ['type: Invalid value: "object": must be one of boolean,date,integer,number,string']),
        (
            {"format": "odd"},
            ['format: Invalid value: "odd": must be one of byte,date,date-time,double,float,int32,int64,password'],
        ),
        ({"jsonPath": ""}, ["JSONPath: Required value"]),
        ({"jsonPath": "{.spec}"}, ['JSONPath: Invalid value: "{.spec}": must be a simple json path starting with .']),
        ({"priority": 1, "format": "int32"}, []),
    ],
)
def test_printer_columns_are_validated(column, expected) -> None:
    errors = create_errors(one_version(additionalPrinterColumns=[COLUMN, COLUMN | column]))
    assert errors == [f"spec.additionalPrinterColumns[1].{text}" for text in expected]


def test_errors_in_differing_versions_use_per_version_paths() -> None:
    bad = COLUMN | {"name": ""}
    errors = create_errors(crd(versions=[version(additionalPrinterColumns=[bad]), version("v2")]))
    assert errors == ["spec.versions[0].additionalPrinterColumns[0].name: Required value"]
    typeless = object_schema(a={})
    errors = create_errors(crd(versions=[version(schema=typeless), version("v2")]))
    assert errors == [
        "spec.versions[0].schema.openAPIV3Schema.properties[a].type: Required value: must not be empty for specified "
        "object fields"
    ]


@pytest.mark.parametrize(
    ("scale", "expected"),
    [
        ({"specReplicasPath": ""}, "specReplicasPath: Required value"),
        (
            {"specReplicasPath": "spec.x"},
            'specReplicasPath: Invalid value: "spec.x": must be a simple json path starting with .',
        ),
        (
            {"specReplicasPath": ".status.x"},
            'specReplicasPath: Invalid value: ".status.x": should be a json path under .spec',
        ),
        (
            {"statusReplicasPath": ".spec.x"},
            'statusReplicasPath: Invalid value: ".spec.x": should be a json path under .status',
        ),
        (
            {"labelSelectorPath": ".metadata.x"},
            'labelSelectorPath: Invalid value: ".metadata.x": should be a json path under either .spec or .status',
        ),
        ({"labelSelectorPath": ".spec.x"}, None),
        ({"labelSelectorPath": ""}, None),
    ],
)
def test_scale_paths_are_validated(scale, expected) -> None:
    errors = create_errors(one_version(subresources={"scale": SCALE | scale}))
    assert errors == ([f"spec.subresources.scale.{expected}"] if expected else [])


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"deprecationWarning": "x"}, "can only be set for deprecated versions"),
        ({"deprecated": True, "deprecationWarning": ""}, "must not be an empty string"),
        ({"deprecated": True, "deprecationWarning": "é" * 129}, "must be <= 256 characters long"),
        (
            {"deprecated": True, "deprecationWarning": "é\u200b"},
            "must only contain printable UTF-8 characters; non-printable character found at index 2",
        ),
        ({"deprecated": True, "deprecationWarning": "use v2, please"}, None),
    ],
)
def test_deprecation_warning_is_validated(fields, expected) -> None:
    errors = [text.partition(": ") for text in create_errors(one_version(**fields))]
    assert [path for path, _, _ in errors] == ["spec.versions[0].deprecationWarning"] * bool(expected)
    assert all(detail.endswith(f": {expected}") for _, _, detail in errors)


@pytest.mark.parametrize(
    ("conversion", "expected"),
    [
        ({}, ["strategy: Required value"]),
        ({"strategy": "Odd"}, ['strategy: Unsupported value: "Odd": supported values: "None", "Webhook"']),
        (
            {"strategy": "None", "webhook": HOOK},
            [
                "webhookClientConfig: Forbidden: should not be set when strategy is not set to Webhook",
                "conversionReviewVersions: Forbidden: should not be set when strategy is not set to Webhook",
            ],
        ),
        (
            {"strategy": "Webhook"},
            [
                "webhookClientConfig: Required value: required when strategy is set to Webhook",
                "conversionReviewVersions: Required value",
            ],
        ),
        (
            {"strategy": "Webhook", "webhook": HOOK | {"clientConfig": {}}},
            ["webhookClientConfig: Required value: exactly one of url or service is required"],
        ),
        (
            {"strategy": "Webhook", "webhook": HOOK | {"conversionReviewVersions": ["v7", "v7"]}},
            [
                'conversionReviewVersions[1]: Invalid value: "v7": duplicate version',
                'conversionReviewVersions: Invalid value: ["v7","v7"]: must include at least one of v1, v1beta1',
            ],
        ),
        ({"strategy": "Webhook", "webhook": HOOK}, []),
    ],
)
def test_only_invalid_conversion_is_rejected(conversion, expected) -> None:
    assert create_errors(crd(conversion=conversion)) == [f"spec.conversion.{text}" for text in expected]


def test_conversion_webhook_port_defaults_to_443() -> None:
    service = {"name": "s", "namespace": "n"}
    hook = HOOK | {"clientConfig": {"service": service}}
    obj = create_valid(crd(conversion={"strategy": "Webhook", "webhook": hook}))
    assert obj["spec"]["conversion"]["webhook"]["clientConfig"]["service"]["port"] == 443


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({}, [f"Required value: {APPROVAL}, {SEE}"]),
        (
            {"api-approved.kubernetes.io": "yes"},
            [f'Invalid value: "yes": {APPROVAL} with either a URL or a reason starting with "unapproved", {SEE}'],
        ),
        ({"api-approved.kubernetes.io": "https://github.com/kubernetes/kubernetes/pull/1"}, []),
        ({"api-approved.kubernetes.io": "unapproved, experimental-only"}, []),
    ],
)
def test_protected_group_requires_approval_annotation(annotations, expected) -> None:
    body = crd(group="x.k8s.io") | {"metadata": {"name": "widgets.x.k8s.io", "annotations": annotations}}
    assert create_errors(body) == [f"metadata.annotations[api-approved.kubernetes.io]: {text}" for text in expected]


def test_preserve_unknown_fields_forbids_defaults_and_conversion() -> None:
    schema = object_schema(a={"type": "string", "default": "x"})
    errors = create_errors(crd(schema, preserveUnknownFields=True, conversion={"strategy": "Webhook", "webhook": HOOK}))
    assert [text.rpartition(": ")[2] for text in errors[:2]] == [
        "must be false in order to use defaults in the schema",
        "must be None if spec.preserveUnknownFields is true",
    ]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("", "Required value"),
        ("spec", 'Invalid value: "spec": is an invalid path: expected [ or . but got: spec'),
        (".spec.", 'Invalid value: ".spec.": is an invalid path: unexpected end of JSON path'),
        (".spec['size']", "Invalid value: \".spec['size']\": is an invalid path: array notation is not allowed"),
        (".spec.nope", 'Invalid value: ".spec.nope": is an invalid path: does not refer to a valid field'),
        (".spec.size.x", 'Invalid value: ".spec.size.x": is an invalid path: does not refer to a valid field'),
        (".spec", f'Invalid value: ".spec": {NOT_SCALAR}'),
        (".metadata.name", 'Invalid value: ".metadata.name": must not point to fields in metadata'),
        (".spec.ratio", f'Invalid value: ".spec.ratio": {NOT_SCALAR}'),
        (".spec.labels.x", None),
    ],
)
def test_selectable_field_path_is_validated(path, expected) -> None:
    spec = {
        "size": {"type": "integer"},
        "ratio": {"type": "number"},
        "labels": {"type": "object", "additionalProperties": {"type": "string"}},
    }
    metadata = object_schema(name={"type": "string"})
    schema = object_schema(spec={"type": "object", "properties": spec}, metadata=metadata)
    errors = create_errors(
        one_version(schema=schema, selectableFields=[{"jsonPath": ".spec.size"}, {"jsonPath": path}])
    )
    assert errors == ([f"spec.selectableFields[1].jsonPath: {expected}"] if expected else [])


def test_selectable_fields_are_limited_unique_and_need_schema() -> None:
    fields = {f"f{index}": {"type": "string"} for index in range(9)}
    many = [{"jsonPath": f".f{index}"} for index in range(9)]
    schema = {"type": "object", "properties": fields}
    errors = create_errors(one_version(schema=schema, selectableFields=many))
    assert errors == ["spec.selectableFields: Too many: 9: must have at most 8 items"]
    errors = create_errors(one_version(schema=schema, selectableFields=[*many[:8], many[0]]))
    assert errors == ['spec.selectableFields[8].jsonPath: Duplicate value: ".f0"']
    errors = create_errors(crd(versions=[version(selectableFields=many) | {"schema": None}]))
    assert errors[1:] == [
        'spec.selectableFields: Invalid value: "": may only be set when validations.schema is included'
    ]


def test_status_subresource_restricts_root_schema_keywords() -> None:
    status = {"subresources": {"status": {}}}
    assert create_errors(one_version(schema={"type": "object", "maxProperties": 3})) == []
    (error,) = create_errors(one_version(schema={"type": "object", "maxProperties": 3, "description": "d"}, **status))
    assert error.startswith(
        f'{SCHEMA_PATH}: Invalid value: {{"ID":"","Schema":"","Ref":null,"Description":"d","Type":"object",'
    )
    assert '"MaxProperties":3,' in error
    assert error.endswith(
        "only [Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength "
        "Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example "
        "XPreserveUnknownFields XValidations] fields are allowed at the root of the schema if the status subresource "
        "is enabled"
    )
    assert create_errors(one_version(schema={"type": "string"}, **status)) == [
        f'{SCHEMA_PATH}.type: Invalid value: "string": only "object" is allowed as the type '
        "at the root of the schema if the "
        "status subresource is enabled",
        f'{SCHEMA_PATH}.type: Invalid value: "string": must be object at the root',
    ]


def test_unknown_formats_produce_warnings() -> None:
    known = {"a": {"type": "string", "format": "date-time"}, "b": {"type": "integer", "format": "int64"}}
    assert create_warnings(with_fields(**known)) == []
    odd = {"type": "string", "format": "odd"}
    body = with_fields(a=odd, b={"type": "array", "items": odd}, c={"type": "string", "format": "phone"})
    assert sorted(create_warnings(body)) == ['unrecognized format "odd"', 'unrecognized format "phone"']
