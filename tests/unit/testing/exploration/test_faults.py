"""Test how exploration names its targets, and derives and orders its faults."""

from __future__ import annotations

import pytest

from kube32_sim.testing import ClientRequest
from kube32_sim.testing.exploration.faults import (
    EventNamer,
    RequestNamer,
    derive_faults,
    describe,
    prioritize,
    select_stable_faults,
)
from kube32_sim.testing.exploration.outcome import Fault, Outcome, RequestRecord
from tests.support.outcomes import END_STEP, pod, run

ERRORS = {"500", "429", "reset", "outage"}


def build(verb: str, name: str, resource: str = "pods") -> ClientRequest:
    target = {"group": "", "resource": resource, "subresource": "", "namespace": "default", "name": name}
    return ClientRequest(verb=verb, uri=f"/{resource}/{name}", user_agent="", time=0, **target)


def list_ids(outcome: Outcome, name: str = "") -> list[str]:
    return [fault.id for fault in derive_faults(outcome) if name in ("", fault.name)]


@pytest.mark.parametrize("polls", [2, 50])
def test_request_names_do_not_depend_on_the_number_of_polls(polls: int) -> None:
    requests = [*[build("get", "a")] * polls, build("get", "b"), build("delete", "a"), build("get", "a")]
    names = filter(None, map(RequestNamer().take_name, requests))
    assert list(names) == ["get-pods-1", "get-pods-2", "get-pods-3", "delete-pods-1", "get-pods-4"]


def test_exec_is_a_poll_only_if_it_repeats_its_command() -> None:
    requests = [build("get", f"a/exec?command=cat&command={file}") for file in "aaabc"]
    assert [bool(name) for name in map(RequestNamer().take_name, requests)] == [True, True, False, True, True]


def test_only_the_first_lease_renewals_are_named_and_they_do_not_end_a_poll() -> None:
    names = filter(None, map(RequestNamer().take_name, [build("update", "a", "leases"), build("get", "a")] * 4))
    assert list(names) == ["update-leases-1", "get-pods-1", "update-leases-2", "get-pods-2"]


def test_events_are_named_once_and_after_a_new_state() -> None:
    names: list[str] = []
    namer = EventNamer(names)
    namer.take_name("pods", "MODIFIED", "a", 1, "Pending")
    namer.take_name("pods", "MODIFIED", "a", 2, "Running")
    namer.take_name("pods", "MODIFIED", "a", 3, "Running")
    assert namer.take_name("pods", "MODIFIED", "a", 2, "Running") == "watch-pods-running-1"
    namer.take_name("pods", "DELETED", "a", 4, "Terminating")
    namer.take_name("secrets", "MODIFIED", "b", 5, "Running")
    changes = ["pods-modified-1", "pods-running-1", "pods-modified-2", "pods-deleted-1", "secrets-modified-1"]
    assert names == [f"watch-{change}" for change in changes]


@pytest.mark.parametrize(
    ("record", "names"),
    [
        (RequestRecord("get-pods-1", "get", 200), ERRORS),
        (RequestRecord("get-pods-1", "get", 403), set()),
        (RequestRecord("create-pods-1", "create", 400), ERRORS),
        (RequestRecord("create-pods-1", "create", 201), {*ERRORS, "lost-response", "conflict"}),
        (RequestRecord("create-pods-eviction-1", "create", 201), {*ERRORS, "lost-response"}),
        (RequestRecord("update-jobs-1", "update", 200, is_conditional=True), {*ERRORS, "lost-response", "conflict"}),
        (RequestRecord("patch-jobs-1", "patch", 200, is_restartable=True), {*ERRORS, "lost-response", "killed"}),
        (RequestRecord("watch-pods-1", "watch"), {*ERRORS, "close", "late", "expire"}),
        (RequestRecord("get-pods-exec-1", "get", 101, is_container_stream=True), {*ERRORS, "close"}),
        (RequestRecord("get-pods-log-1", "get", 200, is_container_stream=True), {*ERRORS, "close", "silent"}),
    ],
)
def test_request_gets_the_faults_that_apply_to_it(record: RequestRecord, names: set[str]) -> None:
    assert {fault.name for fault in derive_faults(run(requests=[record]))} == names


def test_pod_gets_faults_halfway_through_each_phase_that_lasts() -> None:
    instant = pod(("Pending", 1), ("Running", 5), ("Succeeded", 5), target="pod-1", inapplicable={"evicted"})
    endless = pod(("Running", 1), target="pod-2", inapplicable={"evicted", "node-lost"})
    assert derive_faults(run(instant, endless, pod(("Running", 1)), pod(("Pending", END_STEP), target="pod-3"))) == [
        Fault("pod-2-running", "deleted", 1.0),
        Fault("pod-1-pending", "node-lost", 2.0),
        Fault("pod-1-pending", "deleted", 2.0),
    ]


def test_each_kind_is_tried_for_each_verb_and_resource_before_any_is_repeated() -> None:
    targets = ["get-pods-1", "create-secrets-1", "create-secrets-2", "patch-jobs-1"]
    ids = list_ids(run(requests=[RequestRecord(target, target.split("-")[0], 200) for target in targets]))
    assert ids[:6] == [
        "create-secrets-1:lost-response",
        "create-secrets-1:500",
        "patch-jobs-1:lost-response",
        "patch-jobs-1:500",
        "get-pods-1:500",
        "create-secrets-1:outage",
    ]
    assert ids[-5:] == [f"create-secrets-2:{name}" for name in ("lost-response", "500", "outage", "reset", "429")]


def test_each_distinct_stream_of_the_code_is_closed_first() -> None:
    requests = [
        RequestRecord("create-pods-1", "create"),
        RequestRecord("watch-jobs-1", "watch", subject=("jobs",), is_own=True),
        *(RequestRecord(f"watch-pods-{number}", "watch", subject=(name,)) for number, name in enumerate("aab", 1)),
        RequestRecord("get-pods-exec-1", "get", is_container_stream=True, subject=("ls",)),
    ]
    ids = list_ids(run(requests=requests))
    assert ids[:4] == [
        "watch-pods-1:close",
        "get-pods-exec-1:close",
        "watch-pods-3:close",
        "create-pods-1:lost-response",
    ]
    assert ids.index("watch-pods-1:expire") < ids.index("create-pods-1:500") < ids.index("watch-pods-2:close")


def test_watches_that_were_opened_before_the_test_expire_first() -> None:
    requests = [RequestRecord("create-pods-1", "create"), RequestRecord("watch-a-1", "watch")]
    events = ["watch-a-added-1", "watch-b-added-1", "watch-b-deleted-1", "watch-c-added-1"]
    targets = [fault.target for fault in derive_faults(run(requests=requests, watch_events=events))]
    assert targets[:4] == ["watch-a-1", "watch-b-deleted-1", "watch-c-added-1", "create-pods-1"]


def test_own_requests_come_after_those_of_a_local_program_and_have_other_ids() -> None:
    own = [RequestRecord("get-pods-1", "get", is_own=True), RequestRecord("get-jobs-1", "get", is_own=True)]
    outcome = run(requests=[*own, RequestRecord("get-pods-1", "get", is_local=True)])
    assert list_ids(outcome, "500") == ["get-pods-1:500", "test-get-pods-1:500", "get-jobs-1:500"]


@pytest.mark.parametrize("name", ["close-before", "expire-before"])
def test_watch_ends_before_a_deletion_and_before_the_first_and_last_changes(name: str) -> None:
    outcome = run(watch_events=[*(f"watch-jobs-modified-{number}" for number in range(1, 6)), "watch-jobs-deleted-1"])
    events = ["deleted-1", "modified-1", "modified-2", "modified-5"]
    assert list_ids(outcome, name) == [f"watch-jobs-{event}:{name}" for event in events]


def test_only_faults_of_both_runs_are_stable() -> None:
    first = [Fault("get-pods-2", "500"), Fault("pod-1-running", "deleted", 3.0)]
    second = [Fault("pod-1-running", "deleted", 2.0), Fault("get-pods-3", "500")]
    assert select_stable_faults(first, second) == second[:1]


def test_productive_kinds_get_more_turns() -> None:
    requests = [RequestRecord(f"get-{resource}-1", "get") for resource in "abcdef"]
    names = [fault.name for fault in derive_faults(run(requests=requests, watch_events=["watch-a-deleted-1"]))]
    assert " ".join(names[:10]) == "expire-before 500 500 close-before 500 outage 500 500 500 outage"


def test_only_the_conflict_of_a_create_is_about_a_quota() -> None:
    faults = [Fault("create-pods-1", "conflict"), Fault("create-pods-1", "500"), Fault("update-pods-1", "conflict")]
    assert ["ResourceQuota" in describe(fault) for fault in faults] == [True, False, False]


def test_streams_and_conflicts_come_first_and_other_tried_faults_last() -> None:
    repeated = Fault("get-pods-1", "500", site="app.py:1")
    other_site = Fault("get-pods-2", "500", site="app.py:2")
    other_kind = Fault("get-pods-1", "429", site="app.py:1")
    conflict = Fault("create-pods-1", "conflict")
    stream = Fault("watch-pods-1", "expire")
    tried = [repeated._replace(target="get-pods-7"), conflict, stream]

    ordered = prioritize([repeated, other_site, conflict, other_kind, stream], tried)
    assert ordered == [conflict, stream, other_site, other_kind, repeated]
