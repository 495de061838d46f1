"""Test the CronJob controller of the `kubernetes` profile."""

import pytest
from kube32_controllers.upstream.cronjob.controller import SCHEDULED_TIMESTAMP

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import CRON_JOBS, JOBS
from kube32_sim.features.why.causal_chain import build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex
from tests.support.rules.environment import events_of, pods_of
from tests.support.rules.workloads import job, names


async def create(env, template=None, **spec):
    """Create a CronJob at a full minute, and return that minute."""
    await env.wait(-await env.now() % 60)
    spec = {"schedule": "* * * * *", "jobTemplate": {"spec": (template or job())["spec"]}, **spec}
    await env.client.create(CRON_JOBS, "default", {"metadata": {"name": "report"}, "spec": spec})
    return int(await env.now() // 60)


async def minutes(env, start):
    return [int(name.removeprefix("report-")) - start for name in names((await env.client.list(JOBS)).items)]


async def status(env):
    return (await env.client.get(CRON_JOBS, "default", "report"))["status"]


async def test_job_starts_at_the_next_full_minute(env):
    start = await create(env, job(pod={"restartPolicy": "OnFailure"}))
    await env.wait(59)
    assert await minutes(env, start) == []
    await env.wait(1)
    assert [item["name"] for item in (await status(env))["active"]] == [f"report-{start + 1}"]
    await env.wait(10)
    assert await status(env) == {
        "lastScheduleTime": format_rfc3339(start * 60 + 60),
        "lastSuccessfulTime": format_rfc3339(start * 60 + 65),
    }
    assert [event["reason"] for event in await events_of(env, "report")] == ["SuccessfulCreate", "SawCompletedJob"]
    (pod,) = await pods_of(env)
    chain = build_causal_chain(JournalIndex(env.cluster.journal), pod["metadata"]["uid"])
    assert "ScheduleDue" in [link.reason for link in chain]


@pytest.mark.parametrize(("policy", "expected"), [("Allow", [1, 2]), ("Forbid", [1]), ("Replace", [2])])
async def test_concurrency_policy_controls_overlapping_jobs(env, policy, expected):
    start = await create(env, job(seconds=70), concurrencyPolicy=policy)
    await env.wait(125)
    assert await minutes(env, start) == expected
    assert len((await status(env))["active"]) == len(expected)
    await env.wait(10)
    assert 2 in await minutes(env, start)


@pytest.mark.parametrize(("deadline", "expected"), [(None, [2]), (40, [2]), (20, [])])
async def test_resuming_starts_the_last_missed_job_within_the_deadline(env, deadline, expected):
    start = await create(env, suspend=True, startingDeadlineSeconds=deadline)
    await env.wait(150)
    await env.client.patch(CRON_JOBS, "default", "report", {"spec": {"suspend": False}})
    await env.wait(0)
    assert await minutes(env, start) == expected


@pytest.mark.parametrize(("code", "limit", "expected"), [(0, 2, [2, 3]), (0, 0, []), (1, 2, [3])])
async def test_history_limits_keep_the_newest_jobs(env, code, limit, expected):
    start = await create(env, job(code=code, backoffLimit=0), successfulJobsHistoryLimit=limit)
    await env.wait(190)
    assert await minutes(env, start) == expected
    assert len(await pods_of(env)) == len(expected)


async def test_schedule_uses_the_time_zone(env):
    minute = int(await env.now() // 60 + 32) % 60
    await create(env, schedule=f"{minute} * * * *", timeZone="Asia/Kolkata")
    await env.wait(120)
    (created,) = (await env.client.list(JOBS)).items
    assert created["metadata"]["annotations"][SCHEDULED_TIMESTAMP].endswith(f"{minute:02}:00+05:30")


async def test_deleted_job_no_longer_blocks_the_next_one(env):
    start = await create(env, job(seconds=1000), concurrencyPolicy="Forbid")
    await env.wait(60)
    await env.client.delete(JOBS, "default", f"report-{start + 1}")
    await env.wait(60)
    assert [item["name"] for item in (await status(env))["active"]] == [f"report-{start + 2}"]
    assert len(await events_of(env, "report", "MissingJob")) == 1
