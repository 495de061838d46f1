"""Fixtures for a cluster with the external board `n` and its pod `p`."""

from functools import partial

import pytest

from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.board import REGISTRATION, send_as_board
from tests.support.objects import pod


@pytest.fixture
def options():
    return {}


@pytest.fixture
async def cluster(options):
    async with Engine(nodes=0, clock="virtual", **options) as running:
        await running.client.create(NODES, "", REGISTRATION)
        await running.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}, labels={"app": "a"}))
        yield running


@pytest.fixture
def send(cluster):
    return partial(send_as_board, cluster.port)
