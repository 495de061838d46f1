"""Serve a conversion webhook that misbehaves as the `fault` field of each object requests."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager

from aiohttp import web

from kube32_sim.apimachinery.patch import apply_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.support.webhook import WebhookServer

_OBJECT_FAULTS: JsonObject = {
    "version": {"apiVersion": "v9"},
    "kind": {"kind": "Other"},
    "name": {"metadata": {"name": "other"}},
    "labels": {"metadata": {"labels": {"!": ""}}},
    "label-type": {"metadata": {"labels": {"a": 1}}},
    "relabel": {"metadata": {"labels": {"a": "b"}, "generation": 9}},
}
_RESPONSE_FAULTS: JsonObject = {
    "failure": {"result": {"status": "Failure", "message": "broken"}},
    "uid": {"uid": "other"},
    "result": {"result": {}},
    "empty": {"convertedObjects": []},
}


def _convert(request: JsonObject) -> JsonObject | web.Response:
    fault = request["objects"][0].get("fault")
    if fault in ("html", "status"):
        return web.Response(text="<html>", status=200 if fault == "html" else 500)
    patch = {"apiVersion": request["desiredAPIVersion"], **_OBJECT_FAULTS.get(fault, {})}
    objects = [apply_merge_patch(obj, patch) for obj in request["objects"]]
    return {"result": {"status": "Success"}, "convertedObjects": objects, **_RESPONSE_FAULTS.get(fault, {})}


@contextmanager
def serving_in_thread() -> Iterator[WebhookServer]:
    stack = AsyncExitStack()
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        server, loop = runner.run(stack.enter_async_context(WebhookServer().serving())), runner.get_loop()
        with ThreadPoolExecutor() as pool:
            pool.submit(loop.run_forever)
            try:
                yield server
            finally:
                loop.call_soon_threadsafe(loop.stop)
        runner.run(stack.aclose())


@contextmanager
def running_webhook() -> Iterator[dict[str, str]]:
    """Run the webhook in a thread, and yield the scenario variables `$webhook` and `$bundle`."""
    with serving_in_thread() as server:
        server.handlers["convert"] = _convert
        config = server.client("convert")
        yield {"webhook": config["url"], "bundle": config["caBundle"]}
