"""Test where a number such as `2.0` in a custom object is a float, as verified against kube-apiserver."""

import orjson
import pytest

from kube32_sim.apimachinery.errors import ApiError
from tests.support.apiserver import create_widget_crd
from tests.support.crds import ANY_OBJECT_SCHEMA, crd_resource, custom_object, object_schema, version
from tests.support.webhook import ALLOWED, MUTATING, VALIDATING, label_response, patch_response, rule

WIDGETS = crd_resource()
INTEGER = {"type": "integer"}
SPEC = object_schema(
    checked={**INTEGER, "x-kubernetes-validations": [{"rule": "self > 0"}]},
    replicas=INTEGER,
    plain=INTEGER,
    numbers={"type": "array", "items": {"type": "number"}},
    free=ANY_OBJECT_SCHEMA,
    defaulted={**INTEGER, "default": 1.0},
) | {"x-kubernetes-validations": [{"rule": "self.defaulted == 1"}]}


@pytest.fixture(autouse=True)
async def widgets(bare) -> None:
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    served = version(schema=object_schema(spec=SPEC), subresources={"scale": scale})
    await create_widget_crd(bare, served)


@pytest.mark.parametrize(
    ("field", "message"), [("checked", "expected int, got float64"), ("replicas", "2 is of the type float64")]
)
async def test_float_is_rejected_where_an_integer_is_read_unless_it_is_applied(bare, wire, field, message) -> None:
    widget = custom_object("w", spec={field: 2.0})
    with pytest.raises(ApiError, match=message):
        await bare.client.create(WIDGETS, "default", widget)
    path = "/apis/example.com/v1/namespaces/default/widgets/w?fieldManager=m"
    assert (await wire("PATCH", path, widget, Content_Type="application/apply-patch+yaml")).status == 201


async def test_whole_floats_are_stored_as_integers(bare) -> None:
    """Go clients reject `1.0` for an integer field."""
    spec = {"plain": 1.0, "numbers": [-2.0, 2.5, 1e18], "free": {"a": [{"b": 1.0}], "c": "1.0,"}}
    await bare.client.create(WIDGETS, "default", custom_object("w", spec=spec))
    stored = (await bare.client.get(WIDGETS, "default", "w"))["spec"]
    expected = {"plain": 1, "numbers": [-2, 2.5, 1e18], "free": {"a": [{"b": 1}], "c": "1.0,"}, "defaulted": 1}
    assert orjson.dumps(stored) == orjson.dumps(expected)


@pytest.mark.parametrize(("value", "generation"), [(2, 1), (2.0, 2)])
async def test_float_is_a_change_from_the_stored_integer(bare, value, generation) -> None:
    created = await bare.client.create(WIDGETS, "default", custom_object("w", spec={"plain": value}))
    updated = await bare.client.update(WIDGETS, "default", {**created, "spec": {"plain": value}})
    assert updated["metadata"]["generation"] == generation


@pytest.mark.parametrize(
    ("kind", "response", "field"), [(VALIDATING, ALLOWED, "plain"), (MUTATING, label_response("a"), "checked")]
)
async def test_webhook_receives_integers_and_its_patch_keeps_them(bare, hook, kind, response, field) -> None:
    await hook.configure(bare, kind, "w", rule(["widgets"], ["*"], "*"), handler=lambda _: response)
    await bare.client.create(WIDGETS, "default", custom_object("w", spec={field: 2.0}))
    assert repr(hook.reviews[0]["object"]["spec"][field]) == "2"


async def test_unknown_field_from_webhook_is_pruned_even_if_too_deep_to_encode(bare, hook) -> None:
    response = patch_response({"op": "add", "path": "/spec/unknown", "value": orjson.loads("[" * 300 + "]" * 300)})
    await hook.configure(bare, MUTATING, "w", rule(["widgets"], ["*"], "*"), handler=lambda _: response)
    created = await bare.client.create(WIDGETS, "default", custom_object("w", spec={}))
    assert "unknown" not in created["spec"]
