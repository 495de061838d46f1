"""Test the defaults and validation of dynamic resource allocation types."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import builtin_object, create_errors, create_valid, fields_of, update_errors
from tests.support.validation_messages import BAD_DNS_LABEL

ONE_OF_MESSAGE = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required"
REQUESTS = "spec.devices.requests"


def manifest(kind: str, **spec: Any) -> JsonObject:
    return builtin_object(kind, spec=spec)


def claim(*requests: JsonObject, **devices: Any) -> JsonObject:
    return manifest("ResourceClaim", devices={"requests": list(requests)} | devices)


def request(name: str = "r", **exactly: Any) -> JsonObject:
    return {"name": name, "exactly": {"deviceClassName": "c"} | exactly}


def resource_slice(**spec: Any) -> JsonObject:
    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    return manifest("ResourceSlice", **({"driver": "d.io", "pool": pool, "nodeName": "n"} | spec))


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (claim(request()), []),
        (
            claim({"name": "A"}, {"name": "b", "exactly": {}, "firstAvailable": [{"name": "c"}]}),
            [
                f'{REQUESTS}[0].name: Invalid value: "A": {BAD_DNS_LABEL}',
                f"{REQUESTS}[0]: Required value: exactly one of `exactly` or `firstAvailable` is required",
                f"{REQUESTS}[1]: Invalid value: null: exactly one of `exactly` or `firstAvailable` is required, but "
                "multiple fields are set",
            ],
        ),
        (
            claim(request(allocationMode="Odd", selectors=[{}]), request(allocationMode="All", count=2)),
            [
                f"{REQUESTS}[0].exactly.selectors[0].cel: Required value",
                f'{REQUESTS}[0].exactly.allocationMode: Unsupported value: "Odd": supported values: "All", '
                '"ExactCount"',
                f"{REQUESTS}[1].exactly.count: Invalid value: 2: must not be specified when allocationMode is 'All'",
                f'{REQUESTS}[1]: Duplicate value: "r"',
            ],
        ),
        (
            claim(request(), constraints=[{"requests": ["x"], "matchAttribute": "a.io/b"}], config=[{}]),
            [
                'spec.devices.constraints[0].requests[0]: Invalid value: "x": must be the name of a request in the '
                "claim or the name of a request and a subrequest separated by '/'",
                "spec.devices.config[0].opaque: Required value",
            ],
        ),
        (
            manifest("DeviceClass", extendedResourceName="cpu"),
            ['spec.extendedResourceName: Invalid value: "cpu": must be a valid extended resource name'],
        ),
        (
            resource_slice(allNodes=True, devices=[{"name": "a"}, {"name": "a"}]),
            [
                f'spec: Invalid value: "{{`nodeName`, `allNodes`}}": {ONE_OF_MESSAGE}, but multiple fields are set',
                'spec.devices[1]: Duplicate value: "a"',
            ],
        ),
        (
            resource_slice(pool={"name": "p"}),
            ["spec.pool.resourceSliceCount: Invalid value: 0: must be greater than zero"],
        ),
    ],
)
def test_create_reports_expected_field_errors(body: JsonObject, expected: list[str]) -> None:
    assert create_errors(body) == expected


def test_claim_template_requests_get_defaults() -> None:
    body = manifest("ResourceClaimTemplate", spec={"devices": {"requests": [request()]}})
    obj = create_valid(body)
    exact = obj["spec"]["spec"]["devices"]["requests"][0]["exactly"]
    assert exact["allocationMode"] == "ExactCount"
    assert exact["count"] == 1


def test_resource_slice_node_name_is_immutable() -> None:
    old = create_valid(resource_slice())
    assert update_errors(old, resource_slice(nodeName="m")) == ['spec.nodeName: Invalid value: "m": field is immutable']


@pytest.mark.parametrize(
    ("expression", "valid"),
    [
        ("device.driver == 'd.io' && device.attributes['d.io'].model.startsWith('a')", True),
        ("device.capacity['d.io'].memory.compareTo(quantity('1Gi')) >= 0", True),
        ("device.attributes['d.io'].version.isGreaterThan(semver('1.0.0'))", True),
        ("device.attributes['d.io'].healthy", True),
        ("cel.bind(a, device.attributes['d.io'], a.healthy)", True),
        ("device.driver", False),
        ("device.unknown", False),
    ],
)
def test_device_selector_must_be_boolean_expression(expression: str, valid: bool) -> None:
    errors = create_errors(manifest("DeviceClass", selectors=[{"cel": {"expression": expression}}]))
    assert fields_of(errors) == ([] if valid else ["spec.selectors[0].cel.expression"])


@pytest.mark.parametrize(
    ("device", "fields"),
    [
        ({"attributes": {"d.io/a": {"version": "1.0.0-rc.0a+01"}}}, []),
        ({"attributes": {"a": {"version": "1.0.0-01"}}}, ["attributes[a].version"]),
        ({"attributes": {"a": {}, "b": {"int": 0, "bool": False}}}, ["attributes[a]", "attributes[b]"]),
        ({"capacity": {name: {"value": "1"} for name in ("/a", "a/", "a-b", "a" * 33)}}, ["capacity"] * 4),
        ({"consumesCounters": [{"counterSet": "a", "counters": {"a": {}}}] * 2}, ["consumesCounters[1]"]),
        ({"consumesCounters": [{"counterSet": "a", "counters": {"A": {}}}]}, ["consumesCounters[0].counters"]),
        ({"consumesCounters": [{}] * 3}, ["consumesCounters"]),
    ],
)
def test_device_attributes_and_counters_are_validated(device: JsonObject, fields: list[str]) -> None:
    errors = create_errors(resource_slice(devices=[{"name": "a"} | device]))
    assert [field.removeprefix("spec.devices[0].") for field in fields_of(errors)] == fields


def test_slice_cannot_have_both_devices_and_counters() -> None:
    body = resource_slice(devices=[{"name": "a"}], sharedCounters=[{"name": "a", "counters": {"a": {}}}])
    assert create_errors(body) == ['spec: Invalid value: "": only one of `sharedCounters` or `devices` is allowed']
