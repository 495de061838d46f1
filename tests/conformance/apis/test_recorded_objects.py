"""The simulator defaults, validates and prints objects as kube-apiserver did in `objects.jsonl.xz`."""

from collections.abc import Iterator

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apis.recording import TOPICS, find_differences, load_cases, running_simulator
from tests.conformance.apiserver.pair import Connection
from tests.conformance.evaluation import assert_only_gaps_differ

cases = pytest.fixture(load_cases, scope="module", name="cases")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    with running_simulator(tmp_path_factory.mktemp("tokens")) as connection:
        yield connection


@pytest.mark.parametrize("topic", TOPICS)
def test_simulator_reproduces_recorded_responses(server: Connection, cases: dict[str, JsonObject], topic: str) -> None:
    case_ids = [case_id for case_id, case in cases.items() if case["topic"] == topic]
    assert case_ids, "add a case with `python -m tools.record_objects FILE`"
    for case_id in case_ids:
        assert_only_gaps_differ(case_id, find_differences(server, cases[case_id]))
