"""Test the validation of CRD schemas: structure, Kubernetes extensions and validation rule fields."""

import pytest

from tests.support.crd_objects import SCHEMA_PATH, crd, one_version, version, with_fields
from tests.support.crds import object_schema
from tests.support.strategies import create_errors

PRESERVE_UNKNOWN = "x-kubernetes-preserve-unknown-fields"
EMBEDDED = "x-kubernetes-embedded-resource"
INT_OR_STRING = "x-kubernetes-int-or-string"
STRING = {"type": "string"}
INT_OR_STRING_TYPES = [{"type": "integer"}, {"type": "string"}]
TYPES = '"array", "boolean", "integer", "number", "object", "string"'
TYPE_REQUIRED = "must not be empty for specified object fields"


def field_errors(schema):
    """Return the errors for a CRD with one field of this schema, with paths relative to that field."""
    return [
        error.removeprefix(f"{SCHEMA_PATH}.properties[a]").removeprefix(".")
        for error in create_errors(with_fields(a=schema))
    ]


def root_errors(schema):
    return [
        error.removeprefix(SCHEMA_PATH).removeprefix(".") for error in create_errors(crd({"type": "object"} | schema))
    ]


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({}, [f"type: Required value: {TYPE_REQUIRED}"]),
        ({"type": "array"}, ["items: Required value: must be specified"]),
        ({"type": "array", "items": {}}, ["items.type: Required value: must not be empty for specified array items"]),
        (
            {"type": "object", "additionalProperties": {}},
            [f"additionalProperties.type: Required value: {TYPE_REQUIRED}"],
        ),
        ({"type": "odd"}, [f'type: Unsupported value: "odd": supported values: {TYPES}']),
        ({PRESERVE_UNKNOWN: True}, []),
        ({INT_OR_STRING: True}, []),
        ({"type": "object", "additionalProperties": True}, []),
        ({"type": "object", "additionalProperties": False}, []),
        ({"type": "string", "nullable": True, "enum": ["a"], "pattern": "^a+$", "maxLength": 3}, []),
        (
            {INT_OR_STRING: True, PRESERVE_UNKNOWN: True},
            [f"{PRESERVE_UNKNOWN}: Invalid value: true: must be false if {INT_OR_STRING} is true"],
        ),
        (
            {"type": "object", INT_OR_STRING: True, EMBEDDED: True, PRESERVE_UNKNOWN: True},
            [
                f"{EMBEDDED}: Invalid value: true: must be false if {INT_OR_STRING} is true",
                f"{PRESERVE_UNKNOWN}: Invalid value: true: must be false if {INT_OR_STRING} is true",
            ],
        ),
        ({EMBEDDED: True, PRESERVE_UNKNOWN: True}, [f"type: Required value: must be object if {EMBEDDED} is true"]),
        (
            {"type": "string", EMBEDDED: True, PRESERVE_UNKNOWN: True},
            [f'type: Invalid value: "string": must be object if {EMBEDDED} is true'],
        ),
        (
            {"type": "object", EMBEDDED: True},
            [f"properties: Required value: must not be empty if {EMBEDDED} is true without {PRESERVE_UNKNOWN}"],
        ),
        (
            {"type": "object", EMBEDDED: True, PRESERVE_UNKNOWN: True, "additionalProperties": STRING},
            [f"additionalProperties: Forbidden: must not be used if {EMBEDDED} is set"],
        ),
        (
            {"type": "object", EMBEDDED: True, "properties": {"kind": {"type": "integer"}}},
            ['properties[kind].type: Invalid value: "integer": must be string'],
        ),
        (
            {"type": "object", EMBEDDED: True, "properties": {"metadata": STRING}},
            ['properties[metadata].type: Invalid value: "string": must be object'],
        ),
        (
            {"type": "string", "pattern": "a("},
            [
                'pattern: Invalid value: "a(": must be a valid regular expression, but isn\'t: error parsing regexp: '
                "missing closing ): `a(`"
            ],
        ),
        (
            {"type": "string", PRESERVE_UNKNOWN: False},
            [f"{PRESERVE_UNKNOWN}: Invalid value: false: must be true or undefined"],
        ),
    ],
)
def test_field_schema_must_be_structural(schema, expected) -> None:
    assert field_errors(schema) == expected


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({"type": ""}, ["type: Required value: must not be empty at the root"]),
        ({"type": "array", "items": STRING}, ['type: Invalid value: "array": must be object at the root']),
        ({"additionalProperties": STRING}, ["additionalProperties: Forbidden: must not be used at the root"]),
        ({"nullable": True}, ["nullable: Forbidden: nullable cannot be true at the root"]),
        (
            {"properties": {"kind": {"type": "integer"}, "apiVersion": {"type": "object"}}},
            [
                'properties[apiVersion].type: Invalid value: "object": must be string',
                'properties[kind].type: Invalid value: "integer": must be string',
            ],
        ),
        (
            {"properties": {"kind": {"type": "string", "default": "x"}}},
            ["properties[kind].default: Forbidden: must not be set in top-level kind"],
        ),
        (
            {"properties": {"metadata": object_schema(name=STRING | {"default": "x"})}},
            [
                "properties[metadata].properties[name].default: Forbidden: must not be set in top-level metadata",
            ],
        ),
        (
            {"oneOf": [{"properties": {"b": {"minLength": 1}}}], "properties": {"a": STRING}},
            [f"properties[b]: Required value: because it is defined in {SCHEMA_PATH}.oneOf[0].properties[b]"],
        ),
        (
            {"not": {"properties": {"a": {"items": {"minLength": 1}}}}, "properties": {"a": STRING}},
            [f"properties[a].items: Required value: because it is defined in {SCHEMA_PATH}.not.properties[a].items"],
        ),
        ({"anyOf": [{"required": ["a"]}, {"required": ["b"]}], "properties": {"a": STRING, "b": STRING}}, []),
        ({"$schema": "x"}, [": Invalid value: \"\": OpenAPIV3Schema 'schema' is not supported"]),
    ],
)
def test_root_schema_restrictions_are_enforced(schema, expected) -> None:
    assert root_errors(schema) == expected


@pytest.mark.parametrize(
    ("metadata", "valid"),
    [
        ({"type": "object"}, True),
        (object_schema(name={"type": "string", "maxLength": 9}), True),
        (object_schema(name=STRING, generateName=STRING), True),
        (object_schema(labels={"type": "object"}), False),
        (object_schema(name=STRING, labels={"type": "object"}), False),
        ({"type": "object", "description": "d"}, False),
        ({"type": "object", "minProperties": 0}, False),
        ({"type": "object", PRESERVE_UNKNOWN: True}, False),
    ],
)
def test_metadata_schema_may_constrain_only_name_and_generate_name(metadata, valid) -> None:
    detail = "must not specify anything other than name and generateName, but metadata is implicitly specified"
    expected = [] if valid else [f"properties[metadata]: Forbidden: {detail}"]
    assert root_errors({"properties": {"metadata": metadata}}) == expected


def test_embedded_metadata_rejects_map_defaults_and_nested_resources() -> None:
    labels = {"type": "object", "additionalProperties": STRING | {"default": "x"}}
    embedded = {
        "type": "object",
        EMBEDDED: True,
        "properties": {"metadata": object_schema(labels=labels)},
    }
    assert field_errors(embedded) == [
        "properties[metadata].properties[labels].additionalProperties.default: Forbidden: must not be set inside "
        "additionalProperties applying to object metadata"
    ]
    embedded["properties"]["metadata"]["properties"] = {"x": {"type": "object", EMBEDDED: True, PRESERVE_UNKNOWN: True}}
    assert field_errors(embedded) == [
        f"properties[metadata].properties[x].{EMBEDDED}: Forbidden: must not be used inside of resource meta"
    ]


@pytest.mark.parametrize(
    ("nested", "expected"),
    [
        ({"type": "string"}, "type: Forbidden: must be empty to be structural"),
        ({"title": "t"}, "title: Forbidden: must be empty to be structural"),
        ({"description": "d"}, "description: Forbidden: must be empty to be structural"),
        ({"nullable": True}, "nullable: Forbidden: must be false to be structural"),
        ({"default": "x"}, "default: Forbidden: must be undefined to be structural"),
        ({"additionalProperties": True}, "additionalProperties: Forbidden: must be undefined to be structural"),
        ({PRESERVE_UNKNOWN: True}, f"{PRESERVE_UNKNOWN}: Forbidden: must be false to be structural"),
        ({INT_OR_STRING: True}, f"{INT_OR_STRING}: Forbidden: must be false to be structural"),
        ({EMBEDDED: True}, f"{EMBEDDED}: Forbidden: must be false to be structural"),
        (
            {"properties": {"metadata": {}}},
            "properties[metadata]: Forbidden: must not be specified in a nested context",
        ),
        (
            {"pattern": "[a"},
            'pattern: Invalid value: "[a": must be a valid regular expression, but isn\'t: error '
            "parsing regexp: missing closing ]: `[a`",
        ),
        ({"minLength": 1, "required": ["x"], "enum": ["a"]}, None),
        ({"items": {"title": "t"}}, "items.title: Forbidden: must be empty to be structural"),
    ],
)
@pytest.mark.parametrize("junctor", ["allOf[0]", "anyOf[0]", "oneOf[0]", "not"])
def test_logical_junctors_allow_only_value_validations(junctor, nested, expected) -> None:
    key = junctor.partition("[")[0]
    errors = field_errors({"type": "object", key: nested if key == "not" else [nested]})
    assert errors == ([f"{junctor}.{expected}"] if expected else [])


def test_all_of_rejects_validation_list_and_map_extensions() -> None:
    rules = [{"rule": "true"}]
    nested = {"x-kubernetes-validations": rules, "x-kubernetes-list-type": "map", "x-kubernetes-map-type": "atomic"}
    errors = field_errors({"type": "object", "allOf": [nested | {"x-kubernetes-list-map-keys": ["a"]}]})
    assert errors[:4] == [
        "allOf[0].x-kubernetes-list-map-keys: Forbidden: must be empty to be structural",
        "allOf[0].x-kubernetes-list-type: Forbidden: must be undefined to be structural",
        "allOf[0].x-kubernetes-map-type: Forbidden: must be undefined to be structural",
        "allOf[0].x-kubernetes-validations: Forbidden: must be empty to be structural",
    ]


@pytest.mark.parametrize(
    ("schema", "count"),
    [
        ({INT_OR_STRING: True, "anyOf": INT_OR_STRING_TYPES}, 0),
        ({INT_OR_STRING: True, "allOf": [{"anyOf": INT_OR_STRING_TYPES}, {"pattern": "x"}]}, 0),
        ({INT_OR_STRING: True, "anyOf": INT_OR_STRING_TYPES[::-1]}, 2),
        ({INT_OR_STRING: True, "allOf": [{"pattern": "x"}, {"anyOf": INT_OR_STRING_TYPES}]}, 2),
        ({INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string", "pattern": "x"}]}, 2),
    ],
)
def test_int_or_string_allows_only_two_any_of_patterns(schema, count) -> None:
    assert [error.rpartition(": ")[2] for error in field_errors(schema)] == ["must be empty to be structural"] * count


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        (
            {"uniqueItems": True},
            "uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic",
        ),
        ({"id": "x"}, "id: Forbidden: id is not supported"),
        ({"$ref": "#/x"}, "$ref: Forbidden: $ref is not supported"),
        ({"additionalItems": False}, "additionalItems: Forbidden: additionalItems is not supported"),
        ({"patternProperties": {"a": STRING}}, "patternProperties: Forbidden: patternProperties is not supported"),
        ({"definitions": {"a": STRING}}, "definitions: Forbidden: definitions is not supported"),
        ({"dependencies": {"a": ["b"]}}, "dependencies: Forbidden: dependencies is not supported"),
        ({"type": "array", "items": [STRING]}, "items: Forbidden: items must be a schema object and not an array"),
        (
            {"type": "object", "properties": {"x": STRING}, "additionalProperties": STRING},
            "additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive",
        ),
    ],
)
def test_unsupported_schema_keywords_are_rejected(schema, expected) -> None:
    assert field_errors({"type": "object"} | schema) == [expected]


def test_null_type_is_rejected() -> None:
    assert field_errors({"type": "null"}) == [
        f'type: Unsupported value: "null": supported values: {TYPES}',
        "type: Forbidden: type cannot be set to null, use nullable as an alternative",
    ]


LIST, KEYS, MAP = "x-kubernetes-list-type", "x-kubernetes-list-map-keys", "x-kubernetes-map-type"
ITEM = {"type": "object", "required": ["k"], "properties": {"k": STRING, "o": {"type": "object"}}}
KEY = "this property is in x-kubernetes-list-map-keys, so it"


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({LIST: "set", "items": STRING}, []),
        ({LIST: "map", KEYS: ["k"], "items": ITEM}, []),
        (
            {LIST: "odd", "items": STRING},
            [f'{LIST}: Unsupported value: "odd": supported values: "atomic", "set", "map"'],
        ),
        ({LIST: "set", "type": "string"}, [f'type: Invalid value: "string": must be array if {LIST} is specified']),
        ({KEYS: ["k"], "items": ITEM}, [f"{LIST}: Required value: must be map if {KEYS} is non-empty"]),
        (
            {LIST: "atomic", KEYS: ["k"], "items": ITEM},
            [f'{LIST}: Invalid value: "atomic": must be map if {KEYS} is non-empty'],
        ),
        ({LIST: "map", "items": ITEM}, [f"{KEYS}: Required value: must not be empty if {LIST} is map"]),
        (
            {LIST: "map", KEYS: ["k"], "items": STRING},
            ['items.type: Invalid value: "string": must be object if parent array\'s x-kubernetes-list-type is map'],
        ),
        (
            {LIST: "map", KEYS: ["k", "k", "z"], "items": ITEM},
            [
                f'{KEYS}: Invalid value: ["k","k","z"]: must not contain duplicate entries',
                f'{KEYS}: Invalid value: ["k","k","z"]: entries must all be names of item properties',
            ],
        ),
        (
            {LIST: "map", KEYS: ["k", "o"], "items": ITEM},
            [
                'items.properties[o].type: Invalid value: "object": must be a scalar type if parent array\'s '
                "x-kubernetes-list-type is map",
                f"items.properties[o].default: Required value: {KEY} must have a default or be a required property",
            ],
        ),
        (
            {LIST: "map", KEYS: ["k"], "items": ITEM | {"nullable": True}},
            ["items.nullable: Forbidden: cannot be nullable when x-kubernetes-list-type is map"],
        ),
        (
            {LIST: "map", KEYS: ["k"], "items": ITEM | {"properties": {"k": STRING | {"nullable": True}}}},
            [f"items.properties[k].nullable: Forbidden: {KEY} cannot be nullable"],
        ),
        (
            {LIST: "set", "items": {"type": "object"}},
            [f'items.{MAP}: Invalid value: "null": must be atomic as item of a list with {LIST}=set'],
        ),
        ({LIST: "set", "items": {"type": "object", MAP: "atomic"}}, []),
        (
            {LIST: "set", "items": {"type": "array", "items": STRING, LIST: "set"}},
            [f'items.{LIST}: Invalid value: "set": must be atomic as item of a list with {LIST}=set'],
        ),
        ({MAP: "atomic", "items": STRING}, [f'type: Invalid value: "array": must be object if {MAP} is specified']),
        (
            {"type": "object", MAP: "odd"},
            [f'{MAP}: Unsupported value: "odd": supported values: "atomic", "granular"'],
        ),
    ],
)
def test_list_and_map_type_extensions_are_validated(schema, expected) -> None:
    assert field_errors({"type": "array"} | schema) == expected


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"rule": " "}, ["rule: Required value: rule is not specified"]),
        ({"message": " "}, ['message: Invalid value: " ": must be non-empty if specified']),
        ({"message": "a\nb"}, ['message: Invalid value: "a\\nb": must not contain line breaks']),
        (
            {"rule": "true ||\ntrue"},
            ["message: Required value: message must be specified if rule contains line breaks"],
        ),
        (
            {"messageExpression": " "},
            ["messageExpression: Required value: messageExpression must be non-empty if specified"],
        ),
        (
            {"reason": "Odd"},
            [
                'reason: Unsupported value: "Odd": supported values: "FieldValueDuplicate", "FieldValueForbidden", '
                '"FieldValueInvalid", "FieldValueRequired"'
            ],
        ),
        ({"fieldPath": ".nope"}, ['fieldPath: Invalid value: ".nope": must be a valid path']),
        (
            {"fieldPath": " \n"},
            [
                'fieldPath: Invalid value: " \\n": must be non-empty if specified',
                'fieldPath: Invalid value: " \\n": must not contain line breaks',
                'fieldPath: Invalid value: " \\n": must be a valid path',
            ],
        ),
        ({"fieldPath": ".m['a.b\\'']"}, []),
        ({"fieldPath": "['m']['x'].y"}, ["fieldPath: Invalid value: \"['m']['x'].y\": must be a valid path"]),
        (
            {"fieldPath": ".m['a"},
            ['fieldPath: Invalid value: ".m[\'a": must be a valid path'],
        ),
    ],
)
def test_cel_rule_fields_are_validated(rule, expected) -> None:
    fields = {"m": {"type": "object", "additionalProperties": {"type": "string"}}, "x": STRING}
    errors = field_errors(
        {"type": "object", "properties": fields, "x-kubernetes-validations": [{"rule": "true"} | rule]},
    )
    assert errors == [f"x-kubernetes-validations[0].{error}" for error in expected]


def test_schema_deeper_than_100_levels_is_rejected() -> None:
    schema = STRING | {"default": "x"}
    for _ in range(200):
        schema = object_schema(a=schema)
    (error,) = create_errors(crd(schema))
    assert error.endswith(".properties[a]: Forbidden: must not be nested deeper than 100 levels")


def test_schema_of_every_version_is_validated() -> None:
    body = crd(versions=[version(schema=object_schema(a={})), version("v2", {"type": "string"})])
    assert [error.partition(": ")[0] for error in create_errors(body)] == [
        "spec.versions[0].schema.openAPIV3Schema.properties[a].type",
        "spec.versions[1].schema.openAPIV3Schema.type",
    ]


def test_error_prints_schema_as_internal_go_struct() -> None:
    schema = {
        "type": "object",
        "allOf": [{"required": ["a"]}],
        "properties": {"a": {"type": "array", "items": STRING, "maximum": 3.0}, "b": {"additionalProperties": STRING}},
        "additionalProperties": False,
    }
    (message, *_) = create_errors(one_version(schema=schema, subresources={"status": {}}))
    for part in (
        '"AdditionalProperties":{"Allows":false,"Schema":null}',
        '"Items":{"Schema":{"ID":"",',
        '"JSONSchemas":null}',
        '"Maximum":3,',
        '"Required":["a"]',
        '"AdditionalProperties":{"Allows":true,"Schema":{"ID":"",',
        '"XValidations":null}',
    ):
        assert part in message
