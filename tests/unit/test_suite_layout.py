"""Structural rules for the test suite."""

import re

import grimp
import pytest

from tests.support import quick_suite
from tests.support.servers import CLONE, run_python
from tests.support.suites import mark_unsampled_cases


def test_test_modules_and_conftest_files_are_not_imported() -> None:
    graph = grimp.build_graph("tests", cache_dir=None)
    imports = [
        f"{importer} imports {module}"
        for module in graph.modules
        if module.rpartition(".")[2].startswith(("test_", "conftest"))
        for importer in graph.find_modules_that_directly_import(module)
    ]
    assert not imports, "move the shared code to a helper module or to tests/support"


def test_every_test_directory_is_a_package() -> None:
    """Pytest adds other directories to `sys.path`, and the import graph omits them."""
    tests = (path.relative_to(CLONE) for path in (CLONE / "tests").rglob("test_*.py"))
    directories = {parent for path in tests if "node_modules" not in path.parts for parent in path.parents[:-1]}
    assert [path for path in directories if not (CLONE / path / "__init__.py").exists()] == []


def test_sample_marker_moves_the_other_cases_to_the_slow_suite(request: pytest.FixtureRequest) -> None:
    module = request.node.parent
    items = [pytest.Function.from_parent(module, name=f"test[{case}]", callobj=lambda: None) for case in range(6)]
    for item in items[:5]:
        item.add_marker(pytest.mark.sample(2))
    items[0].add_marker(pytest.mark.slow)
    mark_unsampled_cases(items)
    default = [item for item in items if not item.get_closest_marker("slow")]
    assert len(default) == 3
    assert items[5] in default


def test_cases_of_a_rule_are_never_sampled(request: pytest.FixtureRequest) -> None:
    module = request.node.parent
    items = [pytest.Function.from_parent(module, name=f"test[{case}]", callobj=lambda: None) for case in range(3)]
    for item in items:
        item.add_marker(pytest.mark.sample(1))
        item.add_marker(pytest.mark.rule("D10"))
    mark_unsampled_cases(items)
    assert [item for item in items if item.get_closest_marker("slow")] == []


def test_quick_suite_lists_existing_paths() -> None:
    assert [path for path in quick_suite.QUICK_PATHS if not path.exists()] == []


def test_quick_suite_has_tests_of_every_package() -> None:
    packages = {path.parent.name for path in CLONE.glob("kube32_sim/*/__init__.py")}
    tested = {part for path in quick_suite.QUICK_PATHS for part in path.relative_to(CLONE).parts}
    assert packages - tested == set()


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], ["test_listed"]),
        (["suite", "--ignore=suite/listed"], ["test_other"]),
        (["suite"], ["test_listed", "test_other"]),
        (["-m", ""], ["test_listed", "test_other"]),
        (["-k", "test_other"], ["test_other"]),
    ],
)
def test_quick_suite_runs_unless_tests_are_selected(
    arguments: list[str], expected: list[str], pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytester.makeini("[pytest]\ntestpaths = suite\naddopts = -m 'not slow'")
    pytester.makepyfile(**{f"suite/{name}/test_{name}": f"def test_{name}(): pass" for name in ("listed", "other")})
    monkeypatch.setattr(quick_suite, "QUICK_PATHS", {pytester.path / "suite/listed"})
    result = pytester.runpytest_inprocess("--disable-plugin-autoload", "-v", *arguments, plugins=[quick_suite])
    assert re.findall(r"::(\w+) PASSED", result.stdout.str()) == expected
    assert ("test --all` adds" in result.stdout.str()) == (arguments == [])


@pytest.mark.parametrize("level", ["unit", "integration"])
def test_folders_are_named_after_packages(level: str) -> None:
    root = CLONE / "tests" / level
    folders = {path.parent.relative_to(root).as_posix() for path in root.rglob("test_*.py")}
    product = CLONE / "kube32_sim"
    others = {name for name in folders if not ((product / name).is_dir() or (product / f"{name}.py").exists())}
    contributing = (CLONE / "docs/contributing/maintenance.md").read_text(encoding="utf-8")
    assert [name for name in others if f"`{name}/`" not in contributing] == [], "rename it, or list it as an exception"


@pytest.mark.parametrize("module", ["scheduler", "node_lifecycle", "deployment", "daemonset", "job", "endpoints"])
def test_code_map_names_every_test_file_of_a_kube32_controller(module: str) -> None:
    pattern = f"tests/*/controllers/kube32/test_{module}*.py"
    assert f"`{pattern}`" in (CLONE / "docs/architecture.md").read_text(encoding="utf-8")
    assert list(CLONE.glob(pattern))


def test_pytest_without_the_test_tools_names_the_command_to_use() -> None:
    result = run_python("-c", "import sys, pytest; sys.modules['xdist'] = None; sys.exit(pytest.main())", __file__)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "such as xdist; run `python3 run.py test`" in result.stderr
