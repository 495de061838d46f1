"""A new fault rule hits a watch that is already open, or warns that it does not."""

import json

import aiohttp
import pytest

from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.support.faults import SCENARIO, rule, scenario
from tests.support.loop_time import skip_time
from tests.support.waiting import NEVER

WATCH = f"/api/v1/configmaps?watch=true&timeoutSeconds={int(NEVER)}"


@pytest.fixture
async def operations():
    async with Engine(clock="virtual", nodes=0, controllers="none") as cluster:
        yield ClusterOperations(cluster)


@pytest.fixture
async def http(operations):
    async with aiohttp.ClientSession(operations.engine.url, timeout=aiohttp.ClientTimeout()) as session:
        yield session


async def create(operations, *names):
    for name in names:
        await operations.engine.client.create(CONFIG_MAPS, "default", {"metadata": {"name": name}})


async def read_to_end(watch):
    """Return the name in each event of a watch, or the code of an error."""
    await skip_time(0)  # A fault that has reached its event ends the watch before the timeout does.
    await skip_time(NEVER)
    objects = [json.loads(line)["object"] async for line in watch.content]
    return [obj.get("code") or obj["metadata"]["name"] for obj in objects]


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("silent:1m", ["before"]),
        ("close:0s", ["before"]),
        ("late:720h", ["before"]),
        ("expire:1s", ["before", 410]),
        ("close-before:2", ["before", "first"]),
    ],
)
async def test_fault_hits_the_oldest_open_watch_and_warns_about_the_other(operations, http, caplog, fault, expected):
    async with http.get(WATCH) as older, http.get(WATCH) as newer:
        await create(operations, "before")
        await operations.api_fault("watch", "configmaps", fault)
        await create(operations, "first", "second")
        assert await read_to_end(older) == expected
        assert await read_to_end(newer) == ["before", "first", "second"]
    assert "already open: older streams have used the rule up" in caplog.text


@pytest.mark.parametrize(("verb", "fault", "times"), [("watch", "reset", 1), ("*", "outage", 1), ("*", "reset", None)])
async def test_fault_resets_an_open_watch(operations, http, verb, fault, times):
    async with http.get(WATCH) as watch:
        await operations.api_fault(verb, "configmaps", fault, times=times)
        with pytest.raises(aiohttp.ClientError):
            await read_to_end(watch)


@pytest.mark.parametrize(("verb", "resource", "fault"), [("*", "*", "reset"), ("watch", "pods", "close")])
async def test_fault_for_other_requests_leaves_an_open_watch_alone(operations, http, caplog, verb, resource, fault):
    async with http.get(WATCH) as watch:
        await operations.api_fault(verb, resource, fault)
        await create(operations, "first")
        assert await read_to_end(watch) == ["first"]
    assert "already open" not in caplog.text


@pytest.mark.parametrize(("effect", "start"), [({"status": 410}, "0s"), ({"watch": {"silence": "1h"}}, "1m")])
async def test_scenario_that_cannot_hit_an_open_watch_gets_a_warning(http, effect, start):
    body = scenario(rule("r", effect, {"verbs": ["watch"], "from": start}))
    async with http.get(WATCH), http.put(SCENARIO, json=body) as response:
        assert "already open: the rule applies only when the client reconnects" in response.headers["Warning"]


async def test_second_fault_for_an_open_watch_gets_a_warning(operations, http, caplog):
    async with http.get(WATCH):
        await operations.api_fault("watch", "configmaps", "late")
        await operations.api_fault("watch", "configmaps", "silent")
    assert "the stream already has a fault" in caplog.text
