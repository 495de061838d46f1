"""Compare CEL results, errors and cost limits with those that kube-apiserver reported in `cel_results.yaml`."""

import os
from pathlib import Path

import pytest
import yaml

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Request
from tests.conformance.apiserver.pair import Connection, running_real_server
from tests.support import policies
from tests.support.waiting import until

RECORDING = Path(__file__).with_name("cel_results.yaml")
RESULTS: dict[str, str] = yaml.safe_load(RECORDING.read_bytes())
ADMISSION = "/apis/admissionregistration.k8s.io/v1/validatingadmission"
RULE = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}


def build_policy(name: str, expression: str) -> JsonObject:
    """Build a policy that denies the ConfigMap `name` with the expression's value or error as the message."""
    validation = {"expression": "[variables.x].size() == 0", "messageExpression": "'%s'.format([variables.x])"}
    variables = [{"name": "x", "expression": expression}]
    return policies.policy(validation, name=name, rules=[RULE | {"resourceNames": [name]}], variables=variables)


def build_config_map(name: str, expression: str) -> JsonObject:
    return {"metadata": {"name": name}, "data": {"word": "text", "large": "x" * 1_000_000 * ("large" in expression)}}


def extract_result(message: str) -> str:
    _, failed, error = message.partition("fails to evaluate: ")
    return f"error: {error}" if failed else message.partition("denied request: ")[2]


def evaluate_in_simulator(expression: str) -> str:
    request = policies.request(build_config_map("cel", expression), path="/v1/configmaps")
    with pytest.raises(ApiError) as denial:
        policies.validate(request, build_policy("cel", expression))
    return extract_result(denial.value.message)


def evaluate_on_server(server: Connection, name: str, expression: str) -> str:
    """Return the result that the policy `name` reports, waiting for the server to load the policy."""
    request = Request(
        "POST", "/api/v1/namespaces/default/configmaps?dryRun=All", build_config_map(name, expression), {}
    )
    return extract_result(until(lambda: server.send(request).body.get("message"), f"policy {name} is active"))


def test_simulator_reproduces_recorded_results() -> None:
    assert {expression: evaluate_in_simulator(expression) for expression in RESULTS} == RESULTS


@pytest.mark.slow
def test_kube_apiserver_reproduces_recorded_results(tmp_path: Path) -> None:
    names = {expression: f"cel-{number}" for number, expression in enumerate(RESULTS)}
    with running_real_server(tmp_path) as server:
        for expression, name in names.items():
            for plural, obj in (
                ("policies", build_policy(name, expression)),
                ("policybindings", policies.binding(name, name)),
            ):
                response = server.send(Request("POST", ADMISSION + plural, obj, {}))
                assert response.code == 201, response.body
        results = {source: evaluate_on_server(server, name, source) for source, name in names.items()}
        if os.environ.get("UPDATE_CEL_RESULTS") == "1":
            RECORDING.write_bytes(yaml.safe_dump(results, sort_keys=False, width=1000, allow_unicode=True).encode())
        assert results == yaml.safe_load(RECORDING.read_bytes())
