"""Plain `pytest` names the remedy if the environment lacks a package that the tests need."""

import runpy
import sys

import pytest

from tests.support import dev_environment
from tests.support.servers import CLONE

INSTALL = "pip install --no-deps -r requirements/dev.txt && pip install -e ."


def test_guard_names_a_missing_package_and_the_command_that_installs_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "filelock", None)
    with pytest.raises(pytest.UsageError, match="such as filelock") as raised:
        runpy.run_path(dev_environment.__file__)
    assert INSTALL in str(raised.value)


def test_contributing_gives_the_same_command() -> None:
    assert INSTALL in (CLONE / "CONTRIBUTING.md").read_text(encoding="utf-8")
