"""Start the servers that the differential tests share."""

from collections.abc import Iterator

import pytest

from tests.conformance.apiserver.pair import ServerPair, running_real_server, running_simulator


@pytest.fixture(scope="package")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    with (
        running_real_server(tmp_path_factory.mktemp("real")) as real,
        running_simulator(tmp_path_factory.mktemp("simulator")) as simulated,
    ):
        yield ServerPair(real, simulated)
