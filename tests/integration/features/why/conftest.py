"""Provide a cluster in each of the modes that `why` must explain."""

from collections.abc import Iterator

import pytest

from kube32_sim.cluster.cluster import Cluster

MODES = {"kube32": {}, "strict": {"strict": True}, "kubernetes": {"profile": "kubernetes"}}


@pytest.fixture(params=MODES.values(), ids=list(MODES))
def fleet(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Run the boards esp32-node-01 to esp32-node-03."""
    with Cluster(clock="virtual", nodes=3, board="generic", **request.param) as cluster:
        yield cluster
