"""A plain HTTP client, which opens a connection for each request as a board's kubelet does."""

import json
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPResponse
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.waiting import WAIT_TIMEOUT

JSON = "application/json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"


def pick(value: Any, path: str) -> Any:
    """Return the field at a path such as `spec.containers.0.image`, or None if it is missing."""
    for key in path.split("."):
        if isinstance(value, list):
            value = value[int(key)] if int(key) < len(value) else None
        else:
            value = value.get(key) if isinstance(value, dict) else None
    return value


@dataclass(frozen=True)
class Response:
    code: int
    headers: HTTPMessage
    data: bytes

    @property
    def body(self) -> Any:
        """The decoded JSON, or None for anything else."""
        try:
            return json.loads(self.data)
        except ValueError:
            return None

    @property
    def verdict(self) -> int:
        """The code, except that the simulator's warning that real boards would reject the request counts as 422."""
        is_warned = any("real boards would reject" in text for text in self.headers.get_all("Warning", []))
        return 422 if is_warned else self.code

    def __getitem__(self, path: str) -> Any:
        return pick(self.body, path)


@dataclass(frozen=True)
class Watch:
    response: HTTPResponse

    def read_until(self, last: str) -> list[str]:
        """Return the events, as in `ADDED web` or `ERROR 410`, up to the one that ends with `last`, or an error."""
        if self.response.status != 200:
            return [f"ERROR {self.response.status}"]
        events, seen = [], set()
        for line in filter(bytes.strip, self.response):
            if line in seen:  # kube32 can repeat the events that occur while it opens the watch.
                continue
            seen.add(line)
            event = json.loads(line)
            events.append(f"{event['type']} {pick(event, 'object.metadata.name') or pick(event, 'object.code')}")
            if events[-1].endswith(last) or event["type"] == "ERROR":
                break
        return events


class Client:
    """Sends requests to a port on loopback."""

    port: int

    def _connect(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT))

    def send(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        content_type: str | None = JSON,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Send a request. A dict or list is sent as JSON, bytes as they are, and an iterator of bytes in chunks."""
        data = json.dumps(body).encode() if isinstance(body, dict | list) else body
        all_headers = dict(headers or {})
        if data is not None and content_type is not None:
            all_headers["Content-Type"] = content_type
        with self._connect() as connection:
            with suppress(BrokenPipeError, ConnectionResetError):  # A server can answer before it has read the body.
                connection.request(method, path, data, all_headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())

    def get(self, path: str, *, accept: str = JSON) -> Response:
        return self.send("GET", path, headers={"Accept": accept})

    def post(self, path: str, body: Any) -> Response:
        return self.send("POST", path, body)

    def put(self, path: str, body: Any) -> Response:
        return self.send("PUT", path, body)

    def patch(self, path: str, body: Any, content_type: str | None = MERGE_PATCH) -> Response:
        return self.send("PATCH", path, body, content_type=content_type)

    def delete(self, path: str, options: JsonObject | None = None) -> Response:
        return self.send("DELETE", path, options)

    def list_items(self, path: str) -> list[JsonObject]:
        response = self.get(path)
        assert response.code == 200, f"GET {path}: {response.code}"
        return response["items"] or []

    @contextmanager
    def watch(self, path: str) -> Iterator[Watch]:
        with self._connect() as connection:
            connection.request("GET", f"{path}{'&' if '?' in path else '?'}watch=true")
            with connection.getresponse() as response:
                yield Watch(response)
