"""Tests for the ranges of a firmware image, and for the files of a simulated board."""

from __future__ import annotations

from functools import partial
from hashlib import sha256

import pytest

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
    assert (await send("DELETE", f"{STORAGE}/a/b")).status == 200
    assert (await send("GET", f"{STORAGE}/a")).status == 404


@pytest.mark.parametrize(("length", "status"), [(96, 201), (97, 400)])
async def test_storage_path_has_at_most_96_bytes(virtual_cluster, length, status):
    assert (await send_as_board(virtual_cluster.port, "PUT", f"{STORAGE}/{'a' * length}", b"x")).status == status
