"""Test scenario collection by pytest, and check the scenario guide against the parser."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from kube32_sim.testing.scenarios.parser import ScenarioValidationError, parse_scenario
from tests.support.documents import blocks
from tests.support.plugin import Suite
from tests.support.servers import CLONE

pytest_plugins = ["pytester"]

DOCUMENT = (CLONE / "docs/how-to/scenarios.md").read_text(encoding="utf-8")
LOST_BOARD = CLONE / "examples/scenarios/lost-board.scenario.yaml"
SCENARIO_TEMPLATE = """
apiVersion: sim.kube32.io/v1alpha1
kind: Scenario
metadata: {name: %s}
spec: {cluster: {nodes: 0}, steps: [{advance: 1s}, {assert: {objects: pods, count: %d}}]}
"""


@pytest.mark.slow
def test_each_yaml_document_is_collected_as_a_test(suite: Suite) -> None:
    (suite.home / "some.scenario.yaml").write_text(
        f"{SCENARIO_TEMPLATE % ('good', 0)}---{SCENARIO_TEMPLATE % ('bad', 7)}", encoding="utf-8"
    )
    (suite.home / "other.yaml").write_text("a: [", encoding="utf-8")
    result = suite.run("-q")
    result.assert_outcomes(passed=1, failed=1)
    output = result.stdout.str()
    assert "FAILED some.scenario.yaml::bad" in output
    assert "      +1s  FAILED  assert pods" in output
    assert "found 0, expected 7" in output
    assert "Traceback" not in output


@pytest.mark.slow
def test_invalid_scenario_file_is_a_collection_error(suite: Suite) -> None:
    (suite.home / "some.scenario.yaml").write_text(
        SCENARIO_TEMPLATE.replace("advance", "advanc") % ("x", 0), encoding="utf-8"
    )
    result = suite.run("-q")
    result.assert_outcomes(errors=1)
    assert "spec.steps[0].advanc: unknown field; did you mean advance?" in result.stdout.str()


@pytest.mark.slow
def test_example_scenarios_pass(suite: Suite) -> None:
    result = suite.run("-q", "-p", "no:randomly", str(CLONE / "examples/scenarios"))
    result.assert_outcomes(passed=2)


def test_guide_quotes_example_verbatim() -> None:
    quoted = blocks(DOCUMENT, "yaml")[0]
    assert quoted in LOST_BOARD.read_text(encoding="utf-8")


def test_guide_documents_all_actions_and_checks() -> None:
    actions = re.findall(r'"(\w+)"', _validation_error("{at: 1s}"))
    checks = re.findall(r'"(\w+)"', _validation_error("{assert: {has: 1}}"))
    assert {"apply", "pods"} <= {*actions, *checks}
    for word in [*actions, *checks]:
        assert re.search(rf"^\| `{word}\b", DOCUMENT, re.M), word


def _validation_error(step: str) -> str:
    value = yaml.safe_load(SCENARIO_TEMPLATE.replace("{advance: 1s}", step) % ("x", 0))
    with pytest.raises(ScenarioValidationError) as caught:
        parse_scenario(value, Path("none"))
    return str(caught.value)
