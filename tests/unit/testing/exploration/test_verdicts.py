"""Test the verdict rules on stored outcomes."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.causes import group_by_cause
from kube32_sim.testing.exploration.outcome import (
    AFTER_TEST,
    BEFORE_TEARDOWN,
    JOBS,
    Author,
    DisruptedRequest,
    Fault,
    LoggedError,
    ObjectRecord,
    Outcome,
    Write,
)
from kube32_sim.testing.exploration.verdicts import Judgment, Verdict, confirm, find_variation, judge
from tests.support.outcomes import (
    API_FAULT,
    CHECK,
    CLEANED_UP,
    END_STEP,
    ERROR,
    FAILURE_STEP,
    FAULT_STEP,
    KEPT,
    LINE,
    POD_FAULT,
    STILL_RUNNING,
    VICTIM,
    pod,
    run,
    widget,
    write,
)

TIMEOUT = CHECK._replace(kind="timeout")
HANG = ERROR._replace(kind="hang")
OWN_REQUEST = CHECK._replace(kind="own-request")
KILLED = Fault("patch-widgets-1", "killed")
LOGGED = LoggedError("app.py:1", "failed", step=6)
LOGGED_CRASH = LOGGED._replace(is_crash=True)
RETRIED = [DisruptedRequest("pods", retry_step=7)]
NEVER_RETRIED = [DisruptedRequest("pods")]
EARLIER_POD = pod(("Running", 1, LINE - 1))
RUNNING = write("phase", "Running", step=2)
OPERATOR = Baseline(
    [run(writes=[RUNNING, write("phase", "Done")], final_state=[widget(phase="Done")], waits={LINE: 2})]
)


def decide(fault: Fault, without_fault: ObjectRecord, outcome: Outcome) -> Verdict:
    return judge(fault, Baseline([run(without_fault)]), outcome).verdict


@pytest.mark.parametrize(
    ("outcome", "verdict"),
    [
        (run(CLEANED_UP), Verdict.SURVIVED),
        (run(KEPT, fault_step=None), Verdict.NOT_REACHED),
        (run(KEPT), Verdict.LEAK),
        (run(replace(KEPT, is_collected=True)), Verdict.SURVIVED),
        (run(pod(("Running", 1), ("Succeeded", 8), ("Terminating", 9))), Verdict.SURVIVED),
        (run(CLEANED_UP, pod(("Terminating", 1), resource="secrets"), written_resources={"secrets"}), Verdict.LEAK),
        (run(CLEANED_UP, pod(("Running", 1), resource="secrets")), Verdict.SURVIVED),
        (run(CLEANED_UP, CLEANED_UP), Verdict.DUPLICATE),
        (run(CLEANED_UP, replace(CLEANED_UP, creator="other")), Verdict.SURVIVED),
        (run(CLEANED_UP, pod(("Running", 10), ("Gone", 11))), Verdict.SURVIVED),
        (run(CLEANED_UP, pod(("Running", 9), ("Succeeded", 10), ("Gone", 11))), Verdict.WRONG_RESULT),
        (run(pod(("Running", 1), ("Succeeded", FAILURE_STEP + 1), ("Gone", 12))), Verdict.WRONG_RESULT),
        (run(pod(("Running", 1), ("Terminating", 7), success_step=8)), Verdict.WRONG_RESULT),
        (run(errors=[LOGGED]), Verdict.WRONG_RESULT),
        (run(disrupted=[DisruptedRequest("pods", is_own=True)]), Verdict.INCONCLUSIVE),
        (run(KEPT, disrupted=[DisruptedRequest("pods", is_own=True)]), Verdict.INCONCLUSIVE),
        (run(CLEANED_UP, disrupted=[DisruptedRequest("pods", is_own=True)]), Verdict.SURVIVED),
        (run(CLEANED_UP, errors=[LOGGED_CRASH]), Verdict.SURVIVED),
        (run(CLEANED_UP, errors=[LOGGED_CRASH._replace(is_fatal=True)]), Verdict.CRASH),
    ],
)
def test_passed_test_is_judged_by_its_pods_after_an_api_fault(outcome: Outcome, verdict: Verdict) -> None:
    assert decide(API_FAULT, CLEANED_UP, outcome) == verdict


@pytest.mark.parametrize(
    ("fields", "verdict"),
    [
        ({"failure": ERROR}, Verdict.GAVE_UP),
        ({"failure": ERROR._replace(kind="crash")}, Verdict.CRASH),
        ({"failure": ERROR._replace(kind="skip")}, Verdict.INCONCLUSIVE),
        ({"failure": ERROR._replace(kind="skip"), "errors": [LOGGED_CRASH]}, Verdict.INCONCLUSIVE),
        ({"failure": HANG, "simulator_error": "AttributeError"}, Verdict.INCONCLUSIVE),
        ({"failure": HANG}, Verdict.HANG),
        ({"failure": HANG, "disrupted": [*RETRIED, DisruptedRequest("pods", is_own=True)]}, Verdict.INCONCLUSIVE),
        ({"failure": HANG, "disrupted": [*RETRIED, DisruptedRequest("pods", is_own=True, retry_step=7)]}, Verdict.HANG),
        ({"failure": TIMEOUT, "errors": [LOGGED]}, Verdict.HANG),
        ({"failure": TIMEOUT, "errors": [LOGGED_CRASH]}, Verdict.CRASH),
        ({"failure": CHECK}, Verdict.WRONG_RESULT),
        ({"failure": CHECK._replace(text="assert <Result 500 Internal Server Error>")}, Verdict.WRONG_RESULT),
        ({"failure": CHECK, "errors": [LOGGED]}, Verdict.GAVE_UP),
        ({"failure": CHECK, "errors": [LOGGED._replace(step=FAULT_STEP)]}, Verdict.WRONG_RESULT),
        ({"failure": TIMEOUT, "disrupted": [DisruptedRequest("leases", retry_step=11)]}, Verdict.INCONCLUSIVE),
        ({"failure": CHECK, "disrupted": RETRIED}, Verdict.WRONG_RESULT),
        ({"failure": CHECK, "disrupted": [DisruptedRequest("pods", retry_step=11)]}, Verdict.INCONCLUSIVE),
        ({"failure": ERROR, "disrupted": [DisruptedRequest("pods", retry_step=11)]}, Verdict.GAVE_UP),
        ({"failure": CHECK, "disrupted": [DisruptedRequest("leases", retry_step=11)]}, Verdict.WRONG_RESULT),
        ({"failure": CHECK, "disrupted": [DisruptedRequest("pods", is_own=True)]}, Verdict.INCONCLUSIVE),
        ({"failure": CHECK._replace(examines_requests=True), "disrupted": RETRIED}, Verdict.INCONCLUSIVE),
        ({"failure": CHECK._replace(examines_requests=True), "disrupted": NEVER_RETRIED}, Verdict.WRONG_RESULT),
        ({"failure": OWN_REQUEST._replace(status=500), "disrupted": NEVER_RETRIED}, Verdict.INCONCLUSIVE),
        ({"failure": OWN_REQUEST._replace(status=404), "disrupted": NEVER_RETRIED}, Verdict.WRONG_RESULT),
        ({"failure": OWN_REQUEST, "disrupted": NEVER_RETRIED, "fault_line": LINE}, Verdict.INCONCLUSIVE),
        ({"failure": OWN_REQUEST, "disrupted": NEVER_RETRIED, "fault_line": LINE, "waits": {LINE: 9}}, Verdict.HANG),
        ({"failure": CHECK, "disrupted": NEVER_RETRIED, "fault_line": LINE}, Verdict.WRONG_RESULT),
    ],
)
def test_failure_after_an_api_fault_gets_its_verdict(fields: dict[str, Any], verdict: Verdict) -> None:
    assert decide(API_FAULT, CLEANED_UP, run(CLEANED_UP, **fields)) == verdict


@pytest.mark.parametrize(
    ("fault", "outcome", "verdict"),
    [
        (API_FAULT, run(KEPT, failure=ERROR, disrupted=NEVER_RETRIED), Verdict.NOT_RETRIED),
        (API_FAULT, run(KEPT, failure=ERROR._replace(status=500), disrupted=RETRIED), Verdict.NOT_RETRIED),
        (API_FAULT, run(KEPT, failure=ERROR._replace(status=409), disrupted=RETRIED), Verdict.ABANDONED_WORK),
        (API_FAULT, run(KEPT, failure=CHECK, errors=[LOGGED]), Verdict.ABANDONED_WORK),
        (API_FAULT, run(KEPT, KEPT, failure=ERROR._replace(status=500)), Verdict.DUPLICATE),
        (Fault("watch-pods-1", "close"), run(KEPT, failure=ERROR), Verdict.ABANDONED_WORK),
        (Fault("watch-pods-1", "expire"), run(KEPT, failure=ERROR._replace(status=410)), Verdict.NOT_RETRIED),
        (Fault("get-pods-exec-1", "close"), run(KEPT, failure=ERROR), Verdict.NOT_RETRIED),
    ],
)
def test_only_the_injected_error_counts_as_not_retried(fault: Fault, outcome: Outcome, verdict: Verdict) -> None:
    assert decide(fault, CLEANED_UP, outcome) == verdict


@pytest.mark.parametrize(
    ("without_fault", "left", "verdict"),
    [
        (KEPT, KEPT, Verdict.ABANDONED_WORK),
        (STILL_RUNNING, STILL_RUNNING, Verdict.ABANDONED_WORK),
        (KEPT, EARLIER_POD, Verdict.ABANDONED_WORK),
        (CLEANED_UP, pod(("Running", 1), ("Failed", 8)), Verdict.GAVE_UP),
        (KEPT, pod(("Running", 1), ("Succeeded", 2)), Verdict.GAVE_UP),
        (CLEANED_UP, pod(("Running", 1), ("Succeeded", 2)), Verdict.LEAK),
        (pod(("Running", 1, LINE - 1), ("Gone", 9, LINE + 1)), EARLIER_POD, Verdict.GAVE_UP),
        (pod(("Running", 1, LINE - 1), ("Gone", 9, BEFORE_TEARDOWN)), EARLIER_POD, Verdict.GAVE_UP),
        (pod(("Running", 1, LINE - 1), ("Gone", 9, AFTER_TEST)), EARLIER_POD, Verdict.LEAK),
        (replace(CLEANED_UP, resource=JOBS), pod(("Running", 1), resource=JOBS), Verdict.ABANDONED_WORK),
        (replace(CLEANED_UP, resource=JOBS), pod(("Running", 1), ("Suspended", 7), resource=JOBS), Verdict.GAVE_UP),
    ],
)
def test_error_is_judged_by_what_it_leaves(without_fault: ObjectRecord, left: ObjectRecord, verdict: Verdict) -> None:
    outcome = run(left, failure=ERROR, disrupted=RETRIED, written_resources={JOBS})
    assert decide(API_FAULT, without_fault, outcome) == verdict


@pytest.mark.parametrize(
    ("outcome", "verdict"),
    [
        (run(VICTIM, KEPT), Verdict.SURVIVED),
        (run(pod(("Running", 1), ("Terminating", 6), is_victim=True, success_step=7)), Verdict.SURVIVED),
        (run(VICTIM), Verdict.WRONG_RESULT),
        (run(VICTIM, errors=[LOGGED]), Verdict.GAVE_UP),
        (run(VICTIM, failure=ERROR), Verdict.GAVE_UP),
        (run(VICTIM, failure=CHECK), Verdict.INCONCLUSIVE),
        (run(KEPT, failure=CHECK), Verdict.INCONCLUSIVE),
        (run(STILL_RUNNING, failure=CHECK), Verdict.ABANDONED_WORK),
        (run(pod(("Running", 1), resource="secrets"), written_resources={"secrets"}, failure=CHECK), Verdict.LEAK),
        (run(failure=TIMEOUT), Verdict.INCONCLUSIVE),
        (run(failure=TIMEOUT, has_active_client=True), Verdict.HANG),
        (run(failure=HANG, errors=[LOGGED]), Verdict.HANG),
        (run(failure=HANG._replace(is_in_test_code=True)), Verdict.HANG),
        (run(failure=HANG._replace(is_in_test_code=True), errors=[LOGGED]), Verdict.GAVE_UP),
    ],
)
def test_run_that_lost_a_pod_gets_its_verdict(outcome: Outcome, verdict: Verdict) -> None:
    assert decide(POD_FAULT, KEPT, outcome) == verdict


@pytest.mark.parametrize(
    ("writes", "verdict"),
    [
        ([], Verdict.HANG),
        ([write("checks", 7), write("checks", 8, step=11)], Verdict.HANG),
        ([write("phase", "Retrying")], Verdict.HANG),
        ([write("phase", "Failed")], Verdict.GAVE_UP),
        ([write("phase", "Failed", step=FAULT_STEP)], Verdict.HANG),
        ([write("phase", "Failed"), write("phase", "Running", step=11)], Verdict.HANG),
        ([write("conditions.Failed.status", "True")], Verdict.GAVE_UP),
        ([write("conditions.Failed.status", "False")], Verdict.HANG),
        ([write("conditions.Ready.reason", "PodLost")], Verdict.GAVE_UP),
        ([write("kopf.progress.create.message", "Error 409")], Verdict.HANG),
        ([write("failedAttempts", 1)], Verdict.HANG),
        ([write("progress", '{"failure": false}')], Verdict.HANG),
        ([write("phase", "Done", step=FAILURE_STEP)], Verdict.HANG),
        ([write("phase", "Done", step=FAILURE_STEP + 1)], Verdict.INCONCLUSIVE),
    ],
)
def test_unfinished_resource_hangs_unless_the_loss_was_reported(writes: list[Write], verdict: Verdict) -> None:
    outcome = run(VICTIM, failure=TIMEOUT, has_active_client=True, writes=[RUNNING, *writes])
    assert judge(POD_FAULT, OPERATOR, outcome).verdict == verdict


@pytest.mark.parametrize("report", [{"failure": ERROR}, {"failure": CHECK, "errors": [LOGGED]}])
@pytest.mark.parametrize(
    ("fault", "verdict"),
    [
        (Fault("watch-pods-1", "close"), Verdict.WRONG_RESULT),
        (Fault("watch-pods-running-1", "close-before"), Verdict.WRONG_RESULT),
        (Fault("watch-pods-1", "expire"), Verdict.GAVE_UP),
        (Fault("get-pods-exec-1", "close"), Verdict.GAVE_UP),
        (Fault("get-pods-log-1", "silent"), Verdict.GAVE_UP),
    ],
)
def test_code_may_not_give_up_on_the_normal_end_of_a_watch(
    fault: Fault, report: dict[str, Any], verdict: Verdict
) -> None:
    assert decide(fault, CLEANED_UP, run(CLEANED_UP, **report)) == verdict


@pytest.mark.parametrize(
    ("fault", "disrupted", "verdict"),
    [
        (Fault("watch-pods-1", "close"), NEVER_RETRIED, Verdict.WRONG_RESULT),
        (Fault("get-pods-1", "500"), NEVER_RETRIED, Verdict.WRONG_RESULT),
        (Fault("watch-pods-1", "close"), RETRIED, Verdict.INCONCLUSIVE),
        (Fault("watch-pods-1", "late"), NEVER_RETRIED, Verdict.INCONCLUSIVE),
        (Fault("get-pods-log-1", "silent"), NEVER_RETRIED, Verdict.INCONCLUSIVE),
        (Fault("create-pods-1", "lost-response"), NEVER_RETRIED, Verdict.INCONCLUSIVE),
    ],
)
def test_later_write_is_no_recovery_from_a_read_that_was_never_repeated(
    fault: Fault, disrupted: list[DisruptedRequest], verdict: Verdict
) -> None:
    outcome = run(failure=CHECK, disrupted=disrupted, writes=[write("phase", "Done", step=FAILURE_STEP + 1)])
    assert judge(fault, OPERATOR, outcome).verdict == verdict


@pytest.mark.parametrize("disrupted", [RETRIED, NEVER_RETRIED])
@pytest.mark.parametrize(("author", "verdict"), [("test", Verdict.WRONG_RESULT), ("code", Verdict.INCONCLUSIVE)])
def test_known_author_of_a_later_write_decides_whether_it_is_recovery(
    disrupted: list[DisruptedRequest], author: Author, verdict: Verdict
) -> None:
    later = write("phase", "Done", step=FAILURE_STEP + 1)._replace(author=author)
    outcome = run(failure=CHECK, disrupted=disrupted, writes=[later])
    assert judge(Fault("watch-pods-1", "close"), OPERATOR, outcome).verdict == verdict


def test_what_the_code_also_says_without_faults_is_no_report() -> None:
    usual = [write("pod", "failover-a"), write("phase", "Done"), write("phase", "Failed", ordinal=1)]
    baseline = Baseline([run(errors=[LOGGED], writes=usual)])
    outcome = run(
        failure=TIMEOUT, has_active_client=True, errors=[LOGGED], writes=[write("pod", "failover-b", ordinal=2)]
    )
    assert judge(POD_FAULT, baseline, outcome).verdict == Verdict.HANG
    outcome.writes.append(write("phase", "Failed"))
    assert judge(POD_FAULT, baseline, outcome).verdict == Verdict.GAVE_UP


@pytest.mark.parametrize(
    ("fields", "verdict"),
    [
        ({"waits": {LINE: 10}}, Verdict.HANG),
        ({"waits": {LINE: 3}}, Verdict.WRONG_RESULT),
        ({"waits": {LINE: 10}, "writes": [write("phase", "Done", waited=9)]}, Verdict.WRONG_RESULT),
        ({"waits": {LINE: 10}, "writes": [write("checks", 5, waited=9)]}, Verdict.HANG),
        ({"waits": {LINE: 10}, "failure": ERROR}, Verdict.GAVE_UP),
        ({"waits": {LINE: 10}, "failure": ERROR._replace(is_in_test_code=True)}, Verdict.HANG),
        ({"waits": {LINE: 10}, "failure": ERROR._replace(is_in_test_code=True, status=500)}, Verdict.GAVE_UP),
    ],
)
def test_polling_loop_of_the_test_that_ends_without_progress_is_a_hang(
    fields: dict[str, Any], verdict: Verdict
) -> None:
    assert judge(API_FAULT, OPERATOR, run(**{"failure": CHECK} | fields)).verdict == verdict


@pytest.mark.parametrize(
    ("fault", "count", "errors", "verdict"),
    [
        (API_FAULT, 3, [LOGGED], Verdict.WRONG_RESULT),
        (API_FAULT, 1, [LOGGED], Verdict.GAVE_UP),
        (KILLED, 3, [], Verdict.WRONG_RESULT),
        (KILLED, 1, [], Verdict.INCONCLUSIVE),
        (POD_FAULT, 3, [], Verdict.INCONCLUSIVE),
    ],
)
def test_value_that_never_occurs_without_faults_is_wrong(
    fault: Fault, count: int, errors: list[LoggedError], verdict: Verdict
) -> None:
    baseline = Baseline([run(writes=[write("count", 1), write("count", 2)], final_state=[widget(count=2)])])
    outcome = run(failure=CHECK, errors=errors, writes=[write("count", count)], final_state=[widget(count=count)])
    assert judge(fault, baseline, outcome).verdict == verdict


def test_abandoned_pod_is_found_among_pods_that_are_not() -> None:
    failed = pod(("Running", 1), ("Failed", 2))
    deleted = pod(("Pending", 3), ("Gone", 6))
    on_lost_node = pod(("Running", 1), is_victim=True)
    outcome = run(on_lost_node, failed, deleted, pod(("Running", 7), name="last"), failure=ERROR)
    judgment = judge(POD_FAULT, Baseline([run(KEPT)]), outcome)
    assert judgment.evidence == "the code reported a failure, but pods/last kept running"


def test_pod_that_only_a_failed_run_creates_is_a_leak() -> None:
    judgment = judge(API_FAULT, Baseline([run()]), run(STILL_RUNNING, failure=ERROR))
    assert judgment.verdict == Verdict.NOT_RETRIED
    assert judgment.evidence == "pods/p remained; without the fault, none did"


def test_running_pod_of_a_killed_program_is_not_abandoned_work() -> None:
    assert decide(KILLED, KEPT, run(STILL_RUNNING, failure=CHECK)) == Verdict.INCONCLUSIVE


def test_pod_that_a_delay_lets_finish_is_not_repeated_work() -> None:
    assert judge(API_FAULT, Baseline([run(KEPT, STILL_RUNNING)]), run(KEPT, KEPT)).verdict == Verdict.SURVIVED


@pytest.mark.parametrize(("phase", "verdict"), [("Done", Verdict.WRONG_RESULT), ("Unknown", Verdict.INCONCLUSIVE)])
def test_recording_a_lost_pod_as_a_success_is_wrong_even_if_the_test_notices(phase: str, verdict: Verdict) -> None:
    baseline = Baseline([run(KEPT, writes=[write("finished", True), write("phase", "Done")])])
    outcome = run(VICTIM, failure=CHECK, writes=[write("finished", True), write("phase", phase)])
    assert judge(POD_FAULT, baseline, outcome).verdict == verdict


def test_exception_in_a_thread_is_a_report_only_if_the_thread_is_meant_to_end() -> None:
    baseline = Baseline([run(threads={"elector"})])
    launcher, elector = ([LOGGED._replace(is_fatal=True, thread=name)] for name in ("launcher", "elector"))
    assert judge(API_FAULT, baseline, run(failure=CHECK, errors=launcher)).verdict == Verdict.GAVE_UP
    assert judge(POD_FAULT, baseline, run(failure=TIMEOUT, errors=elector)).verdict == Verdict.HANG
    assert judge(API_FAULT, baseline, run(failure=CHECK, errors=elector)).evidence.splitlines() == [
        "the code reported no error, but a check of the test failed",
        "a background thread died of failed",
    ]


def test_pods_that_only_overlap_more_are_no_duplicates() -> None:
    baseline = Baseline([run(pod(("Running", 1), ("Gone", 2)), pod(("Running", 3), ("Gone", 4)))])
    overlapping = pod(("Running", 1), ("Gone", 4))
    after_the_test = pod(("Running", END_STEP), ("Gone", END_STEP + 1))
    assert judge(API_FAULT, baseline, run(overlapping, overlapping, after_the_test)).verdict == Verdict.SURVIVED


@pytest.mark.parametrize(
    ("verdicts", "was_cut_short", "final"),
    [
        (["Survived"], False, "Survived"),
        (["Not retried"], False, "Not retried"),
        (["Leak"], False, None),
        (["Leak", "Leak"], False, "Leak"),
        (["Leak", "Survived"], False, "Inconclusive"),
        (["Hang", "Gave up"], True, "Gave up"),
        (["Hang", "Not reached"], True, "Inconclusive"),
        (["Hang", "Leak"], True, None),
        (["Hang", "Leak", "Leak"], True, "Leak"),
        (["Hang", "Leak", "Hang"], True, "Hang"),
        (["Hang", "Leak", "Crash"], True, "Inconclusive"),
        (["Hang", "Leak", "Survived"], True, "Inconclusive"),
    ],
)
def test_finding_needs_two_runs_that_agree(verdicts: list[str], was_cut_short: bool, final: str | None) -> None:
    judgment = confirm([Judgment(API_FAULT, run(was_cut_short=was_cut_short), Verdict(name)) for name in verdicts])
    assert (judgment and judgment.verdict) == final


@pytest.mark.parametrize(
    ("first", "second", "variation"),
    [
        (run(KEPT), run(KEPT), ""),
        (run(KEPT), run(KEPT, failure=ERROR), "another run failed with TaskError"),
        (run(KEPT), run(KEPT, failure=HANG._replace(text="")), "another run did not end"),
        (run(KEPT), run(CLEANED_UP), "only in some runs, pods/p remained"),
        (run(CLEANED_UP), run(CLEANED_UP, CLEANED_UP), "two runs started different numbers of pods"),
    ],
)
def test_runs_without_faults_must_agree(first: Outcome, second: Outcome, variation: str) -> None:
    assert find_variation(first, second) == variation


def test_findings_with_the_same_cause_form_one_group() -> None:
    count = "widgets/w: status.count is 2; without the fault, it is 1"
    crash = ERROR._replace(kind="crash", where="app.py:1")
    runs = [
        ("create-pods-1:reset", Verdict.SURVIVED, None, ""),
        ("create-pods-1:lost-response", Verdict.ABANDONED_WORK, ERROR, ""),
        ("delete-pods-1:reset", Verdict.LEAK, ERROR, ""),
        ("delete-pods-1:lost-response", Verdict.LEAK, ERROR, ""),
        ("get-pods-1:500", Verdict.ABANDONED_WORK, ERROR, ""),
        ("pod-1-running:deleted", Verdict.HANG, HANG, ""),
        ("pod-1-pending:evicted", Verdict.HANG, HANG, ""),
        ("pod-2-running:deleted", Verdict.HANG, HANG._replace(line=LINE + 1), ""),
        ("watch-pods-1:close", Verdict.HANG, HANG, ""),
        ("watch-pods-deleted-1:expire-before", Verdict.HANG, HANG, ""),
        ("pod-1-running:evicted", Verdict.CRASH, crash, ""),
        ("get-pods-2:500", Verdict.CRASH, crash, ""),
        ("get-pods-3:500", Verdict.CRASH, crash._replace(where="app.py:2"), ""),
        ("get-pods-4:500", Verdict.CRASH, None, "the code raised KeyError"),
        ("delete-jobs-1:500", Verdict.LEAK, None, ""),
        ("patch-widgets-1:500", Verdict.WRONG_RESULT, None, count),
        ("patch-widgets-1:429", Verdict.WRONG_RESULT, CHECK, count.replace("/w", "/other")),
        ("patch-widgets-2:500", Verdict.WRONG_RESULT, None, count.replace("count", "size")),
    ]
    judgments = [
        Judgment(Fault(name.split(":")[0], name.split(":")[1]), run(failure=failure), verdict, evidence)
        for name, verdict, failure, evidence in runs
    ]
    assert [[finding.fault.id for finding in group] for group in group_by_cause(judgments)] == [
        ["pod-1-running:deleted", "pod-1-pending:evicted"],
        ["pod-2-running:deleted"],
        ["watch-pods-1:close", "watch-pods-deleted-1:expire-before"],
        ["pod-1-running:evicted", "get-pods-2:500"],
        ["get-pods-3:500"],
        ["get-pods-4:500"],
        ["create-pods-1:lost-response"],
        ["get-pods-1:500", "delete-pods-1:reset", "delete-pods-1:lost-response"],
        ["patch-widgets-1:500", "patch-widgets-1:429"],
        ["patch-widgets-2:500"],
        ["delete-jobs-1:500"],
    ]


@pytest.mark.parametrize(("is_in_test_code", "groups"), [(False, 1), (True, 2)])
def test_hangs_in_one_function_of_the_code_have_one_cause(is_in_test_code: bool, groups: int) -> None:
    hangs = [HANG._replace(line=line, where=f"a.py:{line} in wait", is_in_test_code=is_in_test_code) for line in (1, 2)]
    assert len(group_by_cause([Judgment(POD_FAULT, run(failure=hang), Verdict.HANG) for hang in hangs])) == groups
