"""Replay the recorded comparison. `python -m tools.record_blank_fields` makes it again."""

import pytest

from kube32_sim.features.strict.refused_bodies import check_values
from tests.conformance.kube32.blank_fields.cases import (
    build_body,
    build_collection_path,
    find_resource,
    list_seeded_cases,
    load_objects,
)
from tests.conformance.kube32.blank_fields.comparison import (
    find_missing_refusals,
    find_needless_refusals,
    load_refusals,
)
from tests.conformance.kube32.scenario import MODES
from tests.conformance.kube32.server import WITHOUT_RETRIES
from tests.conformance.kube32.simulator import Simulator


@pytest.fixture(scope="module")
def cases():
    return list_seeded_cases()


@pytest.fixture(scope="module")
def refused(cases):
    return load_refusals(cases)


def is_refused_before_decoding(case):
    return check_values(find_resource(case), build_body(case), case.verb) is not None


def test_strict_mode_refuses_what_kube32_refuses(cases, refused):
    assert find_missing_refusals([case for case in cases if case in refused]) == []


@pytest.mark.slow
def test_no_write_that_kube32_accepts_is_said_to_be_refused(cases, refused):
    assert find_needless_refusals([case for case in cases if case not in refused]) == []


def test_no_null_that_kube32_accepts_is_refused_before_decoding(cases, refused):
    accepted = [case for case in cases if case not in refused and case.value == "null"]
    assert find_needless_refusals(list(filter(is_refused_before_decoding, accepted))) == []


@pytest.mark.parametrize("mode", MODES)
def test_object_that_the_simulator_has_sent_can_be_written_back(mode, tmp_path):
    def write_back(server):
        for kind, obj in load_objects().items():
            collection = build_collection_path(kind)
            server.create(collection, obj)
            path = f"{collection}/{obj['metadata']['name']}"
            server.note(kind, server.put(path, server.get(path).body).verdict)
            server.delete(f"{path}?gracePeriodSeconds=0")

    verdicts = Simulator(WITHOUT_RETRIES, tmp_path, firmware="0.2", mode=mode).play(write_back)
    assert verdicts == dict.fromkeys(load_objects(), 200)
