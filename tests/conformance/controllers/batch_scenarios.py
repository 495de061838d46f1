"""Scenarios for the Job and CronJob controllers."""

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from tests.conformance.controllers.lockstep import Lockstep, scenario
from tests.support.objects import job, pod, pod_template

TEMPLATE = pod_template("work", restartPolicy="Never")


async def start_job(both: Lockstep, **spec) -> None:
    await both.create("Job", job("work", TEMPLATE, **spec))
    await both.run_pods()


def on_exit_code(code: int, action: str):
    return {"action": action, "onExitCodes": {"operator": "In", "values": [code]}}


@scenario
async def job_completion_and_ttl(both: Lockstep) -> None:
    await start_job(both, completions=3, parallelism=2)
    for code in (1, 0, 0, 0):
        await both.exit_pod(code)
        await both.run_pods()
    await both.patch("Job", "work", wait=1, spec={"ttlSecondsAfterFinished": 1})


@scenario
async def job_work_queue(both: Lockstep) -> None:
    await start_job(both, parallelism=2)
    await both.exit_pod(0)
    await both.exit_pod(1)
    await both.delete("Job", "work")


@scenario
async def job_backoff_limit(both: Lockstep) -> None:
    await start_job(both, parallelism=2, backoffLimit=0)
    await both.exit_pod(1)
    await both.run_pods()


@scenario
async def job_container_restarts(both: Lockstep) -> None:
    await both.create("Job", job("work", pod_template("work", restartPolicy="OnFailure"), backoffLimit=2))
    await both.run_pods()
    for count in (1, 2):
        await both.patch("Pod", "*", status={"containerStatuses": [{"name": "c", "restartCount": count}]})
    await both.run_pods()


@scenario
async def job_suspension_and_deadline(both: Lockstep) -> None:
    await start_job(both, suspend=True)
    both.ignored = ["Job/work .status.startTime"]  # Unlike 1.36, Kubernetes 1.34 does not clear it on suspension.
    for suspend in (False, True, False):
        await both.patch("Job", "work", spec={"suspend": suspend})
        await both.run_pods()
    await both.patch("Job", "work", wait=2, spec={"activeDeadlineSeconds": 1})
    await both.run_pods()


@scenario
async def job_failure_policy(both: Lockstep) -> None:
    rules = [on_exit_code(2, "Ignore"), on_exit_code(3, "FailJob")]
    await start_job(both, parallelism=2, podFailurePolicy={"rules": rules})
    await both.exit_pod(2)
    await both.run_pods()
    await both.exit_pod(3)
    await both.exit_pod(0)


@scenario
async def job_backoff_per_index(both: Lockstep) -> None:
    policy = {"rules": [on_exit_code(2, "Ignore"), on_exit_code(3, "FailIndex")]}
    await start_job(
        both, completionMode="Indexed", completions=3, parallelism=2, backoffLimitPerIndex=1, podFailurePolicy=policy
    )
    for index, code in ((0, 2), (0, 1), (0, 1), (1, 3), (2, 0)):
        await both.exit_pod(code, f"work-{index}-*")
        await both.run_pods()


async def fail_until_backing_off(both: Lockstep, pattern: str = "*") -> None:
    """Fail four pods, two of them with an ignored code. All count, so the last has 39s of its 80s backoff left."""
    for code in (2, 1, 2):
        await both.exit_pod(code, pattern)
        await both.run_pods()
    await both.exit_pod(1, pattern, ago=41)


@scenario
async def job_backoff_counts_ignored_failures(both: Lockstep) -> None:
    await start_job(both, podFailurePolicy={"rules": [on_exit_code(2, "Ignore")]})
    await fail_until_backing_off(both)


@scenario
async def job_backoff_is_per_index(both: Lockstep) -> None:
    policy = {"rules": [on_exit_code(2, "Ignore")]}
    await start_job(
        both, completionMode="Indexed", completions=2, parallelism=2, backoffLimitPerIndex=3, podFailurePolicy=policy
    )
    await both.exit_pod(1, "work-1-*", ago=10)
    await both.run_pods()
    # While one index backs off and another is ready, Kubernetes 1.34 does not update the Job's status.
    await both.exit_pod(0, "work-1-*")
    await fail_until_backing_off(both, "work-0-*")


@scenario
async def job_keeps_slot_of_index_that_backs_off(both: Lockstep) -> None:
    policy = {"rules": [on_exit_code(2, "Ignore")]}
    await start_job(both, completionMode="Indexed", completions=2, backoffLimitPerIndex=3, podFailurePolicy=policy)
    await fail_until_backing_off(both, "work-0-*")


@scenario
async def job_with_too_many_successes(both: Lockstep) -> None:
    await both.create("Pod", *(pod(name, labels={"app": "work"}, spec=TEMPLATE["spec"]) for name in "ab"))
    await both.run_pods()
    for name in "ab":
        await both.exit_pod(0, name)
    await start_job(both, completions=1, manualSelector=True, selector={"matchLabels": {"app": "work"}})


@scenario
async def job_ignores_disruption(both: Lockstep) -> None:
    policy = {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]}
    await start_job(both, completionMode="Indexed", completions=1, backoffLimitPerIndex=0, podFailurePolicy=policy)
    await both.evict("*")
    await both.exit_pod(137)
    await both.run_pods()


@scenario
async def job_max_failed_indexes(both: Lockstep) -> None:
    await start_job(
        both, completionMode="Indexed", completions=3, parallelism=2, backoffLimitPerIndex=0, maxFailedIndexes=0
    )
    await both.exit_pod(1)
    await both.run_pods()


@scenario
async def job_success_policy(both: Lockstep) -> None:
    policy = {"rules": [{"succeededIndexes": "1"}]}
    await start_job(both, completionMode="Indexed", completions=3, parallelism=3, successPolicy=policy)
    await both.patch("Job", "work", spec={"completions": 2, "parallelism": 2})
    await both.exit_pod(0, "work-1-*")
    await both.run_pods()


@scenario
async def job_adoption_and_replacement(both: Lockstep) -> None:
    await both.create("Pod", pod("stray", labels={"app": "work"}, spec=TEMPLATE["spec"]))
    await both.run_pods()
    await start_job(both, manualSelector=True, selector={"matchLabels": {"app": "work"}}, podReplacementPolicy="Failed")
    await both.delete("Pod", "stray")
    await both.exit_pod(137)
    await both.run_pods()
    await both.delete("Job", "work", propagationPolicy="Foreground")
    await both.run_pods()


async def miss_run(both: Lockstep, minutes_ago: int) -> None:
    """Backdate the daily CronJob's last run, so that the next one was due some minutes ago."""
    age = 86400 + 60 * minutes_ago
    await both.patch("CronJob", "daily", status=lambda side: {"lastScheduleTime": format_rfc3339(side.now() - age)})


async def create_cron_job(both: Lockstep, **spec) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"template": TEMPLATE, "backoffLimit": 0}}
    await both.create(
        "CronJob", {"metadata": {"name": "daily"}, "spec": {"schedule": "@every 24h", "jobTemplate": template, **spec}}
    )


@scenario
async def cron_job_history(both: Lockstep) -> None:
    await create_cron_job(both, timeZone="Asia/Tokyo", successfulJobsHistoryLimit=1)
    for minutes_ago, code in ((120, 0), (90, 0), (60, 1)):
        await miss_run(both, minutes_ago)
        await both.run_pods()
        await both.exit_pod(code)
    await both.patch("CronJob", "daily", spec={"startingDeadlineSeconds": 60})
    await miss_run(both, 30)


@scenario
async def cron_job_concurrency(both: Lockstep) -> None:
    await create_cron_job(both, concurrencyPolicy="Forbid", suspend=True)
    await miss_run(both, 90)
    await both.patch("CronJob", "daily", spec={"suspend": False})
    await both.run_pods()
    await miss_run(both, 60)
    await both.patch("CronJob", "daily", spec={"concurrencyPolicy": "Replace"})
    await both.delete("Job", "*", propagationPolicy="Background")
    await miss_run(both, 101 * 24 * 60 + 30)
    await both.patch("CronJob", "daily", status={"active": None})
