"""Verify what docs/reference/differences.md says about resources, requests and recordings."""

import json
from collections import Counter

import pytest

from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.unreconciled_kinds import UNRECONCILED_KINDS
from tests.conformance.compatibility import key_of
from tests.conformance.evaluation import all_cases
from tests.conformance.reconciled_kinds import DATA, RECONCILED, STORED_ONLY, VIRTUAL
from tests.conformance.unsupported import UNSUPPORTED_REQUESTS
from tests.support.http import Http
from tests.support.waiting import until


def test_no_scored_case_has_a_request_that_got_a_500() -> None:
    with_500 = {case_id: case for case_id, case in all_cases().items() if '"internalError":' in json.dumps(case)}
    assert [case_id for case_id, case in with_500.items() if "release" not in case] == []


def test_every_resource_is_described_exactly_once() -> None:
    counted = Counter(key for tables in (RECONCILED, VIRTUAL, DATA, STORED_ONLY, UNRECONCILED_KINDS) for key in tables)
    assert [key for key, times in counted.items() if times > 1] == []
    assert counted.keys() == {key_of(resource_type) for resource_type in build_builtin_table().list_resource_types()}


def test_virtual_table_lists_all_unstored_resources() -> None:
    assert {
        key_of(resource_type)
        for resource_type in build_builtin_table().list_resource_types()
        if not resource_type.is_stored
    } == VIRTUAL


POD = {"metadata": {"name": "it", "labels": {"app": "it"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
SERVICE = {"metadata": {"name": "it"}, "spec": {"selector": {"app": "it"}, "ports": [{"port": 80}]}}


@pytest.fixture
def placeholders(http: Http, namespace: str) -> dict[str, str]:
    """Create the pod and Service that the unsupported requests target."""
    http.post(f"/api/v1/namespaces/{namespace}/services", SERVICE)
    pods = f"/api/v1/namespaces/{namespace}/pods"
    bound = http.post(pods, POD)
    until(lambda: http.get(f"{pods}/it")["status"].get("podIP"), "the pod has an address")
    return {"namespace": namespace, "node": bound["spec"]["nodeName"]}


def test_unsupported_requests_return_documented_errors(http: Http, placeholders: dict[str, str]) -> None:
    expected = {case.description: (case.status, case.message.format(**placeholders)) for case in UNSUPPORTED_REQUESTS}
    responses = {
        case.description: http.request(case.method, case.path.format(**placeholders), case.body, case.headers)
        for case in UNSUPPORTED_REQUESTS
    }
    assert {
        description: (
            status,
            (response if isinstance(response, str) else response["message"])[: len(expected[description][1])],
        )
        for description, (status, response) in responses.items()
    } == expected
