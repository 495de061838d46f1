"""Test rules that changed after Kubernetes 1.34, which the differential tests therefore cannot check."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.printers import get_columns
from tests.support.objects import service_manifest
from tests.support.strategies import builtin_object, create_errors, create_warnings


def quota(hard: dict[str, str]) -> JsonObject:
    return builtin_object("ResourceQuota", spec={"hard": hard})


def driver(**spec: Any) -> JsonObject:
    return builtin_object("CSIDriver", spec=spec)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (quota({"cpu": "2", "limits.cpu": "1"}), ["ResourceQuota cpu (2) should be less than limits.cpu (1)"]),
        (quota({"cpu": "2", "requests.cpu": "1", "limits.cpu": "1"}), []),
        (
            service_manifest(externalIPs=["1.2.3.4"]),
            ["spec.externalIPs is deprecated and may no longer be implemented in some clusters"],
        ),
        (
            service_manifest(externalIPs=["1.2.3.4"], clusterIP="None"),
            ["spec.externalIPs is ignored for headless services"],
        ),
        (driver(tokenRequests=[{"audience": "a"}]), ["spec.serviceAccountTokenInSecrets is unset"]),
        (driver(tokenRequests=[{"audience": "a"}], serviceAccountTokenInSecrets=False), []),
    ],
)
def test_valid_create_returns_expected_warnings(body: JsonObject, expected: list[str]) -> None:
    assert [warning.partition(";")[0] for warning in create_warnings(body)] == expected


def test_csi_driver_cannot_receive_tokens_in_secrets_without_requesting_any() -> None:
    (error,) = create_errors(driver(serviceAccountTokenInSecrets=True))
    assert error.endswith("serviceAccountTokenInSecrets is set but no tokenRequests are specified")


def test_default_ingress_class_is_marked_in_table() -> None:
    metadata = {"name": "a", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    assert get_columns("networking.k8s.io", "IngressClass").cells({"metadata": metadata})[0] == "a (default)"
