"""Replay the recorded kube-apiserver cases about the rules of individual kinds."""

import pytest

from tests.conformance.evaluation import CASES, check_result, list_case_ids, replay
from tests.support.servers import Server

AREAS = ("crd", "defaults", "events", "subresources", "table", "update", "validation")


@pytest.mark.parametrize("identity", list_case_ids(*AREAS))
def test_responses_match_recording(identity: str, bare_server: Server) -> None:
    check_result(identity, CASES[identity], replay(identity, url=bare_server.url, token=bare_server.token))
