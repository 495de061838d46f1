"""Test which tests are skipped for lack of the CEL library."""

import sys

import pytest

import run
from tests.support import cel_skips

TESTS = """
import contextlib, subprocess, sys, pytest

@pytest.fixture(scope="module")
def shared():
    import cel_expr_python

def test_fixture(shared): ...
def test_same_fixture(shared): ...

def test_other_process():
    subprocess.run([sys.executable, "-c", "import cel_expr_python"], check=True)

def test_handled_error():
    with contextlib.suppress(ImportError):
        import cel_expr_python

def test_unrelated_failure(): assert False
def test_unrelated_success(): ...

def test_preloading():
    subprocess.run([sys.executable, "-c", "from kube32_sim.testing.preload import *; preload_modules()"], check=True)
"""


def run_without_cel(pytester: pytest.Pytester, *, has_wheel: bool) -> pytest.RunResult:
    pytester.makepyfile(test_functions=TESTS, test_module="import cel_expr_python")
    missing = pytester.makepyfile(**{"missing/cel_expr_python": "raise ModuleNotFoundError"}).parent
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(run, "can_use_cel_wheels", lambda: has_wheel)
        monkeypatch.setattr(cel_skips, "_clear_caches", lambda: None)  # Other tests share them.
        monkeypatch.delitem(sys.modules, "cel_expr_python", raising=False)
        monkeypatch.syspath_prepend(missing)
        monkeypatch.setenv("PYTHONPATH", str(missing))
        options = ("--disable-plugin-autoload", "--continue-on-collection-errors", "-rs")
        return pytester.runpytest_inprocess(*options, plugins=[cel_skips])


def test_only_tests_that_need_cel_are_skipped_where_it_has_no_build(pytester: pytest.Pytester) -> None:
    result = run_without_cel(pytester, has_wheel=False)
    result.assert_outcomes(skipped=5, failed=1, passed=2)
    assert "the CEL library has no build for this Python" in result.stdout.str()


def test_nothing_is_skipped_where_cel_should_be_installed(pytester: pytest.Pytester) -> None:
    run_without_cel(pytester, has_wheel=True).assert_outcomes(errors=3, failed=2, passed=3)
