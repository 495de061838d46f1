"""Create and inspect Jobs in the rule tests."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS
from tests.support.rules.environment import ClusterEnv, condition, is_ready
from tests.support.rules.workloads import get_job, job, owned_pods

REACHED = ("CompletionsReached", "Reached expected number of succeeded pods")
BACKOFF = ("BackoffLimitExceeded", "Job has reached the specified backoff limit")


async def create(env: ClusterEnv, **fields: Any) -> JsonObject:
    return await env.client.create(JOBS, env.namespace, job(**fields))


async def wait_until_finished(env: ClusterEnv, within: float, name: str = "sum") -> JsonObject:
    """Wait until the Job is Complete or Failed, and return it."""

    async def finished() -> JsonObject | None:
        current = await get_job(env, name)
        states = (condition(current, kind).get("status") for kind in ("Complete", "Failed"))
        return current if "True" in states else None

    return await env.until(finished, f"{name} finishes", within)


async def active(env: ClusterEnv, owner: JsonObject) -> list[JsonObject]:
    pods = await owned_pods(env, owner)
    return [pod for pod in pods if pod["status"]["phase"] in ("Pending", "Running")]


def conditions(current: JsonObject) -> list[tuple[str, str, str, str]]:
    return [
        (item["type"], item["status"], item["reason"], item["message"])
        for item in current["status"].get("conditions", ())
    ]


async def wait_for_ready_pod(env: ClusterEnv, owner: JsonObject) -> JsonObject:
    async def ready_pod() -> JsonObject | None:
        pods = await owned_pods(env, owner)
        return pods[0] if len(pods) == 1 and is_ready(pods[0]) else None

    return await env.until(ready_pod, "its pod runs", 10)
