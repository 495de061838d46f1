"""Provide a cluster in each of the modes that `why` must explain."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32

MODES = {"kube32": {}, "strict": {"strict": True}, "kubernetes": {"profile": "kubernetes"}}


@pytest.fixture(params=MODES.values(), ids=list(MODES))
def fleet(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    """Run the boards esp32-node-01 to esp32-node-03."""
    with Cluster(clock="virtual", nodes=3, board="generic", **request.param) as cluster:
        yield cluster
