"""Test an installation that lacks the CEL library. Whatever needs it must be rejected, and never skipped."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from tests.support.http import Http
from tests.support.servers import CLONE, command_environment, running_server
from tests.support.waiting import until
from tests.support.webhook import rule

REASON = (
    "CEL is not available, because the package cel-expr-python is not installed; in the clone of kube32-sim, "
    "install it with: pip install '.[cel]'"
)
ADMISSION = "admissionregistration.k8s.io/v1"
CONDITIONS = [{"name": "always", "expression": "true"}]


def build_policy(kind: str, resource: str, **spec: object) -> list[JsonObject]:
    """Return a policy and its binding. With their failurePolicy, any other error in an expression would be ignored."""
    metadata = {"name": resource}
    spec |= {"failurePolicy": "Ignore", "matchConstraints": {"resourceRules": [rule([resource], ["CREATE"])]}}
    binding = {"policyName": resource} | ({"validationActions": ["Deny"]} if kind.startswith("Validating") else {})
    return [
        {"apiVersion": ADMISSION, "kind": kind, "metadata": metadata, "spec": spec},
        {"apiVersion": ADMISSION, "kind": f"{kind}Binding", "metadata": metadata, "spec": binding},
    ]


CRD = yaml.safe_load((CLONE / "tests" / "installed" / "crd.yaml").read_bytes())
GPUS = list(yaml.safe_load_all((CLONE / "examples" / "gpus.yaml").read_bytes()))
VALIDATING = build_policy("ValidatingAdmissionPolicy", "secrets", validations=[{"expression": "true"}])
MUTATING = build_policy(
    "MutatingAdmissionPolicy",
    "podtemplates",
    reinvocationPolicy="Never",
    mutations=[{"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'test', path: '/kind'}]"}}],
)
WEBHOOK = {
    "apiVersion": ADMISSION,
    "kind": "ValidatingWebhookConfiguration",
    "metadata": {"name": "hook"},
    "webhooks": [
        {
            "name": "hook.example.com",
            "clientConfig": {"url": "https://127.0.0.1:1"},
            "rules": [rule(["limitranges"], ["CREATE"])],
            "matchConditions": CONDITIONS,
            "failurePolicy": "Ignore",
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
    ],
}
DEFINITIONS = {
    "customresourcedefinitions": CRD,
    "validatingadmissionpolicies": VALIDATING[0],
    "mutatingadmissionpolicies": MUTATING[0],
    "validatingwebhookconfigurations": WEBHOOK,
    "deviceclasses": GPUS[0],
}


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory in which the library cannot be imported, because `python -m` searches it first."""
    directory = tmp_path_factory.mktemp("without-cel")
    (directory / "cel_expr_python.py").write_text("raise ModuleNotFoundError")
    return directory


@pytest.fixture(scope="module")
def http(directory: Path) -> Iterator[Http]:
    """Return a client of a server without CEL, whose store was written by a cluster with CEL."""
    store = f"sqlite:{directory / 'db'}"
    with Cluster(profile="kubernetes", store=store, clock="virtual") as cluster:
        for obj in (CRD, *VALIDATING, *MUTATING, WEBHOOK, *GPUS[:-1]):
            cluster.create(obj)
    with running_server(directory, "--store", store) as server, closing(server.http()) as http:
        yield http


def run_command(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "kube32_sim", *arguments]
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, cwd=directory, env=command_environment(), text=True, check=False, **streams)


@pytest.mark.parametrize("plural", DEFINITIONS)
def test_new_definition_is_rejected(http: Http, plural: str) -> None:
    obj = DEFINITIONS[plural]
    status, response = http.request("POST", f"/apis/{obj['apiVersion']}/{plural}", obj)
    assert status == 422
    assert REASON in response["message"]


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        (
            "/apis/example.com/v1/namespaces/default/widgets",
            {"apiVersion": "example.com/v1", "kind": "Widget", "spec": {"size": 1}},
        ),
        ("/api/v1/namespaces/default/secrets", {}),
        ("/api/v1/namespaces/default/podtemplates", {"template": GPUS[-1]["spec"]["template"]}),
        ("/api/v1/namespaces/default/limitranges", {}),
    ],
    ids=["CRD rule", "validating policy", "mutating policy", "match condition"],
)
def test_stored_rule_rejects_the_requests_that_it_applies_to(http: Http, path: str, fields: JsonObject) -> None:
    status, response = http.request("POST", path, {"metadata": {"name": "new"}, **fields})
    assert status in (403, 422)
    assert REASON in response["message"]


def test_other_requests_are_served(http: Http) -> None:
    http.post("/api/v1/namespaces/default/configmaps", {"metadata": {"name": "plain"}})
    assert http.get("/readyz") == "ok"


def test_stored_device_selector_leaves_its_pod_pending(http: Http) -> None:
    pods = "/api/v1/namespaces/default/pods"
    http.post(pods, {"metadata": {"name": "gpu"}, "spec": GPUS[-1]["spec"]["template"]["spec"]})
    until(lambda: REASON in json.dumps(http.get(f"{pods}/gpu")["status"]), "the pod says why it is pending")


@pytest.mark.slow
@pytest.mark.parametrize(
    "objects",
    [GPUS[:-1], build_policy("ValidatingAdmissionPolicy", "pods", validations=[{"expression": "true"}])],
    ids=["device selector", "policy"],
)
def test_preview_of_a_snapshot_says_why_it_places_no_pod(directory: Path, objects: list[JsonObject]) -> None:
    workload = GPUS[-1]
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        for obj in objects:
            cluster.create(obj)
        saved = run_command(directory, "snapshot", "save", "cluster.json", "--kubeconfig", str(cluster.kubeconfig))
        assert saved.returncode == 0, saved.stdout
    (directory / "workload.yaml").write_text(yaml.safe_dump(workload))
    result = run_command(directory, "preview", "--nodes", "cluster.json", "-f", "workload.yaml")
    assert result.returncode == 1
    assert REASON in " ".join(result.stdout.split())
