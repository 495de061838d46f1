"""Tell from an outcome how the code reacted to its fault: whether it reported it, retried, or kept the test waiting."""

from __future__ import annotations

import re

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.faults import CHATTER, KINDS
from kube32_sim.testing.exploration.outcome import Failure, Fault, LoggedError, Outcome, Write
from kube32_sim.testing.exploration.state import shorten

MIN_STALL = 1.5  # seconds for which a test must have waited in vain before its failure counts as a timeout
# Kubernetes has no common field for a failure, so this lists the words that phases, conditions and reasons use for one.
_FAILURE_WORD = re.compile(
    r"fail|error|lost|evict|abort|cancel|degraded|missing|not ?found|gone|deleted|disappeared|vanished|timed ?out",
    re.IGNORECASE,
)
_NO_STATEMENT = re.compile(r'"?(false|unknown|none|\d*|\{.*)"?', re.IGNORECASE)


def list_new_errors(baseline: Baseline, outcome: Outcome) -> list[LoggedError]:
    """Return the errors after the fault, apart from those that the code also logs without faults."""
    usual = {error.source for run in baseline.runs for error in run.errors}
    return [error for error in outcome.errors if outcome.is_after_fault(error.step) and error.source not in usual]


def find_logged_report(baseline: Baseline, outcome: Outcome) -> str:
    """Describe the first error that the code logged because of the fault, or return ""."""
    reports = (error for error in list_new_errors(baseline, outcome) if error.thread not in baseline.first.threads)
    return next((f"the code logged {error.text}" for error in reports), "")


def find_dead_thread(baseline: Baseline, outcome: Outcome) -> str:
    """Describe the exception that ended a thread which normally outlives the test, or return "".

    That is no report, because nobody waits for the result of such a thread. If the one that renews a Lease dies, the
    rest of the program goes on acting as the leader.
    """
    deaths = (error for error in list_new_errors(baseline, outcome) if error.thread in baseline.first.threads)
    return next((f"a background thread died of {error.text}" for error in deaths), "")


def find_caught_error(fault: Fault, baseline: Baseline, outcome: Outcome) -> str:
    """Describe the injected error if the test caught it, as one does that expects a 404, or return "".

    An error that the test ignored before it repeated the request, as its polling loop may do, explains nothing.
    """
    if not outcome.disrupted or has_disrupted_test(outcome):
        return ""
    usual = {error.text for run in baseline.runs for error in run.caught}
    last_retry = max(request.retry_step or 0 for request in outcome.disrupted)
    for error in outcome.caught:
        was_ignored = error.step <= last_retry and not error.is_expected
        if error.text in usual or not outcome.is_after_fault(error.step) or was_ignored:
            continue
        if error.status is None:
            # An exception of the code's own may not show its cause, so it must come from the call that the fault hit.
            is_from_same_call = error.kind == "error" and error.line == outcome.disrupted[0].line
            is_injected = is_from_same_call and is_injected_error(fault, outcome, error)
        else:
            is_injected = error.status == KINDS[fault.name].status
        if is_injected:
            return f"the test caught {error.text}"
    return ""


def find_final_report(fault: Fault, baseline: Baseline, outcome: Outcome) -> str:
    """Describe how the code said that its work has failed, other than by failing the test, or return "".

    A failure that it has written into an object counts, and so does an injected error that the test caught. A log
    message counts only for a lost pod, because clients also log the API errors that they are about to retry or to drop.
    """
    latest = {(write.resource, write.ordinal, write.path): write for write in outcome.writes}
    for write in latest.values():
        if outcome.is_after_fault(write.step) and _states_failure(baseline, write):
            return f"the code set {'.'.join(write.path)} of {write.resource} to {shorten(write.value)}"
    return find_logged_report(baseline, outcome) if fault.is_pod_fault else find_caught_error(fault, baseline, outcome)


def _states_failure(baseline: Baseline, write: Write) -> bool:
    def find_words(value: str | None) -> set[str]:
        # A condition that is False and a count of failed attempts do not say that the work has failed. Nor does the
        # JSON that kopf keeps in annotations, which contains `"failure": false`.
        if value is None or _NO_STATEMENT.fullmatch(value):
            return set()
        return set(_FAILURE_WORD.findall(" ".join((*write.path, value))))

    if write.path[:3] == ("status", "kopf", "progress"):
        return False  # kopf keeps the error of a handler here while it is still retrying that handler.
    return bool(find_words(write.value).difference(*map(find_words, baseline.get_written_values(write))))


def has_timed_out(baseline: Baseline, outcome: Outcome, failure: Failure) -> bool:
    """Return whether the test failed because it waited in vain.

    A test's own polling loop may end with any exception or assertion. It is recognized by having taken longer than
    without faults, while the code made no progress.
    """
    if failure.kind in ("timeout", "hang"):
        return True
    # A slow failure with an API error is not a timeout: during an outage, the test's own client retries for a while and
    # then raises the error. A 404 can be one, because the test may have polled for an object that never appeared.
    if not failure.is_in_test_code or failure.status not in (None, 404):
        return False
    waited = sum(outcome.waits.values())
    usual = max(sum(seconds for line, seconds in run.waits.items() if line <= failure.line) for run in baseline.runs)
    until_progress = max((write.waited for write in baseline.list_progress(outcome)), default=0.0)
    return waited - max(usual, until_progress) >= MIN_STALL


def has_retried(outcome: Outcome, failure: Failure) -> bool:
    """Return whether the client had repeated a disrupted request when the test failed."""
    return any(request.retry_step is not None and request.retry_step < failure.step for request in outcome.disrupted)


def was_still_recovering(fault: Fault, baseline: Baseline, outcome: Outcome, failure: Failure) -> bool:
    """Return whether the code made progress, or retried for the first time, after the test had failed."""
    # Retries for Leases and Events (`CHATTER`) count as recovery only if the test timed out, for example while it
    # waited for a leader to be elected during an outage. A failed assertion may instead have caught a leader that did
    # not step down when it could not renew its Lease, and that is a bug even if a later renewal succeeds.
    is_wait = has_timed_out(baseline, outcome, failure)
    steps = [request.retry_step for request in outcome.disrupted if is_wait or request.resource not in CHATTER]
    # A later write may come from the test, which makes the change that the code should have waited for. Assume so for a
    # write of unknown origin if the code has never repeated a failed read.
    may_recover = not _requires_new_read(fault) or any(request.retry_step is not None for request in outcome.disrupted)
    authors = ("code", "unknown") if may_recover else ("code",)
    steps += [write.step for write in baseline.list_progress(outcome) if write.author in authors]
    return any(step is not None and step > failure.step for step in steps)


def _requires_new_read(fault: Fault) -> bool:
    """Return whether a fault fails a read of objects or ends a watch. Code can do without a log or a session."""
    return bool(re.match(r"(get|list|watch)-(?!pods-(log|exec|attach)-)", fault.target)) and fault.name != "late"


def is_injected_error(fault: Fault, outcome: Outcome, failure: Failure) -> bool:
    """Return whether the error that reached the test is the injected one, possibly wrapped.

    An exit code or an exception of the code's own may not show its cause. It is then taken for the injected error if
    the client has not retried.
    """
    status = KINDS[fault.name].status
    if status is None:
        # A watch or log may end at any time, so that is no error. An exec session that ends without a result is one.
        return "-pods-exec-" in fault.target and not has_retried(outcome, failure)
    return failure.status == status or not has_retried(outcome, failure)


def has_disrupted_test(outcome: Outcome) -> bool:
    """Return whether the fault's target was the test's own request, or an outage failed one that was not repeated."""
    lost = (request for request in outcome.disrupted if request.retry_step is None)
    return any(request.is_own for request in (*outcome.disrupted[:1], *lost))


def has_hit_own_request(fault: Fault, baseline: Baseline, outcome: Outcome, failure: Failure) -> bool:
    """Return whether the test failed because the fault disrupted one of its own requests.

    The test's request can also fail because of the code, as when it reads an object that the code has not created.
    """
    if has_disrupted_test(outcome):
        return True
    if failure.kind != "own-request" or not outcome.disrupted or find_caught_error(fault, baseline, outcome):
        return False
    if failure.status is not None and failure.status == KINDS[fault.name].status:
        return True
    return outcome.fault_line == failure.line and not has_timed_out(baseline, outcome, failure)
