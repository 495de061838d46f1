"""Test where the values of Secrets are found and hidden."""

import json

import pytest

from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE
from kube32_sim.features.snapshot.secret_values import hide_secrets_in
from tests.support.secret_readers import ENCODED_PASSWORD, PASSWORD, applied, secret


def custom_object(**spec):
    return {"apiVersion": "example.com/v1", "kind": "Bundle", "metadata": {"name": "a"}, "spec": spec}


def config_map(**labels):
    metadata = {"name": "a", "labels": labels}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"release": PASSWORD}}


@pytest.mark.parametrize(
    "obj",
    [
        applied(secret()),
        applied(secret(stringData={"Q": PASSWORD})),
        applied(secret()) | {"data": None},
        secret(misspelledData={"Q": PASSWORD}),
        applied(custom_object(manifests=[secret(stringData={"Q": PASSWORD})])),
        custom_object(template={"apiVersion": "v1", "kind": "Secret", "stringData": {"Q": PASSWORD}}),
        config_map(owner="helm"),
        config_map(OWNER="TILLER"),
    ],
)
def test_value_is_hidden(obj):
    text = json.dumps(hide_secrets_in(obj))
    assert PASSWORD not in text
    assert ENCODED_PASSWORD not in text


def test_nested_secret_keeps_the_fields_that_a_schema_may_require():
    template = {"apiVersion": "v1", "kind": "Secret", "name": "db", "stringData": {"Q": PASSWORD}}
    hidden = hide_secrets_in(custom_object(generate=template))
    assert hidden["spec"]["generate"] == template | {"stringData": {"Q": UNKNOWN_VALUE}}


def test_keys_are_kept():
    assert hide_secrets_in(secret(stringData={"Q": PASSWORD}))["data"] == {"P": UNKNOWN_VALUE, "Q": UNKNOWN_VALUE}


@pytest.mark.parametrize(
    "obj",
    [
        applied(config_map(owner="ann")),
        applied(custom_object(reference={"apiVersion": "v1", "kind": "Secret", "name": "db"})),
    ],
)
def test_other_object_is_unchanged(obj):
    assert hide_secrets_in(obj) == obj
