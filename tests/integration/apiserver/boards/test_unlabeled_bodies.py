"""Tests for JSON bodies under the media types that HTTP tools send by default."""

import aiohttp
import orjson
import pytest

from tests.support.board import POD

MAPS = "/api/v1/namespaces/default/configmaps"
FORM = "application/x-www-form-urlencoded"
CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}}


@pytest.fixture
async def write(cluster):
    async with aiohttp.ClientSession(cluster.url, skip_auto_headers=["Content-Type"]) as session:

        async def send(method, path, body, media_type, **headers):
            if media_type:
                headers["Content-Type"] = media_type
            async with session.request(method, path, data=orjson.dumps(body), headers=headers) as response:
                return response.status, await response.json()

        yield send


@pytest.mark.parametrize("options", [{}, {"strict": True}], ids=["default", "strict"])
async def test_every_verb_accepts_json_under_a_default_media_type(write):
    for media_type in (FORM, "text/plain;charset=UTF-8", "application/json", None):
        assert (await write("POST", MAPS, CONFIG_MAP, media_type))[0] == 201
        assert (await write("PUT", f"{MAPS}/a", CONFIG_MAP | {"data": {"x": "1"}}, media_type))[0] == 200
        _, patched = await write("PATCH", f"{MAPS}/a", {"data": {"y": "2"}}, media_type)
        assert patched["data"] == {"x": "1", "y": "2"}
        assert (await write("DELETE", f"{MAPS}/a", {"gracePeriodSeconds": 0}, media_type))[0] == 200


async def test_eviction_as_a_form_can_be_a_dry_run(write):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}}
    assert (await write("POST", f"{POD}/eviction", eviction | {"deleteOptions": {"dryRun": ["All"]}}, FORM))[0] == 201


@pytest.mark.parametrize("options", [{"profile": "kubernetes"}])
async def test_kubernetes_profile_refuses_a_form(write):
    assert (await write("POST", MAPS, CONFIG_MAP, FORM))[0] == 415
    assert (await write("PATCH", POD, {}, "application/json"))[0] == 415


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({"Origin": "https://example.com"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Sec-Fetch-Site": "same-origin"}, 415),
        ({"Referer": "https://example.com/"}, 415),
    ],
)
async def test_web_page_cannot_post_plain_text(write, send, headers, code):
    assert (await write("POST", MAPS, CONFIG_MAP, "text/plain", **headers))[0] == code
    assert (await send("GET", f"{MAPS}/a")).status == 404
