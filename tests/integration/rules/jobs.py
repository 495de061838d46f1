"""Create and inspect Jobs in the rule tests."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS
from tests.integration.rules.workloads import get_job, job, of_owner
from tests.integration.rules.world import World, condition

REACHED = ("CompletionsReached", "Reached expected number of succeeded pods")
BACKOFF = ("BackoffLimitExceeded", "Job has reached the specified backoff limit")


async def create(world: World, **fields: Any) -> JsonObject:
    return await world.client.create(JOBS, world.namespace, job(**fields))


async def ended(world: World, within: float, name: str = "sum") -> JsonObject:
    """The Job, once it is Complete or Failed."""

    async def over() -> JsonObject | None:
        found = await get_job(world, name)
        states = (condition(found, kind).get("status") for kind in ("Complete", "Failed"))
        return found if "True" in states else None

    return await world.until(over, f"{name} is over", within)


async def active(world: World, owner: JsonObject) -> list[JsonObject]:
    pods = await of_owner(world, owner)
    return [pod for pod in pods if pod["status"]["phase"] in ("Pending", "Running")]


def conditions(found: JsonObject) -> list[tuple[str, str, str, str]]:
    return [
        (one["type"], one["status"], one["reason"], one["message"]) for one in found["status"].get("conditions", ())
    ]
