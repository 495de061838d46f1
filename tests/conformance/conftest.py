"""Provide the cluster that the field cases run on."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual") as started:
        yield started
