"""Test the compilation of OpenAPI schemas into shapes."""

import pytest

from kube32_sim.apimachinery.managedfields.shapes import (
    FREE,
    KEYED,
    LEAF,
    MAP,
    SET,
    compile_shape,
    get_schemaless_resource_shape,
)
from kube32_sim.apiserver.registry.field_manager import build_empty_object, get_resource_shape
from tests.unit.apimachinery.managedfields.helpers import TABLE, resource_type_of


def shape_at(kind, path):
    shape = get_resource_shape(resource_type_of(kind))
    for name in path.split("."):
        shape = shape.item if name == "*" else shape.get_child(name)
    return shape


@pytest.mark.parametrize(
    ("kind", "path", "expected"),
    [
        ("Pod", "spec.containers", KEYED),
        ("Pod", "spec.containers.*.command", LEAF),
        ("Pod", "spec.containers.*.resources.limits", MAP),
        ("Pod", "spec.nodeSelector", LEAF),
        ("Pod", "spec.tolerations", LEAF),
        ("Pod", "spec.hostAliases", KEYED),
        ("Pod", "metadata.labels", MAP),
        ("Pod", "metadata.finalizers", SET),
        ("Pod", "metadata.ownerReferences.*", LEAF),
        ("Pod", "spec.initContainers.*.resources.claims", KEYED),
        ("Deployment", "spec.selector", LEAF),
        ("Node", "spec.podCIDRs", SET),
        ("Node", "status.capacity", MAP),
        ("Service", "spec.selector", LEAF),
        ("PersistentVolume", "spec.claimRef", MAP),
        ("RoleBinding", "subjects", LEAF),
        ("ConfigMap", "data", MAP),
    ],
)
def test_builtin_fields_have_expected_shape_kind(kind, path, expected):
    assert shape_at(kind, path).kind == expected


def test_port_key_protocol_defaults_to_tcp():
    ports = shape_at("Pod", "spec.containers.*.ports")
    assert (ports.keys, ports.defaults) == (("containerPort", "protocol"), {"protocol": "TCP"})


def test_every_stored_kind_has_a_shape_and_an_empty_object():
    for resource_type in TABLE:
        if resource_type.is_stored:
            assert get_resource_shape(resource_type).kind == MAP
            assert build_empty_object(resource_type)["metadata"] == {}


def test_recursive_schema_compiles():
    props = shape_at("CustomResourceDefinition", "spec.versions").kind
    assert props == LEAF  # atomic, so its contents are not traversed


def test_schemaless_custom_resource_has_typed_metadata_only():
    shape = get_schemaless_resource_shape()
    assert shape.get_child("spec").kind == FREE
    assert shape.get_child("metadata").get_child("finalizers").kind == SET


@pytest.mark.parametrize(
    ("schema", "kind"),
    [
        ({"type": "object", "x-kubernetes-preserve-unknown-fields": True}, MAP),
        ({"type": "object", "properties": {"a": {"type": "string"}}, "x-kubernetes-map-type": "atomic"}, LEAF),
        ({"x-kubernetes-int-or-string": True}, LEAF),
        ({"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}}, SET),
        ({"type": "array", "items": {"type": "string"}}, LEAF),
    ],
)
def test_crd_schemas_have_expected_shape_kind(schema, kind):
    assert compile_shape(schema).kind == kind


def test_key_defaults_come_from_schema():
    item = {"type": "object", "properties": {"port": {"type": "integer"}, "net": {"type": "string", "default": "udp"}}}
    listed = {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["port", "net"]}
    assert compile_shape({**listed, "items": item}).defaults == {"net": "udp"}
