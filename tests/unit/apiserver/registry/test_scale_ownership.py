"""Test the ownership of `spec.replicas` after a write to the scale subresource."""

import pytest

from kube32_sim.apimachinery.managedfields.entries import APPLY, UPDATE, Manager, VersionedSet
from kube32_sim.apimachinery.managedfields.fieldset import format_path, iter_paths
from kube32_sim.apiserver.registry.field_manager import to_field_path, to_parent_owners, to_scale_owners

APPS, SCALE = "apps/v1", "autoscaling/v1"
REPLICAS_PATH = to_field_path(("spec", "replicas"))
REPLICAS = {"f:spec": {"f:replicas": {}}}
BOTH = {"f:spec": {"f:replicas": {}, "f:selector": {}}}
SELECTOR = {"f:spec": {"f:selector": {}}}


def manager(name, operation, version="", subresource=""):
    return Manager(name, operation, version if operation == UPDATE else "", subresource)


def summarize(owners):
    return {
        f"{owner.name} {owner.operation} {owner.subresource}".strip(): [
            format_path(path) for path in iter_paths(owned.fields)
        ]
        for owner, owned in owners.items()
    }


@pytest.mark.parametrize("before", [APPLY, UPDATE])
@pytest.mark.parametrize("after", [APPLY, UPDATE])
@pytest.mark.parametrize("name", ["test", "other"])
def test_scale_write_takes_ownership_of_replicas(before, after, name):
    """The subresource is part of a manager's identity, even if the name is the same."""
    owners = {manager("test", before, APPS): VersionedSet(BOTH, APPS, "t")}
    scale = {manager(name, after, SCALE, "scale"): VersionedSet(REPLICAS, SCALE, "u")}
    result = to_parent_owners(owners, scale, APPS, REPLICAS_PATH)
    assert summarize(result) == {f"test {before}": [".spec.selector"], f"{name} {after} scale": [".spec.replicas"]}
    assert {owned.version for owned in result.values()} == {APPS}
    assert [owned.time for owned in result.values()] == ["t", ""], "the scale entry has no timestamp"


def test_manager_that_owned_only_replicas_is_removed():
    owners = {manager("test", APPLY): VersionedSet(REPLICAS, APPS)}
    scale = {manager("hpa", UPDATE, SCALE, "scale"): VersionedSet(REPLICAS, SCALE)}
    assert summarize(to_parent_owners(owners, scale, APPS, REPLICAS_PATH)) == {"hpa Update scale": [".spec.replicas"]}


def test_applying_same_replicas_shares_ownership():
    applier, other = manager("test", APPLY), manager("hpa", APPLY, SCALE, "scale")
    owners = {applier: VersionedSet(BOTH, APPS, "t")}
    assert summarize(to_scale_owners(owners, REPLICAS_PATH)) == {"test Apply": [".spec.replicas"]}
    result = to_parent_owners(
        owners, {**to_scale_owners(owners, REPLICAS_PATH), other: VersionedSet(REPLICAS, SCALE)}, APPS, REPLICAS_PATH
    )
    assert summarize(result) == {
        "test Apply": [".spec.replicas", ".spec.selector"],
        "hpa Apply scale": [".spec.replicas"],
    }


def test_scale_manager_without_spec_replicas_owns_nothing():
    owners = {manager("test", APPLY): VersionedSet(SELECTOR, APPS)}
    for fields in ({"f:status": {"f:replicas": {}}}, {"f:spec": {}}, {"f:metadata": {"f:labels": {}}}):
        scale = {manager("hpa", UPDATE, SCALE, "scale"): VersionedSet(fields, SCALE)}
        assert summarize(to_parent_owners(owners, scale, APPS, REPLICAS_PATH)) == {"test Apply": [".spec.selector"]}


def test_scale_includes_only_managers_of_replicas():
    owners = {
        manager("a", APPLY): VersionedSet(SELECTOR, APPS),
        manager("b", UPDATE, APPS): VersionedSet(BOTH, APPS, "t"),
    }
    ((owner, owned),) = to_scale_owners(owners, REPLICAS_PATH).items()
    assert (owner, owned) == (Manager("b", UPDATE, SCALE), VersionedSet(REPLICAS, SCALE, "t"))
