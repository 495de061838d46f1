"""Run small test suites in a pytest subprocess that discovers the plugin through its entry point."""

import os
import shutil
import tomllib
from pathlib import Path

import pytest

from tests.support.programs import DEFAULT_KUBECTL
from tests.support.servers import CLONE

SETTINGS = "[pytest]\nasyncio_default_fixture_loop_scope = function\n"
_UNUSED_PLUGINS = (
    "anyio",
    "cacheprovider",
    "fakefs",
    "hypothesispytest",
    "pytest-kind",
    "pytest-kubernetes",
    "schemathesis",
)
DISABLED_PLUGINS = tuple(f"-pno:{name}" for name in _UNUSED_PLUGINS)
_OWN_PLUGIN = "rare_collections"


def install_entry_points(directory: Path) -> Path:
    """Write package metadata with this checkout's pytest entry points to `directory`, and return it."""
    with (CLONE / "pyproject.toml").open("rb") as file:
        points = tomllib.load(file)["project"]["entry-points"]["pytest11"]
    folder = directory / "kube32_sim_here-0.dist-info"
    folder.mkdir(parents=True)
    (folder / "METADATA").write_text("Metadata-Version: 2.1\nName: kube32-sim-here\nVersion: 0\n")
    lines = [f"{name} = {module}" for name, module in points.items()]
    (folder / "entry_points.txt").write_text("\n".join(["[pytest11]", *lines]))
    return directory


def set_up_environment(monkeypatch: pytest.MonkeyPatch, entry: Path) -> None:
    """Make pytest subprocesses find the plugin and kubectl, using the empty directory `entry`."""
    folders = (CLONE, CLONE / "controllers", install_entry_points(entry))
    shutil.copy(Path(__file__).with_name(f"{_OWN_PLUGIN}.py"), entry)
    monkeypatch.setenv("PYTEST_PLUGINS", _OWN_PLUGIN)  # With -p, reports would mention it.
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(map(str, folders)), prepend=os.pathsep)
    monkeypatch.setenv("PATH", str(Path(DEFAULT_KUBECTL.path()).parent), prepend=os.pathsep)
    # With CI or BUILD_NUMBER set, pytest repeats each failure's whole message in its summary.
    for name in ("KUBECONFIG", "KUBECACHEDIR", "PYTEST_ADDOPTS", "CI", "BUILD_NUMBER"):
        monkeypatch.delenv(name, raising=False)


class Suite:
    """A temporary user project whose tests use the plugin."""

    def __init__(self, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, entry: Path) -> None:
        self.home = pytester.path
        self._pytester = pytester
        set_up_environment(monkeypatch, entry)
        self.distribution = next(entry.glob("*.dist-info"))
        self.settings(SETTINGS)

    def settings(self, text: str) -> None:
        self._pytester.makefile(".ini", pytest=text)

    def write(self, **files: str) -> None:
        self._pytester.makepyfile(**files)

    def run(self, *options: str, timeout: float | None = None) -> pytest.RunResult:
        return self._pytester.runpytest_subprocess(*DISABLED_PLUGINS, *options, timeout=timeout)
