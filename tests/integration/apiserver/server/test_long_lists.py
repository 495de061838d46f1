"""Tests for streaming large list responses in chunks."""

import gzip
import json
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest
import yaml

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apiserver.endpoints.list_stream import (
    CHUNK_BYTES,
    STREAMING_THRESHOLD,
    compute_joined_size,
    join_in_chunks,
)
from kube32_sim.client import CONFIG_MAPS, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import pod
from tests.support.wire import RawConnection

LIST = "/api/v1/namespaces/default/configmaps"


@pytest.mark.parametrize(
    "parts",
    [
        [b"{}"],
        [b"a" * CHUNK_BYTES, b"b"],
        [b"a", b"b" * CHUNK_BYTES],
        [b"ab" * 1000] * 1000,
        [b"a" * (CHUNK_BYTES - 1)] * 3,
        [b"a" * 3 * CHUNK_BYTES, b"", b"c"],
    ],
)
def test_chunks_concatenate_to_the_joined_parts(parts: list[bytes]) -> None:
    sent = list(join_in_chunks(parts))
    whole = b",".join(parts)
    assert b"".join(sent) == whole
    assert compute_joined_size(parts) == len(whole)
    assert all(len(piece) >= CHUNK_BYTES for piece, _ in pairwise(sent))


async def create_config_maps(cluster: Engine, count: int) -> None:
    for number in range(count):
        obj = {"metadata": {"name": f"map-{number:03}"}, "data": {"text": "a long list, " * 400}}
        await cluster.client.create(CONFIG_MAPS, "default", obj)


async def test_streamed_list_is_complete_and_connection_is_reusable(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 300)
    long = await wire("GET", LIST)
    assert long.status == 200
    assert int(long.header("Content-Length")) == len(long.body) >= STREAMING_THRESHOLD
    assert long.header("Content-Type") == "application/json"
    names = [item["metadata"]["name"] for item in long.json()["items"]]
    assert names == [f"map-{number:03}" for number in range(300)]
    page = await wire("GET", f"{LIST}?limit=299")
    assert page.json()["metadata"]["remainingItemCount"] == 1
    assert page.json()["items"] == long.json()["items"][:299]


async def test_list_with_many_small_items_is_encoded_while_it_is_sent(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    await create_config_maps(bare, 3)
    eager = await wire("GET", LIST)
    monkeypatch.setattr("kube32_sim.apiserver.endpoints.list_stream.MAX_EAGER_ITEMS", 2)
    lazy = await wire("GET", LIST)
    assert (lazy.header("Transfer-Encoding"), lazy.body) == ("chunked", eager.body)


async def test_streamed_lists_end_with_one_newline_unless_indented(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 300)
    assert (await wire("GET", LIST)).body.endswith(b"]}\n")
    assert gzip.decompress((await wire("GET", LIST, Accept_Encoding="gzip")).body).endswith(b"]}\n")
    assert (await wire("GET", LIST, Accept="application/json;as=Table;g=meta.k8s.io;v=v1")).body.endswith(b"]}\n")
    assert (await wire("GET", f"{LIST}?pretty=true")).body.endswith(b"]\n}")


async def test_streamed_list_is_a_consistent_snapshot(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 300)
    await wire.send_request("GET", LIST, Connection="close")
    head = await wire.read_head()
    await bare.client.delete(CONFIG_MAPS, "default", "map-299")
    rest = await wire.rest()
    assert len(rest) == int(head.header("Content-Length"))
    assert b'"name":"map-299"' in rest


FORMATS = {
    "json": {},
    "pretty": {"User_Agent": "curl/8"},
    "yaml": {"Accept": "application/yaml"},
    "protobuf": {"Accept": "application/vnd.kubernetes.protobuf"},
    "table": {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"},
    "yaml table": {"Accept": "application/yaml;as=Table;v=v1;g=meta.k8s.io"},
    "metadata": {"Accept": "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"},
    "old metadata": {"Accept": "application/json;as=PartialObjectMetadataList;v=v1beta1;g=meta.k8s.io"},
    "protobuf metadata": {
        "Accept": "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
    },
    "old protobuf metadata": {
        "Accept": "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;v=v1beta1;g=meta.k8s.io"
    },
}


def decode_body(format_name: str, body: bytes) -> Any:
    if "protobuf" in format_name:
        return protobuf.decode(body)[2]
    return yaml.load(body, getattr(yaml, "CSafeLoader", yaml.SafeLoader)) if "yaml" in format_name else json.loads(body)


@pytest.mark.sample(4)
@pytest.mark.parametrize("compressed", [False, True], ids=["plain", "gzip"])
@pytest.mark.parametrize("format_name", FORMATS)
async def test_streamed_list_matches_paginated_list(
    bare: Engine, wire: RawConnection, format_name: str, compressed: bool
) -> None:
    await create_config_maps(bare, 230)
    headers = FORMATS[format_name] | ({"Accept_Encoding": "gzip"} if compressed else {})
    long = await wire("GET", LIST, **headers)
    assert (long.status, long.header("Content-Encoding")) == (200, "gzip" if compressed else "")
    assert (format_name == "json" and not compressed) == (long.header("Transfer-Encoding") != "chunked")
    whole = decode_body(format_name, gzip.decompress(long.body) if compressed else long.body)
    pages = [decode_body(format_name, (await wire("GET", f"{LIST}?limit=115", **FORMATS[format_name])).body)]
    token = pages[0]["metadata"]["continue"]
    pages.append(
        decode_body(format_name, (await wire("GET", f"{LIST}?limit=115&continue={token}", **FORMATS[format_name])).body)
    )
    array = "rows" if "table" in format_name else "items"
    for page in pages:
        page["metadata"].pop("continue", None)
        page["metadata"].pop("remainingItemCount", None)
    items = [item for page in pages for item in page.pop(array)]
    assert len(items) == 230
    assert without_ages(whole.pop(array)) == without_ages(items)
    assert pages[0] == whole
    assert (await wire("GET", "/healthz")).body == b"ok"


def without_ages(items: Any) -> Any:
    for item in items:
        if "cells" in item:
            item["cells"][-1] = ""
    return items


async def test_streamed_list_is_not_chunked_over_http_1_0(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 230)
    await wire.send(f"GET {LIST} HTTP/1.0\r\nAccept: application/yaml\r\n\r\n".encode())
    head = await wire.read_head()
    assert head.header("Transfer-Encoding") == ""
    assert len(decode_body("yaml", await wire.rest())["items"]) == 230


@pytest.mark.parametrize("error", [RuntimeError("broken"), errors.bad_request("broken")])
@pytest.mark.parametrize("sent", [0, 1])
@pytest.mark.logs_exception
async def test_failure_in_a_streamed_list_closes_the_connection(
    bare: Engine,
    wire: RawConnection,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    error: Exception,
    sent: int,
) -> None:
    def fail(*_: object) -> Iterator[bytes]:
        yield from [b" " * CHUNK_BYTES] * sent
        raise error

    monkeypatch.setattr("kube32_sim.apiserver.endpoints.list_stream.STREAMING_THRESHOLD", 0)
    monkeypatch.setattr("kube32_sim.apiserver.endpoints.responses.encode_chunks", fail)
    await wire.send_request("GET", f"{LIST}?pretty=true", Connection="close")
    assert (await wire.read_head()).status == 200
    body = await wire.rest()
    assert b"HTTP/1.1" not in body
    assert not body.endswith(b"0\r\n\r\n")
    assert [record.message for record in caplog.records if record.exc_info] == [f"GET {LIST} failed"]
    caplog.clear()


async def test_pods_of_a_node_are_paginated_unless_read_from_the_cache(bare: Engine, wire: RawConnection) -> None:
    for name, node in (("a", "n"), ("b", "other"), ("c", "n")):
        await bare.client.create(PODS, "default", pod(name, spec={"nodeName": node}))
    path = "/api/v1/pods?fieldSelector=spec.nodeName=n&limit=1"
    first = (await wire("GET", path)).json()
    second = (await wire("GET", f"{path}&continue={first['metadata']['continue']}")).json()
    assert [item["metadata"]["name"] for item in first["items"] + second["items"]] == ["a", "c"]
    assert "remainingItemCount" not in first["metadata"]
    assert len((await wire("GET", f"{path}&resourceVersion=0")).json()["items"]) == 2
