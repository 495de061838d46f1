"""A shared server for the end-to-end tests. Tests that use it must confine themselves to their own `namespace`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.http import Http
from tests.support.kubectl import Kubectl
from tests.support.servers import FAST, Server, running_server


@pytest.fixture(scope="package")  # Otherwise its controllers would use CPU until the last unit test ends.
def full_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A shared server with all controllers, two nodes and short intervals."""
    with running_server(tmp_path_factory.mktemp("full"), "--board", "esp32-c6", *FAST) as server:
        yield server


@pytest.fixture
def http(full_server: Server) -> Iterator[Http]:
    """An HTTP client for `full_server`."""
    client = full_server.http()
    yield client
    client.close()


@pytest.fixture
def namespace(request: pytest.FixtureRequest, http: Http) -> Iterator[str]:
    """A new namespace on `full_server`, deleted after the test."""
    created = http.post("/api/v1/namespaces", {"metadata": {"generateName": "test-"}})
    name: str = created["metadata"]["name"]
    yield name
    http("DELETE", f"/api/v1/namespaces/{name}")


@pytest.fixture
def kubectl(full_server: Server, namespace: str, tmp_path: Path) -> Kubectl:
    """A kubectl for the shared full server, in the test's namespace."""
    home = tmp_path / "home"
    home.mkdir()
    return Kubectl(full_server.kubeconfig, home, namespace)
