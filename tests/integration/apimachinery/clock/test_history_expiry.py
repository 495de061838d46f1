"""Reads of the history expire with time, whether the heartbeats of that time are performed or skipped."""

import json
import re

import aiohttp
import pytest

from kube32_sim.client import CONFIG_MAPS, EVENTS, LEASES, NODES, PODS, SECRETS
from kube32_sim.client.http import build_path
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.support.loop_time import skip_time
from tests.support.objects import pod

RESOURCES = (CONFIG_MAPS, EVENTS, LEASES, NODES, PODS)
REVISION = re.compile(r'"resourceVersion": "\d*"')
SHORT_HISTORY = Limits(watch_history_duration=120)


async def can_resume(http, resource, revision):
    async with http.get(f"{build_path(resource)}?watch=true&resourceVersion={revision}") as response:
        assert response.status == 200
        # The response of an expired watch is complete at once, so it has a length.
        return response.content_length is None or (await response.json())["object"]["code"] != 410


async def observe(options, *, is_busy, skips):
    """Return the objects after each period, and whether watches could resume from the end of each earlier period."""
    objects, resumable, revisions = [], {}, {}
    async with Engine(clock="virtual", seed=1, **options) as cluster, aiohttp.ClientSession(cluster.url) as http:
        if is_busy:
            await cluster.client.create(PODS, "default", pod("queued", spec={"nodeSelector": {"disk": "ssd"}}))
            annotations = {"sim.kube32.io/run-seconds": "70"}
            await cluster.client.create(PODS, "default", pod("restarting", annotations=annotations))
        start = cluster.clock.now()
        for time in (40.25, 85.25, 100.25, 190.25, 340.25):
            if skips:
                await cluster.advance(start + time - cluster.clock.now())
            while await cluster.clock.step(start + time):
                pass
            for resource in RESOURCES:
                objects += [REVISION.sub("", json.dumps(obj)) for obj in (await cluster.client.list(resource)).items]
                for since, revision in revisions.items():
                    resumable[resource.plural, since, time] = await can_resume(http, resource, revision)
            revisions[time] = cluster.store.revision
    return objects, resumable


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"limits": SHORT_HISTORY}, id="kube32"),
        pytest.param({"limits": SHORT_HISTORY, "profile": "kubernetes"}, id="kubernetes"),
        pytest.param({"limits": Limits(watch_history_events=45)}, id="few-events"),
        pytest.param({"strict": True}, id="strict"),
    ],
)
async def test_client_sees_the_same_whether_heartbeats_are_skipped_or_performed(options, is_busy):
    objects, resumable = await observe(options, is_busy=is_busy, skips=True)
    expected_objects, expected_resumable = await observe(options, is_busy=is_busy, skips=False)
    assert objects == expected_objects
    assert resumable == expected_resumable
    assert set(resumable.values()) == {False, True}


async def test_strict_watch_during_an_advance_resumes_only_from_a_recent_revision():
    async with Engine(clock="virtual", strict=True) as cluster, aiohttp.ClientSession(cluster.url) as http:
        await cluster.advance("1m")
        old = cluster.store.revision
        with cluster.clock.deferred_writes.allow():
            await cluster.clock.step(cluster.clock.now() + 600, skip_idle=True)
            assert not await can_resume(http, CONFIG_MAPS, old)

            await cluster.clock.step(cluster.clock.now() + 600, skip_idle=True)
            created = await cluster.client.create(SECRETS, "default", {"metadata": {"name": "s"}})
            assert await can_resume(http, SECRETS, created["metadata"]["resourceVersion"])

            async with http.get("/api/v1/pods?watch=true&allowWatchBookmarks=true") as watch:
                await cluster.clock.step(cluster.clock.now() + 600, skip_idle=True)
                await skip_time(30)
                bookmark = json.loads(await watch.content.readline())["object"]
            assert await can_resume(http, PODS, bookmark["metadata"]["resourceVersion"])


async def test_quiet_watch_expires_only_if_kubernetes_has_no_cache_for_it():
    async with Engine(clock="virtual", profile="kubernetes") as cluster, aiohttp.ClientSession(cluster.url) as http:
        await cluster.advance("1m")
        revision = cluster.store.revision
        await cluster.advance("4m")
        assert await can_resume(http, EVENTS, revision)
        await cluster.advance("7m")
        assert await can_resume(http, SECRETS, revision)
        for prefix in ("/api/v1", "/apis/events.k8s.io/v1"):
            async with http.get(f"{prefix}/events?watch=true&timeoutSeconds=1&resourceVersion={revision}") as watch:
                assert "The resourceVersion for the provided watch is too old." in await watch.text()


@pytest.mark.parametrize(("profile", "code"), [("kubernetes", 410), ("kube32", 200)])
async def test_list_of_an_unchanged_resource_expires_only_in_kubernetes(profile, code):
    async with Engine(clock="virtual", profile=profile) as cluster, aiohttp.ClientSession(cluster.url) as http:
        async with http.get("/api/v1/namespaces?limit=1") as response:
            metadata = (await response.json())["metadata"]
        await cluster.advance("11m")
        version = f"resourceVersion={metadata['resourceVersion']}"
        for query in (f"continue={metadata['continue']}", f"{version}&resourceVersionMatch=Exact"):
            async with http.get(f"/api/v1/namespaces?{query}") as response:
                assert response.status == code
        async with http.get(f"/api/v1/namespaces?{version}") as response:
            assert response.status == 200


async def test_watch_of_events_gets_no_bookmarks_in_kubernetes():
    async with (
        Engine(profile="kubernetes", nodes=0, controllers="none") as cluster,
        aiohttp.ClientSession(cluster.url) as http,
        http.get("/api/v1/events?watch=true&allowWatchBookmarks=true&timeoutSeconds=90") as watch,
    ):
        await skip_time(90)
        assert await watch.text() == ""
