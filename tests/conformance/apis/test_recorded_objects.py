"""The simulator defaults, validates and prints objects as kube-apiserver did in `objects.jsonl.xz`."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apis.recording import TOPICS, load_cases, play
from tests.conformance.apiserver.comparison import Exchange, Response
from tests.conformance.apiserver.known_differences import assert_agreement
from tests.conformance.apiserver.pair import NEWER_ADMISSION, Connection, write_token_file
from tests.support.apiserver import bare_cluster
from tests.support.servers import ADMIN_TOKEN

cases = pytest.fixture(load_cases, scope="module", name="cases")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    tokens = write_token_file(tmp_path_factory.mktemp("tokens"))
    with (
        bare_cluster(clock="virtual", token_file=tokens, disable_admission_plugins=NEWER_ADMISSION) as cluster,
        closing(Connection(cluster.url, ADMIN_TOKEN)) as connection,
    ):
        yield connection


@pytest.mark.parametrize("topic", TOPICS)
def test_simulator_reproduces_recorded_responses(server: Connection, cases: list[JsonObject], topic: str) -> None:
    exchanges = [
        Exchange(request, Response(**recorded), response)
        for case in cases
        if case["topic"] == topic
        for (request, response), recorded in zip(play(server, case), case["responses"], strict=True)
    ]
    assert exchanges, "add a case with `python -m tools.record_objects FILE`"
    assert_agreement(exchanges)
