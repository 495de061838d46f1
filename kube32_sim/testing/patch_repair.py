"""Repair our patches before each module is collected, and before each test, fixture and teardown runs."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import pytest

from kube32_sim.testing import patches

_PLUGIN = "kube32-patch-repair"


class _PatchRepair:
    """A pytest plugin. It uses finalizers, because no hook runs between other plugins' teardown and the fixtures'."""

    def pytest_collectstart(self) -> None:
        patches.repair()

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_fixture_setup(self, request: pytest.FixtureRequest) -> Generator[None, Any]:
        patches.repair()
        yield
        request.addfinalizer(patches.repair)

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any]:
        patches.repair()
        yield
        item.addfinalizer(patches.repair)

    def pytest_runtest_logfinish(self) -> None:
        patches.repair()  # Threads and exit handlers outlive the last test.


def ensure_patch_repair(config: pytest.Config) -> None:
    """Begin to repair the patches, unless that has been done."""
    if not config.pluginmanager.has_plugin(_PLUGIN):
        config.pluginmanager.register(_PatchRepair(), _PLUGIN)
