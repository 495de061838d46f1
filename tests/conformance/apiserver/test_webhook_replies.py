"""kube-apiserver treats the replies of webhooks as `tests.support.webhook_replies` expects."""

from collections.abc import Iterator

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Request
from tests.conformance.apiserver.pair import ServerPair
from tests.conformance.apiserver.protocol.webhook import serving_in_thread
from tests.support.waiting import until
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

pytestmark = pytest.mark.slow


def create_config_map(pair: ServerPair, version: str) -> JsonObject:
    body = {"metadata": {"name": "a", "labels": {"review": version}}}
    return pair.real.send(Request("POST", "/api/v1/namespaces/default/configmaps?dryRun=All", body, {})).body


def answer_admission(server: WebhookServer, reply: Reply) -> None:
    """Keep the reply from the conversions that kube-apiserver's watch cache requests in the background."""
    admit, convert = reply.build_handler(server), Reply().build_handler(server)
    server.handlers["hook"] = lambda request: (convert if "desiredAPIVersion" in request else admit)(request)


def install(pair: ServerPair, server: WebhookServer, version: str) -> None:
    pair.real.send(Request("POST", CONFIGURATIONS, build_configuration(server, version), {}))
    pair.real.send(Request("POST", CRDS, build_crd(server, version), {}))
    answer_admission(server, Reply(response={"allowed": False}))
    until(lambda: create_config_map(pair, version)["kind"] == "Status", "the webhook is called")
    create_part = Request("POST", f"/apis/{version}.example.com/v1/parts", build_part(version), {})
    until(lambda: pair.real.send(create_part).code == 201, "the CRD is served")
    list_cached = Request("GET", f"/apis/{version}.example.com/v2/parts?resourceVersion=0", None, {})
    until(lambda: pair.real.send(list_cached).body.get("items"), "the watch cache has converted the object")


@pytest.fixture(scope="module")
def server(pair: ServerPair) -> Iterator[WebhookServer]:
    with serving_in_thread() as server:
        for version in ("v1", "v1beta1"):
            install(pair, server, version)
        yield server
        server.handlers["hook"] = Reply().build_handler(server)
        for version in ("v1", "v1beta1"):
            pair.real.send(Request("DELETE", f"{CONFIGURATIONS}/replies-{version}", None, {}))
            pair.real.send(Request("DELETE", f"{CRDS}/parts.{version}.example.com", None, {}))


@pytest.mark.parametrize("reply", ADMISSION_REPLIES.values(), ids=ADMISSION_REPLIES)
def test_admission_reply_has_expected_outcome(pair: ServerPair, server: WebhookServer, reply: Reply) -> None:
    answer_admission(server, reply)
    assert_outcome(reply, create_config_map(pair, reply.version))


@pytest.mark.parametrize("reply", CONVERSION_REPLIES.values(), ids=CONVERSION_REPLIES)
def test_conversion_reply_has_expected_outcome(pair: ServerPair, server: WebhookServer, reply: Reply) -> None:
    server.handlers["hook"] = reply.build_handler(server)
    response = pair.real.send(Request("GET", f"/apis/{reply.version}.example.com/v2/parts/a", None, {}))
    assert_outcome(reply, response.body)
