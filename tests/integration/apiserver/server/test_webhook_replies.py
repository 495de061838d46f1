"""The simulator accepts and rejects the same replies of webhooks as kube-apiserver does."""

import pytest
from aiohttp import web

from tests.support.loop_time import fast_forward
from tests.support.webhook import WebhookServer
from tests.support.webhook_replies import (
    ADMISSION_REPLIES,
    CONFIGURATIONS,
    CONVERSION_REPLIES,
    CRDS,
    Reply,
    assert_outcome,
    build_configuration,
    build_crd,
    build_part,
)
from tests.support.wire import RawConnection


async def create_config_map(wire: RawConnection, version: str = "v1") -> dict:
    body = {"metadata": {"name": "a", "labels": {"review": version}}}
    return (await wire("POST", "/api/v1/namespaces/default/configmaps", body)).json()


@pytest.mark.parametrize("reply", ADMISSION_REPLIES.values(), ids=ADMISSION_REPLIES)
async def test_admission_reply_has_upstream_outcome(wire: RawConnection, hook: WebhookServer, reply: Reply) -> None:
    await wire("POST", CONFIGURATIONS, build_configuration(hook, reply.version))
    hook.handlers["hook"] = reply.build_handler(hook)
    assert_outcome(reply, await create_config_map(wire, reply.version))
    assert hook.called


@pytest.mark.parametrize("reply", CONVERSION_REPLIES.values(), ids=CONVERSION_REPLIES)
async def test_conversion_reply_has_upstream_outcome(wire: RawConnection, hook: WebhookServer, reply: Reply) -> None:
    await wire("POST", CRDS, build_crd(hook, reply.version))
    await wire("POST", f"/apis/{reply.version}.example.com/v1/parts", build_part(reply.version))
    hook.handlers["hook"] = reply.build_handler(hook)
    assert_outcome(reply, (await wire("GET", f"/apis/{reply.version}.example.com/v2/parts/a")).json())
    assert hook.called


async def test_retry_after_cannot_outlast_the_timeout(wire: RawConnection, hook: WebhookServer) -> None:
    configuration = build_configuration(hook, "v1")
    configuration["webhooks"][0]["timeoutSeconds"] = 5
    await wire("POST", CONFIGURATIONS, configuration)
    hook.handlers["hook"] = lambda _: web.Response(status=429, headers={"Retry-After": "3600"})
    status = await fast_forward(create_config_map(wire))
    assert status["message"].endswith("context deadline exceeded")
    assert hook.called == ["hook"]


async def test_redirect_to_another_origin_is_refused(wire: RawConnection, hook: WebhookServer) -> None:
    await wire("POST", CONFIGURATIONS, build_configuration(hook, "v1"))
    async with WebhookServer().serving() as other:
        hook.handlers["hook"] = lambda _: web.Response(status=307, headers={"Location": other.client("hook")["url"]})
        status = await create_config_map(wire)
    assert status["message"].endswith("refusing a redirect to another scheme, host or port")
    assert other.called == []
