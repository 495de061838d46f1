"""Test parsing and running scenario files, and the `scenario` command."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from kube32_sim.cli import main
from kube32_sim.options import CommandError
from kube32_sim.testing.scenarios.parser import find_scenario_files, read_scenarios
from kube32_sim.testing.scenarios.runner import ScenarioReport, run
from tests.support.servers import CLONE

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web", "labels": {"app": "web"}},
    "spec": {"containers": [{"name": "web", "image": "web:1"}]},
}
TYPE_META = "apiVersion: sim.kube32.io/v1alpha1, kind: Scenario"
EXAMPLES = CLONE / "examples/scenarios"


def write_scenario(folder: Path, *steps: Any, cluster: dict[str, Any] | None = None, **extra: Any) -> Path:
    spec = {"cluster": cluster or {"nodes": 1}, "steps": list(steps), **extra}
    obj = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Scenario", "metadata": {"name": "one"}, "spec": spec}
    path = folder / "one.scenario.yaml"
    path.write_text(yaml.safe_dump(obj, sort_keys=False), encoding="utf-8")
    return path


async def run_steps(folder: Path, *steps: Any, **extra: Any) -> ScenarioReport:
    (scenario,) = read_scenarios(write_scenario(folder, *steps, **extra))
    return await run(scenario)


async def last_failure(folder: Path, *steps: Any, **extra: Any) -> str:
    """Run the steps and return the last one's failure message, asserting that the others pass."""
    report = await run_steps(folder, *steps, **extra)
    assert not any(outcome.failure_message for outcome in report.outcomes[:-1])
    return report.outcomes[-1].failure_message


async def test_scenario_can_use_a_ticking_clock_but_not_the_real_one(tmp_path: Path) -> None:
    cluster = {"clock": "ticking", "clockSpeed": 10, "startTime": "2030-01-01T00:00:00Z"}
    steps = {"at": "0s", "create": [POD]}, {"at": "1h", "wait": {"object": "pod/web", "for": "condition=Ready"}}
    assert await last_failure(tmp_path, *steps, cluster=cluster) == ""
    with pytest.raises(CommandError, match="cannot advance the real clock"):
        await run_steps(tmp_path, *steps, cluster={"clock": "real"})


async def test_scenario_with_every_action_passes(tmp_path: Path) -> None:
    (tmp_path / "map.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: file}}", encoding="utf-8")
    report = await run_steps(
        tmp_path,
        {"apply": "map.yaml"},
        {"create": [POD]},
        {"wait": {"object": "pod/web", "for": "condition=Ready"}},
        {"patch": {"object": "pod/web", "with": {"metadata": {"labels": {"tier": "one"}}}}},
        {"fail": {"nodes": ["esp32-node-01"], "fault": "partitioned"}},
        {
            "at": "1m",
            "assert": {
                "object": "node/esp32-node-01",
                "has": {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}},
            },
        },
        {"heal": "esp32-node-01"},
        {"advance": "30s"},
        {
            "assert": [
                {
                    "pods": "tier=one",
                    "count": 1,
                    "on": "esp32-node-01",
                    "phase": "Running",
                    "has": {"metadata": {"name": "web"}},
                },
                {"objects": "configmaps", "has": {"kind": "ConfigMap"}},
                {"event": "Scheduled", "about": "pod/web", "count": 1},
                {"absent": "pod/other"},
            ]
        },
        {"delete": ["pod/web", "configmap/file"]},
        {"advance": "1m"},
        {"assert": [{"absent": "pod/web"}, {"pods": "*", "count": 0}]},
    )
    assert [(outcome.step.location, outcome.failure_message) for outcome in report.failed_steps] == []
    assert report.skipped_count == 0
    assert report.outcomes[-1].elapsed == pytest.approx(150)


async def test_unquoted_on_key_is_accepted(tmp_path: Path) -> None:
    path = write_scenario(tmp_path, {"create": POD}, {"assert": {"pods": "app=web", "notOn": "esp32-node-01"}})
    path.write_text(path.read_text(encoding="utf-8").replace("notOn:", "on:"), encoding="utf-8")
    (scenario,) = read_scenarios(path)
    assert not (await run(scenario)).failed_steps


async def test_scenario_is_deterministic(tmp_path: Path) -> None:
    (scenario,) = read_scenarios(EXAMPLES / "lost-board.scenario.yaml")
    first, second = await run(scenario), await run(scenario)
    assert [(outcome.elapsed, outcome.failure_message) for outcome in first.outcomes] == [
        (outcome.elapsed, outcome.failure_message) for outcome in second.outcomes
    ]
    assert not first.failed_steps


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(EXAMPLES.glob("*.yaml")), ids=lambda path: path.name)
async def test_example_scenarios_pass(path: Path) -> None:
    for scenario in read_scenarios(path):
        assert not (await run(scenario)).failed_steps


@pytest.mark.sample(8)
@pytest.mark.parametrize(
    ("check", "message"),
    [
        (
            {"object": "pod/web", "has": {"status": {"phase": "Failed"}}},
            r"pod/web in default does not match the expected fields\n"
            r'  .status.phase\n    expected: "Failed"\n    actual:   "Running"',
        ),
        ({"object": "pod/none", "has": {}}, "pod/none in default does not exist"),
        ({"absent": "pod/web"}, "pod/web exists but should be absent"),
        ({"pods": "app=web", "count": 2}, "found 1, expected 2"),
        ({"pods": "app=web", "on": "esp32-node-08"}, "web is on esp32-node-01"),
        ({"pods": "app=web", "notOn": ["esp32-node-01"]}, "web is on esp32-node-01"),
        ({"pods": "app=web", "phase": "Succeeded"}, "web is Running, on esp32-node-01; expected Succeeded"),
        ({"pods": "app=web", "has": {"spec": {"nodeName": "x"}}}, r"web:\n    .spec.nodeName"),
        ({"pods": "app=wbe", "on": "esp32-node-01"}, "found 0, expected at least 1"),
        ({"pods": "app=wbe", "notOn": "esp32-node-01"}, "found 0, expected at least 1"),
        ({"pods": "app=wbe", "phase": "Running"}, "found 0, expected at least 1"),
        ({"objects": "secrets", "has": {"type": "Opaque"}}, "found 0, expected at least 1"),
        ({"objects": "pods", "labels": "app=wbe"}, "found 0, expected at least 1"),
        ({"event": "Evicted"}, "no Evicted event; found: .*Scheduled"),
        ({"event": "Scheduled", "about": "pod/web", "count": 3}, "found 1, expected 3"),
        ({"pods": "app=web", "notOn": "esp32-node-1"}, "node/esp32-node-1: never existed"),
        ({"event": "Evicted", "about": "pod/wbe", "count": 0}, "pod/wbe in default: never existed"),
        ({"pods": "app=web", "has": {"spec": {"nodename": None}}}, 'unknown field "spec.nodename" in Pod'),
        ({"object": "pod/web", "has": {"status": {"raeson": None}}}, 'unknown field "status.raeson" in Pod'),
    ],
)
async def test_failed_assertion_describes_mismatch(check: dict[str, Any], message: str, tmp_path: Path) -> None:
    steps = {"create": POD}, {"wait": {"object": "pod/web", "for": "condition=Ready"}}, {"assert": check}
    assert re.search(message, await last_failure(tmp_path, *steps))


async def test_failed_check_marks_terminating_pods(tmp_path: Path) -> None:
    held = {**POD, "metadata": {**POD["metadata"], "finalizers": ["example.com/hold"]}}
    steps = {"create": held}, {"delete": "pod/web"}, {"assert": {"pods": "app=web", "notOn": "esp32-node-01"}}
    assert "web is on esp32-node-01 (terminating)" in await last_failure(tmp_path, *steps)


async def test_checks_can_name_deleted_objects(tmp_path: Path) -> None:
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "old"}}
    checks = [
        {"pods": "app=web", "notOn": "old", "has": {"apiVersion": "v1", "status": {"reason": None}}},
        {"event": "Evicted", "about": "node/old", "count": 0},
    ]
    assert not await last_failure(
        tmp_path,
        {"create": [POD, node]},
        {"delete": "node/old"},
        {"assert": checks},
        {"delete": "pod/web"},
        {"wait": {"object": "pods", "labels": "app=web", "for": "delete"}},
        {"wait": {"object": "pod/web", "for": "delete"}},
    )


async def test_strict_scenario_can_check_objects_in_a_missing_namespace(tmp_path: Path) -> None:
    steps = {"create": POD, "namespace": "other"}, {"assert": {"pods": "*", "count": 1}, "namespace": "other"}
    assert not await last_failure(tmp_path, *steps, cluster={"strict": True})


async def test_step_reports_all_failed_assertions(tmp_path: Path) -> None:
    message = await last_failure(tmp_path, {"assert": [{"pods": "*", "count": 1}, {"event": "Nothing"}]})
    assert "found 0, expected 1" in message
    assert "no Nothing event" in message


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("step", "message"),
    [
        ({"delete": "pod/none"}, 'request rejected: pods "none" not found'),
        ({"delete": "nonsense/none"}, "nonsense"),
        ({"create": {**POD, "spec": {"containers": []}}}, "request rejected: .*spec.containers"),
        ({"wait": {"object": "pod/none", "for": "condition=Ready", "timeout": "5s"}}, "pod/none"),
        ({"fail": {"node": "none"}}, 'request rejected: nodes "none" not found'),
        ({"wait": {"object": "pod/none", "for": "delete"}}, "pod/none in default: never existed"),
        ({"wait": {"object": "nodes", "labels": "a=b", "for": "delete"}}, "nodes with labels a=b: never existed"),
        ({"assert": {"absent": "pod/web"}, "namespace": "defualt"}, "namespace/defualt: never existed"),
    ],
)
async def test_failed_action_reports_error(step: dict[str, Any], message: str, tmp_path: Path) -> None:
    assert re.search(message, await last_failure(tmp_path, step))


async def test_steps_after_failure_are_skipped(tmp_path: Path) -> None:
    report = await run_steps(tmp_path, {"delete": "pod/none"}, {"create": POD}, {"advance": "1m"})
    assert (len(report.outcomes), report.skipped_count) == (1, 2)


async def test_step_time_in_the_past_fails(tmp_path: Path) -> None:
    message = await last_failure(tmp_path, {"advance": "1m"}, {"at": "30s", "create": POD})
    assert message == "at: 30s is in the past: the scenario is already at 1m0s"


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ([{"aply": "x.yaml"}], r"spec.steps\[0\].aply: unknown field; did you mean apply\?"),
        ([{"at": "1m"}], r'spec.steps\[0\]: must have exactly one of the fields "apply", "create", .*; found none'),
        ([{"advance": "1m", "heal": "x"}], 'found "heal", "advance"'),
        ([{"apply": "none.yaml"}], r"spec.steps\[0\].apply: none.yaml: no such file"),
        ([{"apply": {"kind": "Pod"}}], "the object has no apiVersion"),
        ([{"apply": []}], "must not be empty"),
        ([{"at": "soon", "advance": "1m"}], r"spec.steps\[0\].at: "),
        ([{"advance": "-1m"}], r"spec.steps\[0\].advance: "),
        (
            [{"fail": {"node": "a", "fault": "sleepy"}}],
            r"spec.steps\[0\].fail.fault: invalid fault 'sleepy'; valid faults: ",
        ),
        ([{"fail": {"fault": "stopped"}}], r"spec.steps\[0\].fail.node: a node name is required"),
        ([{"fail": "esp32-node-01"}], r"spec.steps\[0\].fail: must be an object; valid fields: node, nodes, fault"),
        ([{"wait": {"object": "pod/a", "for": "sometime"}}], r"spec.steps\[0\].wait.for: "),
        ([{"wait": {"object": "pod/a"}}], r"spec.steps\[0\].wait.for: is required"),
        ([{"patch": {"object": "pod/a"}}], r"spec.steps\[0\].patch.with: must be an object \(a JSON merge patch\)"),
        ([{"assert": []}], "must not be empty"),
        ([{"assert": {"has": {}}}], 'exactly one of the fields "object", "absent", "pods", "objects", "event"'),
        ([{"assert": {"object": "pod/a"}}], r"spec.steps\[0\].assert.has: "),
        (
            [{"assert": [{"absent": "pod/a", "count": 1}]}],
            r'assert\[0\].count: cannot be combined with "absent"',
        ),
        ([{"assert": {"pods": "a=b"}}], "nothing to check"),
        ([{"assert": {"pods": "a=b", "on": []}}], r"assert.on: must not be empty"),
        ([{"assert": {"pods": "a=b", "has": None}}], r"assert.has: must not be empty"),
        ([{"assert": {"event": "Evicted", "count": None}}], r"assert.count: must not be empty"),
        ([{"assert": {"pods": "a=b", "count": -1}}], "must be a non-negative integer"),
        ([{"assert": {"pods": "a=b", "count": True}}], "must be a non-negative integer"),
        ([{"assert": {"pods": "a=b", "count": 0, "phase": "Failed"}}], 'phase: cannot be combined with "count: 0"'),
        ([{"wait": {"object": "pod/a", "labels": "a=b", "for": "delete"}}], "wait.labels: cannot be combined"),
        ([{"delete": 7}], "must be a string or a list of strings"),
        (["advance"], r"spec.steps\[0\]: must be an object; valid fields: "),
        ([], "spec.steps: must be a non-empty list of steps"),
    ],
)
def test_invalid_step_error_includes_field_path(steps: list[Any], message: str, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match=message):
        read_scenarios(write_scenario(tmp_path, *steps))


@pytest.mark.parametrize(
    ("cluster", "message"),
    [
        ({"node": 3}, r"spec.cluster.node: unknown field; did you mean nodes\?"),
        ({"store": "memory"}, "spec.cluster.store: unknown field"),
        ({"nodes": -1}, 'spec.cluster: invalid value "-1" for --nodes: must be between 0 and 32768'),
        ({"nodes": []}, "spec.cluster.nodes: must be an integer or a string, not"),
        ({"evictionTimeout": "soon"}, "spec.cluster.evictionTimeout: "),
        ({"schedulerProfile": "none"}, 'spec.cluster: invalid value "none" for --scheduler-profile'),
    ],
)
def test_invalid_cluster_option_is_rejected(cluster: dict[str, Any], message: str, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match=message):
        read_scenarios(write_scenario(tmp_path, {"advance": "1s"}, cluster=cluster))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no scenarios found"),
        ("[1]", "document 1: a scenario must be an object"),
        ("a: [", "document 1: "),
        (
            "{apiVersion: v1, kind: Pod}",
            "document 1: apiVersion must be sim.kube32.io/v1alpha1 and kind must be Scenario",
        ),
        ("{OWN, spec: 1}", "document 1: spec: must be an object"),
        (
            "{OWN, spce: 1}",
            "spce: unknown field; did you mean spec",
        ),
    ],
)
def test_non_scenario_file_is_rejected(text: str, message: str, tmp_path: Path) -> None:
    path = tmp_path / "x.scenario.yaml"
    path.write_text(text.replace("OWN", TYPE_META), encoding="utf-8")
    with pytest.raises(CommandError, match=message):
        read_scenarios(path)


def test_directories_are_searched_recursively(tmp_path: Path) -> None:
    (tmp_path / "inner").mkdir()
    path = write_scenario(tmp_path / "inner", {"advance": "1s"})
    (tmp_path / "other.yaml").write_text("{}", encoding="utf-8")
    assert find_scenario_files([str(tmp_path), str(path)]) == [path]
    with pytest.raises(CommandError, match="no scenarios found"):
        find_scenario_files([str(CLONE / "manifests")])


def test_command_prints_steps_and_writes_junit_report(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = write_scenario(tmp_path, {"create": POD}, {"assert": {"absent": "pod/web"}}, {"advance": "1s"})
    report = tmp_path / "report.xml"
    assert main.run(["scenario", str(path), "--junit", str(report)]) == 1
    lines = capsys.readouterr().out.splitlines()
    assert lines[:4] == [
        "one",
        "        +0s  ok      create pod/web",
        "        +0s  FAILED  assert no pod/web",
        "                     pod/web exists but should be absent",
    ]
    assert re.fullmatch(r"1 of 1 scenario failed in [\d.]+s: one", lines[4])
    suite = ElementTree.parse(report).getroot()
    assert (suite.get("tests"), suite.get("failures")) == ("1", "1")
    failure = suite.find("testcase/failure")
    assert failure is not None
    assert failure.text == "pod/web exists but should be absent"


def test_json_output_reports_each_step(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = write_scenario(tmp_path, {"create": POD}, {"delete": "pod/none"}, {"advance": "1s"})
    assert main.run(["scenario", str(path), "-o", "json"]) == 1
    (item,) = json.loads(capsys.readouterr().out)["items"]
    assert (item["name"], item["passed"], item["leftOut"]) == ("one", False, 1)
    assert [step["passed"] for step in item["steps"]] == [True, False]


def test_quiet_prints_only_summary_on_success(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["scenario", "-q", str(EXAMPLES)]) == 0
    assert re.fullmatch(r"2 scenarios passed in [\d.]+s\n", capsys.readouterr().out)


def test_all_files_are_validated_before_any_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = write_scenario(tmp_path, {"aply": "x"})
    other = tmp_path / "none.scenario.yaml"
    assert main.run(["scenario", str(path), str(other), str(EXAMPLES)]) == 1
    captured = capsys.readouterr()
    assert captured.out == ""
    assert "did you mean apply?" in captured.err
    assert "none.scenario.yaml: No such file or directory" in captured.err


def test_check_validates_without_running(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["scenario", "--check", str(write_scenario(tmp_path, {"delete": "pod/none"}))]) == 0
    assert capsys.readouterr().out == "1 scenario validated\n"


@pytest.mark.parametrize(("profile", "node"), [("kube32", "esp32-node-01"), ("kubernetes", "linux-0")])
async def test_scenario_selects_profile(tmp_path: Path, profile: str, node: str) -> None:
    step = {"wait": {"object": f"node/{node}", "for": "condition=Ready"}}
    assert not await last_failure(tmp_path, step, cluster={"profile": profile})


async def test_only_strict_scenario_fails_on_kind_that_kube32_lacks(tmp_path: Path) -> None:
    steps = {"apply": [POD]}, {"apply": [{"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}}]}
    assert not await last_failure(tmp_path, *steps, cluster={"strict": False})
    assert "kube32 does not serve serviceaccounts" in await last_failure(tmp_path, *steps, cluster={"strict": True})
