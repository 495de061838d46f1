"""Fixtures for an RBAC-enabled server and an administrator's kubectl."""

from collections.abc import Iterator

import pytest

from tests.support.kubectl import Kubectl
from tests.support.operators import OPERATOR_SERVER_OPTIONS
from tests.support.servers import Server, running_server


@pytest.fixture(scope="package")
def rbac_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Run a shared server with two esp32-s3 nodes and one esp32-c3. Operators must use distinct names."""
    with running_server(tmp_path_factory.mktemp("rbac"), *OPERATOR_SERVER_OPTIONS) as server:
        yield server


@pytest.fixture
def admin(rbac_server: Server, tmp_path_factory: pytest.TempPathFactory) -> Kubectl:
    return Kubectl(rbac_server.kubeconfig, tmp_path_factory.mktemp("admin"))
