"""Run each test with several kubectl versions: the newest by default, the oldest as a slow test, all in long runs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import programs
from tests.support.kubectl import Kubectl
from tests.support.seeds import choose_size
from tests.support.servers import FAST, Server, running_server

VERSIONS = [
    pytest.param(minor, id=f"1.{minor}", marks=() if program is programs.DEFAULT_KUBECTL else pytest.mark.slow)
    for minor, program in programs.KUBECTL.items()
    if minor in choose_size((min(programs.KUBECTL), max(programs.KUBECTL)), long=programs.KUBECTL.keys())
]


class QuietKubectl(Kubectl):
    """A kubectl whose calls also fail if they print a warning, which may reveal an incompatibility with its version."""

    __call__ = Kubectl.run_without_warnings


@pytest.fixture(scope="package")
def full_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A shared server with the kubernetes profile, because these clients use the whole upstream API."""
    with running_server(tmp_path_factory.mktemp("upstream"), "--profile", "kubernetes", *FAST) as server:
        yield server


@pytest.fixture(params=VERSIONS)
def kubectl(request: pytest.FixtureRequest, full_server: Server, namespace: str, tmp_path: Path) -> Kubectl:
    """Return each kubectl version, configured for the shared server and the test's namespace."""
    home = tmp_path / "home"
    home.mkdir()
    return QuietKubectl(full_server.kubeconfig, home, namespace, programs.KUBECTL[request.param].path(), request.param)
