"""Run each test with several kubectl versions. The default suite uses only the newest."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support import programs
from tests.support.kubectl import Kubectl
from tests.support.servers import Server

VERSIONS = [
    pytest.param(minor, id=f"1.{minor}", marks=() if program is programs.DEFAULT_KUBECTL else pytest.mark.slow)
    for minor, program in programs.KUBECTL.items()
]


@pytest.fixture(params=VERSIONS)
def kubectl(request: pytest.FixtureRequest, full_server: Server, namespace: str, tmp_path: Path) -> Kubectl:
    """Return each kubectl version, configured for the shared server and the test's namespace."""
    home = tmp_path / "home"
    home.mkdir()
    return Kubectl(full_server.kubeconfig, home, namespace, programs.KUBECTL[request.param].path(), request.param)
