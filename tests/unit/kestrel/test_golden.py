"""Check Kestrel and the reference implementation against the golden results."""

import json

import pytest

from kube32_sim.kestrel import run, selection
from tests.support.seeds import choose_size
from tests.unit.kestrel import golden, reference


def check_case(case: golden.Case, run: golden.Run) -> None:
    before = json.dumps(case.operations)
    results = run(case.operations)
    assert not (difference := golden.first_difference(case.operations, results, case.expected)), difference
    assert json.dumps(case.operations) == before, "the operations were modified"


def test_all_golden_cases_are_present():
    assert (len(golden.names("cases")), len(golden.names("bulk"))) == (60, 6)


@pytest.mark.parametrize("name", golden.names("cases"))
def test_case_matches_golden_result(name):
    check_case(golden.load("cases", name), run)


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", golden.names("bulk"))
@pytest.mark.parametrize("threshold", [0, selection.NUMPY_IMPORT_THRESHOLD], ids=["vectorized", "default"])
def test_bulk_case_matches_golden_result(name, threshold, monkeypatch):
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", threshold)
    check_case(golden.load("bulk", name), run)


def test_run_keeps_no_state_between_calls():
    cases = [golden.load("cases", name) for name in golden.names("cases")]
    for case in [*cases, *reversed(cases)]:
        check_case(case, run)


def test_results_are_unaffected_by_later_runs():
    case = golden.load("cases", "example-part3")
    results = run(case.operations)
    for _, spec in (operation[1:] for operation in case.operations if operation[0] == "add_node"):
        spec.clear()
    run(case.operations)
    assert golden.as_text(results) == golden.as_text(case.expected)


@pytest.mark.parametrize("name", golden.names("cases"))
def test_reference_matches_golden_result(name):
    check_case(golden.load("cases", name), reference.run)


@pytest.mark.slow
@pytest.mark.parametrize("name", choose_size(["busy-60n-1100p", "zones-20n-1600p"], long=golden.names("bulk")))
def test_reference_matches_bulk_golden_result(name):
    """This checks only the reference, which needs minutes for the other cases. Kestrel is checked against all."""
    check_case(golden.load("bulk", name), reference.run)


def test_results_are_compared_as_json_text():
    assert golden.as_text(True) != golden.as_text(1) != golden.as_text(1.0)
    assert golden.as_text({"b": (1,), "a": 2}) == golden.as_text({"a": 2, "b": [1]})
    assert golden.first_difference([["pending"]], [[]], [[]]) == ""
    assert "operation 1" in golden.first_difference([["pending"]] * 2, [[], []], [[], ["p"]])
    assert "nothing" in golden.first_difference([["pending"]] * 2, [[]], [[], []])
