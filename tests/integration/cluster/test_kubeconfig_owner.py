"""Test which kubeconfigs a starting cluster may replace."""

import asyncio
import os
from urllib.parse import urlsplit

import pytest

from kube32_sim import Cluster
from kube32_sim.client.kubeconfig import Access, KubeconfigError, read_access, write_kubeconfig
from kube32_sim.cluster import kubeconfig_owner
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError


@pytest.fixture
def path(tmp_path):
    return tmp_path / "config"


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("security", ["none", "tls", "tokens"])
def test_running_cluster_keeps_its_kubeconfig(tmp_path, path, security, strict):
    (tmp_path / "tokens.csv").write_text("s3cr3t,ann,1,system:masters\n")
    options = {"none": {}, "tls": {"tls_self_signed": True}, "tokens": {"token_file": tmp_path / "tokens.csv"}}
    with Cluster(nodes=0, kubeconfig=path, strict=strict, **options[security]):
        content = path.read_bytes()
        (tmp_path / "link").symlink_to(path)
        with pytest.raises(OptionError, match=r"still running.*--kubeconfig"):
            Cluster(nodes=0, kubeconfig=tmp_path / "link", store=f"sqlite:{tmp_path / 'db'}").__enter__()
    assert path.read_bytes() == content
    assert not (tmp_path / "db").exists()


async def test_only_one_of_two_simultaneous_starts_gets_the_kubeconfig(path):
    engines = [Engine(nodes=0, kubeconfig=path) for _ in range(2)]
    results = await asyncio.gather(*(engine.start() for engine in engines), return_exceptions=True)
    for engine in engines:
        await engine.stop()
    assert {type(result) for result in results} == {type(None), KubeconfigError}
    assert read_access([path]).server == engines[results.index(None)].url


@pytest.mark.parametrize("tls", [False, True])
async def test_restart_on_the_same_port_replaces_the_kubeconfig(path, tls):
    async with Engine(nodes=0, kubeconfig=path, tls_self_signed=tls) as first:
        pass
    async with Engine(nodes=0, kubeconfig=path, tls_self_signed=tls, port=first.port) as second:
        assert read_access([path]).token == second.access.token


async def test_simulator_with_another_certificate_on_the_old_port_does_not_block_a_start(path):
    async with Engine(nodes=0, kubeconfig=path, tls_self_signed=True) as first:
        pass
    async with Engine(nodes=0, tls_self_signed=True, port=first.port), Engine(nodes=0, kubeconfig=path) as third:
        assert urlsplit(read_access([path]).server).port == third.port


@pytest.mark.parametrize(
    "reply",
    [
        b"",
        b"SSH-2.0-OpenSSH\r\n",
        b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n",
        b'HTTP/1.1 200 OK\r\nContent-Length: 24\r\n\r\n{"gitVersion":"v1.34.3"}',
    ],
)
async def test_unrelated_listener_neither_blocks_a_start_nor_gets_the_token(path, monkeypatch, reply):
    if not reply:
        monkeypatch.setattr(kubeconfig_owner, "PROBE_TIMEOUT", 0.1)
    received = []

    async def answer(reader, writer):
        writer.write(reply)
        received.append(await reader.read())
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as listener:
        write_kubeconfig(path, Access(f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}", token="s3cr3t"))
        async with Engine(nodes=0, kubeconfig=path) as cluster:
            assert read_access([path]).server == cluster.url
    assert b"s3cr3t" not in b"".join(received)


async def test_kubeconfig_with_a_broken_certificate_is_replaced(path):
    write_kubeconfig(path, Access("https://127.0.0.1:1", ca=b"no certificate"))
    async with Engine(nodes=0, kubeconfig=path) as cluster:
        assert read_access([path]).server == cluster.url


@pytest.mark.parametrize("template", ["{0}/a{1}{0}/b", "{0}/a{1}", "{0}/a{1}b"])
async def test_list_of_kubeconfigs_is_refused(tmp_path, template):
    with pytest.raises(KubeconfigError, match="a list of files"):
        await Engine(nodes=0, kubeconfig=template.format(tmp_path, os.pathsep)).start()
    assert os.listdir(tmp_path) == []
