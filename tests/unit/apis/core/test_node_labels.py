"""Test warnings about deprecated node labels in kinds other than Pod."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import (
    builtin_object,
    create_valid,
    create_warnings,
    update_warnings,
)

OS = 'deprecated since v1.14; use "kubernetes.io/os" instead'
ZONE = 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead'


def expressions(*keys: str) -> list[JsonObject]:
    return [{"key": key, "operator": "In", "values": ["v"]} for key in keys]


def volume(*terms: list[JsonObject]) -> JsonObject:
    required = {"nodeSelectorTerms": [{"matchExpressions": term} for term in terms]}
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/x"}}
    return builtin_object("PersistentVolume", spec=spec | {"nodeAffinity": {"required": required}})


def storage_class(*terms: list[str]) -> JsonObject:
    topologies = [{"matchLabelExpressions": [{"key": key, "values": ["v"]} for key in keys]} for keys in terms]
    return builtin_object("StorageClass", provisioner="example.com/p", allowedTopologies=topologies)


def capacity(**selector: Any) -> JsonObject:
    return builtin_object("CSIStorageCapacity", storageClassName="c", nodeTopology=selector)


def runtime_class(**labels: str) -> JsonObject:
    return builtin_object("RuntimeClass", handler="h", scheduling={"nodeSelector": labels})


OLD_OS, OLD_ZONE = "beta.kubernetes.io/os", "failure-domain.beta.kubernetes.io/zone"


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (
            volume(expressions("a", OLD_OS), expressions(OLD_ZONE)),
            [
                f"spec.nodeAffinity.required.nodeSelectorTerms[0].matchExpressions[1].key: {OLD_OS} is {OS}",
                f"spec.nodeAffinity.required.nodeSelectorTerms[1].matchExpressions[0].key: {OLD_ZONE} is {ZONE}",
            ],
        ),
        (volume(expressions("kubernetes.io/os")), []),
        (
            storage_class(["a", OLD_OS], [OLD_ZONE]),
            [
                f"allowedTopologies[0].matchLabelExpressions[1].key: {OS}",
                f"allowedTopologies[1].matchLabelExpressions[0].key: {ZONE}",
            ],
        ),
        (
            capacity(matchLabels={OLD_OS: "linux"}, matchExpressions=expressions(OLD_ZONE)),
            [
                f"nodeTopology.matchExpressions[0].key: {OLD_ZONE} is {ZONE}",
                f"nodeTopology.matchLabels.{OLD_OS}: {OS}",
            ],
        ),
        (capacity(matchLabels={"a": "b"}), []),
        (runtime_class(**{OLD_OS: "linux", OLD_ZONE: "z"}), [f"scheduling.nodeSelector: {t}" for t in (OS, ZONE)]),
        (runtime_class(a="b"), []),
    ],
)
def test_deprecated_node_labels_produce_warnings(body: JsonObject, expected: list[str]) -> None:
    assert create_warnings(body) == expected
    assert update_warnings(create_valid(body), body) == expected
