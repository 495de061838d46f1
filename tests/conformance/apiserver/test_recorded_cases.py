"""Replay recorded kube-apiserver cases against a server without controllers."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.conformance.apis import recording
from tests.conformance.evaluation import CASES, KNOWN_GAPS, MISSING_REASON, all_cases, check_result, replay
from tests.conformance.player import Result, play
from tests.support.servers import Server

SPECIAL = {identity for identity, case in CASES.items() if case.get("requires")}
ORDINARY = sorted(CASES.keys() - SPECIAL)
WATCHING = {identity for identity, case in CASES.items() if any("watch" in step for step in case["steps"])}
CONCURRENT_CASES = 16  # watches spend most of their time waiting

Outcome = Callable[[str], Result]


@pytest.fixture(scope="module")
def outcome(request: pytest.FixtureRequest, bare_server: Server) -> Iterator[Outcome]:
    """Yield a function that returns a case's result. The selected cases that have watches run concurrently."""
    tests = [item for item in request.session.items if item.path == request.path and hasattr(item, "callspec")]
    chosen = [test.callspec.params["identity"] for test in tests]
    run = partial(replay, url=bare_server.url, token=bare_server.token)
    with ThreadPoolExecutor(CONCURRENT_CASES) as players:
        started = {identity: players.submit(run, identity) for identity in chosen if identity in WATCHING}
        yield lambda identity: started[identity].result() if identity in started else run(identity)
        players.shutdown(cancel_futures=True)


@pytest.mark.parametrize("identity", ORDINARY)
def test_responses_match_recording(identity: str, outcome: Outcome) -> None:
    check_result(identity, CASES[identity], outcome(identity))


async def test_compacted_resource_versions_match_recording() -> None:
    (identity,) = SPECIAL
    async with Engine(ServeOptions(port=0, nodes=0, controllers="none", profile="kubernetes")) as cluster:
        cluster.store.compact(cluster.store.revision)
        check_result(identity, CASES[identity], await asyncio.to_thread(play, CASES[identity], cluster.url))


def test_every_known_gap_names_a_case_and_a_reason() -> None:
    assert KNOWN_GAPS.keys() <= all_cases().keys() | recording.load_cases().keys()
    assert [case_id for case_id, gap in KNOWN_GAPS.items() if MISSING_REASON in gap["reason"]] == []
    assert all(gap["steps"] and len(gap["reason"].split()) >= 3 for gap in KNOWN_GAPS.values())
