"""Test which webhooks and policies see the writes that the API server makes on behalf of a CRD."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import API_SERVICES
from kube32_sim.apiserver.registry.custom_types import CHECK_INTERVAL
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import (
    POLICY_BINDINGS,
    add_unreachable_webhook,
    create_widget_crd,
    enforce_policy,
    list_names,
)
from tests.support.crds import CRDS, crd_resource, custom_object
from tests.support.policies import policy
from tests.support.webhook import rule

NAME = "widgets.example.com"


async def deny(cluster: Engine, operation: str, resource: str) -> None:
    await enforce_policy(cluster, policy("false", rules=[rule([resource], [operation], "*")]))


async def fail_in_webhook(cluster: Engine, operation: str, resource: str) -> None:
    await add_unreachable_webhook(cluster, rule([resource], [operation], "*"))


@pytest.mark.parametrize("block", [deny, fail_in_webhook])
@pytest.mark.parametrize(("operation", "resource"), [("UPDATE", "customresourcedefinitions"), ("DELETE", "widgets")])
async def test_crd_deletion_is_not_blocked_by_rules_for_other_requests(
    cluster: Engine, block, operation: str, resource: str
) -> None:
    await create_widget_crd(cluster)
    await cluster.client.create(crd_resource(), "default", custom_object("w"))
    await block(cluster, operation, resource)
    await cluster.client.delete(CRDS, "", NAME)
    assert await list_names(cluster, CRDS) == []


async def test_crd_deletion_is_subject_to_delete_admission(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    await deny(cluster, "DELETE", "customresourcedefinitions")
    with pytest.raises(ApiError, match="denied request"):
        await cluster.client.delete(CRDS, "", NAME)


async def test_crd_deletion_finishes_once_status_updates_are_allowed(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    await deny(cluster, "UPDATE", "customresourcedefinitions/status")
    await cluster.client.delete(CRDS, "", NAME)
    await cluster.advance(2 * CHECK_INTERVAL)
    assert await list_names(cluster, CRDS) == [NAME]
    await cluster.client.delete(POLICY_BINDINGS, "", "b")
    await cluster.advance(CHECK_INTERVAL)
    assert await list_names(cluster, CRDS) == []


@pytest.mark.parametrize(
    ("operation", "resource"), [("UPDATE", "customresourcedefinitions/status"), ("CREATE", "apiservices")]
)
async def test_denied_follow_up_write_is_retried_and_does_not_fail_crd_creation(
    cluster: Engine, operation: str, resource: str
) -> None:
    await deny(cluster, operation, resource)
    await create_widget_crd(cluster)
    assert cluster.store.get(API_SERVICES, "v1.example.com") is None
    await cluster.client.delete(POLICY_BINDINGS, "", "b")
    await cluster.advance(CHECK_INTERVAL)
    assert cluster.store.get(API_SERVICES, "v1.example.com") is not None
    await cluster.client.create(crd_resource(), "default", custom_object("w"))
