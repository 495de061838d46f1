"""Replay requests recorded against Kubernetes without controllers, and compare the responses.

A case is `{about, release, namespace, namespaceLabels, requires, steps}`. It has a `release` only if it was recorded
with an older one than the simulator serves. Its own namespace `${ns}` and name suffix `${sfx}` let it run concurrently
with others. A step is a `request` with the response to `expect`, or a `watch` (see
`watch_steps.py`). `tools/record_conformance.py` writes `expect`. A step may also have these keys:

- `capture`: Variables for later requests, each with a JSON pointer into the response.
- `select`, `ignore`, `managedFields` and `unordered`: What to compare; see `normalization.py` and `shapes.py`.
- `mask`: Regular expressions by JSON pointer. The recorder replaces their matches with `<any>`.
- `"only": "status"` or `"unchecked": true`: Compare only the status code, or nothing.
- `internalError`: The body of a 500 from the real server. The step's `expect` is then handwritten, and has our 4xx.
- `until`: Repeat the request until the response has this `status` or `condition`.
"""

import http.client
import json
import re
import secrets
import ssl
import urllib.parse
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import wraps
from pathlib import Path
from typing import Any

import yaml

from tests.conformance.normalization import normalize_body, resolve, substitute
from tests.conformance.shapes import Bindings, Comparison
from tests.support.waiting import WAIT_TIMEOUT, poll

CASES = Path(__file__).parent / "cases"
WARNING = re.compile(r'299 \S+ "((?:[^"\\]|\\.)*)"')
JSON = {"Content-Type": "application/json"}


def load_cases() -> dict[str, dict[str, Any]]:
    """Load all HTTP cases by ID (`area/name`)."""
    files = sorted(CASES.glob("*/*.json"))
    return {f"{file.parent.name}/{file.stem}": json.loads(file.read_text(encoding="utf-8")) for file in files}


@dataclass
class Response:
    status: int
    type: str
    warnings: list[str]
    body: Any


@dataclass
class Result:
    """The number of compared steps, and the differences by step label.

    Labels start at 1, nested steps look like `3.1`, and `end` marks an error that aborted the case.
    """

    compared: int = 0
    differing: dict[str, list[str]] = field(default_factory=dict)


def extending_timeouts(player: Callable[..., Result]) -> Callable[..., Result]:
    """Replay a failed case with longer timeouts if it has any below 20 seconds.

    Such a case waits for a timeout to expire and expects writes to finish before that, which may take a slow machine
    longer than the recording allows. Other cases are played once.
    """
    short = re.compile(r"(timeoutSeconds=|-timeout=)(1?\d)(?!\d)")

    @wraps(player)
    def extended(case: Mapping[str, Any], *arguments: Any, **options: Any) -> Result:
        result = player(case, *arguments, **options)
        if result.differing and short.search(text := json.dumps(case)):
            result = player(json.loads(short.sub(r"\g<1>20", text)), *arguments, **options)
        return result

    return extended


@extending_timeouts
def play(case: Mapping[str, Any], url: str, token: str = "") -> Result:
    """Replay a case. Connection and decoding errors are reported as differences."""
    session = Session(case, url, token)
    try:
        session.play()
    except (OSError, http.client.HTTPException, ValueError) as error:
        session.result.differing["end"] = [f"{type(error).__name__}: {error}"]
    finally:
        session.close()
    return session.result


class Session:
    """The state of one case during replay."""

    def __init__(self, case: Mapping[str, Any], url: str, token: str, tls: ssl.SSLContext | None = None) -> None:
        suffix = f"x{secrets.token_hex(3)}x"
        self.result = Result()
        self.variables: dict[str, Any] = {"sfx": suffix, "ns": f"cf-{suffix}"}
        self._case = case
        self._address = urllib.parse.urlsplit(url).netloc
        self.token = token
        self._tls = tls
        self._bindings = Bindings()
        self._cleanup_paths: list[str] = []
        self._connection = self.connect()

    def connect(self) -> http.client.HTTPConnection:
        if self._tls:
            return http.client.HTTPSConnection(self._address, timeout=WAIT_TIMEOUT, context=self._tls)
        return http.client.HTTPConnection(self._address, timeout=WAIT_TIMEOUT)

    def headers(self, overrides: Mapping[str, str | None]) -> dict[str, str]:
        """Merge `overrides` into the default headers. None removes a header."""
        defaults = {"user-agent": "conformance/1.0", "accept": "application/json"}
        if self.token:
            defaults["authorization"] = f"Bearer {self.token}"
        merged = defaults | {name.lower(): value for name, value in overrides.items()}
        return {name: value for name, value in merged.items() if value is not None}

    def play(self) -> None:
        with self.started():
            for number, step in enumerate(self._case["steps"], 1):
                self.step(step, str(number))

    @contextmanager
    def started(self) -> Iterator[None]:
        """Create the case's namespace, and delete all created objects on exit."""
        try:
            if self._case.get("namespace", True):
                self._create_namespace()
            yield
        finally:
            for path in reversed(self._cleanup_paths):
                self._remove(path)

    def close(self) -> None:
        self._connection.close()

    def step(self, step: dict[str, Any], label: str) -> None:
        if "sleep" in step:
            return  # The recorded server needed time to update its caches. This server must not.
        if "watch" in step:
            from tests.conformance.watch_steps import watch_step

            watch_step(self, step, label)
        else:
            self._request_step(step, label)

    def play_inner_steps(self, step: Mapping[str, Any], label: str) -> None:
        for number, inner in enumerate(step.get("during", ()), 1):
            self.step(inner, f"{label}.{number}")

    def _request_step(self, step: dict[str, Any], label: str) -> None:
        method, path, headers, body = self._prepare(step["request"])
        responses: list[Response] = []

        def settled() -> bool:
            responses.append(self.request(method, path, headers, body))
            return satisfies(step.get("until") or {}, responses[-1])

        poll(settled)
        response = responses[-1]
        self._track_created(method, path, response)
        for name, pointer in (step.get("capture") or {}).items():
            value = resolve(response.body, pointer)
            if value is not None:
                self.variables[name] = value
        self.compare(step, response, label, f"{method} {path}")

    def send_unchecked(self, request: Mapping[str, Any]) -> Response:
        """Send a request without comparing its response."""
        method, path, headers, body = self._prepare(request)
        response = self.request(method, path, headers, body)
        self._track_created(method, path, response)
        return response

    def _prepare(self, request: Mapping[str, Any]) -> tuple[str, str, dict[str, str | None], bytes | None]:
        """Return the method, path, headers and body of a recorded request."""
        request = substitute(request, self.variables)
        headers, body = dict(request.get("headers") or {}), request_body(request)
        if body is not None and not any(name.lower() == "content-type" for name in headers):
            headers |= JSON
        return request["method"], quote(request["path"]), headers, body

    def request(self, method: str, path: str, headers: Mapping[str, str | None], body: bytes | None = None) -> Response:
        self._connection.request(method, path, body, self.headers(headers))
        return read_response(self._connection.getresponse())

    def compare(self, step: dict[str, Any], response: Response, label: str, request: str) -> None:
        if step.get("unchecked"):
            return
        expected = substitute(step["expect"], self.variables)
        comparison = self.comparison(step)
        comparison.compare(expected["status"], response.status, "status")
        if step.get("only") != "status":
            comparison.compare(expected.get("type", response.type), response.type, "content-type")
            comparison.compare(expected.get("warnings", []), response.warnings, "warnings")
            comparison.compare(expected.get("body"), normalize_body(response.body, step))
        self.report(label, request, comparison.differences)

    def comparison(self, step: Mapping[str, Any]) -> Comparison:
        return Comparison(self._bindings, step.get("unordered", ()))

    def report(self, label: str, request: str, differences: list[str]) -> None:
        self.result.compared += 1
        if differences:
            self.result.differing[label] = [f"step {label} {request}: {difference}" for difference in differences]

    def _create_namespace(self) -> None:
        labels = {"case": "yes", **(self._case.get("namespaceLabels") or {})}
        body = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.variables["ns"], "labels": labels}}
        response = self.request("POST", "/api/v1/namespaces", JSON, json.dumps(body).encode())
        assert response.status == 201, f"cannot create the case's namespace: {response}"
        self._cleanup_paths.append(f"/api/v1/namespaces/{self.variables['ns']}")

    def _track_created(self, method: str, path: str, response: Response) -> None:
        """Schedule a newly created cluster-scoped object for cleanup."""
        collection = path.split("?")[0].rstrip("/")
        if response.status != 201 or "dryRun" in path or "/namespaces/" in collection:
            return
        name = resolve(response.body, "/metadata/name") or resolve(response.body, "/rows/0/object/metadata/name")
        if name:
            self._cleanup_paths.append(collection if collection.endswith(f"/{name}") else f"{collection}/{name}")

    def remove_later(self, paths: Sequence[str]) -> None:
        """Schedule additional paths for cleanup."""
        self._cleanup_paths.extend(paths)

    def _remove(self, path: str) -> None:
        """Delete an object, removing its finalizers if necessary."""
        self.request("DELETE", f"{path}?gracePeriodSeconds=0", {})
        response = self.request("GET", path, {})
        if response.status != 200:
            return
        if path.startswith("/api/v1/namespaces/"):
            emptied = json.dumps(response.body | {"spec": {"finalizers": []}}).encode()
            self.request("PUT", f"{path}/finalize", JSON, emptied)
        else:
            patch = b'{"metadata": {"finalizers": null}}'
            self.request("PATCH", path, {"Content-Type": "application/merge-patch+json"}, patch)


def request_body(request: Mapping[str, Any]) -> bytes | None:
    if "body" in request:
        return json.dumps(request["body"]).encode()
    if "raw" in request:
        return str(request["raw"]).encode()
    if "repeat" in request:
        repeat = request["repeat"]
        return str(repeat["head"] + repeat["unit"] * repeat["count"] + repeat["tail"]).encode()
    return None


def quote(path: str) -> str:
    return urllib.parse.quote(path, safe="/?&=%:,;@!$'()*+~.-_[]")


def satisfies(expected: Mapping[str, Any], response: Response) -> bool:
    """Return whether a response has the status code or true condition that a step waits for."""
    if "condition" in expected:
        conditions = resolve(response.body, "/status/conditions") or []
        return any(item.get("type") == expected["condition"] and item.get("status") == "True" for item in conditions)
    return expected.get("status", response.status) == response.status


def read_response(response: http.client.HTTPResponse) -> Response:
    text = response.read().decode("utf-8", "replace")
    content_type = response.getheader("Content-Type") or ""
    warnings = [
        match[1].replace('\\"', '"').replace("\\\\", "\\")
        for header in response.headers.get_all("Warning") or ()
        for match in WARNING.finditer(header)
    ]
    return Response(response.status, content_type, warnings, parse_body(text, content_type.split(";")[0]))


def parse_body(text: str, content_type: str) -> Any:
    if content_type == "application/json":
        return parse_json(text)
    if content_type == "application/yaml":
        dates_as_texts = {"default": lambda date: date.strftime("%Y-%m-%dT%H:%M:%SZ")}
        return json.loads(json.dumps(yaml.safe_load(text), **dates_as_texts))
    return text


def parse_json(text: str) -> Any:
    """Parse JSON, or return the text unchanged so that the comparison shows it."""
    try:
        return json.loads(text)
    except ValueError:
        return text
