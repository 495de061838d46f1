"""Test the Fork resource: validation, ports, credentials, the quota and deletion."""

from __future__ import annotations

import asyncio
import errno
import socket
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import FORKS, NODES, PODS, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.fork.resource import MAX_FORKS
from tests.support.objects import MAPS, config_map, restarting_pod
from tests.support.waiting import eventually


def fork_manifest(name: str = "", port: Any = 0, **metadata: Any) -> JsonObject:
    named = {"name": name} if name else {}
    return {"metadata": {**named, **metadata}, "spec": {"port": port}}


def access_of(cluster: Cluster, created: JsonObject) -> Access:
    return Access(created["status"]["server"], cluster.access.token, cluster.access.ca)


async def create_expecting_error(client: HttpClient, body: JsonObject) -> ApiError:
    with pytest.raises(ApiError) as caught:
        await client.create(FORKS, "", body)
    return caught.value


async def test_fork_can_be_created_read_listed_and_deleted() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        await cluster.advance("30s")
        revision = cluster.store.revision
        created = await client.create(FORKS, "", fork_manifest("one", labels={"a": "b"}))
        assert created["kind"] == "Fork"
        assert created["status"]["revision"] == str(revision) == str(cluster.store.revision)
        assert created["status"]["forkedAt"] == "2026-01-01T00:00:30.000000Z"
        assert created["metadata"]["labels"] == {"a": "b"}
        assert (await client.get(FORKS, "", "one"))["status"] == created["status"]
        assert [item["metadata"]["name"] for item in (await client.list(FORKS, label_selector="a=b")).items] == ["one"]
        assert (await client.list(FORKS, label_selector="a=c")).items == []
        async with HttpClient(access_of(cluster, created)) as fork_client:
            assert [item["metadata"]["name"] for item in (await fork_client.list(NODES)).items] == ["esp32-node-01"]
            assert (await fork_client.list(FORKS)).items == []
            deleted = await client.delete(FORKS, "", "one")
            assert deleted["status"] == "Success"
            assert deleted["details"]["uid"] == created["metadata"]["uid"]
            with pytest.raises(UnreachableError):
                await fork_client.list(NODES)
        assert (await client.list(FORKS)).items == []
        with pytest.raises(ApiError) as caught:
            await client.delete(FORKS, "", "one")
        assert caught.value.code == 404


async def test_generate_name_appends_sequence_number() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        names = [
            (await client.create(FORKS, "", fork_manifest(generateName="try-")))["metadata"]["name"] for _ in range(2)
        ]
        assert names == ["try-1", "try-2"]


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("body", "code", "cause"),
    [
        (fork_manifest("one", 70000), 422, "spec.port"),
        (fork_manifest("one", -1), 422, "spec.port"),
        (fork_manifest("Big"), 422, "metadata.name"),
        (fork_manifest(), 422, "metadata.name"),
        (fork_manifest(generateName="No_"), 422, "metadata.name"),
        (fork_manifest("there"), 409, "already exists"),
        (fork_manifest("one", "x"), 400, "port"),
        (fork_manifest("one", resourceVersion="1"), 400, "resourceVersion"),
    ],
)
async def test_invalid_fork_is_rejected(body: JsonObject, code: int, cause: str) -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        await client.create(FORKS, "", fork_manifest("there"))
        error = await create_expecting_error(client, body)
        assert (error.code, cause in error.message) == (code, True), error.message
        assert len((await client.list(FORKS)).items) == 1


async def test_port_in_use_is_rejected() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        error = await create_expecting_error(client, fork_manifest("one", cluster.port))
        assert error.code == 422
        assert "spec.port" in error.message
        assert "in use" in error.message
        created = await client.create(FORKS, "", fork_manifest("one"))
        assert created["status"]["server"].startswith("http://127.0.0.1:")


async def test_deleting_fork_releases_port() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        created = await client.create(FORKS, "", fork_manifest("one"))
        port = int(created["status"]["server"].rpartition(":")[2])
        await client.delete(FORKS, "", "one")
        again = await client.create(FORKS, "", fork_manifest("one", port))
        assert again["status"]["server"] == created["status"]["server"]


async def test_dry_run_does_not_create_or_delete_fork() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        path = "/apis/sim.kube32.io/v1alpha1/forks"
        body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Fork", **fork_manifest("one")}
        await client.request("POST", path, {"dryRun": "All"}, body=body)
        assert (await client.list(FORKS)).items == []
        await client.create(FORKS, "", fork_manifest("one"))
        await client.request("DELETE", f"{path}/one", {"dryRun": "All"})
        assert len((await client.list(FORKS)).items) == 1
        options = {"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": {"uid": "another"}}
        with pytest.raises(ApiError) as caught:
            await client.request("DELETE", f"{path}/one", body=options)
        assert caught.value.code == 409


async def test_quota_includes_nested_forks() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        first = await client.create(FORKS, "", fork_manifest("first"))
        async with HttpClient(access_of(cluster, first)) as fork_client:
            for number in range(1, MAX_FORKS):
                await (fork_client if number % 2 else client).create(FORKS, "", fork_manifest(f"n-{number}"))
            for item in (client, fork_client):
                error = await create_expecting_error(item, fork_manifest("more"))
                assert error.code == 409
                assert f"limit of {MAX_FORKS} forks" in error.message
            await fork_client.delete(FORKS, "", "n-1")
            await client.create(FORKS, "", fork_manifest("more"))
        await client.delete(FORKS, "", "first")  # also deletes its nested forks
        remaining = len((await client.list(FORKS)).items)
        for number in range(MAX_FORKS - remaining):
            await client.create(FORKS, "", fork_manifest(f"again-{number}"))


async def test_only_one_concurrent_create_of_same_name_succeeds() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        creates = (client.create(FORKS, "", fork_manifest("same")) for _ in range(5))
        results = await asyncio.gather(*creates, return_exceptions=True)
        errors = [item for item in results if isinstance(item, ApiError)]
        assert [error.reason for error in errors] == ["AlreadyExists"] * 4


async def test_fork_inherits_tls_tokens_and_rbac(tmp_path: Path) -> None:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("sesame,admin,1,system:masters\nopen,reader,2,\n")
    options: JsonObject = {"tls_self_signed": True, "token_file": tokens, "authorization_mode": "RBAC"}
    async with Cluster(nodes=1, clock="virtual", **options) as cluster, HttpClient(cluster.access) as client:
        created = await client.create(FORKS, "", fork_manifest("one"))
        assert created["status"]["server"].startswith("https://")
        access = access_of(cluster, created)
        async with HttpClient(access) as admin:
            await admin.create(MAPS, "default", config_map("new"))
        for token, code in (("open", 403), ("wrong", 401), ("", 403)):
            async with HttpClient(Access(access.server, token, access.ca)) as other:
                with pytest.raises(ApiError) as caught:
                    await other.list(PODS)
                assert caught.value.code == code
        async with HttpClient(Access(cluster.access.server, "open", cluster.access.ca)) as reader:
            assert (await create_expecting_error(reader, fork_manifest("two"))).code == 403


async def test_generated_admin_token_works_in_fork() -> None:
    async with Cluster(nodes=1, clock="virtual", tls_self_signed=True) as cluster, cluster.fork() as forked:
        assert forked.access.token == cluster.access.token != ""
        async with HttpClient(forked.access) as client:
            assert len((await client.list(NODES)).items) == 1


async def test_unstarted_fork_stops_with_parent() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        created = await client.create(FORKS, "", fork_manifest("one"))
    port = int(created["status"]["server"].rpartition(":")[2])
    with socket.socket() as probe:
        assert probe.connect_ex(("127.0.0.1", port)) == errno.ECONNREFUSED


async def test_fork_can_be_deleted_during_advance() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        created = await client.create(FORKS, "", fork_manifest("one"))
        async with HttpClient(access_of(cluster, created)) as fork_client:
            await fork_client.create(PODS, "default", restarting_pod())
            body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "ClockAdvance", "spec": {"duration": "87600h"}}
            path = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
            advance = asyncio.ensure_future(fork_client.request("POST", path, body=body))
            forked = cluster._components.forks._forks.get_handle("one")._cluster
            await eventually(lambda: forked.clock.now() > cluster.clock.now(), "the fork's time moves")
            await client.delete(FORKS, "", "one")
            with pytest.raises((ApiError, UnreachableError)):
                await advance


async def test_fork_context_tolerates_deletion_and_rejects_invalid_name() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        async with cluster.fork("mine") as forked:
            assert (await client.get(FORKS, "", "mine"))["status"]["server"] == forked.url
            await client.delete(FORKS, "", "mine")
        with pytest.raises(ApiError):
            async with cluster.fork("Not_a_name"):
                pass


async def test_local_client_manages_forks() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        created = await cluster.client.create(FORKS, "", fork_manifest("one"))
        assert (await cluster.client.get(FORKS, "", "one"))["status"] == created["status"]
        assert (await cluster.client.delete(FORKS, "", "one"))["status"] == "Success"
        assert (await cluster.client.list(FORKS)).items == []
