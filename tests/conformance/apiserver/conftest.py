"""Start the servers that the differential tests share."""

from collections.abc import Iterator

import pytest

from tests.conformance.apiserver.pair import ServerPair, running_pair


@pytest.fixture(scope="package")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    with running_pair(tmp_path_factory.mktemp("pair")) as running:
        yield running
