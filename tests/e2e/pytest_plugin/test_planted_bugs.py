"""Explore launchers and operators with a planted bug for each kind of fault, and their corrected versions."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.documents import blocks, find_missing_lines
from tests.support.plugin import Suite
from tests.support.seeds import choose_size
from tests.support.servers import CLONE

pytestmark = pytest.mark.slow
pytest_plugins = ["pytester"]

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
        "ignores-failed-delete": ("Leak", "delete-pods-1:500", "delete-pods-1:reset", "delete-pods-1:429"),
        "trusts-followed-log": ("Wrong result", "get-pods-log-1:close"),
        "ignores-deletion": ("Hang", "pod-1-pending:deleted"),
        "ignores-eviction": ("Hang", "pod-1-running:evicted"),
        "ignores-terminating": ("Hang", "pod-1-running:node-lost"),
    },
    "test_operator": {
        "stops-with-its-watch": ("Hang", "watch-configmaps-1:close"),
        "never-relists": ("Hang", "watch-configmaps-1:expire"),
        "ignores-conflict": ("Hang", "update-configmaps-1:conflict"),
    },
    "test_local_program": {"marks-done-first": ("Hang", "create-configmaps-1:killed")},
    "test_cache": {"trusts-cache": ("Wrong result", "watch-secrets-1:late")},
}


def write_suite(suite: Suite, faults_by_bug: dict[str, dict[str, tuple[str, ...]]]) -> None:
    """Write tests for the bugs, each of which is explored only with its faults, or with all if there are none."""
    suite.write(
        conftest=CONFTEST.format(bugs=faults_by_bug),
        programs=(PLANTED / "programs.py").read_text(encoding="utf-8"),
        test_cases=(PLANTED / "cases.py").read_text(encoding="utf-8"),
    )


@pytest.mark.parametrize("test", BUGS)
def test_each_planted_bug_is_found(suite: Suite, test: str) -> None:
    write_suite(suite, {test: {bug: choose_size(faults[1:], long=()) for bug, faults in BUGS[test].items()}})
    result = suite.run("--kube32-explore", "--kube32-explore-timeout=3s", "-v", "-k", test)

    result.assert_outcomes(failed=len(BUGS[test]))
    summaries = dict(re.findall(r"^\S+\[(\S+)\]: (.*\n(?:  .*\n)*)", result.stdout.str(), re.M))
    for bug, (verdict, *faults) in BUGS[test].items():
        for fault in faults:
            assert f"  {fault} {verdict.lower()}\n" in summaries[bug], bug


@pytest.mark.parametrize("repetition", range(choose_size(1, long=10)))
def test_corrected_programs_get_no_findings(suite: Suite, repetition: int) -> None:
    write_suite(suite, {test: {"correct": ()} for test in BUGS})
    result = suite.run("--kube32-explore", "-v")

    result.assert_outcomes(passed=len(BUGS))
    assert "not explored" not in result.stdout.str()
    for _, *faults in (expected for bugs in BUGS.values() for expected in bugs.values()):
        result.stdout.re_match_lines([rf"  {faults[0]} (survived|gave up)"])


def test_guide_finds_and_fixes_the_bugs_of_its_example(suite: Suite) -> None:
    guide = (CLONE / "docs/how-to/explore.md").read_text(encoding="utf-8")
    launcher = (CLONE / "examples/exploration/launcher.py").read_text(encoding="utf-8")
    test = (CLONE / "examples/exploration/test_launcher.py").read_text(encoding="utf-8")
    suite.write(launcher=launcher, test_launcher=test)
    # If the variable CI is set, pytest's short summary would repeat the whole report.
    output = suite.run("-rN", "--kube32-explore", "--kube32-explore-timeout=5s").stdout.str()
    heading = re.compile(r"^[A-Z][a-z ]+: \S+:\S+ \(.*\)$", re.M)
    assert heading.findall(output) == heading.findall(blocks(guide, "text")[0]) != []
    (readme_report,) = blocks((CLONE / "README.md").read_text(encoding="utf-8"), "text")
    assert find_missing_lines(readme_report, output) == []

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
