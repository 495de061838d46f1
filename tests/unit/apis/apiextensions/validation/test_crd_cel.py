"""CEL rules are compiled when a CRD with an otherwise valid schema is written."""

from typing import Any

from kube32_sim.apis.apiextensions.validation.openapi import ValidationOptions
from kube32_sim.apis.apiextensions.validation.schemas import validate_schema
from tests.support.crd_objects import SCHEMA_PATH, crd, stored
from tests.support.crds import object_schema
from tests.support.strategies import create_errors, update_errors

RULES = "x-kubernetes-validations"


def with_rule(**rule: Any) -> dict[str, Any]:
    fields = {"a": {"type": "string", "maxLength": 9}}
    return crd({"type": "object", "properties": fields, RULES: [{"rule": "self.a == 'x'"} | rule]})


def test_rules_are_compiled_on_create() -> None:
    assert create_errors(with_rule()) == []
    (message,) = create_errors(with_rule(rule="self.nope == 'x'"))
    assert message.startswith(
        f'{SCHEMA_PATH}.{RULES}[0].rule: Invalid value: {{"Rule":"self.nope == \'x\'","Message":"",'
    )
    assert "compilation failed" in message
    (message,) = create_errors(with_rule(messageExpression="1"))
    assert message.endswith("messageExpression must evaluate to a string")


def test_rules_are_not_compiled_if_schema_is_invalid() -> None:
    body = with_rule(rule="self.nope == 'x'")
    body["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["b"] = {}
    assert create_errors(body) == [
        f"{SCHEMA_PATH}.properties[b].type: Required value: must not be empty for specified object fields"
    ]


def test_rules_are_compiled_on_update() -> None:
    old = stored(with_rule())
    assert update_errors(old, with_rule()) == []
    assert len(update_errors(old, with_rule(rule="self.nope == 'x'"))) == 1


def test_invalid_default_does_not_hide_invalid_rule() -> None:
    spec = {
        "type": "object",
        "properties": {"a": {"type": "integer", "default": "x"}},
        "x-kubernetes-validations": [{"rule": "self.a"}],
    }
    schema = object_schema(spec=spec)
    errors = validate_schema(schema, "p", status=False, options=ValidationOptions(), old=None)
    assert [error.field for error in errors] == [
        "p.properties[spec].properties[a].default",
        "p.properties[spec].x-kubernetes-validations[0].rule",
    ]
