"""Test the schema validation of apply configurations and its upstream error messages."""

import pytest

from kube32_sim.apimachinery.managedfields import gotext
from kube32_sim.apimachinery.managedfields.shapes import compile_shape, get_definition_shape
from kube32_sim.apimachinery.managedfields.validation import validate_value

POD = get_definition_shape("io.k8s.api.core.v1.PodSpec")
SERVICE = get_definition_shape("io.k8s.api.core.v1.ServiceSpec")
CLAIM = get_definition_shape("io.k8s.api.resource.v1.ResourceClaimStatus")
META = get_definition_shape("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")
NO_KEYS = 'omits all key fields ["name"] (and doesn\'t have default values for any key fields)'
LIST = "associative list with keys"


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"nope": 1}, [".nope: field not declared in schema"]),
        ({"hostNetwork": "yes"}, [".hostNetwork: expected boolean, got &{yes}"]),
        ({"hostname": 5}, [".hostname: expected string, got &value.valueUnstructured{Value:5}"]),
        ({"hostname": True}, [".hostname: expected string, got &value.valueUnstructured{Value:true}"]),
        ({"hostname": []}, [".hostname: expected string, got &value.valueUnstructured{Value:[]interface {}{}}"]),
        ({"priority": "5"}, [".priority: expected numeric (int or float), got string"]),
        ({"priority": True}, [".priority: expected numeric (int or float), got bool"]),
        ({"priority": {}}, [".priority: expected numeric (int or float), got map[string]interface {}"]),
        ({"containers": {"a": 1}}, [".containers: expected list, got &{map[a:1]}"]),
        ({"containers": "a"}, [".containers: expected list, got &{a}"]),
        ({"nodeSelector": []}, [".nodeSelector: expected map, got &{[]}"]),
        ({"overhead": {"cpu": {}}}, [".overhead.cpu: expected any scalar, got &{map[]}"]),
        ({"containers": [{"name": "a"}, {"name": "a"}]}, ['.containers: duplicate entries for key [name="a"]']),
        ({"containers": [{"image": "x"}]}, [f".containers: element 0: {LIST} has an element that {NO_KEYS}"]),
        ({"containers": [{"name": "a", "x": 1}]}, ['.containers[name="a"].x: field not declared in schema']),
        ({"containers": [{"name": 1}]},
         [".containers[name=1].name: expected string, got &value.valueUnstructured{Value:1}"]),
        ({"containers": [None]}, [f".containers: element 0: {LIST} may not have a null element"]),
        ({"containers": ["a"]}, [f".containers: element 0: {LIST} may not have non-map elements"]),
        ({"containers": None, "hostname": None, "tolerations": None}, []),
    ],
)  # fmt: skip
def test_invalid_config_reports_upstream_errors(config, expected):
    assert validate_value(POD, config) == expected


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"tolerations": [{"key": "a"}, {"nope": 1}]}, [".tolerations[1].nope: field not declared in schema"]),
        ({"tolerations": [{"key": 1}]},
         [".tolerations[0].key: expected string, got &value.valueUnstructured{Value:1}"]),
        ({"tolerations": ["x"]}, [".tolerations[0]: expected map, got &{x}"]),
        ({"nodeSelector": {"a": 1}}, [".nodeSelector.a: expected string, got &value.valueUnstructured{Value:1}"]),
        ({"containers": [{"name": "a", "command": ["x", 2]}]},
         ['.containers[name="a"].command[1]: expected string, got &value.valueUnstructured{Value:2}']),
        ({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"terms": []}}}},
         [".affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.terms: field not declared in schema"]),
        ({"topologySpreadConstraints": [{"topologyKey": "z", "whenUnsatisfiable": "x", "labelSelector": {"match": 1}}]},
         ['.topologySpreadConstraints[topologyKey="z",whenUnsatisfiable="x"].labelSelector.match: '
          "field not declared in schema"]),
    ],
)  # fmt: skip
def test_contents_of_atomic_values_are_validated(config, expected):
    assert validate_value(POD, config) == expected


def test_validation_stops_at_first_unknown_field_or_keyless_item():
    config = {"hostname": 1, "nope": 1, "subdomain": 1, "containers": [{"name": "a"}]}
    assert len(validate_value(POD, config)) == 2
    assert len(validate_value(POD, {"containers": [{"name": "a", "x": 1}, {}, {"name": "b", "x": 1}]})) == 2
    assert len(validate_value(POD, {"containers": [{"name": "a", "x": 1}, {"name": "b", "x": 1}]})) == 2


def test_list_items_may_omit_some_or_defaulted_keys():
    assert validate_value(SERVICE, {"ports": [{"port": 1}, {"port": 1, "protocol": "UDP"}]}) == []
    duplicate_error = '.ports: duplicate entries for key [port=1,protocol="TCP"]'
    assert validate_value(SERVICE, {"ports": [{"port": 1}, {"port": 1, "protocol": "TCP"}]}) == [duplicate_error]
    assert validate_value(SERVICE, {"ports": [{}]}) == []
    assert validate_value(POD, {"imagePullSecrets": [{}]}) == []
    device = {"driver": "d", "pool": "p", "device": "x"}
    assert validate_value(CLAIM, {"devices": [device, {**device, "shareID": "s"}]}) == []
    assert validate_value(CLAIM, {"devices": [device, device]}) == [
        '.devices: duplicate entries for key [device="x",driver="d",pool="p"]'
    ]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (["a", "a"], ['.finalizers: duplicate entries for key [="a"]']),
        ([{}], [".finalizers: element 0: associative list without keys has an element that's a map type"]),
        ([[]], [".finalizers: element 0: not supported: associative list with lists as elements"]),
        ([None], [".finalizers: element 0: associative list without keys has an element that's an explicit null"]),
        ([1], [".finalizers[=1]: expected string, got &value.valueUnstructured{Value:1}"]),
        (["a", "b"], []),
    ],
)
def test_set_items_must_be_unique_scalars(value, expected):
    assert validate_value(META, {"finalizers": value}) == expected


def test_schemaless_object_accepts_any_content():
    free = compile_shape({"type": "object", "x-kubernetes-preserve-unknown-fields": True})
    assert validate_value(free, {"a": [None, {"b": 1}, [1]]}) == []


@pytest.mark.parametrize(
    ("value", "plain", "syntax"),
    [
        ("a\n", "a\n", '"a\\n"'),
        ("\x01é\u200b\U000e0001", "\x01é\u200b\U000e0001", '"\\x01é\\u200b\\U000e0001"'),
        (2026.01, "2026.01", "2026.01"),
        (2.0, "2", "2"),
        (1e21, "1e+21", "1e+21"),
        (-0.5, "-0.5", "-0.5"),
        (None, "<nil>", "interface {}(nil)"),
        ([1, "a", None], "[1 a <nil>]", '[]interface {}{1, "a", interface {}(nil)}'),
        ({"b": [], "a": False}, "map[a:false b:[]]", 'map[string]interface {}{"a":false, "b":[]interface {}{}}'),
    ],
)
def test_values_are_formatted_like_go(value, plain, syntax):
    assert (gotext.format_value(value), gotext.format_go_syntax(value)) == (plain, syntax)


@pytest.mark.parametrize("value", [[1, {"a": 2}], "text", 5, True, {"a": [1]}, None])
def test_untyped_field_accepts_any_value(value: object) -> None:
    """Go schema generators emit this schema for a field that holds arbitrary JSON."""
    shape = compile_shape({"type": "object", "properties": {"any": {"x-kubernetes-preserve-unknown-fields": True}}})
    assert validate_value(shape, {"any": value}) == []
