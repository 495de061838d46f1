"""Read and play the cases that `tools/record_objects.py` records and describes."""

from __future__ import annotations

import lzma
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import orjson

from kube32_sim.apimachinery.patch import apply_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Request, Response
from tests.conformance.apiserver.pair import Connection
from tests.conformance.apiserver.samples import SAMPLES

RECORDING = Path(__file__).with_name("objects.jsonl.xz")
TOPICS = (*SAMPLES, "custom-resources", "reviews")


def load_cases() -> list[JsonObject]:
    return [orjson.loads(line) for line in lzma.decompress(RECORDING.read_bytes()).splitlines()]


def play(server: Connection, case: JsonObject) -> Iterator[tuple[Request, Response]]:
    """Yield each request as sent and its response, without managedFields. Then delete the case's objects."""
    current: JsonObject = {}
    with ExitStack() as cleanup:
        for fields in case["requests"]:
            request = Request(**fields)
            if request.method == "PUT":
                request = replace(request, body=apply_merge_patch(current, request.body))
            response = server.send(request)
            metadata = response.body.get("metadata", {})
            metadata.pop("managedFields", None)
            if "uid" in metadata and "dryRun" not in request.path:
                current = response.body
                if response.code == 201:
                    cleanup.callback(server.delete, f"{request.path}/{metadata['name']}")
            yield request, response
