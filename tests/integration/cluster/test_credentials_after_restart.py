"""Check that keys, tokens and certificates survive a restart with a persistent store."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest
from cryptography import x509

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.server.certificate_authority import issue_server_certificate
from kube32_sim.client import Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.credentials import ensure_ca, get_last_revision
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Event
from tests.support.objects import MAPS
from tests.support.restart import RestartableCluster, RestartMode

ACCOUNTS = Resource("", "v1", "serviceaccounts")
SECRETS = Resource("", "v1", "secrets")
REVIEWS = Resource("authentication.k8s.io", "v1", "selfsubjectreviews")
YEAR = 365 * 86400.0
BARE: JsonObject = {"nodes": 0, "controllers": "serviceaccount,serviceaccount-token", "clock": "real"}


async def get_username(access: Access) -> str:
    async with HttpClient(access) as client:
        response = await client.create(REVIEWS, "", {})
        name: str = response["status"]["userInfo"]["username"]
        return name


async def request_token(cluster: Cluster, account: str) -> str:
    created = await cluster.client.create(ACCOUNTS, "default", {"spec": {}}, subresource="token", name=account)
    token: str = created["status"]["token"]
    return token


@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_kubeconfig_and_service_account_tokens_survive_restart(tmp_path: Path, mode: RestartMode) -> None:
    async with RestartableCluster(tmp_path, **BARE, tls_self_signed=True) as server:
        first = server.cluster
        await first.client.create(ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        token, before, key = await request_token(first, "robot"), first.access, first.registry.signing_key.public_key.id
        second = await server.restart(mode)
        assert second.registry.signing_key.public_key.id == key
        assert await get_username(Access(second.url, before.token, before.ca)) == "system:admin"
        assert await get_username(Access(second.url, token, before.ca)) == "system:serviceaccount:default:robot"
        assert (second.access.token, second.access.ca) == (before.token, before.ca)


async def test_memory_store_generates_new_credentials() -> None:
    created = []
    for _ in range(2):
        async with Cluster(port=0, nodes=0, controllers="none", tls_self_signed=True) as cluster:
            created.append(cluster.access)
    assert created[0].token != created[1].token
    assert created[0].ca != created[1].ca


@pytest.mark.slow
async def test_token_from_another_cluster_is_rejected(tmp_path: Path) -> None:
    for name in ("one", "other"):
        (tmp_path / name).mkdir()
    async with (
        RestartableCluster(tmp_path / "one", **BARE) as first,
        RestartableCluster(tmp_path / "other", **BARE) as second,
    ):
        for server in (first, second):
            await server.cluster.client.create(ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        token = await request_token(first.cluster, "robot")
        assert await get_username(Access(first.cluster.url, token)) == "system:serviceaccount:default:robot"
        with pytest.raises(Exception, match="Unauthorized"):
            await get_username(Access(second.cluster.url, token))


async def test_token_secret_is_unchanged_by_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE, tls_self_signed=True) as server:
        client = server.cluster.client
        await client.create(ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        body = {
            "metadata": {"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}},
            "type": "kubernetes.io/service-account-token",
        }
        await client.create(SECRETS, "default", body)
        await server.cluster.settle()
        before = await client.get(SECRETS, "default", "robot")
        assert before["data"].keys() == {"token", "namespace", "ca.crt"}
        cluster = await server.restart()
        await cluster.settle()
        assert await cluster.client.get(SECRETS, "default", "robot") == before


def store() -> MemoryStore:
    return MemoryStore(build_builtin_table(), VirtualClock())


async def test_ca_is_renewed_before_expiry_with_same_key() -> None:
    """Clients that hold the old CA certificate keep trusting the server until it expires."""
    ca_store, now = store(), RealClock().now()
    first = await ensure_ca(ca_store, now)
    assert await ensure_ca(ca_store, now + 8 * YEAR) == first
    later = await ensure_ca(ca_store, now + 9.5 * YEAR)
    assert (later.key, later.certificate != first.certificate) == (first.key, True)
    assert await ensure_ca(ca_store, now + 9.6 * YEAR) == later
    chain, _ = issue_server_certificate("127.0.0.1", now + 9.5 * YEAR, later)
    leaf = x509.load_pem_x509_certificate(chain)
    for authority in (first, later):
        leaf.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.certificate))
        ssl.create_default_context(cadata=authority.certificate.decode())
    assert leaf.not_valid_after_utc <= x509.load_pem_x509_certificate(later.certificate).not_valid_after_utc


@pytest.mark.slow
async def test_generated_ids_are_deterministic_and_unique_across_restarts(tmp_path: Path) -> None:
    async def run_scenario(directory: Path) -> list[tuple[str, str]]:
        """Return the UID and key of every object ever stored."""
        created: list[tuple[str, str]] = []

        def record(event: Event) -> None:
            if event.type == "ADDED":
                created.append((event.stored.uid, event.stored.key))

        async with RestartableCluster(directory, nodes=0) as server:
            cluster = server.cluster
            created += [
                (item.uid, item.key)
                for resource in cluster.store.list_group_resources()
                for item in cluster.store.list(resource)
            ]
            for _ in range(3):
                cluster.store.subscribe(record)
                for _ in range(4):
                    body = {"metadata": {"generateName": "n-"}}
                    config_map = await cluster.client.create(MAPS, "default", body)
                    await cluster.client.delete(MAPS, "default", config_map["metadata"]["name"])
                cluster = await server.restart("stop", port=cluster.port)
        return created

    for name in ("one", "other"):
        (tmp_path / name).mkdir()
    first, second = await run_scenario(tmp_path / "one"), await run_scenario(tmp_path / "other")
    assert first == second
    assert len(first) > 150
    assert len({uid for uid, _ in first}) == len(first)
    assert len({key for _, key in first if key.startswith("default/n-")}) == 12


async def test_last_revision_is_zero_for_empty_store() -> None:
    memory_store = store()
    assert get_last_revision(memory_store) == 0
    await memory_store.create(("", "namespaces"), "a", {"metadata": {"name": "a", "uid": "u"}})
    assert get_last_revision(memory_store) == memory_store.revision > 0
