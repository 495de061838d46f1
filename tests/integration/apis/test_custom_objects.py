"""Test the defaults and validation of custom resources."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import crd_resource, custom_object, object_schema, version
from tests.support.stores import check_consistency
from tests.support.webhook import expect_api_error

WIDGETS = crd_resource()
SPEC = {"type": "object", "properties": {"size": {"type": "integer"}, "color": {"type": "string"}}}
SPEC_WITH_RULES = {
    **SPEC,
    "required": ["size"],
    "x-kubernetes-validations": [
        {"rule": "self.size < 5", "message": "too big"},
        {"rule": "self.size >= oldSelf.size"},
    ],
}


@pytest.fixture
async def bare(bare: Engine) -> AsyncIterator[Engine]:
    yield bare
    check_consistency(bare.store)


async def test_status_default_survives_create(bare: Engine) -> None:
    status = object_schema(phase={"type": "string"}) | {"default": {"phase": "Pending"}}
    await create_widget_crd(bare, version(schema=object_schema(status=status), subresources={"status": {}}))
    created = await bare.client.create(WIDGETS, "default", custom_object("a", status={"phase": "Done"}))
    assert created["status"] == (await bare.client.get(WIDGETS, "default", "a"))["status"] == {"phase": "Pending"}


async def test_large_float_is_reported_as_go_prints_it(bare: Engine) -> None:
    await create_widget_crd(bare, version(schema=object_schema(spec={"type": "number", "maximum": 1})))
    error = await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a", spec=1e19)))
    assert "spec: Invalid value: 1e+19: " in error.message


async def test_object_in_error_is_encoded_as_go_encodes_it(bare: Engine) -> None:
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]}
    spec = {"type": "array", "items": object_schema(k={"type": "string"}) | {"required": ["k"]}, **keyed}
    await create_widget_crd(bare, version(schema=object_schema(spec=spec)))
    error = await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a", spec=[{"k": "<"}] * 2)))
    assert error.message.endswith(r'Duplicate value: {"k":"\u003c"}')


async def test_cel_rules_run_unless_schema_validation_fails(bare: Engine) -> None:
    await create_widget_crd(bare, version(schema=object_schema(spec=SPEC_WITH_RULES)))
    error = await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a", spec={"size": 7})))
    assert error.message == 'Widget.example.com "a" is invalid: spec: Invalid value: too big'
    error = await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a", spec={"color": "red"})))
    assert "spec.size: Required value" in error.message
    assert "some validation rules were not checked because the object was invalid" in error.message
    await bare.client.create(WIDGETS, "default", custom_object("a", spec={"size": 3}))
    error = await expect_api_error(bare.client.patch(WIDGETS, "default", "a", {"spec": {"size": 2}}))
    assert error.message.endswith("failed rule: self.size >= oldSelf.size")
    await bare.client.patch(WIDGETS, "default", "a", {"spec": {"size": 4}})


async def test_crd_with_uncompilable_rule_is_rejected(bare: Engine) -> None:
    rules = [{"rule": "self.nothing == 1"}]
    error = await expect_api_error(
        create_widget_crd(bare, version(schema=object_schema(spec=SPEC | {"x-kubernetes-validations": rules})))
    )
    assert error.code == 422
    assert "compilation failed: ERROR: <input>:1:5: undefined field 'nothing'" in error.message
    assert (await expect_api_error(bare.client.list(WIDGETS))).code == 404


async def test_object_with_excessive_defaults_is_rejected(bare: Engine) -> None:
    fields = {f"f{number}": {"type": "string", "default": "x"} for number in range(100)}
    items = {"type": "array", "items": {"type": "object", "properties": fields}}
    await create_widget_crd(bare, version(schema=object_schema(items=items)))
    error = await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a", items=[{}] * 50_000)))
    assert error.code == 413
    assert error.message == "the object would be too large after applying the defaults in its CRD schema"
    await bare.client.create(WIDGETS, "default", custom_object("a", items=[{}] * 1000))


async def test_malformed_embedded_resource_is_rejected(bare: Engine) -> None:
    inner = {"type": "object", "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}
    await create_widget_crd(bare, version(schema=object_schema(spec=object_schema(inner=inner))))
    bad = custom_object("a", spec={"inner": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": 5}}})
    assert (await expect_api_error(bare.client.create(WIDGETS, "default", bad))).code == 400
