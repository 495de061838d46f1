"""Test that expensive requests let others run, and stay atomic when they do."""

import asyncio
import json
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from typing import Any

import aiohttp
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.offload import (
    LARGE_INPUT_BYTES,
    MAX_INLINE_WORK,
    MAX_RESTARTED_STEPS,
    offload,
    report_work,
    run_step,
)
from kube32_sim.apis.apiextensions.resource_types import CustomResourceStrategy
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.openapi.documents import DocumentCache
from kube32_sim.apiserver.registry import prepare
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview import resource as previews
from kube32_sim.features.snapshot.importer.validation import ImportValidator
from tests.support import crds, policies
from tests.support.apiserver import create_widget_crd, enforce_policy
from tests.support.objects import config_map, config_map_manifest, deployment_manifest, manifest, pod
from tests.support.waiting import WAIT_TIMEOUT
from tests.support.webhook import rule

MAPS_PATH, SIM = "/api/v1/namespaces/default/configmaps", "/apis/sim.kube32.io/v1alpha1"
LARGE = "x" * LARGE_INPUT_BYTES
Interleave = Callable[[Any, str, Callable[[], Awaitable[Any]]], None]


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(clock="virtual", nodes=1) as running:
        await running.settle()
        yield running


@pytest.fixture
async def interleave(monkeypatch: pytest.MonkeyPatch) -> Interleave:
    """Return a function that makes the next call of `owner.name` wait for another request before it returns."""
    loop, loop_thread = asyncio.get_running_loop(), threading.current_thread()

    def install(owner: Any, name: str, request: Callable[[], Awaitable[Any]]) -> None:
        original = getattr(owner, name)

        def call_and_wait(*args: Any, **kwargs: Any) -> Any:
            monkeypatch.setattr(owner, name, original)
            assert threading.current_thread() is not loop_thread
            result = original(*args, **kwargs)
            Context().run(asyncio.run_coroutine_threadsafe, request(), loop).result(WAIT_TIMEOUT)
            return result

        monkeypatch.setattr(owner, name, call_and_wait)

    return install


async def send(cluster: Engine, method: str, path: str, body: Any, content_type: str = "application/json") -> Any:
    async with aiohttp.request(
        method, cluster.url + path, json=body, headers={"Content-Type": content_type}
    ) as response:
        assert response.ok, await response.text()
        return await response.json()


@pytest.mark.parametrize(
    ("owner", "name", "path", "body"),
    [
        (bodies, "decode_body", MAPS_PATH, config_map("c", a=LARGE)),
        (DocumentCache, "get_json", "/openapi/v3/version", None),
        (
            previews.CapturedState,
            "decode",
            f"{SIM}/schedulingpreviews",
            {"spec": {"objects": [deployment_manifest("web", 2)]}},
        ),
        (
            ImportValidator,
            "validate",
            f"{SIM}/snapshots",
            {"metadata": {"name": "s"}, "spec": {"lines": json.dumps(manifest("Namespace", "new"))}},
        ),
    ],
)
async def test_another_write_completes_during_an_expensive_request(
    cluster: Engine, interleave: Interleave, owner: Any, name: str, path: str, body: Any
) -> None:
    interleave(owner, name, lambda: cluster.client.create(CONFIG_MAPS, "default", config_map("other")))
    await send(cluster, "POST" if body else "GET", path, body)
    assert await cluster.client.get(CONFIG_MAPS, "default", "other")


async def test_validation_of_a_pod_with_large_defaults_is_offloaded(cluster: Engine, interleave: Interleave) -> None:
    limits = [{"type": "Container", "default": {f"example.com/r{number}": "1" for number in range(1000)}}]
    limit_range = {"metadata": {"name": "large"}, "spec": {"limits": limits}}
    await cluster.client.create(Resource("", "v1", "limitranges"), "default", limit_range)
    interleave(prepare, "_validate_create", lambda: cluster.client.create(CONFIG_MAPS, "default", config_map("other")))
    await send(cluster, "POST", "/api/v1/namespaces/default/pods", pod("small"))
    assert await cluster.client.get(CONFIG_MAPS, "default", "other")


@pytest.mark.parametrize("step", ["_validate_create", "_validate_update"])
async def test_large_apply_merges_with_a_concurrent_apply(cluster: Engine, interleave: Interleave, step: str) -> None:
    def apply(manager: str, value: str) -> Awaitable[Any]:
        body = config_map_manifest(**{manager: value})
        return send(cluster, "PATCH", f"{MAPS_PATH}/c?fieldManager={manager}", body, "application/apply-patch+yaml")

    if step == "_validate_update":
        await apply("small", "old")
    interleave(prepare, step, lambda: apply("small", "new"))
    assert (await apply("large", LARGE))["data"] == {"small": "new", "large": LARGE}


async def test_large_create_fails_if_its_namespace_is_deleted_meanwhile(
    cluster: Engine, interleave: Interleave
) -> None:
    await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "doomed", "finalizers": ["example.com/hold"]}})
    await cluster.settle()
    interleave(prepare, "_validate_create", lambda: cluster.client.delete(NAMESPACES, "", "doomed"))
    with pytest.raises(ApiError, match="being terminated"):
        await cluster.client.create(CONFIG_MAPS, "doomed", config_map("c", a=LARGE))


@pytest.mark.parametrize("with_policy", [False, True])
async def test_concurrent_patches_of_a_large_object_all_succeed(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch, with_policy: bool
) -> None:
    if with_policy:
        await enforce_policy(cluster, policies.policy("true", rules=[rule(["configmaps"], ["UPDATE"])]))
    monkeypatch.setattr("kube32_sim.apiserver.registry.registry.MAX_ATTEMPTS", 1)
    await cluster.client.create(CONFIG_MAPS, "default", config_map("c", a=LARGE))
    await asyncio.gather(*(cluster.client.patch(CONFIG_MAPS, "default", "c", {"data": {key: "1"}}) for key in "bcd"))
    assert (await cluster.client.get(CONFIG_MAPS, "default", "c"))["data"].keys() == set("abcd")


async def test_stream_of_small_patches_does_not_starve_a_large_patch(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("c"))
    patch = {"data": {"large": LARGE}}
    large = asyncio.create_task(send(cluster, "PATCH", f"{MAPS_PATH}/c", patch, "application/merge-patch+json"))
    count = 0
    while not large.done():
        count += 1
        await cluster.client.patch(CONFIG_MAPS, "default", "c", {"data": {"count": str(count)}})
        await asyncio.sleep(0)
    await large
    assert (await cluster.client.get(CONFIG_MAPS, "default", "c"))["data"] == {"large": LARGE, "count": str(count)}


async def test_expensive_steps_leave_a_worker_thread_for_other_requests() -> None:
    workers, released = MAX_RESTARTED_STEPS + 1, threading.Event()
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(workers))

    def step() -> bool:
        report_work(MAX_INLINE_WORK + 1)
        return released.wait(WAIT_TIMEOUT)

    *results, _ = await asyncio.gather(*(run_step(step) for _ in range(workers)), offload(released.set))
    assert all(results)


@pytest.mark.parametrize(("count", "offloaded"), [(10, False), (10_000, True)])
async def test_only_expensive_cel_is_offloaded_to_worker_thread(count: int, offloaded: bool) -> None:
    program = Environment({}).compile(f"lists.range({count}).all(i, i >= 0)")
    result, thread = await run_step(lambda: (program.evaluate({}), threading.current_thread()))
    assert result is True
    assert (thread is not threading.current_thread()) == offloaded


@pytest.mark.parametrize(
    "constraint", [{"pattern": "x|y{1000}"}, {"allOf": [{"minLength": 1}] * 20}], ids=["pattern", "allOf"]
)
async def test_expensive_schema_validation_of_a_small_object_is_offloaded(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch, constraint: dict[str, Any]
) -> None:
    schema = crds.object_schema(texts={"type": "array", "items": {"type": "string", **constraint}})
    await create_widget_crd(cluster, crds.version(schema=schema))
    threads, validate = [], CustomResourceStrategy.validate_update
    await cluster.client.create(crds.crd_resource(), "default", crds.custom_object("w"))
    monkeypatch.setattr(
        CustomResourceStrategy,
        "validate_update",
        lambda *args: threads.append(threading.current_thread()) or validate(*args),
    )
    await cluster.client.patch(crds.crd_resource(), "default", "w", {"texts": ["x" * 10] * 1000})
    assert threads[-1] is not threading.current_thread()


async def test_cancelling_the_caller_interrupts_an_offloaded_step() -> None:
    started, cancelled, stopped, completed = (threading.Event() for _ in range(4))

    def step() -> None:
        started.set()
        cancelled.wait(WAIT_TIMEOUT)
        try:
            report_work(1)
            completed.set()
        finally:
            stopped.set()

    task = asyncio.create_task(offload(step))
    await asyncio.to_thread(started.wait, WAIT_TIMEOUT)
    task.cancel()
    await asyncio.wait([task])
    cancelled.set()
    assert await asyncio.to_thread(stopped.wait, WAIT_TIMEOUT)
    assert not completed.is_set()
