"""Test that a copy of a real kube-apiserver's objects reveals no Secret and calls no webhook."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.exports import webhook, write_export
from tests.integration.features.preview.helpers import machine
from tests.support import objects
from tests.support.real_control_plane import running_control_plane
from tests.support.secret_readers import READERS, applied, assert_hides_password, secret
from tests.support.snapshots import load_files
from tests.support.webhook import ALLOWED, VALIDATING, WebhookServer

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def real(tmp_path_factory):
    with running_control_plane(tmp_path_factory.mktemp("real")) as server:
        server.create(machine("a"))
        server.create(applied(secret()))
        yield server


@pytest.mark.parametrize("output", ["table", "wide", "json", "yaml"])
@pytest.mark.parametrize("reader", READERS)
def test_preview_of_the_cluster_hides_values(real, run_cli, tmp_path, reader, output):
    app = write_export(tmp_path / "app.json", READERS[reader])
    result = run_cli("preview", "--kubeconfig", real.kubeconfig, "-f", app, "-o", output)
    assert_hides_password(reader, result.stdout + result.stderr)


@pytest.mark.parametrize("reader", READERS)
def test_preview_of_a_snapshot_hides_values(real, run_cli, tmp_path, reader):
    assert run_cli("snapshot", "save", tmp_path / "s.jsonl", "--kubeconfig", real.kubeconfig).exit_code == 0
    app = write_export(tmp_path / "app.json", READERS[reader])
    result = run_cli("preview", "--nodes", tmp_path / "s.jsonl", "-f", app)
    assert_hides_password(reader, result.stdout + result.stderr)


def test_loaded_snapshot_calls_a_webhook_only_once_it_is_applied(real, run_cli, tmp_path):
    server = WebhookServer()
    server.handlers["audit"] = lambda review: ALLOWED
    path = str(tmp_path / "s.jsonl")

    async def write_in_a_copy():
        async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
            await load_files(cluster, path)
            await cluster.client.create(CONFIG_MAPS, "default", objects.manifest("ConfigMap", "before"))
            await cluster.client.delete(CONFIG_MAPS, "default", "before")
            assert server.reviews == []
            await cluster.client.create(VALIDATING, "", configuration)
            await cluster.client.create(CONFIG_MAPS, "default", objects.manifest("ConfigMap", "after"))
            assert "after" in [review["name"] for review in server.reviews]

    # The command runs its own event loop, so the webhook's loop runs only between commands.
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        runner.run(stack.enter_async_context(server.serving()))
        selector = {"matchLabels": {"kubernetes.io/metadata.name": "default"}}
        configuration = webhook(
            "audit", "configmaps", "*", clientConfig=server.client("audit"), namespaceSelector=selector
        )
        real.create(configuration)
        try:
            assert run_cli("snapshot", "save", path, "--kubeconfig", real.kubeconfig).exit_code == 0
            runner.run(write_in_a_copy())
        finally:
            runner.run(stack.aclose())
            real.delete(configuration)
