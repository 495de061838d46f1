"""Benchmark CRD registration and the validation of custom resources."""

import time
from collections.abc import Iterator

import orjson

from benchmarks.bodies import encode_create_request
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, Measurement
from kube32_sim.apimachinery.types import JsonObject

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GROUP = "bench.example.com"
RULES = (
    "self.minReplicas <= self.replicas && self.replicas <= self.maxReplicas",
    "self.name.startsWith('w') || self.name.size() < 20",
    "self.ports.all(p, p.port > 0 && p.port < 65536)",
    "!has(self.window) || self.window.start != self.window.end",
    "self.replicas >= oldSelf.replicas || self.shrink",
)
"""The last rule applies only to updates."""


def build_schema(limit: int, *, with_rules: bool) -> JsonObject:
    """Build a schema with 50 fields and optional CEL rules. Each `limit` gives a distinct schema."""
    text, number = {"type": "string", "maxLength": 40}, {"type": "integer", "minimum": 0, "maximum": 1000}
    port = {"type": "object", "required": ["port"], "properties": {"name": text, "port": {"type": "integer"}}}
    spec: JsonObject = {
        "name": {"type": "string", "maxLength": 40, "pattern": "^[a-z][-a-z0-9]*$"},
        "color": {"type": "string", "enum": ["red", "green", "blue"], "default": "red"},
        "replicas": number,
        "minReplicas": number | {"default": 1},
        "maxReplicas": number | {"default": 10},
        "shrink": {"type": "boolean", "default": False},
        "ports": {"type": "array", "maxItems": 10, "items": port},
        "window": {"type": "object", "properties": {"start": text, "end": text}},
        "labels": {"type": "object", "maxProperties": 10, "additionalProperties": text},
    }
    spec |= {f"text{n}": text for n in range(18)} | {f"number{n}": number for n in range(18)}
    rules = [{"rule": rule} for rule in RULES]
    status = {"type": "object", "properties": {"ready": {"type": "integer", "maximum": 1000 + limit}}}
    part: JsonObject = {"type": "object", "required": ["name"], "properties": spec}
    if with_rules:
        part["x-kubernetes-validations"] = rules
    return {"type": "object", "properties": {"spec": part, "status": status}}


def build_crd(number: int, *, with_rules: bool = True) -> JsonObject:
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": build_schema(number, with_rules=with_rules)},
    }
    version["subresources"] = {"status": {}}
    names = {"plural": f"things{number}", "kind": f"Thing{number}"}
    spec = {"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]}
    identity = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return {**identity, "metadata": {"name": f"things{number}.{GROUP}"}, "spec": spec}


def build_custom_object(number: int, name: str) -> JsonObject:
    spec = {"name": "w-1", "replicas": 3, "ports": [{"name": "http", "port": 80}, {"name": "tls", "port": 443}]}
    spec |= {"window": {"start": "08:00", "end": "18:00"}, "labels": {"a": "b", "c": "d"}}
    spec |= {f"text{n}": "some text" for n in range(18)} | {f"number{n}": n for n in range(18)}
    identity = {"apiVersion": f"{GROUP}/v1", "kind": f"Thing{number}"}
    return {**identity, "metadata": {"name": name}, "spec": spec}


def format_collection_path(number: int) -> str:
    return f"/apis/{GROUP}/v1/namespaces/default/things{number}"


async def measure_first_object(bench: Bench) -> list[Measurement]:
    """Measure the time from creating a CRD until its first object is stored."""
    times = []
    async with bench.run_server() as server:
        for number in range(bench.runs + 1):
            started = time.perf_counter()
            await send_request(server.port, encode_create_request(DEFINITIONS, build_crd(number)))
            await send_request(
                server.port, encode_create_request(format_collection_path(number), build_custom_object(number, "first"))
            )
            times.append(time.perf_counter() - started)
            await send_request(server.port, encode_request("GET", f"{format_collection_path(number)}/first"))
    title = "CRD creation to first stored object"
    note = f"50 fields, five rules; best of {len(times)}; first run, which loads CEL: {1000 * times[0]:.0f} ms"
    return [Measurement("custom-served", title, 1000 * min(times), "ms", 100, note=note)]


async def measure_custom_creates(bench: Bench) -> list[Measurement]:
    """Measure the creation of an object with 50 fields and five CEL rules."""
    count = bench.scale_count(2000)
    async with bench.run_server() as server:
        await send_request(server.port, encode_create_request(DEFINITIONS, build_crd(0)))
        await send_request(
            server.port, encode_create_request(format_collection_path(0), build_custom_object(0, "probe"))
        )
        await send_request(server.port, encode_request("GET", f"{format_collection_path(0)}/probe"))
        baseline = await bench.measure_baseline_post(len(orjson.dumps(build_custom_object(0, "probe"))))

        def build_requests(run: int) -> Iterator[bytes]:
            return (
                encode_create_request(format_collection_path(0), build_custom_object(0, f"t-{run}-{n}"))
                for n in range(count)
            )

        best = await bench.measure_requests(server, build_requests)
    title = "create a custom object, 50 fields, five CEL rules"
    return [Measurement("create-custom", title, best.cpu_per_op, "ms", 1.0, baseline=baseline, note=best.note)]


async def measure_many_crds(bench: Bench) -> list[Measurement]:
    """Measure the time and memory to register 500 CRDs, with and without CEL rules."""
    count = bench.scale_count(500)
    plain, _ = await _register_definitions(bench, count, with_rules=False)
    with_rules, memory = await _register_definitions(bench, count, with_rules=True)
    note = "sequential, 50 fields each"
    return [
        Measurement("definitions", f"register {count} CRDs", plain, "s", 2.0, note=note),
        Measurement(
            "definitions-ruled", "the same, five CEL rules each", with_rules, "s", note="all rules compiled and costed"
        ),
        Measurement("definition-memory", "memory per definition, five CEL rules", memory, "KB", 100),
    ]


async def _register_definitions(bench: Bench, count: int, *, with_rules: bool) -> tuple[float, float]:
    """Return the seconds until all CRDs are served, and the memory per CRD in KB."""
    async with bench.run_server(*NO_KUBELET_OPTIONS) as server:
        await send_request(server.port, encode_create_request(DEFINITIONS, build_crd(count)))  # warm up lazy imports
        before, started = server.read_memory()[0], time.perf_counter()
        await drive(
            server.port,
            (encode_create_request(DEFINITIONS, build_crd(n, with_rules=with_rules)) for n in range(count)),
            1,
        )
        elapsed = time.perf_counter() - started
        await send_request(server.port, encode_request("GET", format_collection_path(count - 1)))
        return elapsed, 1024 * (server.read_memory()[0] - before) / count
