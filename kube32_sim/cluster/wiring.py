"""Connect admission settings, API faults and the metrics API to a cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import Endpoint, RequestInfo, RequestTarget
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.special_files import read_with_timeout
from kube32_sim.apis.metrics import NODE_METRICS, POD_METRICS
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.features.faults.resource import ActiveScenario, FaultScenarioResource
from kube32_sim.kubelet.runtime.sources import may_exit_by_itself
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.features.faults.scenario import Rule

T = TypeVar("T")


class Stoppable(Protocol):
    """A component that must be stopped on shutdown."""

    async def stop(self) -> None: ...


class ExclusiveRunner(Protocol):
    """A callable that runs `work`, pausing the leader's controllers if leader election is enabled."""

    async def __call__(self, work: Callable[[], Awaitable[T]]) -> T: ...


def build_admission_config(options: ServeOptions) -> AdmissionConfig:
    profile = resolve_profile(options)
    return AdmissionConfig(
        default_toleration_seconds=options.default_toleration_seconds,
        plugins=profile.admission_plugins,
        board_annotations=profile.api.board_annotations,
        sets_overhead=profile.firmware.sets_overhead,
        require_namespace=not profile.api.strict,
        resolve_classes=not profile.api.strict,
        require_default_account=(
            "ServiceAccount" in options.enabled_plugins and "serviceaccount" not in profile.controllers
        ),
        token_volumes=profile.api.token_volumes,
        unreconciled_warnings=profile.has_controllers,
        controllers=frozenset(profile.controllers),
        storage_provisioners=frozenset(options.storage_provisioners),
        annotation_warnings=profile.has_controllers,
        may_exit_by_itself=partial(
            may_exit_by_itself, strict=profile.api.strict, fails_unsimulated=options.on_unsimulated == "fail"
        ),
        quota_by_status=profile.api.quota_in_admission,
        quota_recount=options.store_config.kind == "etcd",
        max_object_bytes=options.limits.max_object_bytes,
    )


def load_faults(options: ServeOptions, registry: Registry) -> FaultScenarioResource:
    """Create the FaultScenario resource and load `--faults`, if set. Raise OptionError if the file is invalid."""
    faults = FaultScenarioResource(registry.clock, registry.table)
    if options.faults is not None:
        # A late import saves about 6 ms for clusters without API faults.
        from kube32_sim.features.faults.scenario import decode_scenario, format_error

        try:
            faults.set(decode_scenario(read_with_timeout(options.faults)))
        except OSError as error:
            raise OptionError(f"--faults {options.faults}: {error.strerror}") from error
        except ApiError as error:
            raise OptionError(f"--faults {options.faults}: {format_error(error)}") from error
    return faults


class FaultMiddleware:
    """Injects the faults of the active scenario, if any, into requests."""

    def __init__(self, faults: FaultScenarioResource, store: Store) -> None:
        self._faults = faults
        self._store = store
        # A new rule also hits the streams that are already open, oldest first, so they are always tracked.
        self._open_streams: dict[RequestContext, None] = {}
        faults.inject_into_open_streams = self._inject_into_open_streams

    def _inject_into_open_streams(self, scenario: ActiveScenario, rules: Sequence[Rule]) -> list[str]:
        # A late import lets clusters without API faults start faster.
        from kube32_sim.features.faults.middleware import inject_into_open_streams

        return inject_into_open_streams(scenario, rules, self._store, self._open_streams)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        if endpoint.verb == "watch" or endpoint.subresource in ("log", "exec", "attach"):
            handler = partial(self._track_stream, handler)

        # Not a coroutine function, so that requests pay for no extra coroutine while no scenario is active.
        def handle(context: RequestContext, accept: str) -> Awaitable[Any]:
            scenario = self._faults.active
            if scenario is None:
                return handler(context, accept)
            # A late import saves about 8 ms for clusters without API faults.
            from kube32_sim.features.faults.middleware import inject_faults

            return inject_faults(scenario, self._store, self._open_streams, context, lambda: handler(context, accept))

        return handle

    def intercept_non_resource(self, request: Any, info: RequestInfo, user: User) -> Any:
        """Implement `NonResourceInterceptor`. This layer may not import aiohttp, so it cannot name the HTTP types."""
        if self._faults.active is None:
            return None
        # A late import saves about 8 ms for clusters without API faults.
        from kube32_sim.features.faults.middleware import fail_discovery_in_outage

        return fail_discovery_in_outage(self._faults.active, request, info, user)

    async def _track_stream(self, handler: HandlerFunc, context: RequestContext, accept: str) -> Any:
        self._open_streams[context] = None
        try:
            return await handler(context, accept)
        finally:
            del self._open_streams[context]


def register_metrics_api(registry: Registry, metrics: ResourceMetrics, *, uploads: bool) -> None:
    """Serve `metrics.k8s.io`. With `uploads`, kubelets can POST their samples."""
    for served in (replace(NODE_METRICS, upload_subresource="" if uploads else None), POD_METRICS):
        registry.table.add(served)
        registry.virtual.register_source(served.group, served.plural, partial(metrics.list, ("", served.plural)))
