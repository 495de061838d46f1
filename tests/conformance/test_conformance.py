"""Replay recorded kube-apiserver cases against a server without controllers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from kube32_sim.cluster.cluster import Cluster
from kube32_sim.options import ServeOptions
from tests.conformance.evaluation import KNOWN_GAPS, all_cases, check_result
from tests.conformance.player import Result, load_cases, play
from tests.support.servers import Server

CASES = load_cases()
SPECIAL = {identity for identity, case in CASES.items() if case.get("requires")}
ORDINARY = sorted(CASES.keys() - SPECIAL)
CONCURRENT_CASES = 16  # cases spend most of their time waiting

Outcome = Callable[[str], Result]


@pytest.fixture(scope="module")
def outcome(request: pytest.FixtureRequest, bare_server: Server) -> Iterator[Outcome]:
    """Replay the selected cases concurrently, and yield a function that returns a case's result."""
    chosen = [item.callspec.params["identity"] for item in request.session.items if hasattr(item, "callspec")
              and item.path == request.path]  # fmt: skip
    with ThreadPoolExecutor(CONCURRENT_CASES) as players:
        results: dict[str, Future[Result]] = {
            identity: players.submit(play, CASES[identity], bare_server.url, bare_server.token) for identity in chosen
        }
        yield lambda identity: results[identity].result()
        players.shutdown(cancel_futures=True)


@pytest.mark.parametrize("identity", ORDINARY)
def test_responses_match_recording(identity: str, outcome: Outcome) -> None:
    check_result(identity, CASES[identity], outcome(identity))


async def test_compacted_resource_versions_match_recording() -> None:
    (identity,) = SPECIAL
    async with Cluster(ServeOptions(port=0, nodes=0, controllers="none", profile="kubernetes")) as cluster:
        cluster.store.compact(cluster.store.revision)
        check_result(identity, CASES[identity], await asyncio.to_thread(play, CASES[identity], cluster.url))


def test_every_known_gap_names_a_case_and_a_reason() -> None:
    assert KNOWN_GAPS.keys() <= all_cases().keys()
    assert all(gap["steps"] and len(gap["reason"].split()) >= 3 for gap in KNOWN_GAPS.values())
