"""Find what a fault has done to the cluster. Each public function describes what it found, or returns ""."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.util.terminal import pluralize
from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.outcome import ACTIVE, AFTER_TEST, JOBS, PODS, FinalObject, ObjectRecord, Outcome
from kube32_sim.testing.exploration.state import Difference, list_differences, pair_objects


def compare_final_state(baseline: Baseline, outcome: Outcome) -> str:
    """Describe how the final state differs, with one line for each difference. Additional objects are leaks."""
    lines = [*_compare_successes(baseline, outcome), *_list_missing_objects(baseline, outcome)]
    lines += [f"{obj}: {difference}" for obj, difference in _list_field_differences(baseline, outcome)]
    return "\n".join(lines)


def find_wrong_values(baseline: Baseline, outcome: Outcome) -> str:
    """Describe the fields that end with a value that they never have without faults.

    This is the part of the final state that can be judged even though the test failed before its end.
    """
    unusual = {
        (write.resource, write.path, write.value)
        for write in outcome.writes
        if (usual := baseline.get_written_values(write)) and write.value not in usual
    }
    return "\n".join(
        f"{obj}: {difference}"
        for obj, difference in _list_field_differences(baseline, outcome)
        if (obj.resource, difference.path, difference.actual) in unusual
    )


def find_false_success(baseline: Baseline, outcome: Outcome) -> str:
    """Describe the missing successes of pods, if the code went on to record the same results as without the fault."""
    results = (write for write in baseline.list_progress(outcome) if write.path and write.resource != PODS)
    if baseline.has_work_left(outcome) or not any(outcome.is_after_fault(write.step) for write in results):
        return ""
    return "".join(_compare_successes(baseline, outcome))


def _list_field_differences(baseline: Baseline, outcome: Outcome) -> Iterator[tuple[FinalObject, Difference]]:
    aliases = _list_aliases_of_replaced_pods(outcome)
    counterparts = pair_objects(baseline.first.final_state, outcome.final_state)
    for expected, actual in zip(baseline.objects, counterparts, strict=True):
        if actual is None or expected.is_optional:
            continue
        for difference in list_differences(expected.obj, actual):
            if expected.varies(difference) or baseline.ignores(actual.resource, difference.path):
                continue
            expected_words, actual_words = (set(re.findall(r"[\w.-]+", value or "")) for value in difference[1:])
            if aliases.isdisjoint({*difference.path, *(expected_words ^ actual_words)}):
                yield actual, difference


def _list_aliases_of_replaced_pods(outcome: Outcome) -> set[str]:
    """Return the names, addresses and nodes of the fault's victims, and of the pods that may have replaced them."""
    victims = [pod for pod in outcome.objects if pod.is_victim]
    later = [pod for pod in outcome.objects if victims and outcome.is_after_fault(pod.history[0].step)]
    return {alias for pod in (*victims, *later) for alias in pod.aliases}


def _list_missing_objects(baseline: Baseline, outcome: Outcome) -> Iterator[str]:
    victims = sum(pod.is_victim for pod in outcome.objects)
    resources = baseline.first.written_resources | outcome.written_resources
    counterparts = pair_objects(baseline.first.final_state, outcome.final_state)
    for expected, actual in zip(baseline.objects, counterparts, strict=True):
        if actual is not None or expected.is_optional or expected.obj.resource not in resources:
            continue
        if expected.obj.resource == PODS and victims:
            victims -= 1
        else:
            yield f"{expected.obj} is missing; without the fault, it exists"


def _compare_successes(baseline: Baseline, outcome: Outcome) -> Iterator[str]:
    expected = [len(_list_successful_pods(run)) for run in baseline.runs]
    successful = _list_successful_pods(outcome)
    # A fault that delays the test also gives its pods more time to finish. So more successes show that work was
    # repeated only if more pods were started too.
    has_more_pods = all(len(_list_started_pods(outcome)) > len(_list_started_pods(run)) for run in baseline.runs)
    is_repeated = has_more_pods and sum(not pod.is_victim for pod in successful) > max(expected) > 0
    if len(successful) < min(expected) or is_repeated:
        yield f"{pluralize(len(successful), 'pod')} succeeded; without the fault, {expected[0]} did"


def _list_successful_pods(outcome: Outcome) -> list[ObjectRecord]:
    """Return the code's pods that had succeeded when clients fell quiet.

    A pod that the code deleted before it finished does not count, even if it then exited with 0. A pod that the fault
    deleted does, because the code is right to accept the phase that it sees.
    """
    pods = (pod for pod in outcome.objects if pod.creator != "other" and (pod.is_victim or pod.find("Succeeded")))
    return [pod for pod in pods if pod.success_step is not None and pod.success_step <= outcome.quiet_step]


def find_duplicate(baseline: Outcome, outcome: Outcome) -> str:
    """Describe the pods that ran at the same time, if they are more than without the fault."""
    pods = _list_started_pods(outcome)
    expected_pods = _list_started_pods(baseline)
    together = _find_most_concurrent(pods)
    expected = len(_find_most_concurrent(expected_pods))
    # A fault can delay one pod so that it overlaps with the next. That is no duplicate unless there are more pods too.
    if len(together) <= expected or len(pods) <= len(expected_pods) or expected == 0:
        return ""
    return f"{', '.join(map(str, together))} ran at the same time; without the fault, at most {expected} did"


def _list_started_pods(outcome: Outcome) -> list[ObjectRecord]:
    pods = (pod for pod in outcome.objects if pod.resource == PODS and pod.creator != "other" and not pod.is_victim)
    return [pod for pod in pods if (start := pod.find("Running")) and start.step < outcome.end_step]


def _find_most_concurrent(pods: Sequence[ObjectRecord]) -> list[ObjectRecord]:
    starts = (change.step for pod in pods for change in pod.history if change.state == "Running")
    groups = ([pod for pod in pods if pod.get_state(step + 1) == "Running"] for step in starts)
    return max(groups, key=len, default=[])


def find_abandoned_work(baseline: Outcome, outcome: Outcome, *, is_reported: bool) -> str:
    """Describe a pod or Job that kept running or succeeded although the test failed."""
    assert outcome.failure is not None
    assert outcome.fault_step is not None
    line = outcome.failure.line
    if line == AFTER_TEST:
        return ""
    # If the code reported an error, consider the work that had not ended at the time of the fault. Otherwise, consider
    # only work that had not ended when the test failed, because the code may have waited for the rest.
    since = outcome.fault_step if is_reported else outcome.failure.step
    for resource in (JOBS, PODS):
        counterparts = _list_work(baseline, resource)
        for index, work in enumerate(_list_work(outcome, resource)):
            if (
                work.is_victim
                or work.find("Failed")
                or not counterparts
                or work.get_state(since) not in (None, *ACTIVE)
            ):
                continue
            if work.get_state(outcome.end_step) not in (*ACTIVE, "Succeeded"):
                continue
            end = counterparts[min(index, len(counterparts) - 1)].find("Succeeded", "Failed", "Terminating", "Gone")
            # Blame the code only for work that the failed statement started, or that normally has ended by then. Other
            # work is still running only because the test never got to the statement that ends it.
            if work.history[0].line == line or (end is not None and end.line <= line):
                result = "succeeded" if work.find("Succeeded") else "kept running"
                return f"the code reported a failure, but {work} {result}"
    return ""


def _list_work(outcome: Outcome, resource: str) -> list[ObjectRecord]:
    return [record for record in outcome.objects if record.resource == resource and record.creator == "client"]


def find_leak(baseline: Outcome, outcome: Outcome) -> str:
    """Describe the objects that remain, unless the test failed before the statement that would have removed them."""
    # Names are often generated, so compare the number of objects of each type.
    line = AFTER_TEST if outcome.failure is None else outcome.failure.line
    leaks = []
    for resource in sorted(baseline.written_resources | outcome.written_resources | {PODS}):
        remaining = [record for record in outcome.objects if record.resource == resource and _remains(record)]
        expected = sum(
            _remains(record) or _is_removed_by_test_after(record, line)
            for record in baseline.objects
            if record.resource == resource
        )
        if len(remaining) > expected:
            names = ", ".join(map(str, remaining))
            leaks.append(f"{names} remained; without the fault, {expected or 'none'} did")
    return "\n".join(leaks)


def _remains(record: ObjectRecord) -> bool:
    if record.is_collected or record.is_victim or record.find("Failed") or record.state in ("Gone", "Suspended"):
        return False
    return record.resource != PODS or record.state != "Terminating"


def _is_removed_by_test_after(record: ObjectRecord, line: int) -> bool:
    removal = record.find("Terminating", "Gone")
    return removal is not None and line < removal.line < AFTER_TEST
