"""Run headless Firefox through WebDriver BiDi, which it speaks itself. Debian has no package of geckodriver."""

import itertools
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import websocket  # Selenium requires it.

from tests.support.waiting import WAIT_TIMEOUT, until


class Firefox:
    """A browser with the shortcuts of `Browser` that the main jobs need. They act on the tab `context`."""

    def __init__(self, socket: websocket.WebSocket) -> None:
        self._socket = socket
        self._ids = itertools.count()
        self.call("session.new", capabilities={})
        self.context = self.call("browsingContext.create", type="tab")["context"]
        self.call("browsingContext.setViewport", context=self.context, viewport={"width": 1280, "height": 900})

    def call(self, method: str, **params: Any) -> Any:
        self._socket.send(json.dumps({"id": next(self._ids), "method": method, "params": params}))
        response = json.loads(self._socket.recv())
        assert response["type"] == "success", response
        return response["result"]

    def get(self, url: str) -> None:
        self.call("browsingContext.navigate", context=self.context, url=url, wait="complete")

    def evaluate(self, expression: str) -> Any:
        """Return the result of a JavaScript expression, as BiDi describes it."""
        target = {"context": self.context}
        outcome = self.call("script.evaluate", expression=expression, target=target, awaitPromise=True)
        assert outcome["type"] == "success", outcome
        return outcome["result"]

    def wait(self, expression: str) -> None:
        until(lambda: self.evaluate(f"Boolean({expression})")["value"], expression)

    def wait_for_text(self, selector: str, text: str) -> None:
        self.wait(f"document.querySelector({json.dumps(selector)})?.innerText.includes({json.dumps(text)})")

    def click(self, selector: str) -> None:
        find = f"document.querySelector({json.dumps(selector)})"
        self.evaluate(f"{find}.scrollIntoView({{ block: 'center' }})")
        origin = {"type": "element", "element": {"sharedId": self.evaluate(find)["sharedId"]}}
        move = {"type": "pointerMove", "x": 0, "y": 0, "origin": origin}
        self._perform("pointer", [move, {"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}])

    def type(self, selector: str, text: str) -> None:
        """Add text to an input field."""
        self.click(selector)
        self._perform("key", [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")])

    def _perform(self, device: str, actions: list[dict[str, Any]]) -> None:
        source = {"type": device, "id": device, "actions": actions}
        self.call("input.performActions", context=self.context, actions=[source])


@contextmanager
def running_firefox(directory: Path) -> Iterator[Firefox]:
    """Run Firefox with its profile in `directory`. Raise RuntimeError if it is not on PATH."""
    binary = shutil.which("firefox-esr") or shutil.which("firefox")
    if binary is None:
        raise RuntimeError("firefox-esr or firefox must be on PATH; on Debian, run `apt-get install firefox-esr`")
    command = [binary, "--headless", "--no-remote", "--profile", str(directory), "--remote-debugging-port", "0"]
    environment = os.environ | {"HOME": str(directory), "MOZ_DISABLE_NONLOCAL_CONNECTIONS": "1"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            address_file = directory / "WebDriverBiDiServer.json"
            address = json.loads(until(lambda: address_file.exists() and address_file.read_text(), "Firefox listens"))
            url = f"ws://127.0.0.1:{address['ws_port']}/session"
            socket = websocket.create_connection(url, WAIT_TIMEOUT, suppress_origin=True, http_no_proxy=["*"])
            with closing(socket):
                yield Firefox(socket)
        finally:
            process.terminate()
