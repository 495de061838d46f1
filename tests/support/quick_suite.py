"""A pytest plugin that runs only the paths in tests/quick.txt, unless the command line selects tests.

Each xdist worker imports every module that is collected, so the other files are ignored instead of deselected.
"""

from pathlib import Path

import pytest

from tests.support.suites import is_regular_suite

_CLONE = Path(__file__).parents[2]
_LINES = (_CLONE / "tests/quick.txt").read_text(encoding="utf-8").splitlines()
QUICK_PATHS = {_CLONE / line for line in _LINES if line and not line.startswith("#")}
_PARENTS = {parent for path in QUICK_PATHS for parent in path.parents}


def _is_quick_path(path: Path) -> bool:
    return not QUICK_PATHS.isdisjoint((path, *path.parents))


def _is_quick_run(config: pytest.Config) -> bool:
    has_paths = config.args_source != pytest.Config.ArgsSource.TESTPATHS
    has_filter = any(config.getoption(name, None) for name in ("keyword", "lf"))
    return is_regular_suite(config) and not has_paths and not has_filter


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    is_ignored = _is_quick_run(config) and not _is_quick_path(collection_path) and collection_path not in _PARENTS
    return is_ignored or None  # False would override the other hooks.


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if _is_quick_run(config):
        terminalreporter.line(
            "This was the quick suite. `python3 run.py test --all` adds the other tests of every package,\n"
            "comparisons with real Kubernetes, and stress and browser tests; see docs/contributing/maintenance.md."
        )
