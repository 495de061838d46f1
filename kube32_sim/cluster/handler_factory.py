"""Build the API server's handler chain: authentication, metrics, health checks and the features' middleware."""

import ssl
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.kube32.endpoints import COMPUTED_RESOURCES

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authentication.client_certificates import X509Authenticator
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler, get_crd_loaders
from kube32_sim.apiserver.filters.inflight import InflightLimiter
from kube32_sim.apiserver.filters.origins import build_origin_filter
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.metrics.collector import MetricsCollector
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.apiserver.registry.custom_types import API_SERVER_MANAGER
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.apiserver.server.extensions import Middleware
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.client import SECRETS
from kube32_sim.cluster.callbacks import ClusterCallbacks
from kube32_sim.cluster.in_process_api import InProcessApi
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile
from kube32_sim.cluster.simulation import SimulationParts
from kube32_sim.features.boards.external_faults import wrap_with_node_faults
from kube32_sim.features.boards.kubelet_requests import (
    wrap_with_annotation_reads,
    wrap_with_minimal_responses,
)
from kube32_sim.features.boards.lease_warning import wrap_with_second_kubelet_warning
from kube32_sim.features.boards.overcommit import OvercommitDetector
from kube32_sim.features.dashboard import wrap_with_summaries
from kube32_sim.features.faults.gate import FaultMiddleware
from kube32_sim.features.hints.cluster_address import ClusterAddress
from kube32_sim.features.hints.kubectl_hints import KubectlHints
from kube32_sim.features.snapshot.handback import wrap_with_handback
from kube32_sim.features.strict.filter import StrictFilter
from kube32_sim.features.strict.ignored_fields import WarningRules
from kube32_sim.features.strict.misread_requests import (
    wrap_with_dry_run_warning,
    wrap_with_put_warning,
    wrap_with_stream_warning,
)
from kube32_sim.features.strict.pod_logs import wrap_with_log_checks
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.warnings import wrap_with_lock_warning, wrap_with_read_warning, wrap_with_warnings
from kube32_sim.features.why.status_reports import StatusReports
from kube32_sim.options import ServeOptions
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.storage.watch import WatchBroadcaster


def build_handlers(
    options: ServeOptions,
    profile: Profile,
    state: InitialState,
    api: InProcessApi,
    simulation: SimulationParts,
    callbacks: ClusterCallbacks,
) -> tuple[ApiHandler, NonResourceHandler]:
    """Return the handler of all HTTP requests, and the one to which it passes discovery, health and metrics."""
    registry = api.registry
    broadcaster = api.http_broadcaster
    request_metrics = RequestMetrics(registry.table)
    inflight = InflightLimiter(options.limits)
    rejections = RejectionCounter()
    metrics = MetricsCollector(
        store=state.store,
        table=registry.table,
        broadcaster=broadcaster,
        clock=state.clock,
        request_metrics=request_metrics,
        cluster_metrics=api.metrics,
        is_leader=callbacks.is_leader,
        rejections=rejections.counts,
        inflight=inflight.count_requests,
    )
    non_resource_handler = NonResourceHandler(
        table=registry.table,
        metrics=metrics.render_text,
        ready=callbacks.is_ready,
        definitions=partial(get_crd_loaders, state.store),
        computed=COMPUTED_RESOURCES if profile.traits.computes_endpoints else (),
        health_error=lambda: state.store.health_error,
        liveness_error=lambda: state.store.connection_error,
        has_crashed=lambda: state.clock.crashes.has_crashed,
        kube32_release=profile.firmware.release,
    )
    fault_middleware = FaultMiddleware(simulation.faults, registry.store)
    # Refusals have a log of their own, so that a flood of warnings cannot hide them.
    reports = StatusReports(registry, WarningLog())
    handler = ApiHandler(
        registry=registry,
        broadcaster=broadcaster,
        authenticator=_build_authenticator(options, state.credentials, registry, broadcaster),
        non_resource_handler=non_resource_handler,
        limits=options.limits,
        rejections=rejections,
        request_metrics=request_metrics,
        inflight=inflight,
        commands=simulation.executor,
        middleware=[
            *_list_clock_middleware(options, simulation),
            *_list_middleware(profile, api, fault_middleware),
            simulation.missing_logs.wrap,
        ],
        inner_middleware=[
            reports.wrap,
            partial(wrap_with_second_kubelet_warning, registry.store, callbacks.has_local_kubelet),
            *_list_inner_middleware(profile, api, simulation, callbacks.address),
        ],
        request_filter=StrictFilter(registry, non_resource_handler, profile.firmware) if profile.api.strict else None,
        intercept_non_resource=fault_middleware.intercept_non_resource,
        observe_refusal=reports.observe_refusal,
        plain_errors=profile.api.plain_errors,
    )
    handler.warning_log = simulation.warning_log
    return handler, non_resource_handler


def _list_clock_middleware(options: ServeOptions, simulation: SimulationParts) -> list[Middleware]:
    """Return the middleware that lets clients follow a simulated clock. It must also see the delays of API faults."""
    if options.clock_mode == "ticking":
        return [simulation.clients.wrap, simulation.lease_watches.wrap]
    return [simulation.lease_watches.wrap] if options.clock_mode != "real" else []


def _list_middleware(profile: Profile, api: InProcessApi, faults: FaultMiddleware) -> list[Middleware]:
    middleware: list[Middleware] = [faults.wrap]
    board_api = profile.firmware.api
    if board_api.guards_kubelet_requests:  # The warnings need the body of the response.
        middleware.append(wrap_with_minimal_responses)
    if profile.api.warn_about_boards:
        rules = build_warning_rules(profile, api.scheduler)
        middleware.append(partial(wrap_with_warnings, api.registry.blobs, rules))
        middleware.append(partial(wrap_with_read_warning, get_served_api(profile.firmware)))
        if not board_api.checks_updates:
            middleware.append(wrap_with_lock_warning)
        if not board_api.checks_evictions:
            middleware.append(wrap_with_dry_run_warning)
    if profile.api.strict:
        middleware.append(wrap_with_stream_warning)
        if not board_api.checks_updates:
            middleware.append(wrap_with_put_warning)
    return middleware


def build_warning_rules(profile: Profile, scheduler: Scheduler | None) -> WarningRules:
    """Return the settings that decide which ignored fields get a warning, over HTTP and from a handle."""
    cache = None if scheduler is None else scheduler.cache
    algorithm = load_algorithm(profile.scheduler, profile.firmware)
    return WarningRules(algorithm, profile.firmware, strict=profile.api.strict, cache=cache)


def _list_inner_middleware(
    profile: Profile, api: InProcessApi, simulation: SimulationParts, address: ClusterAddress
) -> list[Middleware]:
    store = api.registry.store
    middleware: list[Middleware] = [
        partial(wrap_with_node_faults, store, simulation.external_kubelets.note_rejected_request),
        partial(
            wrap_with_handback,
            store,
            api.client.with_identity(API_SERVER_MANAGER),
            simulation.external_kubelets.note_heartbeat,
        ),
    ]
    if (
        profile.api.warn_about_boards
        and "scheduler" in profile.controllers
        and not profile.firmware.has_constant_memory
    ):
        middleware.append(OvercommitDetector(store, api.recorder.record).wrap)
    if profile.firmware.api.guards_kubelet_requests:
        middleware += (partial(wrap_with_annotation_reads, api.registry), partial(wrap_with_log_checks, api.registry))
    hints = KubectlHints(
        api.registry,
        simulation.runtime,
        address,
        has_kube32_workloads=profile.has_controllers and not profile.traits.has_upstream_workloads,
        checks_helm_services=profile.traits.has_firmware and profile.traits.has_upstream_workloads,
        pod_stop_latency=profile.kubelet.pod_stop_latency,
    )
    return [*middleware, hints.wrap, partial(wrap_with_summaries, api.registry, profile.firmware)]


def _label_secret(client: LocalClient, clock: Clock, namespace: str, name: str, labels: Mapping[str, str]) -> None:
    """Add labels to a Secret in the background, so that a failure cannot affect the request that used its token."""

    async def patch() -> None:
        with suppress(ApiError):
            await client.patch(SECRETS, namespace, name, {"metadata": {"labels": dict(labels)}})

    clock.spawn(patch(), "legacy token tracking")


def _build_authenticator(
    options: ServeOptions, credentials: Credentials, registry: Registry, broadcaster: WatchBroadcaster
) -> Authenticator:
    client = LocalClient(registry, broadcaster).with_identity(API_SERVER_MANAGER)
    tokens = BearerTokenAuthenticator(
        static=credentials.users_by_token,
        now=registry.clock.now,
        cluster=registry.lookup,
        key=credentials.key,
        label_secret=None if options.traits.has_firmware else partial(_label_secret, client, registry.clock),
    )
    requests_certificates = credentials.context is not None and credentials.context.verify_mode != ssl.CERT_NONE
    return Authenticator(
        tokens=tokens,
        certificates=X509Authenticator() if requests_certificates else None,
        origins=build_origin_filter(options),
    )
