"""Test the correctness and cost of Endpoints and EndpointSlices computed from Services and pods."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio
from kube32_controllers.kube32 import endpoints as computed_endpoints

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, NAMESPACES, PODS, SERVICES, WatchEvent
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import list_names, patch_pod_status
from tests.support.endpoints import compute_endpoints, compute_slices
from tests.support.objects import container, pod, service
from tests.support.seeds import seeds
from tests.support.stores import check_consistency


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(nodes=0, controllers="endpoints", clock="virtual") as started:
        for resource in (ENDPOINTS, ENDPOINT_SLICES):  # Remove the API server's static endpoints.
            await started.store.delete((resource.group, resource.plural), "default/kubernetes", lambda _: None)
        yield started
        check_consistency(started.store)


async def run_pod(cluster: Engine, name: str, address: str, *, ready: bool = True, **labels: str) -> None:
    await cluster.client.create(PODS, "default", pod(name, labels=labels or {"app": "x"}, spec={"nodeName": "n1"}))
    await patch_pod_status(cluster, name, podIP=address, podIPs=[{"ip": address}], phase="Running")
    if ready:
        await make_ready(cluster, name)


async def make_ready(cluster: Engine, name: str, status: str = "True") -> None:
    await patch_pod_status(cluster, name, conditions=[{"type": "Ready", "status": status}])


async def endpoints(cluster: Engine, name: str) -> tuple[list[str], list[str]]:
    """Return the ready and the unready addresses."""
    subsets = (await cluster.client.get(ENDPOINTS, "default", name)).get("subsets", [])
    kinds = ("addresses", "notReadyAddresses")
    ready, waiting = ([a["ip"] for subset in subsets for a in subset.get(kind, ())] for kind in kinds)
    return ready, waiting


async def slices(cluster: Engine, name: str) -> list[JsonObject]:
    result = await cluster.client.list(ENDPOINT_SLICES, "default", label_selector=f"kubernetes.io/service-name={name}")
    return result.items


async def slice_readiness(cluster: Engine, name: str) -> dict[str, bool]:
    result = await slices(cluster, name)
    return {a: e["conditions"]["ready"] for s in result for e in s.get("endpoints") or () for a in e["addresses"]}


class EventCollector:
    """Background collector of watch events."""

    def __init__(self, cluster: Engine, events: AsyncIterator[WatchEvent]) -> None:
        self._cluster = cluster
        self._events = events
        self._received: list[WatchEvent] = []
        clock = cluster.clock
        clock.spawn(self._collect(), "watching")

    async def _collect(self) -> None:
        async for event in self._events:
            self._received.append(event)

    async def drain(self) -> list[WatchEvent]:
        """Return the events received since the last call."""
        assert isinstance(self._cluster.clock, VirtualClock)
        await self._cluster.clock.settle()
        events, self._received = self._received, []
        return events


@pytest_asyncio.fixture
async def start_watch(cluster: Engine) -> AsyncIterator[Any]:
    """A function that starts an EventCollector for a resource."""
    async with AsyncExitStack() as stack:

        async def start(resource: Any) -> EventCollector:
            return EventCollector(cluster, await stack.enter_async_context(cluster.client.watch(resource, "default")))

        yield start


async def test_endpoints_track_pod_readiness_and_deletion(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    assert await endpoints(cluster, "s") == ([], [])
    assert [s["endpoints"] for s in await slices(cluster, "s")] == [[]]
    await cluster.client.create(PODS, "default", pod("p", labels={"app": "x"}, spec={"nodeName": "n1"}))
    assert await endpoints(cluster, "s") == ([], [])
    await patch_pod_status(cluster, "p", phase="Running", podIP="10.0.0.1", podIPs=[{"ip": "10.0.0.1"}])
    assert await endpoints(cluster, "s") == ([], ["10.0.0.1"])
    assert await slice_readiness(cluster, "s") == {"10.0.0.1": False}
    await make_ready(cluster, "p")
    assert await endpoints(cluster, "s") == (["10.0.0.1"], [])
    assert await slice_readiness(cluster, "s") == {"10.0.0.1": True}
    await make_ready(cluster, "p", "False")
    assert await endpoints(cluster, "s") == ([], ["10.0.0.1"])
    await cluster.client.delete(PODS, "default", "p")  # terminating
    assert await endpoints(cluster, "s") == ([], [])
    assert await slice_readiness(cluster, "s") == {}


async def test_finished_pod_is_an_unready_address(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    await patch_pod_status(cluster, "p", phase="Succeeded")
    assert await endpoints(cluster, "s") == ([], ["10.0.0.1"])


async def test_endpoints_track_label_selector_and_port_changes(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x", "tier": "front"}))
    await run_pod(cluster, "a", "10.0.0.1", app="x", tier="front")
    await run_pod(cluster, "b", "10.0.0.2", app="x", tier="back")
    assert await endpoints(cluster, "s") == (["10.0.0.1"], [])
    await cluster.client.patch(PODS, "default", "b", {"metadata": {"labels": {"tier": "front"}}})
    assert await endpoints(cluster, "s") == (["10.0.0.1", "10.0.0.2"], [])
    await cluster.client.patch(PODS, "default", "a", {"metadata": {"labels": {"app": None}}})
    assert await endpoints(cluster, "s") == (["10.0.0.2"], [])
    await cluster.client.patch(SERVICES, "default", "s", {"spec": {"selector": {"app": None, "tier": "front"}}})
    assert await endpoints(cluster, "s") == (["10.0.0.1", "10.0.0.2"], [])
    await cluster.client.patch(SERVICES, "default", "s", {"spec": {"ports": [{"port": 80, "targetPort": 9090}]}})
    assert (await slices(cluster, "s"))[0]["ports"][0]["port"] == 9090


async def test_endpoints_are_deleted_with_service(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    old = await cluster.client.get(ENDPOINTS, "default", "s")
    await cluster.client.delete(SERVICES, "default", "s")
    with pytest.raises(ApiError, match="not found"):
        await cluster.client.get(ENDPOINTS, "default", "s")
    assert await slices(cluster, "s") == []
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    assert await endpoints(cluster, "s") == (["10.0.0.1"], [])
    new = await cluster.client.get(ENDPOINTS, "default", "s")
    assert new["metadata"]["uid"] != old["metadata"]["uid"]


async def test_selectorless_and_external_name_services_have_no_endpoints(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", None))
    await cluster.client.create(SERVICES, "default", service("t", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    assert await list_names(cluster, ENDPOINTS, "default") == ["t"]
    await cluster.client.patch(SERVICES, "default", "t", {"spec": {"type": "ExternalName", "externalName": "x.y"}})
    assert (await cluster.client.list(ENDPOINTS, "default")).items == []
    assert (await cluster.client.list(ENDPOINT_SLICES, "default")).items == []


async def test_pods_in_other_namespaces_are_ignored(cluster: Engine) -> None:
    await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "other"}})
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await cluster.client.create(SERVICES, "other", service("s", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    assert "subsets" not in await cluster.client.get(ENDPOINTS, "other", "s")
    assert await endpoints(cluster, "s") == (["10.0.0.1"], [])


@pytest.mark.parametrize("seed", seeds(range(8)))
async def test_reads_and_watches_match_full_recomputation_after_random_changes(
    cluster: Engine, start_watch: Any, seed: int
) -> None:
    rng = random.Random(seed)
    watchers = {resource: await start_watch(resource) for resource in (ENDPOINTS, ENDPOINT_SLICES)} if seed % 2 else {}
    caches: dict[Any, dict[str, JsonObject]] = {ENDPOINTS: {}, ENDPOINT_SLICES: {}}
    for _ in range(120):
        await apply_random_change(cluster, rng)
        if rng.random() < 0.2:
            for resource, watcher in watchers.items():
                apply_events(caches[resource], await watcher.drain())
            services = [s.get_object() for s in cluster.store.list(("", "services"), "default")]
            pods = [p.get_object() for p in cluster.store.list(("", "pods"), "default")]
            desired: dict[Any, list[JsonObject]] = {ENDPOINTS: [], ENDPOINT_SLICES: []}
            for svc in services:
                selector = svc["spec"].get("selector") or {}
                selected = [p for p in pods if selector.items() <= (p["metadata"].get("labels") or {}).items()]
                computed = compute_endpoints(svc, selected)
                desired[ENDPOINTS] += [computed] if computed else []
                desired[ENDPOINT_SLICES] += compute_slices(svc, selected)
            for resource, expected in desired.items():
                items = (await cluster.client.list(resource, "default")).items
                assert contents(items) == contents(expected)
                assert not watchers or caches[resource] == {item["metadata"]["name"]: item for item in items}


def contents(items: Any) -> dict[str, list[str]]:
    """Normalize objects for comparison, ignoring how endpoints are distributed among slices."""
    grouped: dict[str, list[str]] = {}
    for subsets, endpoints, *shared in by_name(items).values():
        grouped.setdefault(repr((subsets, shared)), []).extend(map(repr, endpoints or ()))
    return {shared: sorted(endpoints) for shared, endpoints in grouped.items()}


def by_name(items: Any) -> dict[str, tuple[Any, ...]]:
    parts = ("subsets", "endpoints", "ports", "addressType")
    return {o["metadata"]["name"]: (*map(o.get, parts), o["metadata"]["labels"]) for o in items}


def apply_events(cache: dict[str, JsonObject], events: list[WatchEvent]) -> None:
    for event in events:
        name = event.object["metadata"]["name"]
        if event.type == "DELETED":
            del cache[name]
            continue
        assert (name in cache) == (event.type == "MODIFIED")
        old = cache.get(name)
        assert old is None or by_name([old]) != by_name([event.object]), "redundant event"
        cache[name] = event.object


async def apply_random_change(cluster: Engine, rng: random.Random) -> None:
    client, name = cluster.client, f"p{rng.randrange(6)}"
    number = rng.randrange(200)
    labels = {"app": rng.choice("xy"), "tier": rng.choice("ab")}
    selector = rng.choice([{"app": "x"}, {"app": "y", "tier": "a"}, {"tier": "b"}])
    ports = rng.choice([[{"port": 80}], [{"port": 80, "targetPort": "web"}]])
    container = {"name": "c", "image": "i", "ports": [{"name": "web", "containerPort": 8000 + number % 2}]}
    try:
        match rng.randrange(9):
            case 0 | 1:
                spec = {"nodeName": "n1", "containers": [container]}
                await client.create(PODS, "default", pod(name, labels=labels, spec=spec))
            case 2:
                options = {"gracePeriodSeconds": rng.choice([0, 5])}
                await client.delete(PODS, "default", name, options=options)
            case 3 | 4:
                address = f"10.0.0.{number}"
                await patch_pod_status(cluster, name, phase="Running", podIP=address, podIPs=[{"ip": address}])
            case 5:
                await make_ready(cluster, name, rng.choice(["True", "False"]))
            case 6:
                await client.patch(PODS, "default", name, {"metadata": {"labels": labels}})
            case 7:
                await client.create(SERVICES, "default", service(f"s{number % 3}", selector, ports=ports))
            case 8:
                if rng.random() < 0.5:
                    await client.delete(SERVICES, "default", f"s{number % 3}")
                else:
                    without: JsonObject = {"spec": {"selector": None, "ports": ports}}
                    await client.patch(SERVICES, "default", f"s{number % 3}", without)
                    await client.patch(SERVICES, "default", f"s{number % 3}", {"spec": {"selector": selector}})
    except ApiError as error:
        if error.code not in (404, 409, 422):
            raise


async def test_recreated_service_gets_new_endpoints(cluster: Engine, start_watch: Any) -> None:
    watchers = [await start_watch(ENDPOINTS), await start_watch(ENDPOINT_SLICES)]
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    uids = [{event.object["metadata"]["uid"] for event in await watcher.drain()} for watcher in watchers]
    await cluster.client.delete(SERVICES, "default", "s")
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    for watcher, old in zip(watchers, uids, strict=True):
        deleted, new = await watcher.drain()
        assert deleted.type == "DELETED"
        assert new.type == "ADDED"
        assert deleted.object["metadata"]["uid"] in old
        assert new.object["metadata"]["uid"] not in old


async def test_watch_emits_only_relevant_changes(cluster: Engine, start_watch: Any) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await cluster.client.create(SERVICES, "default", service("other", {"app": "y"}))
    for resource in (ENDPOINTS, ENDPOINT_SLICES):
        watcher = await start_watch(resource)
        assert [event.type for event in await watcher.drain()] == ["ADDED", "ADDED"]
        name = f"p-{resource.plural}"
        await cluster.client.create(PODS, "default", pod(name, labels={"app": "x"}, spec={"nodeName": "n1"}))
        assert await watcher.drain() == []  # The pod has no IP yet.
        await patch_pod_status(cluster, name, phase="Running", podIP="10.0.0.1", podIPs=[{"ip": "10.0.0.1"}])
        (event,) = await watcher.drain()
        assert event.type == "MODIFIED"
        assert event.object["metadata"]["name"].partition("-")[0] == "s"
        await patch_pod_status(cluster, name, message="what nobody needs to know")
        await cluster.client.patch(PODS, "default", name, {"metadata": {"annotations": {"a": "b"}}})
        await cluster.client.patch(SERVICES, "default", "s", {"metadata": {"annotations": {"a": resource.plural}}})
        assert await watcher.drain() == []
        await make_ready(cluster, name)
        assert [event.type for event in await watcher.drain()] == ["MODIFIED"]
        await cluster.client.delete(PODS, "default", name, options={"gracePeriodSeconds": 0})
        assert [event.type for event in await watcher.drain()] == ["MODIFIED"]


async def test_changes_in_one_iteration_are_coalesced(cluster: Engine, start_watch: Any) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    watcher = await start_watch(ENDPOINTS)
    await watcher.drain()
    for number in range(5):
        await run_pod(cluster, f"p{number}", f"10.0.0.{number}")
    (event,) = await watcher.drain()
    assert [a["ip"] for a in event.object["subsets"][0]["addresses"]] == [f"10.0.0.{number}" for number in range(5)]


async def test_slice_generation_ignores_label_changes(cluster: Engine) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    assert (await slices(cluster, "s"))[0]["metadata"]["generation"] == 1
    await run_pod(cluster, "p", "10.0.0.1")
    assert (await slices(cluster, "s"))[0]["metadata"]["generation"] == 2
    await cluster.client.patch(SERVICES, "default", "s", {"metadata": {"labels": {"l": "m"}}})
    relabelled = (await slices(cluster, "s"))[0]["metadata"]
    assert relabelled["labels"]["l"] == "m"
    assert relabelled["generation"] == 2


@pytest.mark.parametrize("resource", [ENDPOINTS, ENDPOINT_SLICES], ids=["endpoints", "slices"])
async def test_writes_to_computed_endpoints_return_405(cluster: Engine, resource: Any) -> None:
    client, obj = cluster.client, {"metadata": {"name": "s"}, "addressType": "IPv4", "endpoints": []}
    obj = obj if resource is ENDPOINT_SLICES else {"metadata": {"name": "s"}}
    for call in (
        client.create(resource, "default", obj),
        client.update(resource, "default", obj),
        client.patch(resource, "default", "s", {"metadata": {"labels": {"a": "b"}}}),
        client.delete(resource, "default", "s"),
    ):
        with pytest.raises(ApiError) as caught:
            await call
        assert caught.value.code == 405
        assert caught.value.reason == "MethodNotAllowed"


class CallCounter:
    def __init__(self, cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
        self.calls: Counter[str] = Counter()
        for name in ("resolve_active_pod_endpoints", "build_endpoints", "build_numbered_slices"):
            monkeypatch.setattr(computed_endpoints, name, self._counted(name, getattr(computed_endpoints, name)))
        monkeypatch.setattr(
            computed_endpoints.ServiceState,
            "handle_pod_event",
            self._counted("handle_pod_event", computed_endpoints.ServiceState.handle_pod_event),
        )
        cluster.store.subscribe(self._on_write, [ENDPOINTS.group_resource, ENDPOINT_SLICES.group_resource])

    def _counted(self, name: str, real: Any) -> Any:
        def call(*arguments: Any) -> Any:
            self.calls[name] += 1
            return real(*arguments)

        return call

    def _on_write(self, event: Any) -> None:
        self.calls["bytes"] += len(event.stored.raw)

    def pop_counts(self) -> Counter[str]:
        counts, self.calls = self.calls, Counter()
        return counts


async def test_endpoints_are_computed_lazily(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    counter = CallCounter(cluster, monkeypatch)
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    for number in range(20):
        await run_pod(cluster, f"p{number}", f"10.0.0.{number}")
    assert set(counter.pop_counts()) <= {"handle_pod_event"}
    assert len((await endpoints(cluster, "s"))[0]) == 20
    assert counter.pop_counts() == {
        "resolve_active_pod_endpoints": 20,
        "build_endpoints": 1,
        "bytes": pytest.approx(4500, rel=0.5),
    }
    await endpoints(cluster, "s")
    assert counter.pop_counts() == {}


async def test_pod_change_recomputes_only_selecting_services(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    counter = CallCounter(cluster, monkeypatch)
    for number in range(300):
        await cluster.client.create(SERVICES, "default", service(f"s{number}", {"app": "x", "n": str(number)}))
    await cluster.client.create(SERVICES, "default", service("mine", {"app": "x"}))
    await cluster.client.list(ENDPOINTS, "default")
    counter.pop_counts()
    await run_pod(cluster, "p", "10.0.0.1", app="x", n="7", more="labels")
    counts = counter.pop_counts()
    assert counts["resolve_active_pod_endpoints"] == 2 * 3  # Three pod changes for each of two Services.
    await cluster.client.list(ENDPOINTS, "default")
    assert counter.pop_counts()["build_endpoints"] == 2


@pytest.mark.slow
async def test_pod_change_in_large_service_recomputes_one_endpoint(
    cluster: Engine, start_watch: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    for number in range(1000):
        await run_pod(cluster, f"p{number}", f"10.0.{number // 250}.{number % 250}")
    watcher = await start_watch(ENDPOINT_SLICES)
    assert len(await watcher.drain()) == 1
    counter = CallCounter(cluster, monkeypatch)
    await make_ready(cluster, "p500", "False")
    (event,) = await watcher.drain()
    assert len(event.object["endpoints"]) == 1000
    counts = counter.pop_counts()
    assert counts["resolve_active_pod_endpoints"] == 1
    assert counts["build_numbered_slices"] == 1
    assert counts["build_endpoints"] == 0
    for number in range(10):
        await patch_pod_status(cluster, f"p{number}", message="nothing that matters")
    assert await watcher.drain() == []
    counts = counter.pop_counts()
    assert counts["resolve_active_pod_endpoints"] == 10
    assert counts["build_numbered_slices"] == 0
    assert counts["bytes"] == 0


async def test_creation_timestamp_matches_service(cluster: Engine) -> None:
    assert isinstance(cluster.clock, VirtualClock)
    created = await cluster.client.create(SERVICES, "default", service("web", {"app": "x"}))
    await run_pod(cluster, "a", "10.0.0.1")
    await cluster.clock.advance(90.0)
    since = created["metadata"]["creationTimestamp"]
    assert (await cluster.client.get(ENDPOINTS, "default", "web"))["metadata"]["creationTimestamp"] == since
    assert [result["metadata"]["creationTimestamp"] for result in await slices(cluster, "web")] == [since]


async def test_name_of_a_numbered_slice_passes_to_a_new_service_and_back(cluster: Engine) -> None:
    ports = [{"port": 80, "targetPort": "http"}]
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}, ports=ports))
    for number in (1, 2):  # Each port number needs its own slice.
        spec = {"nodeName": "n1", "containers": [container(ports=[{"name": "http", "containerPort": number}])]}
        await cluster.client.create(PODS, "default", pod(f"p{number}", labels={"app": "x"}, spec=spec))
        await patch_pod_status(cluster, f"p{number}", podIP=f"10.0.0.{number}", phase="Running")
    assert await list_names(cluster, ENDPOINT_SLICES) == ["s", "s-1"]

    await cluster.client.create(SERVICES, "default", service("s-1", {"app": "y"}))
    assert [item["metadata"]["name"] for item in await slices(cluster, "s")] == ["s", "s-2"]
    assert [item["metadata"]["name"] for item in await slices(cluster, "s-1")] == ["s-1"]

    # The change makes `s` take the name back before the slices of the deleted Service are removed.
    await make_ready(cluster, "p1")
    await cluster.client.delete(SERVICES, "default", "s-1")
    assert [item["metadata"]["name"] for item in await slices(cluster, "s")] == ["s", "s-1"]


@pytest.mark.parametrize("resource", [ENDPOINTS, ENDPOINT_SLICES], ids=["endpoints", "slices"])
async def test_reader_waits_for_a_refresh_in_progress(cluster: Engine, monkeypatch, resource) -> None:
    await cluster.client.create(SERVICES, "default", service("s", {"app": "x"}))
    await run_pod(cluster, "p", "10.0.0.1")
    is_writing = asyncio.Event()
    may_write = asyncio.Event()
    create = cluster.store.create

    async def create_slowly(*args: Any, **kwargs: Any) -> Any:
        is_writing.set()
        await may_write.wait()
        return await create(*args, **kwargs)

    monkeypatch.setattr(cluster.store, "create", create_slowly)
    first = asyncio.create_task(cluster.client.list(resource, "default"))
    await is_writing.wait()
    second = asyncio.create_task(cluster.client.list(resource, "default"))
    await asyncio.sleep(0)  # Let the second read begin.
    may_write.set()
    assert len((await first).items) == 1
    assert len((await second).items) == 1
