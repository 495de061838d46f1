"""Shared constants and helpers of the `kube32.io` tests."""

from pathlib import Path

import pytest
import yaml

from kube32_sim.client import EVENTS
from tests.support import objects

GROUP = "/apis/kube32.io/v1"
CONTROL_PLANE, WORKER = "esp32-node-01", "esp32-node-02"

also_strict = pytest.mark.parametrize("cluster", [False, True], ids=["default", "strict"], indirect=True)


def read_manifest(name):
    return yaml.safe_load((Path(__file__).parents[1] / "conformance/kube32/manifests" / name).read_text())


def wasm_pod(name="p", *, requests=(), container=(), spec=(), **metadata):
    fields = {"image": "wasm://embedded/echo", "resources": {"requests": {"memory": "16Ki", **dict(requests)}}}
    return objects.pod(
        name, spec={"containers": [objects.container(**fields | dict(container))], **dict(spec)}, **metadata
    )


async def event_reasons(cluster):
    return {event["reason"] for event in (await cluster.client.list(EVENTS)).items}


async def first_row(api, plural):
    table = (await api("GET", f"{GROUP}/{plural}", Accept="application/json;as=Table;v=v1;g=meta.k8s.io")).json()
    return dict(zip((column["name"] for column in table["columnDefinitions"]), table["rows"][0]["cells"], strict=True))


def device(**spec):
    return {"metadata": {"name": "d"}, "spec": {"driver": "bme688", "nodeName": CONTROL_PLANE, **spec}}
