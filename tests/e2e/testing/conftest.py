"""Fixtures for writing and running a user's test suite."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import Suite


@pytest.fixture
def suite(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> Suite:
    entry: Path = tmp_path_factory.mktemp("entry")
    return Suite(pytester, monkeypatch, entry)


@pytest.fixture
def production(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> Iterator[Kube32]:
    """A second simulator, which plays the cluster in the user's `~/.kube/config`."""
    # Stop pytester from unloading the modules that a cluster imports, since C extensions cannot be loaded twice.
    monkeypatch.setattr("_pytest.pytester.SysModulesSnapshot.restore", lambda _: None)
    with Cluster(nodes=0, kubeconfig=suite.home / ".kube/config") as cluster:
        yield cluster
