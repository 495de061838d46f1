"""A minimal synchronous JSON client for test setup and assertions."""

import http.client
import json
import urllib.parse
from collections.abc import Mapping
from typing import Any

from tests.support.waiting import WAIT_TIMEOUT

CONTENT_TYPES = {"PATCH": "application/merge-patch+json"}


class Http:
    """One HTTP connection. All methods except `request` assert a successful status."""

    def __init__(self, url: str, token: str = "") -> None:
        address = urllib.parse.urlsplit(url)
        assert address.hostname is not None
        self._connection = http.client.HTTPConnection(address.hostname, address.port, timeout=WAIT_TIMEOUT)
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}

    def request(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, Any]:
        """Send a request and return the status code and decoded body."""
        headers = {"Content-Type": CONTENT_TYPES.get(method, "application/json"), **self._headers, **(headers or {})}
        self._connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self._connection.getresponse()
        text = response.read()
        is_json = (response.getheader("Content-Type") or "").startswith("application/json")
        return response.status, json.loads(text) if is_json else text.decode()

    def __call__(self, method: str, path: str, body: Any = None) -> Any:
        status, response = self.request(method, path, body)
        assert status < 300, f"{method} {path}: {status} {response}"
        return response

    def get(self, path: str) -> Any:
        return self("GET", path)

    def post(self, path: str, body: Any) -> Any:
        return self("POST", path, body)

    def close(self) -> None:
        self._connection.close()
