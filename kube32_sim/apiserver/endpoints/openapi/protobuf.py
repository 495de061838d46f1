"""Encode the OpenAPI v2 document as the `openapi.v2` protobuf message that Go clients request.

Paths are included because kubectl 1.26 and earlier check them for `dryRun` and `fieldValidation` support. There are few
message types and nothing is decoded, so the wire format is written directly. The constants below are field numbers,
grouped by message.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from kube32_sim.apimachinery.serializer.protobuf.wire import (
    encode_bytes_field,
    encode_double_field,
    encode_varint_field,
)
from kube32_sim.apimachinery.types import JsonObject

# Document
_SWAGGER = 1
_INFO = 2
_PATHS = 8
_DEFINITIONS = 9
_SECURITY = 12
_SCHEMES = 13
# SecurityDefinitionsItem, ApiKeySecurity
_API_KEY = 2
_API_KEY_FIELDS = {"type": 1, "name": 2, "in": 3, "description": 4}
# Info
_TITLE = 1
_VERSION = 2
# Definitions, Properties, NamedSchema, NamedAny
_ENTRY = 1
_NAME = 1
_VALUE = 2
# Schema
_SCHEMA_STRINGS = {"$ref": 1, "format": 2, "title": 3, "description": 4, "pattern": 13}
_SCHEMA_NUMBERS = {"multipleOf": 6, "maximum": 7, "minimum": 9}
_SCHEMA_FLAGS = {"exclusiveMaximum": 8, "exclusiveMinimum": 10, "uniqueItems": 16}
_SCHEMA_COUNTS = {
    "maxLength": 11,
    "minLength": 12,
    "maxItems": 14,
    "minItems": 15,
    "maxProperties": 17,
    "minProperties": 18,
}
_REQUIRED = 19
_ENUM = 20
_ADDITIONAL = 21
_TYPE = 22
_ITEMS = 23
_PROPERTIES = 25
_EXTENSION = 31
# Any (holds YAML text; JSON is valid YAML)
_YAML = 2
# AdditionalPropertiesItem: a schema or a boolean
_SCHEMA = 1
_BOOLEAN = 2
# Paths: NamedPathItem
_PATH = 2
# PathItem
_METHODS = {"get": 2, "put": 3, "post": 4, "delete": 5, "options": 6, "head": 7, "patch": 8}
_PATH_PARAMETERS = 9
_PATH_EXTENSION = 10
# Operation
_OPERATION_STRINGS = {"description": 3, "operationId": 5}
_OPERATION_LISTS = {"tags": 1, "produces": 6, "consumes": 7, "schemes": 10}
_PARAMETERS = 8
_RESPONSES = 9
_OPERATION_EXTENSION = 13
# ParametersItem, Parameter
_PARAMETER = 1
_BODY = 1
_NON_BODY = 2
# BodyParameter
_BODY_FIELDS = {"description": 1, "name": 2, "in": 3}
_BODY_REQUIRED = 4
_BODY_SCHEMA = 5
# NonBodyParameter: (field number of the variant, field number of `type` in that variant)
_KINDS = {"query": (3, 6), "path": (4, 5)}
_UNIQUE = {"query": 20, "path": 19}
_PARAMETER_FIELDS = {"in": 2, "description": 3, "name": 4}
_PARAMETER_REQUIRED = 1
# ResponseValue, Response, SchemaItem
_RESPONSE = 1
_RESPONSE_DESCRIPTION = 1
_RESPONSE_SCHEMA = 2


def _encode_any(value: Any) -> bytes:
    return encode_bytes_field(_YAML, orjson.dumps(value) + b"\n")


def _encode_bool(number: int, value: bool) -> bytes:
    return encode_varint_field(number, int(value)) if value else b""


def _encode_strings(numbers: Mapping[str, int], source: JsonObject) -> bytes:
    return b"".join(encode_bytes_field(number, source[name]) for name, number in numbers.items() if source.get(name))


def _encode_extensions(number: int, source: JsonObject) -> bytes:
    return _encode_named_entries(
        ((name, _encode_any(value)) for name, value in source.items() if name.startswith("x-")), number
    )


def _encode_named_entries(entries: Iterable[tuple[str, bytes]], number: int = _ENTRY) -> bytes:
    return b"".join(
        encode_bytes_field(number, encode_bytes_field(_NAME, name) + encode_bytes_field(_VALUE, value))
        for name, value in entries
    )


def _encode_additional_properties(value: JsonObject | bool) -> bytes:
    if isinstance(value, bool):
        return encode_varint_field(_BOOLEAN, int(value))
    return encode_bytes_field(_SCHEMA, _encode_schema(value))


def _encode_constraints(schema: JsonObject) -> bytes:
    """Encode the numeric, size and uniqueness constraints of a schema."""
    doubles = (encode_double_field(number, schema[name]) for name, number in _SCHEMA_NUMBERS.items() if name in schema)
    counts = (encode_varint_field(number, schema[name]) for name, number in _SCHEMA_COUNTS.items() if name in schema)
    flags = (_encode_bool(number, schema.get(name, False)) for name, number in _SCHEMA_FLAGS.items())
    return b"".join((*doubles, *counts, *flags))


def _encode_schema(schema: JsonObject) -> bytes:
    parts = [_encode_strings(_SCHEMA_STRINGS, schema), _encode_constraints(schema)]
    parts += (encode_bytes_field(_REQUIRED, name) for name in schema.get("required", ()))
    parts += (encode_bytes_field(_ENUM, _encode_any(value)) for value in schema.get("enum", ()))
    if "additionalProperties" in schema:
        parts.append(encode_bytes_field(_ADDITIONAL, _encode_additional_properties(schema["additionalProperties"])))
    if "type" in schema:
        parts.append(encode_bytes_field(_TYPE, encode_bytes_field(1, schema["type"])))
    if "items" in schema:
        parts.append(encode_bytes_field(_ITEMS, encode_bytes_field(1, _encode_schema(schema["items"]))))
    if "properties" in schema:
        parts.append(encode_bytes_field(_PROPERTIES, _encode_schemas(schema["properties"])))
    parts.append(_encode_extensions(_EXTENSION, schema))
    return b"".join(parts)


def _encode_schemas(schemas: Mapping[str, JsonObject]) -> bytes:
    return _encode_named_entries((name, _encode_schema(schema)) for name, schema in schemas.items())


def _encode_parameter(parameter: JsonObject) -> bytes:
    """Encode a ParametersItem message."""
    location = parameter["in"]
    required = parameter.get("required", False)
    if location == "body":
        body = _encode_strings(_BODY_FIELDS, parameter) + _encode_bool(_BODY_REQUIRED, required)
        return encode_bytes_field(
            _PARAMETER,
            encode_bytes_field(_BODY, body + encode_bytes_field(_BODY_SCHEMA, _encode_schema(parameter["schema"]))),
        )
    kind, type_ = _KINDS[location]
    fields = (
        _encode_bool(_PARAMETER_REQUIRED, required)
        + _encode_strings(_PARAMETER_FIELDS, parameter)
        + encode_bytes_field(type_, parameter["type"])
    )
    fields += _encode_bool(_UNIQUE[location], parameter.get("uniqueItems", False))
    return encode_bytes_field(_PARAMETER, encode_bytes_field(_NON_BODY, encode_bytes_field(kind, fields)))


def _encode_response(response: JsonObject) -> bytes:
    """Encode a ResponseValue message."""
    fields = _encode_strings({"description": _RESPONSE_DESCRIPTION}, response)
    if "schema" in response:
        fields += encode_bytes_field(_RESPONSE_SCHEMA, encode_bytes_field(_SCHEMA, _encode_schema(response["schema"])))
    return encode_bytes_field(_RESPONSE, fields)


def _encode_operation(operation: JsonObject) -> bytes:
    lists = (
        encode_bytes_field(number, value)
        for name, number in _OPERATION_LISTS.items()
        for value in operation.get(name, ())
    )
    parameters = (
        encode_bytes_field(_PARAMETERS, _encode_parameter(parameter)) for parameter in operation.get("parameters", ())
    )
    responses = _encode_named_entries(
        (code, _encode_response(response)) for code, response in operation["responses"].items()
    )
    return b"".join(
        (
            _encode_strings(_OPERATION_STRINGS, operation),
            *lists,
            *parameters,
            encode_bytes_field(_RESPONSES, responses),
            _encode_extensions(_OPERATION_EXTENSION, operation),
        )
    )


def _encode_path(item: JsonObject) -> bytes:
    """Encode a PathItem message."""
    operations = (
        encode_bytes_field(number, _encode_operation(item[name])) for name, number in _METHODS.items() if name in item
    )
    parameters = (
        encode_bytes_field(_PATH_PARAMETERS, _encode_parameter(parameter)) for parameter in item.get("parameters", ())
    )
    return b"".join((*operations, *parameters, _encode_extensions(_PATH_EXTENSION, item)))


def _encode_security(document: JsonObject) -> bytes:
    """Encode the security requirements and definitions. Only API key schemes are supported."""
    required = b"".join(
        encode_bytes_field(_SECURITY, _encode_named_entries((name, b"") for name in requirement))
        for requirement in document["security"]
    )
    schemes = (
        (name, encode_bytes_field(_API_KEY, _encode_strings(_API_KEY_FIELDS, scheme)))
        for name, scheme in document["securityDefinitions"].items()
    )
    return required + encode_bytes_field(_SCHEMES, _encode_named_entries(schemes))


def encode(document: JsonObject) -> bytes:
    """Encode an OpenAPI v2 document as a Document message."""
    info = document["info"]
    paths = ((name, _encode_path(item)) for name, item in document["paths"].items())
    return b"".join(
        (
            encode_bytes_field(_SWAGGER, document["swagger"]),
            encode_bytes_field(
                _INFO, encode_bytes_field(_TITLE, info["title"]) + encode_bytes_field(_VERSION, info["version"])
            ),
            encode_bytes_field(_PATHS, _encode_named_entries(paths, _PATH)),
            encode_bytes_field(_DEFINITIONS, _encode_schemas(document["definitions"])),
            _encode_security(document),
        )
    )
