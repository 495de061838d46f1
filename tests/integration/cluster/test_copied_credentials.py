"""Test that no ServiceAccount token from a copy or a loaded snapshot works on the original cluster."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.core.service_account_tokens import (
    NAME_ANNOTATION,
    TOKEN_SECRET_TYPE,
    UID_ANNOTATION,
    SigningKey,
    build_legacy_claims,
    sign_token,
)
from kube32_sim.client import SERVICE_ACCOUNTS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.cluster import Cluster
from tests.support.snapshots import load_objects, save_all

SECRETS = Resource("", "v1", "secrets")
REVIEWS = Resource("authentication.k8s.io", "v1", "selfsubjectreviews")
ROBOT = "system:serviceaccount:default:robot"
REJECTED = "Unauthorized"


@pytest.fixture
async def original() -> AsyncIterator[Cluster]:
    """A cluster with the ServiceAccount `robot` and its token Secret."""
    async with Cluster(nodes=0, clock="virtual") as cluster:
        await cluster.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        metadata = {"name": "robot", "annotations": {NAME_ANNOTATION: "robot"}}
        await cluster.client.create(SECRETS, "default", {"metadata": metadata, "type": TOKEN_SECRET_TYPE})
        await cluster.settle()
        yield cluster


async def request_token(cluster: Cluster) -> str:
    created = await cluster.client.create(SERVICE_ACCOUNTS, "default", {"spec": {}}, subresource="token", name="robot")
    return str(created["status"]["token"])


async def read_stored_token(cluster: Cluster) -> str:
    secret = await cluster.client.get(SECRETS, "default", "robot")
    return base64.b64decode(secret["data"]["token"]).decode()


async def identify(cluster: Cluster, token: str) -> str:
    """Return the user that `token` authenticates as, or the reason for its rejection."""
    async with HttpClient(Access(cluster.url, token)) as client:
        try:
            review = await client.create(REVIEWS, "", {})
        except ApiError as error:
            return error.reason
    return str(review["status"]["userInfo"]["username"])


@pytest.mark.sample(1)
@pytest.mark.parametrize("get_token", [read_stored_token, request_token])
async def test_tokens_work_only_in_their_own_cluster(original: Cluster, get_token) -> None:
    async with original.copy() as copy:
        for issuer, other in ((original, copy), (copy, original)):
            token = await get_token(issuer)
            assert (await identify(issuer, token), await identify(other, token)) == (ROBOT, REJECTED)


async def test_copy_does_not_sign_forged_claims(original: Cluster) -> None:
    victim = await original.client.get(SERVICE_ACCOUNTS, "kube-system", "default")
    forged = sign_token(build_legacy_claims(victim["metadata"], "robot"), SigningKey())
    patch = {"data": {"token": base64.b64encode(forged.encode()).decode()}}
    await original.client.patch(SECRETS, "default", "robot", patch)
    async with original.copy() as copy:
        assert await identify(copy, await read_stored_token(copy)) == ROBOT


@pytest.mark.sample(1)
@pytest.mark.parametrize("has_uid", [True, False])
async def test_loaded_snapshot_shares_no_tokens_with_original(original: Cluster, has_uid: bool) -> None:
    header, *objects = await save_all(original)
    if not has_uid:
        (secret,) = (obj for obj in objects if obj["kind"] == "Secret")
        del secret["metadata"]["annotations"][UID_ANNOTATION]
    async with Cluster(nodes=0, clock="virtual") as loaded:
        await load_objects(loaded, objects, header["spec"])
        await loaded.settle()
        for get_token in (request_token, read_stored_token):
            assert await identify(loaded, await get_token(loaded)) == ROBOT
            assert await identify(original, await get_token(loaded)) == REJECTED
            assert await identify(loaded, await get_token(original)) == REJECTED


async def test_restoring_own_snapshot_keeps_stored_token_valid(original: Cluster) -> None:
    token = await read_stored_token(original)
    header, *objects = await save_all(original)
    await load_objects(original, objects, header["spec"], on_conflict="Replace")
    assert await identify(original, token) == ROBOT
