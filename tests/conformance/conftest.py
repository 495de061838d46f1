"""Provide the cluster that the field cases run on."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.python_api.handle import BlockingCluster


@pytest.fixture
def cluster() -> Iterator[BlockingCluster]:
    with Cluster(profile="kubernetes", clock="virtual") as started:
        yield started
