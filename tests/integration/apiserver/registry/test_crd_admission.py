"""Test which webhooks and policies see the writes that the API server makes on behalf of a CRD."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.group_resources import API_SERVICES
from kube32_sim.apiserver.registry.custom_types import CHECK_INTERVAL
from kube32_sim.client import ApiError, Resource
from kube32_sim.cluster.cluster import Cluster
from tests.support.crds import CRDS, crd_resource, custom_object, definition
from tests.support.policies import binding, policy
from tests.support.webhook import VALIDATING, rule

POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")
NAME = "widgets.example.com"


async def deny(cluster: Cluster, operation: str, resource: str) -> None:
    await cluster.client.create(POLICIES, "", policy("false", rules=[rule([resource], [operation], "*")]))
    await cluster.client.create(BINDINGS, "", binding())


async def add_unreachable_webhook(cluster: Cluster, operation: str, resource: str) -> None:
    webhook = {
        "name": "unreachable.example.com",
        "clientConfig": {"service": {"namespace": "default", "name": "missing"}},
        "rules": [rule([resource], [operation], "*")],
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    await cluster.client.create(VALIDATING, "", {"metadata": {"name": "unreachable"}, "webhooks": [webhook]})


async def crd_exists(cluster: Cluster) -> bool:
    return bool((await cluster.client.list(CRDS)).items)


@pytest.mark.parametrize("block", [deny, add_unreachable_webhook])
@pytest.mark.parametrize(("operation", "resource"), [("UPDATE", "customresourcedefinitions"), ("DELETE", "widgets")])
async def test_crd_deletion_is_not_blocked_by_rules_for_other_requests(
    cluster: Cluster, block, operation: str, resource: str
) -> None:
    await cluster.client.create(CRDS, "", definition())
    await cluster.client.create(crd_resource(), "default", custom_object("w"))
    await block(cluster, operation, resource)
    await cluster.client.delete(CRDS, "", NAME)
    assert not await crd_exists(cluster)


async def test_crd_deletion_is_subject_to_delete_admission(cluster: Cluster) -> None:
    await cluster.client.create(CRDS, "", definition())
    await deny(cluster, "DELETE", "customresourcedefinitions")
    with pytest.raises(ApiError, match="denied request"):
        await cluster.client.delete(CRDS, "", NAME)


async def test_crd_deletion_finishes_once_status_updates_are_allowed(cluster: Cluster) -> None:
    await cluster.client.create(CRDS, "", definition())
    await deny(cluster, "UPDATE", "customresourcedefinitions/status")
    await cluster.client.delete(CRDS, "", NAME)
    await cluster.advance(2 * CHECK_INTERVAL)
    assert await crd_exists(cluster)
    await cluster.client.delete(BINDINGS, "", "b")
    await cluster.advance(CHECK_INTERVAL)
    assert not await crd_exists(cluster)


@pytest.mark.parametrize(
    ("operation", "resource"), [("UPDATE", "customresourcedefinitions/status"), ("CREATE", "apiservices")]
)
async def test_denied_follow_up_write_is_retried_and_does_not_fail_crd_creation(
    cluster: Cluster, operation: str, resource: str
) -> None:
    await deny(cluster, operation, resource)
    await cluster.client.create(CRDS, "", definition())
    assert cluster.store.get(API_SERVICES, "v1.example.com") is None
    await cluster.client.delete(BINDINGS, "", "b")
    await cluster.advance(CHECK_INTERVAL)
    assert cluster.store.get(API_SERVICES, "v1.example.com") is not None
    await cluster.client.create(crd_resource(), "default", custom_object("w"))
