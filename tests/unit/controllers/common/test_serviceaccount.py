"""Test the controller that populates and deletes service account token Secrets."""

import base64

from kube32_controllers.common.serviceaccount import SERVICE_ACCOUNTS, ServiceAccountTokenController, reconcile_token

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service_account_tokens import (
    NAME_ANNOTATION,
    TOKEN_SECRET_TYPE,
    UID_ANNOTATION,
    SigningKey,
    verify_token,
)
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.client import SECRETS
from kube32_sim.client.runtime.controller import Delete, Patch, ReconcileResult
from kube32_sim.cluster.engine import Engine
from tests.support.objects import with_metadata
from tests.support.workload_objects import NOW, FakeLister

KEY = SigningKey()
ACCOUNT = {"metadata": {"name": "sa", "namespace": "ns", "uid": "u1"}}


def secret(uid: str = "", kind: str = TOKEN_SECRET_TYPE, **data: str) -> JsonObject:
    annotations = {NAME_ANNOTATION: "sa", **({UID_ANNOTATION: uid} if uid else {})}
    return {
        "metadata": {"name": "s", "namespace": "ns", "uid": "s1", "annotations": annotations},
        "type": kind,
        "data": data,
    }


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def test_token_secret_is_populated() -> None:
    (patch,) = reconcile_token(secret(), ACCOUNT, "PEM", KEY).actions
    assert isinstance(patch, Patch)
    assert (patch.namespace, patch.name) == ("ns", "s")
    assert patch.patch["metadata"] == {"annotations": {UID_ANNOTATION: "u1"}}
    data = {key: decode(value) for key, value in patch.patch["data"].items()}
    assert (data["namespace"], data["ca.crt"]) == ("ns", "PEM")
    claims = verify_token(data["token"], KEY) or {}
    assert claims["sub"] == "system:serviceaccount:ns:sa"
    assert claims["kubernetes.io/serviceaccount/secret.name"] == "s"
    assert "exp" not in claims


def test_only_missing_token_secret_fields_are_patched() -> None:
    full = secret("u1", token="dG9rZW4=", namespace="bnM=")
    assert reconcile_token(full, ACCOUNT, "", KEY) == ReconcileResult()
    assert reconcile_token(secret(kind="Opaque"), ACCOUNT, "", KEY) == ReconcileResult()
    assert reconcile_token(None, ACCOUNT, "", KEY) == ReconcileResult()
    (patch,) = reconcile_token(full, ACCOUNT, "PEM", KEY).actions
    assert isinstance(patch, Patch)
    assert patch.patch["data"] == {"ca.crt": "UEVN"}


def test_token_secret_is_deleted_without_matching_account() -> None:
    deletion = (Delete(SECRETS, "ns", "s", "s1"),)
    assert reconcile_token(secret(), None, "", KEY).actions == deletion
    assert reconcile_token(secret("u0"), ACCOUNT, "", KEY).actions == deletion


def test_account_event_enqueues_its_token_secrets() -> None:
    lister = FakeLister({SECRETS: [secret(), {"metadata": {"name": "other", "namespace": "ns"}, "type": "Opaque"}]})
    controller = ServiceAccountTokenController("", KEY)
    assert list(controller.map_to_keys(SERVICE_ACCOUNTS, ACCOUNT, lister)) == ["ns/s/sa"]
    assert list(controller.map_to_keys(SECRETS, secret(), lister)) == ["ns/s/sa"]
    assert controller.reconcile("ns/s/sa", lister, NOW).actions == (Delete(SECRETS, "ns", "s", "s1"),)


async def test_token_authenticates_only_while_stored_in_secret(virtual_cluster: Engine) -> None:
    client = virtual_cluster.client
    await client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    metadata = {"name": "kept", "annotations": {NAME_ANNOTATION: "robot"}}
    await client.create(SECRETS, "default", {"metadata": metadata, "type": TOKEN_SECRET_TYPE})
    await virtual_cluster.settle()
    data = (await client.get(SECRETS, "default", "kept"))["data"]
    token = decode(data["token"])
    tokens = BearerTokenAuthenticator(
        None, virtual_cluster.clock.now, virtual_cluster.registry.lookup, virtual_cluster.registry.signing_key
    )
    result = tokens.authenticate_token(token)
    assert result is not None
    assert result.user is not None
    assert result.user.name == "system:serviceaccount:default:robot"
    await client.patch(SECRETS, "default", "kept", {"data": {"token": "b3RoZXI="}})
    assert (tokens.authenticate_token(token) or [result])[0] is None
    await client.patch(SECRETS, "default", "kept", {"data": {"token": data["token"]}})
    assert (tokens.authenticate_token(token) or [None])[0] == result.user
    await client.delete(SERVICE_ACCOUNTS, "default", "robot")
    await virtual_cluster.settle()
    assert (await client.list(SECRETS, "default")).items == []


def test_deleted_token_secret_is_removed_from_its_account() -> None:
    account = with_metadata(ACCOUNT, resourceVersion="3") | {"secrets": [{"name": "s"}, {"name": "other"}]}
    lister = FakeLister({SERVICE_ACCOUNTS: [account]})
    controller = ServiceAccountTokenController("", KEY)
    patch = {"metadata": {"resourceVersion": "3"}, "secrets": [{"name": "other"}]}
    assert controller.reconcile("ns/s/sa", lister, NOW).actions == (Patch(SERVICE_ACCOUNTS, "ns", "sa", patch),)
    assert controller.reconcile("ns/unlisted/sa", lister, NOW).actions == ()
