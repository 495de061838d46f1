"""Test `--webhook-route`, and admission webhooks whose Service selects simulated pods."""

import pytest

from kube32_sim.client import CONFIG_MAPS, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import bare_cluster, patch_pod_status
from tests.support.objects import config_map, pod, service
from tests.support.webhook import MUTATING, VALIDATING, WebhookServer, expect_api_error, rule
from tests.support.wire import RawConnection

PATH = "/api/v1/namespaces/default/configmaps"


async def install(cluster: Engine, hook: WebhookServer) -> None:
    await cluster.client.create(SERVICES, "default", service("hook", {"app": "hook"}, ports=[{"port": 443}]))
    await cluster.client.create(PODS, "default", pod("hook", labels={"app": "hook"}))
    await patch_pod_status(cluster, "hook", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    for kind, name in ((MUTATING, "m"), (VALIDATING, "v")):
        reference = {"namespace": "default", "name": "hook", "path": f"/{name}"}
        client = {"service": reference, "caBundle": hook.client("")["caBundle"]}
        await hook.configure(cluster, kind, name, rule(["configmaps"], ["CREATE"]), clientConfig=client)


@pytest.mark.parametrize(
    ("subresource", "patch"), [("status", {"status": {"conditions": None}}), ("", {"metadata": {"labels": None}})]
)
async def test_webhook_is_skipped_only_while_a_ready_pod_backs_it(
    bare: Engine, wire: RawConnection, subresource, patch
) -> None:
    await install(bare, WebhookServer())
    response = await wire("POST", PATH, config_map("a"))
    assert (response.status, response.header("warning").count("--webhook-route default/hook=")) == (201, 2)
    await bare.client.patch(PODS, "default", "hook", patch, subresource=subresource)
    assert "no endpoints available" in (await wire("POST", PATH, config_map("b"))).json()["message"]


async def test_kube32_profile_does_not_skip_webhooks() -> None:
    async with Engine(nodes=0, controllers="none") as cluster:
        await install(cluster, WebhookServer())
        assert (await expect_api_error(cluster.client.create(CONFIG_MAPS, "default", config_map("a")))).code == 500


@pytest.mark.parametrize(("port", "called"), [("", ["m", "v"]), (":443", ["m", "v"]), (":80", [])])
async def test_routed_service_port_is_called(port: str, called: list[str]) -> None:
    async with WebhookServer("hook.default.svc").serving() as hook:
        routes = [f"default/hook{port}=127.0.0.1:{hook.port}"]
        async with bare_cluster(webhook_routes=routes) as cluster:
            await install(cluster, hook)
            await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    assert hook.called == called
