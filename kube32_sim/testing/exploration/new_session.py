"""Run one test of a suite in a new pytest session, which has its own cluster and imports the suite again."""

from __future__ import annotations

import os
import sys
from collections.abc import Generator
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import pytest

from kube32_sim.testing.exploration.child import ChildRun, discard_output
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.options import FIXTURE, RUN_PLUGIN, SESSION_FIXTURE

# These options of the user's command would start more processes, hide the test, or overwrite the parent's files.
_OVERRIDDEN_OPTIONS: dict[str, object] = {
    "numprocesses": 0,
    "dist": "no",
    "tx": [],
    "pyargs": False,
    "lf": False,
    "stepwise": False,
    "cacheclear": False,
    "xmlpath": None,
    "htmlpath": None,
    "report_log": None,
    "log_file": os.devnull,
}


class TestAddress(NamedTuple):
    """What another process needs in order to collect a test.

    Attributes:
        arguments: pytest's command line. Its paths are kept, because they determine the configuration files.
        name: The test's name within its file, with its classes and parameters.
        fixture: The fixture whose cluster gets the fault.
    """

    arguments: list[str]
    path: str
    name: str
    fixture: str

    @classmethod
    def from_item(cls, item: pytest.Function) -> TestAddress:
        arguments = list(map(str, item.config.invocation_params.args))
        # pytest warns about plugins that were imported before it started, as the simulator has been.
        added = ["-W", "ignore::pytest.PytestAssertRewriteWarning"]
        if hasattr(item.config.option, "no_cov"):
            added.append("--no-cov")  # pytest-cov would erase the parent's data when it starts.
        end = arguments.index("--") if "--" in arguments else len(arguments)
        arguments[end:end] = added
        fixture = FIXTURE if FIXTURE in item.fixturenames else SESSION_FIXTURE
        return cls(arguments, str(item.path), get_name_in_file(item), fixture)


def get_name_in_file(item: pytest.Item) -> str:
    """Return a name such as `TestPods::test_start[a]`. Unlike the node ID, it never includes an xdist group."""
    return "::".join(node.name for node in item.listchain() if isinstance(node, pytest.Class | pytest.Item))


def run_in_new_session(address: TestAddress, plan: RunPlan, connection: Connection, directory: str) -> None:
    """Collect and run a test, send the result, and wait to be killed."""
    run = ChildRun(plan, address.fixture, connection, directory)
    run.terminal = [os.dup(descriptor) for descriptor in (0, 1, 2)]
    discard_output()  # The user has already seen pytest's header.
    sys.argv = ["pytest", *address.arguments]
    code = pytest.main(address.arguments, plugins=[_SingleTest(address, run, directory)])
    run.abort(f"pytest exited with {int(code)} before it ran the test")


class _SingleTest:
    """A pytest plugin that narrows a session to one test, and hands that test to a `ChildRun`."""

    def __init__(self, address: TestAddress, run: ChildRun, directory: str) -> None:
        self._address = address
        self._run = run
        self._directory = directory
        self._item: pytest.Item | None = None
        self._problem = "a new process does not collect it; the IDs of its parameters must be the same in each process"

    def pytest_addhooks(self, pluginmanager: pytest.PytestPluginManager) -> None:
        pluginmanager.register(self._run, RUN_PLUGIN)

    @pytest.hookimpl(wrapper=True)
    def pytest_cmdline_main(self, config: pytest.Config) -> Generator[None, Any, Any]:
        vars(config.option).update(_OVERRIDDEN_OPTIONS, basetemp=os.path.join(self._directory, "pytest"))
        config.args = [self._address.path]
        return (yield)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._problem = f"a new process cannot collect it: {report.longreprtext.splitlines()[-1]}"

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        if get_name_in_file(item) == self._address.name:
            self._item = item

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self) -> None:
        if self._item is None:
            self._run.abort(self._problem)
        else:
            # Go through the hook, because its wrappers install the warning filters and the assertion messages.
            self._item.ihook.pytest_runtest_protocol(item=self._item, nextitem=None)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> None:
        self._run.run(item)
