"""Test the files of a board, which `nodes/NAME/proxy/storage` serves."""

import pytest

from kube32_sim.apiserver.endpoints import node_storage
from kube32_sim.client import BLOBS
from kube32_sim.cluster.engine import Engine
from tests.support.kube32_api import CONTROL_PLANE, WORKER
from tests.support.node_health import set_node_fault
from tests.support.rbac import grant_to_user, rule
from tests.support.wire import connected

STORAGE = f"/api/v1/nodes/{WORKER}/proxy/storage"


@pytest.fixture
async def cluster():
    async with Engine(clock="virtual") as cluster:
        yield cluster


async def test_storage_requires_permission_for_the_verb_and_the_node(tmp_path):
    (tmp_path / "tokens.csv").write_text('admin,admin,1,"system:masters"\nann,ann,2\n')
    options = {"clock": "virtual", "authorization_mode": "RBAC", "token_file": tmp_path / "tokens.csv"}
    async with Engine(**options) as cluster, connected(cluster.port) as api:

        async def try_verbs(path):
            methods = ("PUT", "GET", "DELETE")
            return [(await api(method, path, b"x", Authorization="Bearer ann")).status for method in methods]

        assert (await api("GET", STORAGE)).status in (401, 403)
        await grant_to_user(cluster.client, "ann", rule("*", "nodes"))
        assert await try_verbs(f"{STORAGE}/a") == [403, 403, 403]
        await grant_to_user(cluster.client, "ann", rule("update", "nodes/proxy", names=WORKER))
        assert await try_verbs(f"{STORAGE}/a") == [201, 403, 403]
        other = f"{CONTROL_PLANE}/proxy/storage/a"
        assert await try_verbs(f"/api/v1/nodes/{other}") == [403, 403, 403]
        assert await try_verbs(f"{STORAGE}/../../../{other}") == [400, 403, 403]
        blobs = await api("GET", "/apis/sim.kube32.io/v1alpha1/blobs", Authorization="Bearer ann")
        assert blobs.status == 403


async def test_files_can_be_replaced_listed_and_deleted(cluster, api):
    data = bytes(range(256)) * 300
    assert (await api("PUT", f"{STORAGE}/a/b", b"old")).status == 201
    assert (await api("PUT", f"{STORAGE}/a/b", data)).status == 200
    assert (await api("GET", f"{STORAGE}/a/b")).body == data
    assert (await api("GET", f"{STORAGE}/")).json()["entries"] == [{"name": "a", "dir": True}]
    assert (await api("GET", f"{STORAGE}/a")).json()["entries"] == [{"name": "b", "size": len(data)}]
    for method, path in (("PUT", "a"), ("PUT", "a/b/c"), ("DELETE", "a")):
        assert (await api(method, f"{STORAGE}/{path}", b"x")).status == 409
    assert (await api("DELETE", f"{STORAGE}/a/b")).status == 200
    assert (await api("GET", f"{STORAGE}/a/b")).status == 404
    assert not (await cluster.client.list(BLOBS)).items


async def test_storage_rejects_bad_paths_full_disks_and_stopped_nodes(cluster, api, monkeypatch):
    for path in ("../../etc/passwd", "a/%2e%2e/b", "a%00b", "a" * 97):
        assert (await api("PUT", f"{STORAGE}/{path}", b"x")).status == 400, path
    assert (await api("PUT", "/api/v1/nodes/ghost/proxy/storage/a", b"x")).status == 404
    async with connected(cluster.port) as upload:
        await upload.send(f"PUT {STORAGE}/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: {4 << 20}\r\n\r\n".encode())
        assert "--max-request-body-bytes" in (await upload.read_response()).json()["message"]
    monkeypatch.setattr(node_storage, "MAX_TOTAL_BYTES", 4)
    assert (await api("PUT", f"{STORAGE}/a", b"12345")).status == 507
    await set_node_fault(cluster, WORKER, "stopped")
    assert (await api("PUT", f"{STORAGE}/a", b"x")).status == 503
