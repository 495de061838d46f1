"""The recorded server went by RBAC: cases that differ without it agree with it, step by step."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from kube32_sim.cluster.cluster import Cluster
from kube32_sim.options import ServeOptions
from tests.conformance.kubectl_player import RELEASE, load_commands, play_commands
from tests.conformance.player import load_cases, play
from tests.support import programs


def options() -> ServeOptions:
    return ServeOptions(port=0, nodes=0, controllers="none", authorization_mode="RBAC")


async def test_an_account_without_bindings_may_do_nothing() -> None:
    case = load_cases()["subresources/serviceaccount-token"]
    async with Cluster(options()) as cluster:
        result = await asyncio.to_thread(play, case, cluster.url)
    assert result.differing == {}


@pytest.mark.slow
async def test_a_stranger_may_do_nothing() -> None:
    case = load_commands()["kubectl/discovery"]
    async with Cluster(options()) as cluster:
        kubectl = Path(await asyncio.to_thread(programs.KUBECTL[RELEASE].path))
        result = await asyncio.to_thread(play_commands, case, cluster.url, kubectl)
    assert result.differing == {}
