"""Tests for the ranges of a firmware image, and for the files of a simulated board."""

from functools import partial
from hashlib import sha256

import pytest

from kube32_sim.apiserver.endpoints import node_storage
from tests.support.board import send_as_board

IMAGE = b"0123456789"
FIRMWARE = f"/apis/kube32.io/v1/firmware/image?sha256={sha256(IMAGE).hexdigest()}"
STORAGE = "/api/v1/nodes/esp32-node-01/proxy/storage"


async def test_firmware_is_uploaded_in_consecutive_ranges(send):
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=0", IMAGE[:4])).json()["status"]["phase"] == "Receiving"
    assert (await send("GET", f"{FIRMWARE}&offset=0")).status == 409
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=5", IMAGE[5:])).status == 409
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=4", IMAGE[4:] + b"x")).status == 400
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=4", IMAGE[4:])).json()["status"]["phase"] == "Staged"
    assert (await send("GET", f"{FIRMWARE}&offset=3&length=2")).body == b"34"
    assert (await send("GET", f"{FIRMWARE}&offset=9")).body == b"9"
    assert (await send("GET", f"{FIRMWARE}&offset=10")).status == 416


async def test_invalid_firmware_upload_is_rejected(send):
    assert (await send("PUT", f"{FIRMWARE}0&size=10&offset=0", IMAGE)).status == 400  # The digest is too long.
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=-1", IMAGE)).status == 400
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=0&dryRun=All", IMAGE)).status == 400
    assert (await send("PUT", f"{FIRMWARE}&size=10&offset=0", b"x" * 10)).status == 422
    assert (await send("GET", "/apis/kube32.io/v1/firmware")).json()["status"]["phase"] == "Failed"


@pytest.mark.parametrize(("size", "status"), [(0, 413), (3328 * 1024, 200), (3328 * 1024 + 1, 413)])
async def test_firmware_must_fit_into_a_slot(send, size, status):
    assert (await send("PUT", f"{FIRMWARE}&size={size}&offset=0", IMAGE)).status == status


async def test_file_is_written_replaced_listed_and_deleted(virtual_cluster):
    send = partial(send_as_board, virtual_cluster.port)
    assert (await send("PUT", f"{STORAGE}/a/b", b"old")).status == 201
    for _ in range(2):  # The second write must not delete the content that it shares with the first.
        assert (await send("PUT", f"{STORAGE}/a/b", b"newer")).status == 200
        assert (await send("GET", f"{STORAGE}/a/b")).body == b"newer"
    assert (await send("GET", f"{STORAGE}/a")).json()["entries"] == [{"name": "b", "size": 5}]
    assert b"is a directory" in (await send("PUT", f"{STORAGE}/a", b"x")).body
    assert b"is a file" in (await send("PUT", f"{STORAGE}/a/b/c", b"x")).body
    assert (await send("GET", STORAGE)).json()["entries"] == [{"name": "a", "dir": True}]
    assert (await send("DELETE", f"{STORAGE}/a")).status == 409
    assert (await send("DELETE", f"{STORAGE}/a/b?dryRun=All")).status == 400
    assert (await send("DELETE", f"{STORAGE}/a/b")).status == 200
    assert (await send("DELETE", f"{STORAGE}/a/b")).status == 404
    assert (await send("GET", STORAGE)).json()["entries"] == []
    assert (await send("GET", f"{STORAGE}/a")).status == 404


@pytest.mark.parametrize(("path", "status"), [("a" * 96, 201), ("a" * 97, 400), ("a+b", 400), ("a/..", 400), ("", 409)])
async def test_storage_path_must_be_a_short_and_plain_file_name(virtual_cluster, path, status):
    assert (await send_as_board(virtual_cluster.port, "PUT", f"{STORAGE}/{path}", b"x")).status == status


@pytest.mark.parametrize("limit", ["MAX_TOTAL_BYTES", "MAX_TOTAL_FILES"])
async def test_full_storage_accepts_only_replacements(virtual_cluster, monkeypatch, limit):
    monkeypatch.setattr(node_storage, limit, 1)
    for name, status in (("a", 201), ("a", 200), ("b", 507)):
        assert (await send_as_board(virtual_cluster.port, "PUT", f"{STORAGE}/{name}", b"x")).status == status


async def test_board_without_a_card_stores_384_kib(virtual_cluster):
    storage = "/api/v1/nodes/esp32-node-01/proxy/storage"
    assert (await send_as_board(virtual_cluster.port, "PUT", f"{storage}/a", bytes(393_216))).status == 201
    assert (await send_as_board(virtual_cluster.port, "PUT", f"{storage}/b", b"x")).status == 507
