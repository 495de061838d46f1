"""Replay the cases that match the recording only when RBAC is enabled."""

import asyncio
from pathlib import Path

import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.conformance.kubectl_player import RELEASE, load_commands, play_commands
from tests.conformance.player import load_cases, play
from tests.support import programs


def options() -> ServeOptions:
    return ServeOptions(port=0, nodes=0, controllers="none", profile="kubernetes", authorization_mode="RBAC")


async def test_service_account_token_responses_match_recording_with_rbac() -> None:
    case = load_cases()["subresources/serviceaccount-token"]
    async with Engine(options()) as cluster:
        result = await asyncio.to_thread(play, case, cluster.url)
    assert result.differing == {}


@pytest.mark.slow
async def test_kubectl_discovery_matches_recording_with_rbac() -> None:
    case = load_commands()["kubectl/discovery"]
    async with Engine(options()) as cluster:
        kubectl = Path(await asyncio.to_thread(programs.KUBECTL[RELEASE].path))
        result = await asyncio.to_thread(play_commands, case, cluster.url, kubectl)
    assert result.differing == {}
