"""Test the admission plugins and controllers for CertificateSigningRequests."""

import base64
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.certificates import KUBELET_CLIENT_SIGNER
from kube32_sim.client import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, PODS, SIGNING_REQUESTS, Client
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support import rbac
from tests.support.certificates import REQUEST_KEY_PEM, signing_request
from tests.support.webhook import expect_api_error

NODE = "CN=system:node:a,O=system:nodes"


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(profile="kubernetes", clock="virtual", nodes=0, tls_self_signed=True) as started:
        yield started


async def decide(client: Client, name: str, decision: str = "Approved") -> None:
    patch = {"status": {"conditions": [{"type": decision, "status": "True"}]}}
    await client.patch(SIGNING_REQUESTS, "", name, patch, subresource="approval")


async def submit_and_approve(cluster: Engine, csr: JsonObject) -> JsonObject:
    await cluster.client.create(SIGNING_REQUESTS, "", csr)
    await decide(cluster.client, get_name(csr))
    await cluster.settle()
    return await cluster.client.get(SIGNING_REQUESTS, "", get_name(csr))


async def grant(cluster: Engine, user: str, role: str) -> None:
    binding = {**rbac.binding(role, role), "subjects": [{"kind": "User", "name": user}]}
    await cluster.client.create(CLUSTER_ROLE_BINDINGS, "", binding)


async def test_issued_certificate_authenticates_a_user_who_is_subject_to_rbac(cluster: Engine) -> None:
    csr = await submit_and_approve(cluster, signing_request("jane", "CN=jane,O=developers", expirationSeconds=3600))
    pem = base64.b64decode(csr["status"]["certificate"])
    certificate = x509.load_pem_x509_certificate(pem)
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(cluster.access.ca))
    assert certificate.not_valid_after_utc - certificate.not_valid_before_utc == timedelta(minutes=65)

    access = replace(cluster.access, token="", client_certificate=pem, client_key=REQUEST_KEY_PEM)
    async with HttpClient(access) as jane:
        assert 'User "jane" cannot list' in (await expect_api_error(jane.list(PODS, "default"))).message
        await grant(cluster, "jane", "view")
        assert (await jane.list(PODS, "default")).items == []


async def test_certificate_from_a_copy_is_not_signed_by_the_template(cluster: Engine) -> None:
    async with cluster.copy() as copy:
        csr = await submit_and_approve(copy, signing_request("jane", "CN=jane"))
    certificate = x509.load_pem_x509_certificate(base64.b64decode(csr["status"]["certificate"]))
    with pytest.raises(InvalidSignature):
        certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(cluster.access.ca))


async def test_kubelet_request_is_approved_once_the_requester_is_authorized(cluster: Engine) -> None:
    kubelet = cluster.client.with_identity("kubelet", User("system:node:a"))
    request = signing_request("a", NODE, signerName=KUBELET_CLIENT_SIGNER, usages=["digital signature", "client auth"])
    await kubelet.create(SIGNING_REQUESTS, "", request)
    await cluster.settle()
    assert not get_conditions(await kubelet.get(SIGNING_REQUESTS, "", "a"))
    await grant(cluster, "system:node:a", "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient")
    await cluster.settle()
    csr = await kubelet.get(SIGNING_REQUESTS, "", "a")
    assert get_conditions(csr)[0]["reason"] == "AutoApproved"
    assert csr["status"]["certificate"]


async def test_approving_and_signing_need_permissions_for_the_signer(cluster: Engine) -> None:
    await cluster.client.create(SIGNING_REQUESTS, "", signing_request("a", "CN=a", signerName="example.com/ca"))
    jane = cluster.client.with_identity("test", User("jane"))
    error = await expect_api_error(decide(jane, "a"))
    assert error.message.endswith('user not permitted to approve requests with signerName "example.com/ca"')

    rule = rbac.rule("approve", "signers", "certificates.k8s.io", names="example.com/*")
    await cluster.client.create(CLUSTER_ROLES, "", {"metadata": {"name": "approver"}, "rules": [rule]})
    await grant(cluster, "jane", "approver")
    await decide(jane, "a")
    patch = {"status": {"certificate": base64.b64encode(cluster.access.ca).decode()}}
    error = await expect_api_error(jane.patch(SIGNING_REQUESTS, "", "a", patch, subresource="status"))
    assert "user not permitted to sign requests" in error.message


async def test_finished_requests_are_deleted_after_an_hour_and_others_after_a_day(cluster: Engine) -> None:
    for name in ("issued", "denied", "pending"):
        await cluster.client.create(SIGNING_REQUESTS, "", signing_request(name, "CN=jane"))
    await decide(cluster.client, "issued")
    await decide(cluster.client, "denied", "Denied")
    for duration, remaining in (("59m", ["denied", "issued", "pending"]), ("2m", ["pending"]), ("23h", [])):
        await cluster.advance(duration)
        assert [get_name(csr) for csr in (await cluster.client.list(SIGNING_REQUESTS)).items] == remaining


async def test_request_with_unreadable_content_is_invalid(cluster: Engine) -> None:
    pem = b"-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"
    request = signing_request("a", "CN=a", request=base64.b64encode(pem).decode())
    assert (await expect_api_error(cluster.client.create(SIGNING_REQUESTS, "", request))).code == 422
