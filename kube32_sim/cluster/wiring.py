"""Parts of a cluster as its options say: what admission does, and the types of the simulator's own."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from kube32_controllers.scheduler import Scheduler

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.special_files import read_with_timeout
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.filters.inflight import HandlerFunc
from kube32_sim.apiserver.registry.computed_endpoints import COMPUTED_RESOURCES
from kube32_sim.apiserver.registry.hooks import WriteHooks
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import CLOCKS, FORKS
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.features.clock import ClockResource
from kube32_sim.features.faults import resource
from kube32_sim.features.faults.resource import FaultScenarioResource
from kube32_sim.features.replay.buffer import RecordingBuffer
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import OptionError, ServeOptions

if TYPE_CHECKING:
    from kube32_sim.features.fork.fork import Fork
    from kube32_sim.features.fork.resource import ForkQuota, ForkResource
    from kube32_sim.features.preview.resource import PreviewResource
    from kube32_sim.features.snapshot.importer.resource import SnapshotResource

T = TypeVar("T")
ForkFactory = Callable[[int], Awaitable["Fork[Any]"]]
"""(port) -> a fork of the cluster from this moment on; raises OSError, ApiError."""


class Stoppable(Protocol):
    """Anything with an end."""

    async def stop(self) -> None: ...


class ExclusiveRunner(Protocol):
    """Does a work while no loops run, here or elsewhere."""

    async def __call__(self, work: Callable[[], Awaitable[T]]) -> T: ...


@dataclass(frozen=True, slots=True)
class SimApiDependencies:
    """What the simulator's own types are about.  scheduler: None where it is switched off."""

    options: ServeOptions
    registry: Registry
    hooks: WriteHooks
    scheduler: Scheduler | None
    alone: ExclusiveRunner
    recording_buffer: RecordingBuffer
    forks: LazyForkResource
    faults: FaultScenarioResource
    journal: Journal


def admission_config(options: ServeOptions) -> AdmissionConfig:
    profile = resolve_profile(options)
    loops = profile.controllers
    return AdmissionConfig(
        default_toleration_seconds=options.default_toleration_seconds,
        taint_new_nodes=profile.api.taint_new_nodes,
        service_accounts="serviceaccount" in loops,
        unreconciled_warnings=bool(loops),
        annotation_warnings=bool(loops),
        quota_by_status=profile.api.quota_in_admission,
        max_object_bytes=options.limits.max_object_bytes,
    )


_PLACEMENT_OPTIONS = (
    *("reconcile_interval", "lease_check_interval", "not_ready_timeout", "eviction_timeout"),
    *(
        "default_toleration_seconds",
        "controllers",
        "scheduler_profile",
        "node_lease_duration_seconds",
        "node_status_update_frequency",
    ),
)


def placement_options(options: ServeOptions) -> dict[str, str]:
    """Those that decide where pods go and when, by the names of `ServeOptions`; unset ones are left out."""
    values = {name: getattr(options, name) for name in _PLACEMENT_OPTIONS}
    return {name: str(value) for name, value in values.items() if value is not None}


def load_faults(options: ServeOptions, clock: Clock) -> FaultScenarioResource:
    """Faults of the API: none, unless a file has a scenario.  Raises OptionError, which names what is wrong with it."""
    faults = FaultScenarioResource(clock)
    if options.faults is not None:
        from kube32_sim.features.faults.scenario import decode_scenario, format_error

        try:
            faults.set(decode_scenario(read_with_timeout(options.faults)))
        except OSError as error:
            raise OptionError(f"--faults {options.faults}: {error.strerror}") from error
        except ApiError as error:
            raise OptionError(f"--faults {options.faults}: {format_error(error)}") from error
    return faults


def with_faults(faults: FaultScenarioResource, work: HandlerFunc) -> HandlerFunc:
    """Wrap a request handler so that it injects the faults of the active scenario, if any."""

    # Not a coroutine function, so that requests pay for no extra coroutine while no scenario is active.
    def handle(context: RequestContext, accept: str) -> Awaitable[Any]:
        if faults.active is None:
            return work(context, accept)
        from kube32_sim.features.faults.middleware import inject_faults

        return inject_faults(faults.active, context, lambda: work(context, accept))

    return handle


class RecordingSink:
    """An `AuditSink` that adds write requests to the active recordings."""

    def __init__(self, buffer: RecordingBuffer, registry: Registry) -> None:
        self._buffer, self._registry = buffer, registry

    @property
    def enabled(self) -> bool:
        return self._buffer.enabled

    async def record(self, context: RequestContext, code: int, response: object) -> None:
        from kube32_sim.features.replay.middleware import record

        await record(self._buffer, context, code, response, self._registry.clock.now(), self._registry.store.revision)


def register_virtual_resources(parts: SimApiDependencies) -> Sequence[Stoppable]:
    """Let the registry answer for the group `sim.kube32.io`; answers what is to be stopped with the server.

    What makes an answer is imported when somebody asks for it: most clusters never do.
    """
    registry = parts.registry
    clocks = ClockResource(registry.clock, registry.ids, registry.store.persist_time)
    registry.virtual.register(CLOCKS.group, CLOCKS.plural, clocks)
    registry.virtual.register_post_handler(GROUP, "recordings", parts.recording_buffer.post)
    registry.virtual.register_post_handler(GROUP, "snapshots", _LazySnapshotResource(parts).post)
    registry.virtual.register_post_handler(GROUP, "schedulingpreviews", _LazyPreviewResource(parts).post)
    registry.virtual.register_post_handler(GROUP, "explanations", _LazyExplanationResource(parts).post)
    registry.virtual.register(GROUP, resource.PLURAL, parts.faults)
    registry.virtual.register(GROUP, "forks", parts.forks)
    return (clocks, parts.forks, parts.recording_buffer)


class LazyForkResource:
    """Answers for forks: an `own.CreatableResource`.  quota: for how many more, of a fork that of its original."""

    def __init__(self, make: ForkFactory, registry: Registry, quota: ForkQuota | None) -> None:
        self._factory, self._registry, self._quota = make, registry, quota
        self._resource: ForkResource[Fork[Any]] | None = None

    @property
    def _forks(self) -> ForkResource[Fork[Any]]:
        if self._resource is None:
            from kube32_sim.features.fork.resource import ForkResource

            self._resource = ForkResource(self._factory, self.quota)
        return self._resource

    @property
    def quota(self) -> ForkQuota:
        """Shared by all that come of one cluster."""
        if self._quota is None:
            from kube32_sim.features.fork.resource import ForkQuota

            self._quota = ForkQuota()
        return self._quota

    def objects(self) -> Iterable[JsonObject]:
        return () if self._resource is None else self._resource.objects()

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        return await self._forks.post(request, obj)

    def pending_names(self) -> Collection[str]:
        return self._forks.pending_names()

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        return await self._forks.create(request, obj)

    async def delete(self, request: WriteRequest) -> None:
        await self._forks.delete(request)

    @asynccontextmanager
    async def temporary_fork(self, name: str, port: int) -> AsyncIterator[Fork[Any]]:
        """A fork, by its name or a generated one, until the end of the block.  Raises ApiError."""
        resource_type = self._registry.table.by_path(FORKS.group, FORKS.version, FORKS.plural)
        assert resource_type is not None
        metadata = {"name": name} if name else {"generateName": "fork-"}
        wanted = {"metadata": metadata, "spec": {"port": port}}
        made = (await self._registry.virtual.create(WriteRequest(resource_type, name=name), wanted)).object()[
            "metadata"
        ]
        try:
            yield self._forks.get_handle(made["name"])
        finally:
            with suppress(ApiError):  # somebody has deleted it
                await self._registry.virtual.delete(
                    WriteRequest(resource_type, name=made["name"]), DeleteOptions(uid=made["uid"])
                )

    async def stop(self) -> None:
        if self._resource is not None:
            await self._resource.stop()


class _LazySnapshotResource:
    """Answers the parts of snapshots."""

    def __init__(self, parts: SimApiDependencies) -> None:
        self._dependencies = parts
        self._snapshots: SnapshotResource | None = None

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        if self._snapshots is None:
            from kube32_sim.features.snapshot.importer.resource import SnapshotResource

            options, parts = self._dependencies.options, self._dependencies
            computed = COMPUTED_RESOURCES if resolve_profile(options).api.computed_endpoints else ()
            played = [name for name, _ in options.boards]
            maximum = options.limits.max_object_bytes
            self._snapshots = SnapshotResource(parts.registry, parts.hooks, parts.alone, computed, played, maximum)
        return await self._snapshots.post(request, obj)


class _LazyExplanationResource:
    """Answers why pods are where they are."""

    def __init__(self, parts: SimApiDependencies) -> None:
        self._dependencies = parts

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        from kube32_sim.features.why.resource import ExplanationResource

        parts = self._dependencies
        return ExplanationResource(parts.registry, parts.journal, parts.scheduler).explain(request, obj)


class _LazyPreviewResource:
    """Answers where pods would go."""

    def __init__(self, parts: SimApiDependencies) -> None:
        self._dependencies = parts
        self._previews: PreviewResource | None = None

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        if self._previews is None:
            from kube32_sim.features.preview.resource import PreviewResource

            self._previews = PreviewResource(self._dependencies.registry, self._dependencies.scheduler)
        return self._previews.answer(request, obj)
