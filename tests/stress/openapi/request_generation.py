"""Generate valid and invalid requests from the server's OpenAPI documents, and check the responses.

Most requests target existing objects (`Seeds`), so that they get past the lookup. Like upstream's, the documents do not
list error responses, so errors only have to be Status objects.
"""

import copy
import http.client
import itertools
import json
import random
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis.errors import Unsatisfiable
from schemathesis.core import NOT_SET
from schemathesis.core.failures import Failure, FailureGroup
from schemathesis.generation import GenerationMode

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.normalization import substitute
from tests.conformance.player import load_cases
from tests.support.waiting import WAIT_TIMEOUT

ALLOWED_SERVER_ERRORS = {501: re.compile("is not supported"), 504: re.compile("Too large resource version")}
"""The only acceptable 5xx responses: unsupported features and future resource versions."""

STREAMING_PARAMETERS = ("watch", "follow")  # query parameters that keep a response open

PATCHES = (
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
    "application/json-patch+json",
)
TIMES = tuple(f"io.k8s.apimachinery.pkg.apis.meta.v1.{name}" for name in ("Time", "MicroTime"))
http.client._MAXHEADERS = 1000  # type: ignore[attr-defined]  # a response can have 100 Warning headers
MAX_FIELDS = 4
EXAMPLES, BODY_EXAMPLES = 10, 2  # examples per operation, mode and round; bodies are slow to generate

NAMESPACE = "default"


@dataclass
class Report:
    """The results of a run. `failures` and `request_counts` are keyed by operation."""

    failures: dict[str, str] = field(default_factory=dict)
    request_counts: Counter[str] = field(default_factory=Counter)
    statuses: Counter[int] = field(default_factory=Counter)

    def __str__(self) -> str:
        total = sum(self.request_counts.values())
        lines = [f"{total} requests, {len(self.request_counts)} operations: {dict(sorted(self.statuses.items()))}"]
        return "\n".join([*lines, *(f"{name}: {problem}" for name, problem in self.failures.items())])


class Seeds:
    """One valid object per collection, taken from successful POSTs in the conformance cases."""

    def __init__(self) -> None:
        self._bodies: dict[str, JsonObject] = {}
        for case in load_cases().values():
            for step in case["steps"]:
                self._collect(step.get("request") or {}, step.get("expect") or {})

    def _collect(self, request: Mapping[str, Any], expected: Mapping[str, Any]) -> None:
        body, path = request.get("body"), request.get("path", "")
        succeeded = request.get("method") == "POST" and expected.get("status") == 201 and "?" not in path
        if succeeded and isinstance(body, dict) and (body.get("metadata") or {}).get("name"):
            variables = {"ns": NAMESPACE, "sfx": "seed"}
            path = substitute(path, variables)
            self._bodies.setdefault(re.sub(f"/namespaces/{NAMESPACE}/", "/namespaces/{namespace}/", path), body)

    def body(self, collection: str) -> JsonObject | None:
        seed = self._bodies.get(collection)
        return substitute(seed, {"ns": NAMESPACE, "sfx": "seed"}) if seed is not None else None


class OpenAPIFuzzer:
    """Client that sends generated requests for each operation in every generation mode."""

    def __init__(self, url: str) -> None:
        self.report = Report()
        self._url = url
        self._seeds = Seeds()
        self._session = requests.Session()
        self._session.trust_env = False  # Otherwise, every request scans the environment for proxies.
        self._number = itertools.count()
        self._shared_inputs: dict[str, list[JsonObject]] = {}
        self._document_inputs: dict[str, list[JsonObject]] = {}  # inputs that depend on the pruned schemas

    def documents(self) -> list[str]:
        """Return the URLs of the OpenAPI v3 documents."""
        index = self._session.get(f"{self._url}/openapi/v3", timeout=WAIT_TIMEOUT).json()
        return [entry["serverRelativeURL"] for entry in index["paths"].values()]

    def fuzz_document(self, path: str, round_number: int = 0) -> None:
        """Fuzz every operation of a document. `round_number` selects which fields of large types to generate."""
        document = allow_upstream_nulls(self._session.get(self._url + path, timeout=WAIT_TIMEOUT).json())
        self._document_inputs.clear()
        full = {(op.path, op.method): op for op in operations(document, self._url)}
        reduced = {(op.path, op.method): op for op in operations(prune_schemas(document, round_number), self._url)}
        for (path, method), operation in reduced.items():
            if "/watch/" not in path:
                body_source = reduced.get((path, "put")) if method == "patch" else None
                self._fuzz_operation(operation, body_source, full[path, method])

    def _fuzz_operation(self, operation: Any, body_source: Any, full: Any) -> None:
        name = f"{operation.method.upper()} {operation.path}"
        for mode in GenerationMode:
            cases = self._cases(operation, mode)
            others = self._cases(body_source, mode) if body_source is not None else [None]
            for case, other in zip(cases, itertools.cycle(others)):
                self._send(name, case, other, full)

    def _cases(self, operation: Any, mode: GenerationMode) -> list[Any]:
        """Return new cases. Generation is slow and deterministic, so operations with the same inputs share it."""
        parameters = [(p.location, p.name, p.is_required, p.definition["schema"]) for p in operation.iter_parameters()]
        body = operation.definition.raw.get("requestBody")
        key = repr((mode, parameters, body))
        cache = self._document_inputs if body and operation.method != "patch" else self._shared_inputs
        if key not in cache:
            cache[key] = generate_inputs(operation, mode)
        return [operation.Case(**copy.deepcopy(inputs, {id(NOT_SET): NOT_SET})) for inputs in cache[key]]

    def _send(self, name: str, case: Any, other: Any, full: Any) -> None:
        number = next(self._number)
        collection, _, _ = case.path.partition("/{name}")
        seed = self._seeds.body(collection)
        self._retarget(case, seed, number)
        body = other.body if other is not None else case.body
        if seed is not None and number % 4:
            if case.method != "POST":
                self._session.post(self._url + collection.format(namespace=NAMESPACE), json=seed, timeout=WAIT_TIMEOUT)
            if isinstance(body, dict):
                blend(body, seed, f"made-{number}" if case.method == "POST" else seed["metadata"]["name"], number)
        kwargs = case.as_transport_kwargs(base_url=self._url)
        if other is not None:
            kwargs["headers"] = {**(kwargs.get("headers") or {}), "Content-Type": PATCHES[number % len(PATCHES)]}
            kwargs.pop("json", None)
            kwargs["data"] = patch_text(body, number)
            kwargs["params"] = {"fieldManager": "schemathesis", **(kwargs.get("params") or {})}
        self.report.request_counts[name] += 1
        try:
            response = self._session.request(**kwargs, timeout=WAIT_TIMEOUT)
        except requests.RequestException as error:
            self.report.failures.setdefault(name, f"{kwargs}: {error}")
            return
        self.report.statuses[response.status_code] += 1
        for problem in check_response(full, response):
            self.report.failures.setdefault(name, f"{kwargs}: {response.status_code} {response.text[:300]}: {problem}")

    def _retarget(self, case: Any, seed: JsonObject | None, number: int) -> None:
        """Point three out of four requests at an existing object, and remove streaming parameters."""
        case.query = {name: value for name, value in (case.query or {}).items() if name not in STREAMING_PARAMETERS}
        parameters = case.path_parameters or {}
        if "namespace" in parameters and number % 4:
            parameters["namespace"] = NAMESPACE
        if "name" in parameters and seed is not None and number % 4:
            parameters["name"] = seed["metadata"]["name"]


def generate_inputs(operation: Any, mode: GenerationMode) -> list[JsonObject]:
    """Generate the parameters and bodies of an operation's requests."""
    inputs: list[JsonObject] = []

    @settings(
        max_examples=BODY_EXAMPLES if operation.body else EXAMPLES,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(case=operation.as_strategy(generation_mode=mode))
    def collect(case: Any) -> None:
        inputs.append({part: getattr(case, part) for part in ("path_parameters", "query", "body", "media_type")})

    with suppress(Unsatisfiable):  # some operations have no invalid input
        collect()
    return inputs


def allow_upstream_nulls(document: JsonObject) -> JsonObject:
    """Mark the fields as nullable for which kube-apiserver writes null, although its documents do not say so."""
    for name, schema in document.get("components", {}).get("schemas", {}).items():
        if name in TIMES:
            schema["nullable"] = True
        elif name == "io.k8s.api.discovery.v1.EndpointSlice":  # Its lists lack Go's `omitempty`.
            schema["properties"]["endpoints"]["nullable"] = True
            schema["properties"]["ports"]["nullable"] = True
    return document


def blend(body: JsonObject, seed: JsonObject, name: str, number: int) -> None:
    """Give a generated body the seed's kind and `name`. Every second body is a slightly mutated seed."""
    metadata = body.get("metadata")
    body |= {key: seed[key] for key in ("apiVersion", "kind") if key in seed}
    if number % 2:
        for part, value in copy.deepcopy(seed).items():
            other = body.get(part)
            if isinstance(value, dict) and isinstance(other, dict) and other and part != "metadata":
                changed = sorted(other)[number % len(other)]
                value[changed] = other[changed]
            body[part] = value
    elif isinstance(metadata, dict):
        body["metadata"] = metadata
    if isinstance(body.get("metadata"), dict):
        body["metadata"]["name"] = name


def prune_schemas(document: JsonObject, round_number: int) -> JsonObject:
    """Return a copy with a random subset of each large type's fields, because full pods are slow to generate."""
    rng = random.Random(round_number)
    result: JsonObject = copy.deepcopy(document)
    for schema in result.get("components", {}).get("schemas", {}).values():
        fields = schema.get("properties", {})
        if len(fields) > MAX_FIELDS:
            selected = {*schema.get("required", ()), "metadata", "spec", *rng.sample(sorted(fields), MAX_FIELDS)}
            schema["properties"] = {name: field for name, field in fields.items() if name in selected}
    return result


def operations(document: JsonObject, url: str) -> Iterator[Any]:
    schema = schemathesis.openapi.from_dict(document)
    schema.config.update(base_url=url)
    for result in schema.get_all_operations():
        yield result.ok()


def patch_text(body: Any, number: int) -> bytes:
    """Encode a generated object as a patch, converting it to JSON Patch operations if needed."""
    if PATCHES[number % len(PATCHES)] != "application/json-patch+json" or not isinstance(body, dict):
        return json.dumps(body if isinstance(body, dict | list) else {}).encode()
    operations = itertools.cycle(("add", "replace", "test", "remove"))
    return json.dumps(
        [{"op": next(operations), "path": f"/{name}", "value": value} for name, value in body.items()]
    ).encode()


def check_response(operation: Any, response: requests.Response) -> Iterator[str]:
    """Yield the problems with a response."""
    if response.status_code < 400:
        yield from differences(operation, response)
        return
    if response.headers.get("content-type") == "application/json" and response.request.method != "HEAD":
        status = response.json()
        if (status["kind"], status["code"], status["status"]) != ("Status", response.status_code, "Failure"):
            yield "the error is not a Status"
    allowed = ALLOWED_SERVER_ERRORS.get(response.status_code)
    if response.status_code >= 500 and not (allowed and allowed.search(response.text)):
        yield "unexpected server error"


def differences(operation: Any, response: requests.Response) -> Iterator[str]:
    """Yield the ways in which a successful response violates the OpenAPI document."""
    if response.status_code == 204 and operation.path.endswith("/log"):
        return  # an unscheduled pod's log; undocumented upstream too
    described = operation.definition.raw["responses"].get(str(response.status_code))
    if described is None:
        yield "an undocumented status"
        return
    kind = response.headers.get("content-type", "")
    if described.get("content") and kind.partition(";")[0] not in described["content"]:
        yield f"an undocumented content type: {kind}"
    if operation.method == "delete" and kind == "application/json" and response.json().get("kind") != "Status":
        return  # an object with finalizers is returned; undocumented upstream too
    try:
        operation.validate_response(response)
    except FailureGroup as group:
        yield "; ".join(f"{error.title}: {error.message}"[:600] for error in group.exceptions)
    except Failure as failure:
        yield f"{failure.title}: {failure.message}"[:600]


def fuzz_server(url: str, rounds: int, select: Callable[[int, str], bool]) -> Report:
    """Fuzz the documents that `select(index, url)` accepts. Each round covers all of their operations."""
    fuzzer = OpenAPIFuzzer(url)
    addresses = [address for number, address in enumerate(fuzzer.documents()) if select(number, address)]
    for round_number in range(rounds):
        for address in addresses:
            fuzzer.fuzz_document(address, round_number)
    return fuzzer.report
