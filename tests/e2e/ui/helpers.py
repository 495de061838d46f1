"""Build objects for the web UI tests and open the page."""

from __future__ import annotations

from typing import Any

from tests.support import objects
from tests.support.browser import Browser
from tests.support.fake_api import JsonObject


def open_page(browser: Browser, url: str, state: str = "live") -> Browser:
    browser.get(f"{url}/ui/")
    browser.wait(f"document.body.dataset.connection === '{state}'")
    browser.run("await new Promise(requestAnimationFrame)")  # The page draws listed objects in the next frame.
    return browser


def node(name: str, revision: int = 1, **fields: Any) -> JsonObject:
    ready = {"type": "Ready", "status": "True", "reason": "", "message": ""}
    amounts = {"memory": "300Ki", "esp32.io/gpio": "30"}
    metadata = {"resourceVersion": str(revision), "labels": {"kube32.io/board": "esp32"}}
    body = objects.node(name, metadata=metadata, conditions=[ready], capacity=amounts, allocatable=amounts)
    return {**body, "spec": {}, **fields}
