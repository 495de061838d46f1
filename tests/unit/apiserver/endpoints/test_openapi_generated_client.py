"""Test that the OpenAPI v2 operations match those of Kubernetes.

They are read from the copy of swagger.json in tools/, if there is one. Otherwise they are read from the source of the
kubernetes_asyncio client, which is generated from that file.
"""

import json
import re
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import pytest

from kube32_sim.apimachinery.paths import parse
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.openapi.handler import OpenAPIHandler
from tools.generate_openapi_definitions import SWAGGER

ALPHA = {"ignoreStoreReadErrorWithClusterBreakingPotential", "shardSelector"}  # feature-gated, so not published
_OPERATION = re.compile(r"\n    def (\w+)_with_http_info")
_CALL = re.compile(r"call_api\(\s*'([^']+)', '([A-Z]+)'")
_PARAMETERS = re.compile(r"(?:query_params\.append\(\(|path_params\[)'(\w+)'")
_RESPONSE = re.compile(r"\n            (\d+): (?:\"(\w+)\"|None)")


class Operation(NamedTuple):
    parameters: set[str]
    responses: dict[str, str]


def read_client_operations() -> Iterator[tuple[tuple[str, str], Operation]]:
    spec = find_spec("kubernetes_asyncio")
    assert spec is not None
    assert spec.submodule_search_locations is not None
    for file in sorted((Path(spec.submodule_search_locations[0]) / "client" / "api").glob("*_api.py")):
        for part in _OPERATION.split(file.read_text(encoding="utf-8"))[2::2]:
            call = _CALL.search(part)
            assert call is not None
            body = {"body"} if "local_var_params['body']" in part else set()
            responses = {code: kind or "" for code, kind in _RESPONSE.findall(part)}
            yield (call[1], call[2]), Operation({*_PARAMETERS.findall(part), *body}, responses)


def read_operations(swagger: bytes) -> Iterator[tuple[tuple[str, str], Operation]]:
    document = json.loads(swagger)
    shared = {f"#/parameters/{key}": value["name"] for key, value in document.get("parameters", {}).items()}
    for path, item in document["paths"].items():
        for method, operation in item.items():
            if method != "parameters":
                declared = (*item.get("parameters", ()), *operation.get("parameters", ()))
                parameters = {parameter.get("name") or shared[parameter["$ref"]] for parameter in declared}
                responses = {
                    code: _model(response.get("schema", {})) for code, response in operation["responses"].items()
                }
                yield (path, method.upper()), Operation(parameters, responses)


def _model(schema: dict[str, str]) -> str:
    """Return the client's class name for a schema, without any group prefix."""
    if "$ref" not in schema:
        return {"string": "str"}.get(schema.get("type", ""), "")
    version, kind = schema["$ref"].split(".")[-2:]
    return "VersionInfo" if kind == "Info" else f"{version.capitalize()}{kind}"


UPSTREAM_OPERATIONS = dict(read_operations(SWAGGER.read_bytes()) if SWAGGER.exists() else read_client_operations())
SERVED_SWAGGER = OpenAPIHandler(build_builtin_table()).handle(parse("GET", "/openapi/v2"), {}).body
SERVED_OPERATIONS = dict(read_operations(SERVED_SWAGGER))
VERSIONS = {row.api_version for row in build_builtin_table()}


def is_served_version(path: str) -> bool:
    info = parse("GET", path)
    return f"{info.group}/{info.version}".lstrip("/") in VERSIONS


def test_all_upstream_operations_of_served_versions_are_published() -> None:
    assert len(UPSTREAM_OPERATIONS) > 900
    assert {call for call in UPSTREAM_OPERATIONS if is_served_version(call[0])} - SERVED_OPERATIONS.keys() == set()


def test_extra_operations_are_only_watches_and_kube32_apis() -> None:
    others = {path for path, method in SERVED_OPERATIONS.keys() - UPSTREAM_OPERATIONS.keys()}
    assert {path for path in others if "/watch/" not in path and "kube32.io/" not in path} == set()


@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"])
def test_parameters_and_responses_match_upstream(method: str) -> None:
    for call in UPSTREAM_OPERATIONS.keys() & SERVED_OPERATIONS.keys():
        if call[1] == method:
            expected, actual = UPSTREAM_OPERATIONS[call], SERVED_OPERATIONS[call]
            assert expected.parameters - ALPHA == actual.parameters, call
            assert expected.responses.keys() == actual.responses.keys(), call
            for code, kind in expected.responses.items():
                assert kind.endswith(actual.responses[code]), (call, code)
