"""Test a cluster's credentials: they survive a restart, and do not work in a copy, a snapshot or another cluster."""

import base64
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.core.service_account_tokens import (
    UID_ANNOTATION,
    SigningKey,
    build_legacy_claims,
    sign_token,
)
from kube32_sim.apiserver.server import tls
from kube32_sim.apiserver.server.certificate_authority import issue_server_certificate
from kube32_sim.client import CONFIG_MAPS, NODES, SECRETS, SERVICE_ACCOUNTS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.credentials import ensure_ca
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.store_factory import has_objects
from kube32_sim.options import ServeOptions
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Event
from tests.support.ports import reserve_port
from tests.support.restart import RestartableCluster, RestartMode
from tests.support.servers import admin_token_file
from tests.support.snapshots import load_objects, save_all

REVIEWS = Resource("authentication.k8s.io", "v1", "selfsubjectreviews")
ROBOT = "system:serviceaccount:default:robot"
REJECTED = "Unauthorized"
YEAR = 365 * 86400.0
BARE: JsonObject = {"nodes": 0, "controllers": "serviceaccount,serviceaccount-token", "clock": "real"}


async def create_robot(cluster: Engine) -> None:
    """Create the ServiceAccount `robot` and its token Secret."""
    await cluster.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    metadata = {"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}}
    secret = {"metadata": metadata, "type": "kubernetes.io/service-account-token"}
    await cluster.client.create(SECRETS, "default", secret)
    await cluster.settle()


@pytest.fixture
async def original() -> AsyncIterator[Engine]:
    async with Engine(nodes=0, clock="virtual") as cluster:
        await create_robot(cluster)
        yield cluster


async def request_token(cluster: Engine) -> str:
    created = await cluster.client.create(SERVICE_ACCOUNTS, "default", {"spec": {}}, subresource="token", name="robot")
    return str(created["status"]["token"])


async def read_stored_token(cluster: Engine) -> str:
    secret = await cluster.client.get(SECRETS, "default", "robot")
    return base64.b64decode(secret["data"]["token"]).decode()


async def identify(cluster: Engine, token: str, ca: bytes | None = None) -> str:
    """Return the user that `token` authenticates as, or the reason for its rejection."""
    async with HttpClient(Access(cluster.url, token, ca)) as client:
        try:
            review = await client.create(REVIEWS, "", {})
        except ApiError as error:
            return error.reason
    return str(review["status"]["userInfo"]["username"])


@pytest.mark.sample(1)
@pytest.mark.parametrize("get_token", [read_stored_token, request_token])
async def test_tokens_work_only_in_their_own_cluster(original: Engine, get_token) -> None:
    async with original.copy() as copy:
        for issuer, other in ((original, copy), (copy, original)):
            token = await get_token(issuer)
            assert await identify(issuer, token) == ROBOT
            assert await identify(other, token) == REJECTED


async def test_copy_does_not_sign_forged_claims(original: Engine) -> None:
    victim = await original.client.get(SERVICE_ACCOUNTS, "kube-system", "default")
    forged = sign_token(build_legacy_claims(victim["metadata"], "robot"), SigningKey())
    patch = {"data": {"token": base64.b64encode(forged.encode()).decode()}}
    await original.client.patch(SECRETS, "default", "robot", patch)
    async with original.copy() as copy:
        assert await identify(copy, await read_stored_token(copy)) == ROBOT


@pytest.mark.sample(1)
@pytest.mark.parametrize("has_uid", [True, False])
async def test_loaded_snapshot_shares_no_tokens_with_original(original: Engine, has_uid: bool) -> None:
    header, *objects = await save_all(original)
    if not has_uid:
        (secret,) = (obj for obj in objects if obj["kind"] == "Secret")
        del secret["metadata"]["annotations"][UID_ANNOTATION]
    async with Engine(nodes=0, clock="virtual") as loaded:
        await load_objects(loaded, objects, header["spec"])
        await loaded.settle()
        for get_token in (request_token, read_stored_token):
            assert await identify(loaded, await get_token(loaded)) == ROBOT
            assert await identify(original, await get_token(loaded)) == REJECTED
            assert await identify(loaded, await get_token(original)) == REJECTED


async def test_restoring_own_snapshot_keeps_stored_token_valid(original: Engine) -> None:
    token = await read_stored_token(original)
    header, *objects = await save_all(original)
    await load_objects(original, objects, header["spec"], on_conflict="Replace")
    assert await identify(original, token) == ROBOT


@pytest.mark.parametrize("store", ["memory", pytest.param("sqlite:{}", marks=pytest.mark.slow)])
async def test_service_account_token_is_rejected_by_other_cluster(tmp_path: Path, store: str) -> None:
    options = {**BARE, "seed": 1, "token_file": admin_token_file(tmp_path), "authorization_mode": "AlwaysAllow"}
    primary, other = (Engine(store=store.format(tmp_path / name), **options) for name in ("primary", "other"))
    async with primary, other:
        for cluster in (primary, other):
            await create_robot(cluster)
        token = await request_token(primary)
        assert await identify(primary, token) == ROBOT
        assert await identify(other, token) == REJECTED


@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_kubeconfig_and_service_account_tokens_survive_restart(tmp_path: Path, mode: RestartMode) -> None:
    async with RestartableCluster(tmp_path, **BARE, tls_self_signed=True) as server:
        first = server.cluster
        await create_robot(first)
        token = await request_token(first)
        before = first.access
        key = first.registry.signing_key.public_key.id
        secret = await first.client.get(SECRETS, "default", "robot")
        assert secret["data"].keys() == {"token", "namespace", "ca.crt"}
        second = await server.restart(mode)
        await second.settle()
        assert await second.client.get(SECRETS, "default", "robot") == secret
        assert second.registry.signing_key.public_key.id == key
        assert await identify(second, before.token, before.ca) == "system:admin"
        assert await identify(second, token, before.ca) == ROBOT
        assert (second.access.token, second.access.ca) == (before.token, before.ca)


async def test_memory_store_generates_new_credentials() -> None:
    created = []
    for _ in range(2):
        async with Engine(port=0, nodes=0, controllers="none", tls_self_signed=True) as cluster:
            created.append(cluster.access)
    assert created[0].token != created[1].token
    assert created[0].ca != created[1].ca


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

        async with RestartableCluster(directory, nodes=0, port=reserve_port()) as server:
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
                    config_map = await cluster.client.create(CONFIG_MAPS, "default", body)
                    await cluster.client.delete(CONFIG_MAPS, "default", config_map["metadata"]["name"])
                cluster = await server.restart("stop", port=cluster.port)
        return created

    for name in ("one", "other"):
        (tmp_path / name).mkdir()
    first, second = await run_scenario(tmp_path / "one"), await run_scenario(tmp_path / "other")
    assert first == second
    assert len(first) > 150
    assert len({uid for uid, _ in first}) == len(first)
    assert len({key for _, key in first if key.startswith("default/n-")}) == 12


async def test_store_has_objects_only_after_a_write() -> None:
    memory_store = store()
    assert not has_objects(memory_store)
    await memory_store.create(("", "namespaces"), "a", {"metadata": {"name": "a", "uid": "u"}})
    assert has_objects(memory_store)


async def test_certificate_for_wildcard_host_covers_hostname_and_local_ips(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.apimachinery.util.hosts.list_local_addresses", lambda: ["192.0.2.7", "2001:db8::7"])
    monkeypatch.setattr("kube32_sim.apimachinery.util.hosts.get_local_hostname", lambda: "bench")
    chains: list[bytes] = []
    original = tls.create_self_signed_context

    def recording_context(hosts: Any, now: float, authority: Any = None) -> Any:
        chains.append(issue_server_certificate(hosts, now, authority)[0])
        return original(hosts, now, authority)

    monkeypatch.setattr("kube32_sim.cluster.credentials.create_self_signed_context", recording_context)
    options = ServeOptions(host="0.0.0.0", port=0, nodes=0, controllers="none", tls_self_signed=True)
    async with Engine(options) as cluster:
        assert cluster.url == f"https://0.0.0.0:{cluster.port}"
        assert cluster.access.server == f"https://127.0.0.1:{cluster.port}"
        async with HttpClient(cluster.access) as client:
            assert (await client.list(NODES)).items == []
    names = x509.load_pem_x509_certificate(chains[0]).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert "bench" in names.value.get_values_for_type(x509.DNSName)
    assert {"192.0.2.7", "2001:db8::7"} <= set(map(str, names.value.get_values_for_type(x509.IPAddress)))
