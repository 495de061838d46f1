"""Generate malformed requests deterministically from a seed, mostly by mutating recorded ones."""

import base64
import copy
import json
import random
import re
import string
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote

TESTS = Path(__file__).resolve().parents[1]
NAMESPACES = ("fz0", "fz1")
VALUES: list[Any] = [
    *(None, True, False, 0, -1, 1, 2**31, 2**63, 2**70, -(2**63) - 1, 1.5, -0.0, 1e300, 0.1),
    *("", "x", "a/b", "\u0000", "é", "\ud83d\ude00", "x" * 300, "1Gi", "-1", "%", "50%", "1e99999", "9" * 400, "None"),
    *([], {}, [None], [1], ["a"], [[]], {"a": 1}, {"a": None}, {"": ""}, [{}], [{"name": "x"}], [{"name": "x"}] * 2),
    *("2026-01-01T00:00:00Z", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "10.0.0.1", "::1", "default"),
    *({"matchLabels": {"a": "b"}}, {"matchExpressions": [{"key": "a", "operator": "In"}]}, ["x"] * 200),
]
KEYS = ("bogus", "name", "spec", "status", "metadata", "kind", "apiVersion", "labels", "", "a.b/c", "\u0000", "$patch")
MEDIA = [
    *("application/json", "application/yaml", "application/vnd.kubernetes.protobuf", "text/plain", "", ";;", "a/b/c"),
    *("application/merge-patch+json", "application/strategic-merge-patch+json", "application/json-patch+json"),
    *("application/apply-patch+yaml", "application/json;as=Table;v=v1;g=meta.k8s.io", "*/*", "application/*;q=x"),
    *("application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io", "application/json;charset=utf-16", "é"),
    *("application/json;as=Table;v=v1beta1;g=meta.k8s.io, application/json", "application/json;as=Odd;v=v1;g=x"),
    "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    *("application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;v=v1beta1;g=meta.k8s.io", "application/cbor"),
    *("application/yaml;as=Table;v=v1;g=meta.k8s.io", "application/json;pretty=1"),
    "application/vnd.kubernetes.protobuf;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
]
PATCHES = MEDIA[7:11]
PARAMETERS = {
    "limit": ("-1", "0", "1", "x", "9223372036854775807", "9223372036854775808", "1e3", ""),
    "continue": ("x", "e30", "eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6LTEsInN0YXJ0IjoiYVx1MDAwMCJ9", "%00", "=" * 50),
    "labelSelector": (
        "a in",
        "a in (b",
        "!a,,",
        "a=b=c",
        "é",
        "\u0000",
        "(",
        "a>1",
        "a in (" + "x," * 500 + ")",
        "," * 999,
    ),
    "fieldSelector": ("a", "metadata.name=", "metadata.name!=x", "spec.nodeName==a,b", "x\\,y=z", "\\", "=" * 99),
    "resourceVersion": ("-1", "0", "1", "x", "18446744073709551616", "٣"),
    "resourceVersionMatch": ("Exact", "NotOlderThan", "x", ""),
    "timeoutSeconds": ("1", "-1", "x", "9223372036854775807"),
    "dryRun": ("All", "x", ""),
    "fieldValidation": ("Strict", "Warn", "Ignore", "x"),
    "fieldManager": ("x" * 200, "\u0007", "é"),
    "gracePeriodSeconds": ("0", "-1", "9223372036854775807", "x"),
    "propagationPolicy": ("Foreground", "Orphan", "Background", "x"),
    "orphanDependents": ("true", "x"),
    "pretty": ("true", "x"),
    "includeObject": ("None", "Object", "x"),
    "force": ("true", "x"),
    "tailLines": ("1", "-1", "x", "9" * 5000),
    "limitBytes": ("1", "0", "x"),
    "container": ("c", "x"),
    "previous": ("true", "x"),
    "timestamps": ("true", ""),
    "sinceSeconds": ("1", "9223372036854775807", "x"),
    "sinceTime": ("0001-01-01T00:00:01Z", "9999-12-31T23:59:59-24:00", "null", "x"),
    "sendInitialEvents": ("true", "false", "x"),
    "watch": ("false", "0"),
    "allowWatchBookmarks": ("true", "x"),
    "timeout": ("30s", "1us", "0", "-1s", "5", "x", "9" * 400 + "h", "1h1h", "\u0663s"),
}
WIDE_BODIES = (
    b"{" + b",".join(b'"k%d":1' % (n % 3) for n in range(3_000)) + b"}",
    b'{"metadata":{"name":"n","labels":{' + b",".join(b'"k%d":"v"' % n for n in range(3_000)) + b"}}}",
)
LONG_JSON_PATCHES = (
    [{"op": "add", "path": "/metadata/labels", "value": {}}] * 1_000,
    [{"op": "copy", "from": "/metadata", "path": f"/metadata/x{n}"} for n in range(1_000)],
    [{"op": "copy", "from": "/data", "path": "/data/x"}] * 40,
)


@dataclass
class FuzzRequest:
    """A raw HTTP request."""

    method: str
    path: str
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)

    @property
    def is_watch(self) -> bool:
        return "watch" in self.path


@cache
def conversations() -> list[list[dict[str, Any]]]:
    """Return the requests of each conformance case."""
    files = sorted((TESTS / "conformance" / "cases").glob("*/*.json"))
    cases = [json.loads(file.read_text(encoding="utf-8")) for file in files]
    by_case = [[step["request"] for step in case["steps"] if "request" in step] for case in cases]
    return [[request for request in requests if request["path"].startswith("/")] for requests in by_case]


def recorded_requests() -> list[dict[str, Any]]:
    return [request for requests in conversations() for request in requests]


@cache
def recorded_object_paths() -> list[str]:
    methods = ("GET", "PATCH", "PUT", "DELETE")
    return [r["path"] for r in recorded_requests() if r["method"] in methods and "?" not in r["path"]]


@cache
def recorded_bodies() -> list[str]:
    return [json.dumps(r["body"]) for r in recorded_requests() if isinstance(r.get("body"), dict)]


@cache
def protobuf_bodies() -> list[tuple[str, bytes]]:
    """Return the (kind, body) of recorded kubectl protobuf requests."""
    sent = json.loads((TESTS / "unit/apimachinery/serializer/protobuf_bodies.json").read_text(encoding="utf-8"))
    return [(entry["object"]["kind"], base64.b64decode(entry["body"])) for entry in sent]


def json_paths(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    yield path
    entries = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, inner in entries:
        yield from json_paths(inner, (*path, key))


class Fuzzer:
    """Seeded generator of malformed requests."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._generators: list[tuple[int, Callable[[], FuzzRequest]]] = [
            (60, self._mutated_request),
            (12, self._patch),
            (6, self._protobuf),
            (4, self._oversized_request),
            (4, self._malformed_path),
        ]
        self._weights = [weight for weight, _ in self._generators]
        self._in_flight: list[dict[str, Any]] = []
        self._namespace = NAMESPACES[0]

    def next_request(self) -> FuzzRequest:
        while True:
            generate = self._rng.choices(self._generators, self._weights)[0][1]
            fuzzed = generate()
            self._mutate_query(fuzzed)
            self._mutate_headers(fuzzed)
            if not self._deletes_namespace(fuzzed):
                return fuzzed

    @staticmethod
    def _deletes_namespace(fuzzed: FuzzRequest) -> bool:
        """Return whether a request would delete the namespaces that later requests need."""
        path = fuzzed.path.partition("?")[0].rstrip("/")
        return fuzzed.method == "DELETE" and path.endswith(("/namespaces", *NAMESPACES))

    def _value(self) -> Any:
        return copy.deepcopy(self._rng.choice(VALUES))

    def _fill(self, text: str) -> str:
        return re.sub(r"\$\{(\w+)\}", lambda match: self._namespace if match[1] == "ns" else "s0", text)

    def mutate(self, obj: Any) -> Any:
        rng, obj = self._rng, copy.deepcopy(obj)
        for _ in range(rng.choice((1, 1, 1, 2, 3))):
            paths = [path for path in json_paths(obj) if path]
            if not paths:
                return self._value()
            *parents, last = rng.choice(paths)
            container = obj
            for key in parents:
                container = container[key]
            roll = rng.random()
            if roll < 0.7:
                container[last] = self._value()
            elif roll < 0.85 and isinstance(container, dict):
                del container[last]
            elif isinstance(container, dict):
                container[rng.choice(KEYS)] = self._value()
            else:
                container.insert(last, self._value())
        return obj

    def _mutate_query(self, fuzzed: FuzzRequest) -> None:
        while self._rng.random() < 0.15:
            name = self._rng.choice(sorted(PARAMETERS))
            value = self._rng.choice(PARAMETERS[name])
            mark = "&" if "?" in fuzzed.path else "?"
            fuzzed.path += f"{mark}{name}={quote(value, safe='')}" if self._rng.random() < 0.95 else f"{mark}{name}"
        if self._rng.random() < 0.02:
            fuzzed.path = fuzzed.path.replace("=", "=%00%ff", 1)

    def _mutate_headers(self, fuzzed: FuzzRequest) -> None:
        rng = self._rng
        if rng.random() < 0.08:
            fuzzed.headers["Accept"] = rng.choice(MEDIA)
        if rng.random() < 0.03:
            fuzzed.headers["Content-Type"] = rng.choice(MEDIA)
        if rng.random() < 0.02:
            names = (
                "Accept-Encoding",
                "If-None-Match",
                "Authorization",
                "Content-Encoding",
                "Range",
                "Expect",
                "Cookie",
                "Impersonate-User",
                "Impersonate-Group",
                "Impersonate-Extra-%ff",
            )
            fuzzed.headers[rng.choice(names)] = rng.choice(
                ("gzip", "*", "x", "", "Bearer x", "bytes=0-1", "é", '"' * 50)
            )

    def _mutated_request(self) -> FuzzRequest:
        """Return the next request of a conformance case, possibly mutated."""
        rng = self._rng
        while not self._in_flight:
            self._in_flight, self._namespace = list(rng.choice(conversations())), rng.choice(NAMESPACES)
        request = self._in_flight.pop(0)
        headers = {key: self._fill(value) for key, value in (request.get("headers") or {}).items() if value is not None}
        fuzzed = FuzzRequest(request["method"], self._fill(request["path"]), None, headers)
        if request.get("body") is not None:
            body = json.loads(self._fill(json.dumps(request["body"])))
            fuzzed.body = json.dumps(self.mutate(body) if rng.random() < 0.6 else body).encode("utf-8", "surrogatepass")
        elif request.get("raw") is not None:
            fuzzed.body = self._fill(request["raw"]).encode()
        if fuzzed.body is not None:
            headers.setdefault("Content-Type", "application/json")
            if rng.random() < 0.05:
                fuzzed.body = fuzzed.body[: rng.randrange(len(fuzzed.body) + 1)]
            if rng.random() < 0.03 and fuzzed.body:
                offset = rng.randrange(len(fuzzed.body))
                fuzzed.body = fuzzed.body[:offset] + bytes([rng.randrange(256)]) + fuzzed.body[offset + 1 :]
        return fuzzed

    def _object_path(self) -> str:
        """Return the path of an object that is likely to exist."""
        return self._fill(self._rng.choice(recorded_object_paths()))

    def _random_body(self) -> Any:
        return json.loads(self._fill(self._rng.choice(recorded_bodies())))

    def _patch(self) -> FuzzRequest:
        rng, media = self._rng, self._rng.choice(PATCHES)
        patch: Any = self.mutate(self._random_body())
        if media == "application/json-patch+json":
            patch = [self._operation() for _ in range(rng.choice((1, 2, 5)))]
        elif rng.random() < 0.3:
            patch = (
                {**patch, "$patch": rng.choice(("replace", "delete", "merge", "x", 1))}
                if isinstance(patch, dict)
                else []
            )
        return FuzzRequest("PATCH", self._object_path(), json.dumps(patch).encode(), {"Content-Type": media})

    def _operation(self) -> dict[str, Any]:
        rng = self._rng
        pointers = ["", "/", "/metadata", "/metadata/labels", "/spec", "/spec/containers/0", "/spec/containers/-", "/x"]
        pointers += ["/metadata/labels/a~1b", "/metadata/labels/~", "/spec/-1", "/spec/99999999999", "/data/k", "x"]
        operation = {"op": rng.choice(("add", "remove", "replace", "move", "copy", "test", "x"))}
        operation["path"] = rng.choice(pointers)
        if rng.random() < 0.7:
            operation["value"] = self._value()
        if rng.random() < 0.5:
            operation["from"] = rng.choice(pointers)
        return self.mutate(operation) if rng.random() < 0.1 else operation

    def _protobuf(self) -> FuzzRequest:
        rng = self._rng
        kind, body = rng.choice(protobuf_bodies())
        changed = bytearray(body)
        for _ in range(rng.choice((0, 1, 1, 2, 8))):
            changed[rng.randrange(len(changed))] = rng.randrange(256)
        if rng.random() < 0.1:
            del changed[rng.randrange(len(changed)) :]
        plural = f"{kind.lower()}s"
        group = {
            "deployments": "/apis/apps/v1",
            "jobs": "/apis/batch/v1",
            "roles": "/apis/rbac.authorization.k8s.io/v1",
        }
        path = f"{group.get(plural, '/api/v1')}/namespaces/{rng.choice(NAMESPACES)}/{plural}"
        return FuzzRequest("POST", path, bytes(changed), {"Content-Type": "application/vnd.kubernetes.protobuf"})

    def _malformed_path(self) -> FuzzRequest:
        rng, path = self._rng, self._object_path()
        parts = path.split("/")
        parts[rng.randrange(1, len(parts))] = rng.choice(
            ("", "..", "%2e%2e", "%00", "%2F", "x" * 300, "é", "%ff", "*", "watch", "namespaces", "status", "~", "A B")
        )
        if rng.random() < 0.3:
            parts.append(rng.choice(("status", "scale", "log", "exec", "binding", "eviction", "token", "x", "proxy")))
        method = rng.choice(("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"))
        body = json.dumps(self._value()).encode() if rng.random() < 0.5 else None
        return FuzzRequest(method, quote("/".join(parts), safe="/%?=&*~"), body, {"Content-Type": rng.choice(MEDIA)})

    def _oversized_request(self) -> FuzzRequest:
        """Return a very large or deeply nested request."""
        rng = self._rng
        path = f"/api/v1/namespaces/{rng.choice(NAMESPACES)}/configmaps"
        depth = rng.choice((50, 990, 1100, 10_000, 60_000))
        text = rng.choice(string.ascii_letters) * rng.choice((300, 70_000))
        bodies = [
            b'{"data":' + b'{"a":' * depth + b"1" + b"}" * depth + b"}",
            b'{"data":' + b"[" * depth + b"]" * depth + b"}",
            *WIDE_BODIES,
            b'{"metadata":{"name":"n","generation":' + b"9" * rng.choice((30, 5_000)) + b"}}",
            b'{"metadata":{"name":"n"},"data":{"k":1' + b"0" * 400 + b".5e-400}}",
            json.dumps({"metadata": {"name": text}}).encode(),
            json.dumps({"metadata": {"generateName": text, "finalizers": [text] * 3}}).encode(),
            json.dumps({"metadata": {"name": "n"}, "data": {"\x00": "\x00", text[:200]: text}}).encode(),
        ]
        if rng.random() < 0.5:
            return FuzzRequest("POST", path, rng.choice(bodies), {"Content-Type": rng.choice(MEDIA[:2])})
        if rng.random() < 0.6:
            body = json.dumps(rng.choice(LONG_JSON_PATCHES)).encode()
            return FuzzRequest("PATCH", f"{path}/kept", body, {"Content-Type": "application/json-patch+json"})
        return FuzzRequest("PATCH", f"{path}/kept", rng.choice(bodies), {"Content-Type": rng.choice(PATCHES)})
