"""A pytest plugin that skips the tests that need the CEL library, but only on a Python for which it has no build.

A test can need the library through a manifest that a server in another process compiles. So instead of relying on
markers, the plugin puts a stand-in on every process's import path, which records each attempt to import the library.
"""

import os
from collections.abc import Generator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

import run

REASON = "the CEL library has no build for this Python; see docs/install.md"
_STAND_IN = Path(__file__).with_name("without_cel")


def pytest_configure(config: pytest.Config) -> None:
    if run.can_use_cel_wheels():
        return  # run.py installs the library here, so a test that misses it must fail.
    directory = TemporaryDirectory()
    config.add_cleanup(directory.cleanup)
    record = Path(directory.name, "imported")
    monkeypatch = pytest.MonkeyPatch()
    config.add_cleanup(monkeypatch.undo)
    monkeypatch.setenv("KUBE32_SIM_CEL_RECORD", str(record))
    monkeypatch.setenv("PYTHONPATH", str(_STAND_IN), prepend=os.pathsep)
    monkeypatch.syspath_prepend(_STAND_IN)
    config.pluginmanager.register(_Skipper(record))


class _Skipper:
    """Reports a module, fixture or test as skipped if the stand-in created the file `record` while it ran."""

    def __init__(self, record: Path) -> None:
        self._record = record
        self._fixture_errors: list[BaseException] = []

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        self._record.unlink(missing_ok=True)
        report = yield
        if report.failed and self._record.exists():
            _mark_skipped(report)
        return report

    def pytest_runtest_logstart(self) -> None:
        if self._record.exists():
            self._record.unlink()
            _clear_caches()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        error = call.excinfo.value if call.excinfo else None
        needs_cel = self._record.exists() or error in self._fixture_errors
        # Skip even a test that passed, because it may have seen an expression rejected for the wrong reason.
        if needs_cel and (report.failed or call.when == "call"):
            _mark_skipped(report)
            if error is not None and call.when == "setup":
                self._fixture_errors.append(error)  # A shared fixture raises it again, without another import.
        return report


def _clear_caches() -> None:
    """Clear the caches that would give the next test the same error without another attempt to import the library."""
    # These are slow to import, and most runs never get here.
    from kube32_sim.apis.cel import rules
    from tests.conformance import evaluation

    rules._compile_program.cache_clear()
    evaluation.replay.cache_clear()


def _mark_skipped(report: pytest.CollectReport | pytest.TestReport) -> None:
    report.outcome = "skipped"
    report.longrepr = (report.fspath, 1, f"Skipped: {REASON}")
