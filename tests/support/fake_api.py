"""A scriptable API server for dashboard tests, which can return invalid objects and errors."""

import json
import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver import ui
from tests.support.summaries import with_summary

PLURALS = ("nodes", "pods", "events")
END = object()


def _summarize(plural: str, obj: JsonObject) -> JsonObject:
    kind = {"nodes": "Node", "pods": "Pod"}.get(plural)
    return with_summary(kind, obj) if kind and "name" in obj.get("metadata", ()) else obj


class FakeApi:
    """The state of the fake server.

    Attributes:
        objects: Items that lists return, by plural.
        requests: The (method, path, body) of every API request.
        responses: Maps (method, path) to (code, object) for requests other than lists and watches.
    """

    def __init__(self) -> None:
        self.objects: dict[str, list[JsonObject]] = {plural: [] for plural in PLURALS}
        self.requests: list[tuple[str, str, str]] = []
        self.responses: dict[tuple[str, str], tuple[int, JsonObject]] = {}
        self.revision = 10
        self.list_error: tuple[int, JsonObject] | None = None  # returned for every list and watch if set
        self.url = ""
        self._watchers: dict[str, list[queue.Queue[Any]]] = {plural: [] for plural in PLURALS}

    def send(self, plural: str, kind: str, obj: JsonObject) -> None:
        """Send an event to all watchers."""
        for stream in list(self._watchers[plural]):
            stream.put({"type": kind, "object": _summarize(plural, obj)})

    def end(self, plural: str) -> None:
        for stream in list(self._watchers[plural]):
            stream.put(END)

    def count(self, prefix: str) -> int:
        """Count the requests whose path starts with `prefix`."""
        return sum(path.startswith(prefix) for _, path, _ in self.requests)

    def watching(self) -> bool:
        return all(self._watchers.values())

    @contextmanager
    def watch(self, plural: str) -> Iterator[Iterator[JsonObject]]:
        """Register a watcher and yield its event stream."""
        stream: queue.Queue[Any] = queue.Queue()
        self._watchers[plural].append(stream)
        try:
            yield iter(stream.get, END)
        finally:
            self._watchers[plural].remove(stream)


def _handler(api: FakeApi) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

        def do_GET(self) -> None:
            path, _, query = self.path.partition("?")
            file = ui.load_files().get(path)
            if file is not None:
                self._respond(
                    200, file.content, file.content_type, **{"Content-Security-Policy": ui.CONTENT_SECURITY_POLICY}
                )
                return
            api.requests.append(("GET", self.path, ""))
            plural = path.rpartition("/")[2]
            if plural in PLURALS and api.list_error is not None:
                self._respond_json(*api.list_error)
            elif plural in PLURALS and "watch=true" in query:
                self._stream(plural)
            elif plural in PLURALS:
                items = [_summarize(plural, obj) for obj in api.objects[plural]]
                self._respond_json(200, {"items": items, "metadata": {"resourceVersion": str(api.revision)}})
            else:
                code, obj = api.responses.get(("GET", path), (404, {"message": "not found"}))
                self._respond_json(code, _summarize(path.rpartition("/")[0].rpartition("/")[2], obj))

        def _write(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            path = self.path.partition("?")[0]
            api.requests.append((self.command, path, body))
            self._respond_json(*api.responses.get((self.command, path), (200, {})))

        do_POST = do_PATCH = _write  # noqa: N815

        def _respond_json(self, code: int, obj: JsonObject) -> None:
            self._respond(code, json.dumps(obj).encode(), "application/json")

        def _respond(self, code: int, body: bytes, kind: str, **headers: str) -> None:
            self.send_response(code)
            for name, value in {"Content-Type": kind, "Content-Length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def _stream(self, plural: str) -> None:
            # Register first: a test may send events as soon as the page has received the headers.
            with api.watch(plural) as events:
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.flush()
                for event in events:
                    self.wfile.write(json.dumps(event).encode() + b"\n")
                    self.wfile.flush()

    return Handler


@contextmanager
def fake_api() -> Iterator[FakeApi]:
    """Run the fake server on a free port."""
    api = FakeApi()
    server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(api))
    server.daemon_threads = True
    api.url = f"http://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    try:
        yield api
    finally:
        for plural in PLURALS:
            api.end(plural)
        server.shutdown()
        server.server_close()
        thread.join()
