"""Run the cases of several tests in one pytest subprocess, because its imports take longer than most cases.

A module-scoped fixture calls `run_together`, and each test reads the result of its own case. A case that changes the
process, needs other settings, or is about the exit code or the summary needs a `plugin.Suite` of its own.
"""

import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from xml.etree import ElementTree

import pytest

from tests.support.plugin import DISABLED_PLUGINS, SETTINGS, set_up_environment

_OUTCOMES = {"failure": "failed", "error": "error", "skipped": "skipped"}  # by their tags in JUnit's format


@dataclass
class CaseResult:
    """What pytest has reported about one case."""

    problems: list[str] = field(default_factory=list)
    report: str = ""

    def assert_outcome(self, expected: str, *lines: str) -> None:
        """Check the outcome, and that the report has lines that match these patterns, in this order.

        The outcome is "passed", "failed", "skipped", or "error" if only the set-up or the teardown has failed.
        """
        __tracebackhide__ = True
        outcome = " and ".join(self.problems) or "passed"
        assert outcome == expected, f"expected {expected!r}, but got {outcome!r}\n{self.report}"
        pytest.LineMatcher(self.report.splitlines()).fnmatch_lines(lines)


@dataclass(frozen=True)
class SharedRun:
    """The results of a run, by names such as `test_module::test_function[id]`."""

    cases: Mapping[str, CaseResult]
    output: str

    def __getitem__(self, name: str) -> CaseResult:
        assert name in self.cases, f"{name} did not run\n{self.output}"
        return self.cases[name]


def run_together(tmp_path_factory: pytest.TempPathFactory, modules: Mapping[str, str], settings: str = "") -> SharedRun:
    """Run pytest in a new project, which has these modules by name, and these further lines in its pytest.ini."""
    home = tmp_path_factory.mktemp("project")
    (home / "pytest.ini").write_text(SETTINGS + settings, encoding="utf-8")
    for name, source in modules.items():
        (home / f"{name}.py").write_text(source, encoding="utf-8")
    options = (f"--basetemp={home / 'temp'}", "--junitxml=report.xml", "--continue-on-collection-errors")
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("HOME", str(home))
        monkeypatch.setenv("USERPROFILE", str(home))
        set_up_environment(monkeypatch, tmp_path_factory.mktemp("entry"))
        command = [sys.executable, "-m", "pytest", *DISABLED_PLUGINS, *options]
        result = subprocess.run(
            command, cwd=home, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
    output = result.stdout + result.stderr
    assert result.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), output

    cases: dict[str, CaseResult] = {}
    # A case that fails, and then has an error at its teardown, has two elements.
    for element in ElementTree.parse(home / "report.xml").iter("testcase"):
        case = cases.setdefault("{classname}::{name}".format_map(element.attrib), CaseResult())
        for child in element:
            if child.tag in _OUTCOMES:
                case.problems.append(_OUTCOMES[child.tag])
                case.report += f"{child.text}\n"
    return SharedRun(cases, output)
