"""Test the warning for creating an object that no controller reconciles."""

from typing import Any

import pytest

from kube32_sim.apis import unreconciled_kinds
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.cluster.registry_factory import build_admission_config
from kube32_sim.options import ServeOptions
from tests.support import admission
from tests.support.strategies import TABLE
from tests.unit.apiserver.admission.helpers import context

WARNINGS_ENABLED = AdmissionConfig(unreconciled_warnings=True)


def warnings_for(
    plural: str, group: str, config: AdmissionConfig = WARNINGS_ENABLED, verb: str = "create", **metadata: Any
) -> list[str]:
    obj = {"metadata": {"name": "p", **metadata}, "spec": {"template": {"spec": {"containers": []}}}}
    old = obj if verb == "update" else None
    return admission.collect_warnings(verb, obj, old, context(plural, group=group), config)


@pytest.mark.parametrize("group_resource", unreconciled_kinds.UNRECONCILED_KINDS, ids="/".join)
def test_warning_names_the_kind(group_resource: tuple[str, str]) -> None:
    group, plural = group_resource
    (text,) = warnings_for(plural, group)
    kinds, _ = unreconciled_kinds.UNRECONCILED_KINDS[group_resource]
    assert kinds.lower() == plural
    assert kinds.startswith(TABLE.get_by_group_resource(group_resource).kind[:-1])
    assert text.startswith(f"kube32-sim stores {kinds} but ")


@pytest.mark.parametrize(
    ("plural", "group", "text"),
    [
        ("statefulsets", "apps", "kube32-sim stores StatefulSets but runs no controller for them"),
        (
            "persistentvolumeclaims",
            "",
            "kube32-sim stores PersistentVolumeClaims but does not bind them, so they stay Pending",
        ),
        ("networkpolicies", "networking.k8s.io", "kube32-sim stores NetworkPolicies but does not enforce them"),
    ],
)
def test_warning_describes_missing_behavior(plural: str, group: str, text: str) -> None:
    assert warnings_for(plural, group) == [text]


def test_warning_is_omitted_on_update_or_without_controllers() -> None:
    assert warnings_for("statefulsets", "apps", verb="update") == []
    assert warnings_for("statefulsets", "apps", AdmissionConfig()) == []
    assert warnings_for("deployments", "apps") == []
    assert build_admission_config(ServeOptions()).unreconciled_warnings
    assert build_admission_config(ServeOptions(controllers="job")).unreconciled_warnings
    assert not build_admission_config(ServeOptions(controllers="none")).unreconciled_warnings


def test_replica_set_with_controller_owner_causes_no_warning() -> None:
    owner = {"apiVersion": "example.com/v1", "kind": "Rollout", "name": "r", "uid": "u"}
    assert warnings_for("replicasets", "apps", ownerReferences=[owner | {"controller": True}]) == []
    assert len(warnings_for("replicasets", "apps", ownerReferences=[owner])) == 1
    assert len(warnings_for("statefulsets", "apps", ownerReferences=[owner | {"controller": True}])) == 1


@pytest.mark.parametrize(
    ("plural", "group"),
    [
        ("replicasets", "apps"),
        ("replicationcontrollers", ""),
        ("statefulsets", "apps"),
        ("cronjobs", "batch"),
        ("horizontalpodautoscalers", "autoscaling"),
        ("persistentvolumes", ""),
        ("persistentvolumeclaims", ""),
    ],
)
def test_kinds_cause_no_warning_if_their_controller_runs(plural: str, group: str) -> None:
    assert warnings_for(plural, group, build_admission_config(ServeOptions()))
    assert not warnings_for(plural, group, build_admission_config(ServeOptions(profile="kubernetes")))


def test_node_that_waits_for_a_cloud_provider_gets_a_warning() -> None:
    taint = {"key": "node.cloudprovider.kubernetes.io/uninitialized", "effect": "NoSchedule"}
    (text,) = unreconciled_kinds.get_creation_warnings(("", "nodes"), {"spec": {"taints": [taint]}}, ())
    assert "no cloud controller manager" in text
