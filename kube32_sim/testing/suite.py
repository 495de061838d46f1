"""The pytest plugin that `--kube32-cluster` registers, which runs a suite written for kind on a simulated cluster."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Generator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.testing.clusters import CLUSTERS, start_cluster
from kube32_sim.testing.isolation.defaults import Target
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import SESSION_FIXTURE

# This attribute of a test's report says whether the cluster has received requests. It is stored there because reports
# are what xdist workers send back to the main pytest process.
HAS_REQUESTS = "kube32_has_requests"
NO_REQUESTS = (
    "kube32-sim: no request arrived at the cluster of --kube32-cluster. If these tests use Kubernetes, they load "
    "another kubeconfig and may have reached another cluster; make them read the file that $KUBECONFIG names."
)


class SuiteCluster:
    """Runs the `kube32_session` cluster from before the first conftest.py is imported until pytest exits."""

    def __init__(self, config: pytest.Config) -> None:
        """Start the cluster. Raise `pytest.UsageError` if its settings are invalid."""
        directory = tempfile.mkdtemp(prefix="kube32-")
        config.add_cleanup(partial(shutil.rmtree, directory, ignore_errors=True))
        try:
            self.cluster = start_cluster(config, SESSION_FIXTURE, [], Path(directory, "kubeconfig"))
        except (pytest.UsageError, OSError) as error:
            raise pytest.UsageError(f"--kube32-cluster: {error}") from None
        config.add_cleanup(self.cluster.running.close)
        isolation = ensure_isolation(config)
        isolation.isolate_process(
            Target(self.cluster.running.ensure_kubeconfig(), self.cluster.engine.access), self.cluster.running
        )
        # Exit handlers need a kubeconfig that still exists, or kubectl would try localhost:8080.
        config.add_cleanup(partial(isolation.retarget_process, None))
        self._has_run_tests = False
        self._has_requests = False

    def pytest_collection_finish(self) -> None:
        """Load the cluster's code before a test's mocks, because the tests need not use any of our fixtures."""
        from kube32_sim.testing.preload import preload_modules  # A run without a cluster need not load this.

        preload_modules()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any]:
        report = (yield).get_result()
        times = (entry.engine.get_last_request_time() for entry in item.config.stash[CLUSTERS])
        setattr(report, HAS_REQUESTS, any(time >= 0 for time in times))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_run_tests |= hasattr(report, HAS_REQUESTS)
        self._has_requests |= getattr(report, HAS_REQUESTS, False)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> None:
        if nextitem is None:
            self.cluster.running.raise_background_errors()

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        has_failed_to_collect = not self._has_run_tests and "error" in terminalreporter.stats
        has_requests = self._has_requests or self.cluster.engine.get_last_request_time() >= 0
        if (self._has_run_tests or has_failed_to_collect) and not has_requests:
            terminalreporter.write_line(NO_REQUESTS, yellow=True)
