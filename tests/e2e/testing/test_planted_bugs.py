"""Explore launchers and operators with a planted bug for each kind of fault, and their corrected versions."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

import pytest

from tests.support.documents import blocks
from tests.support.plugin import SETTINGS, Suite
from tests.support.seeds import choose_size
from tests.support.servers import CLONE

pytestmark = pytest.mark.slow

PLANTED = Path(__file__).with_name("planted")
CONFTEST = """
from kube32_sim.testing.exploration import exploration

BUGS = {bugs!r}
derive_faults = exploration.derive_faults

def pytest_generate_tests(metafunc):
    metafunc.parametrize("bug", BUGS.get(metafunc.function.__name__, ()))

def pytest_runtest_logstart(nodeid):
    faults = BUGS[nodeid.partition("::")[2].partition("[")[0]][nodeid.partition("[")[2][:-1]]
    exploration.derive_faults = lambda outcome: [f for f in derive_faults(outcome) if not faults or f.id in faults]
"""
BUGS = {
    "test_launcher": {
        "generates-name": ("Duplicate", "create-pods-1:lost-response"),
        "fails-on-already-exists": ("Abandoned work", "create-pods-1:lost-response"),
        "ignores-failed-delete": ("Leak", "delete-pods-1:500", "delete-pods-1:429"),
        "trusts-followed-log": ("Wrong result", "get-pods-log-1:close"),
        "follows-log-without-timeout": ("Hang", "get-pods-log-1:silent"),
        "takes-end-of-watch-for-timeout": ("Wrong result", "watch-pods-1:close"),
        "ignores-deletion": ("Hang", "pod-1-pending:deleted"),
        "ignores-eviction": ("Hang", "pod-1-running:evicted"),
        "ignores-terminating": ("Hang", "pod-1-running:node-lost"),
        "takes-conflict-for-existing": ("Hang", "create-pods-1:conflict"),
        "expects-log-path": ("Crash", "pod-1-running:evicted"),
        "never-retries": ("Not retried", "delete-pods-1:500", "delete-pods-1:reset"),
    },
    "test_wait": {"returns-with-its-watch": ("Wrong result", "watch-pods-running-1:close-before")},
    "test_leader": {"keeps-leading": ("Wrong result", "patch-leases-2:outage")},
    "test_exec": {"ignores-missing-status": ("Wrong result", "get-pods-exec-1:close")},
    "test_operator": {
        "stops-with-its-watch": ("Hang", "watch-configmaps-1:close"),
        "never-relists": ("Hang", "watch-configmaps-1:expire"),
        "ignores-conflict": ("Hang", "update-configmaps-1:conflict"),
    },
    "test_local_program": {"marks-done-first": ("Hang", "create-configmaps-1:killed")},
    "test_cache": {"trusts-cache": ("Wrong result", "watch-secrets-1:late")},
}
KIND_BUGS = {
    "test_task": {
        "counts-twice": ("Wrong result", "patch-configmaps-1:lost-response"),
        "drops-update": ("Wrong result", "patch-configmaps-2:500"),
        "takes-failure-for-success": ("Wrong result", "pod-1-running:evicted"),
        "stays-running": ("Hang", "pod-1-running:deleted"),
        "misses-deletions": ("Hang", "watch-configmaps-deleted-1:expire-before"),
    },
}
"""The bugs of an operator that runs as a local program, in a suite that needs `--kube32-cluster`."""
KIND_SETTINGS = """
addopts = --kube32-cluster
kube32_profile = kubernetes
kube32_tls_self_signed = true
kube32_authorization_mode = AlwaysAllow
kube32_local_programs = programs.yaml
"""


def write_suite(suite: Suite, faults_by_bug: dict[str, dict[str, tuple[str, ...]]]) -> None:
    """Write tests for the bugs, each of which is explored only with its faults, or with all if there are none."""
    is_for_kind = faults_by_bug.keys() <= KIND_BUGS.keys()
    suite.write(
        conftest=CONFTEST.format(bugs=faults_by_bug),
        programs=(PLANTED / "programs.py").read_text(encoding="utf-8"),
        test_cases=(PLANTED / ("kind_cases.py" if is_for_kind else "cases.py")).read_text(encoding="utf-8"),
    )
    if is_for_kind:
        command = [sys.executable, "-I", "-S", str(PLANTED / "task_operator.py")]
        (suite.home / "programs.yaml").write_text(json.dumps([{"match": {"image": "operator"}, "command": command}]))
        suite.settings(SETTINGS + KIND_SETTINGS)


@pytest.mark.parametrize("test", BUGS)
def test_each_planted_bug_is_found(suite: Suite, test: str) -> None:
    bugs = BUGS[test]
    write_suite(suite, {test: {bug: choose_size(faults[1:], long=()) for bug, faults in bugs.items()}})
    result = suite.run("--kube32-explore", "--kube32-explore-timeout=3s", "-v", "-k", test)

    notes = sum(verdict == "Not retried" for verdict, *_ in bugs.values())
    result.assert_outcomes(failed=len(bugs) - notes, passed=notes)
    summaries = dict(re.findall(r"^\S+\[(\S+)\]: (.*\n(?:  .*\n)*)", result.stdout.str(), re.M))
    for bug, (verdict, *faults) in bugs.items():
        for fault in faults:
            assert f"  {fault} {verdict.lower()}" in summaries[bug], bug


def test_bugs_of_a_local_operator_are_found_by_a_suite_for_kind(suite: Suite) -> None:
    bugs = KIND_BUGS["test_task"]
    write_suite(suite, {"test_task": {"+".join(bugs): tuple(fault for _, fault in bugs.values())}})
    result = suite.run("--kube32-explore", "--kube32-explore-timeout=8s", "-v")

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines_random([f"  {fault} {verdict.lower()}" for verdict, fault in bugs.values()])
    result.stdout.fnmatch_lines(['  configmaps/a: data.count is "2"; without the fault, it is "1"'])


@pytest.mark.parametrize("bugs_by_test", [BUGS, KIND_BUGS], ids=["fixture", "kind"])
@pytest.mark.parametrize("repetition", range(choose_size(1, long=10)))
def test_corrected_programs_get_no_findings(
    suite: Suite, bugs_by_test: dict[str, dict[str, tuple[str, ...]]], repetition: int
) -> None:
    planted = {test: tuple(expected[1] for expected in bugs.values()) for test, bugs in bugs_by_test.items()}
    # The operator has over a hundred faults, and `test_wait` repeats those of `test_launcher`.
    sampled = choose_size((*KIND_BUGS, "test_wait"), long=())
    write_suite(suite, {test: {"correct": faults if test in sampled else ()} for test, faults in planted.items()})
    result = suite.run("--kube32-explore", "-v")

    result.assert_outcomes(passed=len(planted))
    assert "not explored" not in result.stdout.str()
    for fault in (fault for faults in planted.values() for fault in faults):
        result.stdout.re_match_lines([rf"  {fault} (survived|gave up)"])


def test_guide_finds_and_fixes_the_bugs_of_its_example(suite: Suite) -> None:
    guide = (CLONE / "docs/how-to/explore.md").read_text(encoding="utf-8")
    launcher = (CLONE / "examples/exploration/launcher.py").read_text(encoding="utf-8")
    test = (CLONE / "examples/exploration/test_launcher.py").read_text(encoding="utf-8")
    suite.write(launcher=launcher, test_launcher=test)
    # If the variable CI is set, pytest's short summary would repeat the whole report.
    output = suite.run("-rN", "--kube32-explore", "--kube32-explore-timeout=5s").stdout.str()
    heading = re.compile(r"^[A-Z][a-z ]+: \S+:\S+ \(.*\)$", re.M)
    assert heading.findall(output) == heading.findall(blocks(guide, "text")[0]) != []

    (diff,) = blocks(guide, "diff")
    for hunk in diff.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        before = "".join(line[1:] for line in lines if line[0] != "+")
        assert before in launcher
        launcher = launcher.replace(before, "".join(line[1:] for line in lines if line[0] != "-"))
    suite.write(launcher=launcher)
    result = suite.run("--kube32-explore")
    result.assert_outcomes(passed=1)
    result.stdout.re_match_lines([r".*: \d+ faults: \d+ survived, \d+ gave up$"])
