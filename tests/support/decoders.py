"""Fuzz targets for every decoder of untrusted input, with expected errors and seed inputs."""

import base64
import json
from collections.abc import Callable
from typing import Any

import orjson

from kube32_sim.apimachinery import gotime, options, paths, quantity, selectors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.field_selectors import parse_field_selector
from kube32_sim.apimachinery.managedfields import fieldset
from kube32_sim.apimachinery.serializer import jsontext, negotiation, yamltext
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import CompileError
from kube32_sim.apis.cel.types import DYN
from kube32_sim.apiserver.endpoints import bodies, spdy
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.endpoints.patch import Patcher
from kube32_sim.apiserver.filters.inflight import parse_timeout
from kube32_sim.apiserver.registry.lists import decode_continue_token
from tests.support.fuzzing import protobuf_bodies
from tests.support.spdy import SpdyClient

TABLE = build_builtin_table()
POD = next(entry for entry in TABLE if entry.kind == "Pod" and entry.plural == "pods")
CURRENT: dict[str, Any] = {
    "metadata": {"name": "p", "namespace": "d", "labels": {"a/b": "c"}, "finalizers": ["x.io/y"]},
    "spec": {"containers": [{"name": "c", "image": "i", "env": [{"name": "E", "value": "v"}]}], "tolerations": []},
}
ENVIRONMENT = Environment({"object": DYN})


def to_text(data: bytes) -> str:
    return data.decode("utf-8", "replace")


def body_decoder(kind: str) -> Callable[[bytes], object]:
    return lambda data: bodies.decode_body(data, kind, POD, "Strict" if len(data) % 2 else "Warn")


def patch_decoder(kind: str) -> Callable[[bytes], object]:
    def apply(data: bytes) -> object:
        patcher = Patcher(data, f"application/{kind}", POD)
        patched, _ = patcher.apply(CURRENT, "Warn", "status" if len(data) % 5 == 0 else "")
        return orjson.dumps(patched)

    return apply


def decode_query(data: bytes) -> object:
    params = paths.parse_query(to_text(data))
    results: list[object] = []
    for read in (
        options.parse_get_options,
        lambda q: options.parse_list_options(q, POD),
        lambda q: options.parse_list_options(q, POD, watch=True, name="x"),
        options.parse_create_options,
        lambda q: options.parse_patch_options(q, apply=True),
        options.parse_delete_options,
        lambda q: options.parse_log_options(q, "x"),
        lambda q: parse_timeout(q) if "timeout" in q else 0,
    ):
        try:
            results.append(read(params))
        except ApiError as error:
            orjson.dumps(error.to_status())
    return results


def decode_path(data: bytes) -> object:
    info = paths.parse("GET", to_text(data).partition("?")[0])
    return paths.uses_plain_text_not_found(TABLE, info) if info.kind == "resource" else info


def decode_accept(data: bytes) -> object:
    negotiation.negotiate(to_text(data), POD, collection=True)
    return negotiation.get_body_encoding(to_text(data))


DECODERS: dict[str, Callable[[bytes], object]] = {
    "json": jsontext.loads,
    "json-exact": jsontext.loads_exact,
    "yaml": yamltext.loads,
    "body-json": body_decoder("json"),
    "body-yaml": body_decoder("yaml"),
    "body-protobuf": body_decoder("protobuf"),
    "body-delete": lambda data: options.parse_delete_options({}, bodies.decode_untyped(data, "json")),
    "apply": lambda data: ApplyConfiguration(data, POD, "Warn").value,
    "patch-json": patch_decoder("json-patch+json"),
    "patch-merge": patch_decoder("merge-patch+json"),
    "patch-strategic": patch_decoder("strategic-merge-patch+json"),
    "labels": lambda data: selectors.parse_label_selector(to_text(data)).matches({"a": "b"}),
    "fields": lambda data: parse_field_selector(to_text(data)).matches({"metadata.name": "b"}),
    "quantity": lambda data: quantity.is_quantity(to_text(data)) and quantity.canonicalize(to_text(data)),
    "time": lambda data: (gotime.canonicalize(to_text(data)), gotime.canonicalize_micro(to_text(data))),
    "duration": lambda data: parse_duration(to_text(data)),
    "path": decode_path,
    "query": decode_query,
    "accept": decode_accept,
    "continue": lambda data: decode_continue_token(to_text(data)),
    "managed-fields": lambda data: fieldset.parse_fields_v1(jsontext.loads(data)),
    "pattern": lambda data: compile_matcher(to_text(data))("aaaa"),
    "spdy": lambda data: list(spdy.Codec().decode(data)),
    "expression": lambda data: ENVIRONMENT.check(to_text(data)),
}
EXPECTED_ERRORS = (ApiError, jsontext.JsonError, yamltext.YamlError, PatternError, CompileError, spdy.ProtocolError)
EXTRA_ERRORS: dict[str, tuple[type[Exception], ...]] = {"duration": (ValueError,), "time": (ValueError,)}

_POD = json.dumps({"apiVersion": "v1", "kind": "Pod", **CURRENT}).encode()
_YAML = (
    b"apiVersion: v1\nkind: Pod\nmetadata: &m\n  name: p\n  labels: {<<: [*m], a: 1e3, b: !!binary aGk=}\nspec: {}\n"
)
_PATCH = json.dumps(
    [
        {"op": "test", "path": "/metadata/labels/a~1b", "value": "c"},
        {"op": "copy", "from": "/spec/containers/0", "path": "/spec/containers/-"},
        {"op": "move", "from": "/spec/containers/0/env", "path": "/spec/x"},
        {"op": "replace", "path": "/spec/containers/-1/name", "value": "é"},
    ]
).encode()
_STRATEGIC = (
    b'{"spec":{"$setElementOrder/containers":[{"name":"c"}],"containers":[{"name":"c","env":[{"name":"E","$patch":"delete"'
    b'}]}],"$retainKeys":["containers"]},"metadata":{"$deleteFromPrimitiveList/finalizers":["x.io/y"]}}'
)
_TOKEN = base64.urlsafe_b64encode(b'{"v":"meta.k8s.io/v1","rv":5,"start":"default/a\\u0000"}').rstrip(b"=")
_DUPLICATE_KEYS = b'{"a":1,"a":{"b":1e400},"c":"\\ud800"}'
_CEL = (
    b"object.spec.containers.all(c, c.image.matches('^a+$') && has(c.env)) "
    b"? [1, 2u, 1.5].map(x, x * 2)[0] : {'a': b'x'}"
)
SEEDS: dict[str, list[bytes]] = {
    "spdy": [SpdyClient().open_connection(1, 80) + spdy.Data(3, b"GET", True).encode() + spdy.Ping(1).encode()],
    **{name: [_POD, _DUPLICATE_KEYS] for name in ("json", "json-exact", "body-json", "patch-merge")},
    **{name: [_YAML, _POD, b"a: &a [1, 2]\nb: [*a, *a]\n"] for name in ("yaml", "body-yaml", "apply")},
    "body-protobuf": [data for kind, data in protobuf_bodies() if kind == "Pod"] or [b"k8s\0"],
    "body-delete": [b'{"kind":"DeleteOptions","gracePeriodSeconds":1,"preconditions":{"uid":"x"},"dryRun":["All"]}'],
    "patch-json": [_PATCH],
    "patch-strategic": [_STRATEGIC, _POD],
    "labels": [b"a=b,c!=d,e in (f,g),!h,i,j notin (k),l>1"],
    "fields": [b"metadata.name=a\\,b,spec.nodeName!=x,status.phase==Running"],
    "quantity": [b"1.5Gi", b"-12e3", b"100m", b".5E", b"+0.000000001"],
    "time": [b"2026-01-01T00:00:00.123456789+01:00", b"0001-01-01T00:00:00Z"],
    "duration": [b"1h30m", b"500ms", b"1.5"],
    "path": [b"/apis/apps/v1/namespaces/a/deployments/b/scale", b"/api/v1/watch/pods", b"/api/v1/proxy/%2F"],
    "query": [
        b"labelSelector=a%3Db&limit=5&timeout=1m&resourceVersion=1&resourceVersionMatch=Exact&dryRun=All&force=1"
    ],
    "accept": [b"application/json;as=Table;v=v1;g=meta.k8s.io;q=0.9, application/vnd.kubernetes.protobuf, */*"],
    "continue": [_TOKEN],
    "managed-fields": [b'{"f:a":{".":{},"k:{\\"name\\":\\"x\\"}":{"f:b":{}},"v:1.0":{},"i:5":{}}}'],
    "pattern": [b"^(a|b)*[[:alpha:]]{2,5}\\p{Greek}(?i:x)$"],
    "expression": [_CEL],
}


def check_decoder(name: str, data: bytes) -> None:
    """Assert that a decoder either succeeds or raises a serializable client error."""
    try:
        DECODERS[name](data)
        return
    except ApiError as error:
        raised: ApiError | Exception = error
    except (*EXPECTED_ERRORS, *EXTRA_ERRORS.get(name, ())) as error:
        raised = error
    if isinstance(raised, ApiError):
        assert 400 <= raised.code < 500, raised
        orjson.dumps(raised.to_status())
    else:
        orjson.dumps(str(raised))
