"""Who manages the replicas of an object after a write of its Scale."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.managedfields.entries import APPLY, UPDATE, Manager, VersionedSet
from kube32_sim.apimachinery.managedfields.fieldset import format_path, iter_paths
from kube32_sim.apiserver.registry.field_manager import to_field_path, to_parent, to_subresource

APPS, SCALE = "apps/v1", "autoscaling/v1"
REPLICAS_PATH = to_field_path(("spec", "replicas"))
REPLICAS = {"f:spec": {"f:replicas": {}}}
BOTH = {"f:spec": {"f:replicas": {}, "f:selector": {}}}
SELECTOR = {"f:spec": {"f:selector": {}}}


def manager(name, operation, version="", subresource=""):
    return Manager(name, operation, version if operation == UPDATE else "", subresource)


def shown(owners):
    return {
        f"{one.name} {one.operation} {one.subresource}".strip(): [
            format_path(path) for path in iter_paths(owned.fields)
        ]
        for one, owned in owners.items()
    }


@pytest.mark.parametrize("before", [APPLY, UPDATE])
@pytest.mark.parametrize("after", [APPLY, UPDATE])
@pytest.mark.parametrize("name", ["test", "other"])
def test_who_writes_the_scale_takes_the_replicas_over(before, after, name):
    """One name is two managers here: through the scale and not."""
    owners = {manager("test", before, APPS): VersionedSet(BOTH, APPS, "t")}
    scale = {manager(name, after, SCALE, "scale"): VersionedSet(REPLICAS, SCALE, "u")}
    left = to_parent(owners, scale, APPS, REPLICAS_PATH)
    assert shown(left) == {f"test {before}": [".spec.selector"], f"{name} {after} scale": [".spec.replicas"]}
    assert {owned.version for owned in left.values()} == {APPS}
    assert [owned.time for owned in left.values()] == ["t", ""], "scaling leaves no time"


def test_who_had_nothing_else_is_gone():
    owners = {manager("test", APPLY): VersionedSet(REPLICAS, APPS)}
    scale = {manager("hpa", UPDATE, SCALE, "scale"): VersionedSet(REPLICAS, SCALE)}
    assert shown(to_parent(owners, scale, APPS, REPLICAS_PATH)) == {"hpa Update scale": [".spec.replicas"]}


def test_who_says_the_same_shares_them():
    mine, other = manager("test", APPLY), manager("hpa", APPLY, SCALE, "scale")
    owners = {mine: VersionedSet(BOTH, APPS, "t")}
    assert shown(to_subresource(owners, REPLICAS_PATH)) == {"test Apply": [".spec.replicas"]}
    left = to_parent(
        owners, {**to_subresource(owners, REPLICAS_PATH), other: VersionedSet(REPLICAS, SCALE)}, APPS, REPLICAS_PATH
    )
    assert shown(left) == {"test Apply": [".spec.replicas", ".spec.selector"], "hpa Apply scale": [".spec.replicas"]}


def test_who_does_not_say_how_many_gets_nothing():
    owners = {manager("test", APPLY): VersionedSet(SELECTOR, APPS)}
    for fields in ({"f:status": {"f:replicas": {}}}, {"f:spec": {}}, {"f:metadata": {"f:labels": {}}}):
        scale = {manager("hpa", UPDATE, SCALE, "scale"): VersionedSet(fields, SCALE)}
        assert shown(to_parent(owners, scale, APPS, REPLICAS_PATH)) == {"test Apply": [".spec.selector"]}


def test_who_does_not_manage_the_replicas_does_not_manage_the_scale():
    owners = {
        manager("a", APPLY): VersionedSet(SELECTOR, APPS),
        manager("b", UPDATE, APPS): VersionedSet(BOTH, APPS, "t"),
    }
    ((one, owned),) = to_subresource(owners, REPLICAS_PATH).items()
    assert (one, owned) == (Manager("b", UPDATE, SCALE), VersionedSet(REPLICAS, SCALE, "t"))
