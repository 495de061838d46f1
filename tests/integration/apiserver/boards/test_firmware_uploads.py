"""Firmware is uploaded and downloaded in ranges."""

from hashlib import sha256

import pytest

from kube32_sim.client import BLOBS
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import list_names
from tests.support.firmware_images import DIGEST, FIRMWARE, IMAGE, staged, upload
from tests.support.kube32_api import GROUP, wasm_pod
from tests.support.wire import connected

also_strict = pytest.mark.parametrize("options", [{}, {"strict": True}], ids=["default", "strict"])


@pytest.fixture
async def cluster(options):
    """The two reference boards on a virtual clock."""
    async with Engine(clock="virtual", **options) as cluster:
        yield cluster


@also_strict
async def test_image_is_uploaded_and_downloaded_in_ranges(cluster, api):
    download = f"{FIRMWARE}/image?sha256={DIGEST}&offset="
    assert (await staged(api))["phase"] == "Empty"
    status = (await upload(api, IMAGE[:40_000])).json()["status"]
    assert (status["phase"], status["received"]) == ("Receiving", 40_000)
    conflict = (await upload(api, b"x", 5)).json()
    assert (conflict["code"], conflict["message"]) == (409, "unexpected offset; resume the upload at offset 40000")
    assert (await api("GET", f"{download}0")).status == 409
    status = (await upload(api, IMAGE[40_000:], 40_000)).json()["status"]
    assert (status["phase"], status["version"], status["slot"]) == ("Staged", "v2.0", "ota_1")
    assert (await api("GET", f"{download}0")).body == IMAGE
    assert (await api("GET", f"{download}33000&length=40000")).body == IMAGE[33_000:73_000]
    assert (await api("GET", f"{download}{len(IMAGE)}")).status == 416
    assert (await api("DELETE", FIRMWARE)).json()["status"]["phase"] == "Empty"
    assert await list_names(cluster, BLOBS) == []


@also_strict
async def test_image_as_large_as_firmware_slot_is_accepted(api):
    part = bytes(0x1A0000)
    for offset in (0, len(part)):
        await upload(api, part, offset, 0x340000, sha256(part * 2).hexdigest())
    assert (await staged(api))["phase"] == "Staged"
    assert (await api("POST", "/api/v1/namespaces/default/pods", wasm_pod())).status == 201


async def test_invalid_upload_stores_no_data(cluster, api):
    for fields, code in (({"offset": -1}, 400), ({"digest": "x"}, 400), ({"size": 5}, 400), ({"size": 0x340001}, 413)):
        status = (await upload(api, **fields)).json()
        assert (status["code"], await list_names(cluster, BLOBS)) == (code, [])
    assert (await upload(api, digest="0" * 64)).status == 422
    assert ((await staged(api))["phase"], await list_names(cluster, BLOBS)) == ("Failed", ["firmware"])


async def test_firmware_and_images_require_authorization(tmp_path):
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("root,root,1,system:masters\nguest,guest,2\n")
    options = {"token_file": tokens, "authorization_mode": "RBAC"}
    async with Engine(clock="virtual", nodes=0, **options) as cluster, connected(cluster.port) as api:
        for token, codes in (("unknown", [401, 401]), ("guest", [403, 403]), ("root", [200, 404])):
            header = {"Authorization": f"Bearer {token}"}
            responses = await upload(api, b"x", **header), await api("GET", f"{GROUP}/images/{DIGEST}", **header)
            assert [response.status for response in responses] == codes
