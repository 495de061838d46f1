"""Assemble a cluster's store, registry, controllers, kubelets and API server from `ServeOptions`."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, TypeVar, Unpack, cast

from kube32_controllers.common.scheduler import Scheduler

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.users import build_service_account_user
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.apimachinery.util.hosts import format_url_host, get_client_host
from kube32_sim.apimachinery.util.metrics import ClusterMetrics
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE
from kube32_sim.apis.builtin import enable_leniency, remove_kube32_types
from kube32_sim.apiserver.admission.webhook.client import WebhookClient
from kube32_sim.apiserver.admission.webhook.dispatcher import StoreWebhookDispatcher
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authentication.client_certificates import X509Authenticator
from kube32_sim.apiserver.bootstrap import (
    API_SERVER_MANAGER,
    bootstrap,
    create_rules_writer,
    ensure_config_maps,
    ensure_default_roles,
    ensure_endpoints,
    ensure_storage_class,
    update_server_address,
)
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler, StoreCRDSource
from kube32_sim.apiserver.filters.inflight import InflightLimiter
from kube32_sim.apiserver.filters.origins import build_origin_filter
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.metrics.collector import MetricsCollector
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.apiserver.registry.computed_endpoints import COMPUTED_RESOURCES, ComputedEndpoints
from kube32_sim.apiserver.registry.custom_types import CRDController
from kube32_sim.apiserver.registry.hooks import WriteHooks
from kube32_sim.apiserver.registry.policies import (
    POLICIES,
    StorePolicyDispatcher,
    create_status_updater,
    sync_policy_statuses,
)
from kube32_sim.apiserver.registry.rbac import (
    AGGREGATION_MANAGER,
    CLUSTER_ROLES,
    ClusterRoleAggregator,
    build_authorizer,
)
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.apiserver.server.exposure import check_exposure
from kube32_sim.apiserver.server.handler import ApiHandler, RequestFilter
from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.controller_manager import ControllerManager, MeteredBinder, create_recorder, create_scheduler
from kube32_sim.cluster.credentials import ensure_signing_key
from kube32_sim.cluster.dependencies import build_dependencies, build_fork_dependencies, build_server_tls
from kube32_sim.cluster.leadership import LazyComponents, LeaderCandidate, LocalKubelets
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.store_factory import to_startup_error
from kube32_sim.cluster.wiring import (
    LazyForkResource,
    RecordingSink,
    SimApiDependencies,
    Stoppable,
    build_admission_config,
    get_placement_options,
    load_faults,
    register_metrics_api,
    register_virtual_resources,
    wrap_with_faults,
)
from kube32_sim.features.replay.buffer import RecordingBuffer
from kube32_sim.features.strict.warnings import wrap_with_warnings
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import OptionKeywords, ServeOptions, parse_webhook_routes
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.watch import WatchBroadcaster

if TYPE_CHECKING:
    from kube32_sim.cluster.sync import BlockingCluster
    from kube32_sim.features.fork.fork import Fork, ForkState

log = logging.getLogger(__name__)

T = TypeVar("T")


class Cluster:
    """A simulated Kubernetes cluster.

    Configure it with a `ServeOptions` or with that class's fields as keyword arguments. The `clock`, `store`,
    `registry` and `client` attributes are available once it has started::

        async with Cluster(nodes=2, clock="virtual") as cluster:
            await cluster.advance("330s")
            pods = await cluster.client.list(PODS, "default")

    A plain `with` statement runs the cluster in a background thread and returns a `BlockingCluster`.
    """

    def __init__(
        self,
        options: ServeOptions | None = None,
        *,
        fork_state: ForkState | None = None,
        **fields: Unpack[OptionKeywords],
    ) -> None:
        """Create a cluster that is not yet running. `fields` override `options`; `fork_state` is set only for forks.

        Raises:
            OptionError: An option is unknown or invalid.
        """
        if not isinstance(options, ServeOptions | None):
            raise TypeError(f"options must be a ServeOptions, not {options!r}; use keywords, as in Cluster(nodes=3)")
        self.options = replace(options or ServeOptions(port=0), **cast("dict[str, Any]", fields))
        self.profile = resolve_profile(self.options)
        if self.options.board_file is not None:
            self.profile.load_node_types()  # Reject an invalid file before the store is opened.
        self._fork_state = fork_state
        self.port = 0
        self.candidate: LeaderCandidate | None = None
        self._ready = False
        self._stop_stack: list[Stoppable] = []
        self._blocking: BlockingCluster | None = None

    async def start(self) -> None:
        """Build and start all components. On failure, nothing is left running.

        Raises:
            OptionError: An option is invalid.
            OSError: A file cannot be accessed or the port cannot be bound.
            StoreError: The store cannot be opened or written.
        """
        try:
            await self._build()
        except StoreUnavailableError as error:
            await self.stop()
            raise to_startup_error(error, self.options.store_config) from error
        except BaseException:
            await self.stop()
            raise

    async def _build(self) -> None:
        options, fork_state = self.options, self._fork_state
        deps = await build_dependencies(options) if fork_state is None else build_fork_dependencies(fork_state)
        self._stop_stack += deps.closers
        if options.profile is None:
            options = self.options = replace(options, profile=deps.profile)
            self.profile = resolve_profile(options)
        self.clock, self.store, self.ids, table = deps.clock, deps.store, deps.ids, deps.table
        if not self.profile.api.kube32_group:
            remove_kube32_types(table)
        self._users_by_token, self._token = deps.users_by_token, deps.token
        if self.profile.api.lenient:
            enable_leniency(table)
        self.broadcaster = WatchBroadcaster(self.store, self.clock.task_counter)
        external_broadcaster = (
            WatchBroadcaster(self.store, self.clock.task_counter, durable_only=True)
            if self.store.defers_durability
            else self.broadcaster
        )
        scheduler = await create_scheduler(options, self.profile, self.store, may_yield=fork_state is not None)
        self._metrics = ClusterMetrics(scheduler)
        self.journal = (
            Journal(self.clock, was_rolled_back=self.store.was_rolled_back)
            if fork_state is None
            else fork_state.journal
        )
        hooks = self.hooks = self._build_write_hooks(scheduler)
        self.registry = self._build_registry(table, scheduler, {self.broadcaster, external_broadcaster})
        self.logs = self.registry.logs
        if fork_state is not None:
            self.logs.restore(fork_state.logs)
        self.registry.signing_key = (
            fork_state.credentials.key if fork_state else await ensure_signing_key(self.store, options.store_config)
        )
        virtual_resources = self._register_virtual_resources(scheduler)
        hooks.watch(self.store, self.clock)
        self._set_up_dynamic_admission(table)
        self.client = LocalClient(self.registry, self.broadcaster)
        self.recorder = create_recorder(self.client, self.clock)
        await self._start_server(external_broadcaster)
        await self._bootstrap()
        aggregation_client = self.client.with_identity(
            AGGREGATION_MANAGER, build_service_account_user("kube-system", AGGREGATION_MANAGER)
        )
        self._aggregation = ClusterRoleAggregator(self.store, create_rules_writer(aggregation_client))
        if self.profile.controllers:
            hooks.add_post_write_hook(CLUSTER_ROLES, self._aggregation.sync)
        await self._resume_unfinished_work()
        self.recorder.start()
        self._stop_stack.append(self.recorder)
        await self._start_components(scheduler, table)
        self._stop_stack += [self._server, *virtual_resources]  # stop clients before the controllers and kubelets
        await self.store.persist_time(self.clock.now())  # also makes all earlier writes durable
        if options.kubeconfig is not None:
            write_kubeconfig(options.kubeconfig, self.access)
        self._ready = True

    def _build_write_hooks(self, scheduler: Scheduler | None) -> WriteHooks:
        options = self.options
        binder = None
        if scheduler is not None and not scheduler.framework.plugins.event_driven:
            binder = MeteredBinder(scheduler, self._metrics.scheduling)
        low, high = options.node_ports.start, options.node_ports.stop - 1
        allocators = ServiceAllocators(self.ids, str(options.service_network), (low, high))
        record_events = self._record_scheduling_events if binder is not None else None
        return WriteHooks(
            allocators,
            binder,
            record_events,
            self.ids,
            [self.journal],
            charges_quotas=self.profile.api.quota_in_admission,
            allocates_addresses=not self.profile.api.strict,
        )

    def _build_registry(
        self, table: ResourceTable, scheduler: Scheduler | None, broadcasters: set[WatchBroadcaster]
    ) -> Registry:
        computed = None
        if self.profile.api.computed_endpoints:
            computed = ComputedEndpoints(self.store, broadcasters, self.clock, self.ids)
        return Registry(
            table,
            self.store,
            self.clock,
            self.ids,
            build_admission_config(self.options),
            self.hooks,
            cascade_by_default=self.profile.api.cascade_by_default,
            force_status_writes=scheduler is not None and not scheduler.framework.plugins.event_driven,
            moves_evicted_pods=self.profile.api.kube32_group and scheduler is not None,
            computed=computed,
            authorizer=self._build_authorizer(),
        )

    def _register_virtual_resources(self, scheduler: Scheduler | None) -> Sequence[Stoppable]:
        """Register the simulator's API group and the metrics API, and return the resources that must be stopped."""
        options, fork_state = self.options, self._fork_state
        self._forks = LazyForkResource(self._create_fork, self.registry, fork_state.quota if fork_state else None)
        self._recording_buffer = RecordingBuffer(
            self.store, self.clock, self.registry.authorizer, lambda: get_placement_options(options)
        )
        self.faults = load_faults(options, self.clock)
        components = options, self.registry, self.hooks, scheduler
        virtual_resources = register_virtual_resources(
            SimApiDependencies(
                *components, self._run_exclusive, self._recording_buffer, self._forks, self.faults, self.journal
            )
        )
        if self.profile.api.lenient or self.profile.controllers or options.boards:  # not a bare upstream API server
            register_metrics_api(self.registry, uploads=self.profile.api.lenient)
        return virtual_resources

    async def _bootstrap(self) -> None:
        """Create the default objects or, in a fork that has inherited them, only update the server address."""
        options = self.options
        if self._fork_state is not None:
            await update_server_address(
                self.client.with_identity(API_SERVER_MANAGER), self.store, options.service_network, self.port
            )
            return
        await self._ensure_default_objects()
        if "RBAC" in options.authorization_modes:
            await ensure_default_roles(self.registry)

    async def _ensure_default_objects(self) -> None:
        client, api = self.client.with_identity(API_SERVER_MANAGER), self.profile.api
        await bootstrap(
            client, self.store, self.options.service_network, self.port, api.extra_namespaces, service=not api.strict
        )
        if api.system_config_maps:
            await ensure_config_maps(client, self.store, (self.access.ca or b"").decode(), self.clock.now_rfc3339())
        if "persistentvolume-binder" in self.profile.controllers:
            await ensure_storage_class(client, self.store)

    def _set_up_dynamic_admission(self, table: ResourceTable) -> None:
        registry = self.registry
        client = WebhookClient(registry.lookup, parse_webhook_routes(self.options.webhook_routes))
        registry.webhook_client = client
        webhooks = StoreWebhookDispatcher(
            table,
            self.store,
            registry.lookup,
            registry.authorizer,
            self.clock,
            self.ids,
            client,
            skip_simulated=self.profile.api.skip_simulated_webhooks,
        )
        policies = StorePolicyDispatcher(self.store, table, registry.authorizer)
        registry.dynamic_admission.register(policies, webhooks=webhooks)
        if self.profile.controllers:
            self.hooks.add_post_write_hook(POLICIES, create_status_updater(registry))
        self._stop_stack.append(webhooks)

    def _record_scheduling_events(self, pod: dict[str, object]) -> None:
        from kube32_controllers.common.scheduler import build_creation_events

        for event in build_creation_events(pod):
            self.recorder.record(event)

    async def _start_server(self, broadcaster: WatchBroadcaster) -> None:
        """Build the handler chain and start serving. `broadcaster` feeds the watches of HTTP clients."""
        options, fork_state = self.options, self._fork_state
        context, ca = (
            await build_server_tls(options, self.store)
            if fork_state is None
            else (fork_state.credentials.context, fork_state.credentials.ca)
        )
        self._tls_context = context
        rejections = RejectionCounter() if fork_state is None else fork_state.handler.rejections
        request_metrics, inflight = RequestMetrics(), InflightLimiter(options.limits)
        sources = self._is_leader, rejections.counts, inflight.count_requests
        metrics = MetricsCollector(self.store, broadcaster, self.clock, request_metrics, self._metrics, *sources)
        computed = COMPUTED_RESOURCES if self.profile.api.computed_endpoints else ()
        crds, health_error = StoreCRDSource(self.store), lambda: self.store.health_error
        parts = self.registry.table, metrics.render_text, lambda: self._ready, crds, computed, health_error
        non_resource_handler = NonResourceHandler(
            *parts,
            liveness_error=lambda: self.store.connection_error,
            has_crashed=lambda: self.clock.crashes.has_crashed,
        )
        tokens = BearerTokenAuthenticator(
            self._users_by_token, self.clock.now, self.registry.lookup, self.registry.signing_key
        )
        certificates = X509Authenticator() if options.client_ca_file is not None else None
        authenticator = Authenticator(tokens, certificates, build_origin_filter(options))
        handler = ApiHandler(
            self.registry,
            broadcaster,
            authenticator,
            non_resource_handler,
            options.limits,
            rejections,
            request_metrics,
            inflight,
            middleware=[
                partial(wrap_with_faults, self.faults),
                *([partial(wrap_with_warnings, self.registry.blobs)] if self.profile.api.warn_about_boards else []),
            ],
            request_filter=self._enable_strict_mode(non_resource_handler) if self.profile.api.strict else None,
            audit=RecordingSink(self._recording_buffer, self.registry),
        )
        self._streams = handler.streams
        await self._start_crd_controller()
        server = self._server = (
            ApiServer(handler, self.clock, options.limits) if fork_state is None else fork_state.server
        )
        self._stop_stack.append(server)
        if fork_state is None:
            await server.start(options.host, options.port, context)
        else:
            fork_state.handler.set_handler(handler)
        check_exposure(options, server.addresses)
        self.port = server.port
        scheme = "https" if context is not None else "http"
        host = format_url_host(options.host)
        self.url = f"{scheme}://{host}:{self.port}"
        non_resource_handler.discovery.address = f"{host}:{self.port}"
        self.access = Access(f"{scheme}://{get_client_host(options.host)}:{self.port}", self._token, ca)

    async def _start_crd_controller(self) -> None:
        self._crd_controller = CRDController(self.registry, self._streams.stop_for_resource)
        self.hooks.add_post_write_hook(CRD_RESOURCE, self._crd_controller.after_write)
        if self.store.is_optimistic:
            self.store.subscribe(self._crd_controller.handle_event, [CRD_RESOURCE])
        self._crd_recovery = self._crd_controller.recovery
        if self.store.defers_durability:
            self.store.subscribe(self._crd_recovery.handle_event, [CRD_RESOURCE])
        self._stop_stack.append(self._crd_recovery)
        await self._crd_controller.start()

    def _enable_strict_mode(self, documents: NonResourceHandler) -> RequestFilter:
        from kube32_sim.features.strict.filter import StrictFilter
        from kube32_sim.features.strict.storage import limit_storage

        limit_storage(self.registry, self.hooks)
        return StrictFilter(self.registry, documents)

    def _build_authorizer(self) -> Authorizer:
        """Build the authorizer that `--authorization-mode` selects.

        If that option is not set, users with a static token or a client certificate have full access.
        """
        options = self.options
        allow_all = not options.authorization_mode
        superusers = [user.name for user in (self._users_by_token or {}).values()] if allow_all else []
        return build_authorizer(options.authorization_modes, self.store, superusers, allow_certificates=allow_all)

    async def _start_components(self, scheduler: Scheduler | None, table: ResourceTable) -> None:
        """Start the controllers and kubelets, or defer them until this replica leads or this fork is used."""
        options, ca = self.options, (self.access.ca or b"").decode()
        key = self.registry.signing_key

        def create_components(recorder: EventRecorder) -> tuple[ControllerManager, LocalKubelets]:
            parts = options, scheduler, table, self.store, self.client, recorder, self.clock
            is_fork = self._fork_state is not None
            kubelets = LocalKubelets(
                options, self.profile, self.store, self.client, self.clock, self.ids, resume=is_fork
            )
            return ControllerManager(*parts, ca, key, self._metrics, kubelets.get_next_renewal_time), kubelets

        if options.leader_election_enabled:
            parts = self.store, self.client, self.clock, self.ids, self.recorder, self.port
            self.candidate = LeaderCandidate(
                options.election, *parts, self._on_started_leading, self._crd_recovery.run, create_components
            )
            self.candidate.start()
            self._stop_stack.append(self.candidate)
            return
        self.controller_manager, kubelets = create_components(self.recorder)
        if self._fork_state is not None:
            lazy_components = LazyComponents(self.controller_manager, kubelets, self.store, self.clock)
            self._stop_stack.append(lazy_components)
            lazy_components.start()
            return
        self.controller_manager.start()
        self._stop_stack.append(self.controller_manager)
        self._stop_stack.append(kubelets)
        await kubelets.start()

    async def _run_exclusive(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work` and return its result, pausing the leader's controllers if leader election is enabled."""
        return await (work() if self.candidate is None else self.candidate.run_exclusive(work))

    def _is_leader(self) -> bool | None:
        return None if self.candidate is None else self.candidate.elector.is_leader

    async def _on_started_leading(self) -> None:
        await self._crd_controller.start()
        await self._ensure_default_objects()
        await self._resume_unfinished_work()

    async def _resume_unfinished_work(self) -> None:
        """Complete work that an earlier process left unfinished.

        Unless the API is in strict mode, also publish the API server's endpoints.
        """
        if self.profile.controllers:
            await self._aggregation.start()
            await sync_policy_statuses(self.registry)  # custom resource types are registered by now
        now = self.clock.now_rfc3339()
        await self.hooks.repair(now)
        if not self.profile.api.strict:
            await ensure_endpoints(self.store, self.ids, now, self.options.host, self.port)

    async def _create_fork(self, port: int) -> Fork[Cluster]:
        """Copy this cluster's state into a fork that listens on `port`. The fork's components start on first use."""
        from kube32_sim.features.fork.fork import Credentials, create_fork

        credentials = Credentials(
            self._users_by_token, self._token, self.registry.signing_key, self._tls_context, self.access.ca
        )
        parts = (
            self.options,
            self.store,
            self.clock,
            self.ids,
            self.journal,
            self.logs,
            credentials,
            self._forks.quota,
            port,
        )
        return await create_fork(*parts, lambda options, fork_state: Cluster(options, fork_state=fork_state))

    @asynccontextmanager
    async def fork(self, name: str = "", port: int = 0) -> AsyncIterator[Cluster]:
        """Copy the cluster into an independent fork with its own virtual clock, and delete the fork on exit.

        Args:
            name: Name of the Fork object. Generated if empty.
            port: Port to listen on. 0 selects a free port.

        Raises:
            ApiError: The name or port is invalid or in use, or the fork limit is reached.
        """
        async with self._forks.open_temporary_fork(name, port) as handle:
            fork = await handle.ensure_started()
            yield fork
            fork.clock.crashes.raise_if_crashed()

    async def stop(self) -> None:
        """Stop all components in reverse start order."""
        while self._stop_stack:
            await self._stop_stack.pop().stop()

    def watchers(self, group_resource: GroupResource | None = None) -> int:
        """Return the number of open HTTP watches and log streams, in total or for one resource."""
        return len(self._streams) if group_resource is None else self._streams.count_streams(group_resource)

    async def settle(self) -> None:
        """Run until no more work is due at the current time."""
        await self.clock.settle()

    async def advance(self, duration: str | float | timedelta) -> None:
        """Advance the virtual clock and run all work that becomes due.

        Args:
            duration: A Go duration such as `"330s"`, a number of seconds, or a timedelta.

        Raises:
            ClockNotVirtualError: The cluster uses the real clock.
            ValueError: The duration is invalid.
        """
        await self.store.persist_time(await self.clock.advance(to_seconds(duration)))

    async def run_until(
        self,
        condition: Callable[[], T | Awaitable[T]],
        limit: str | float | timedelta,
        description: str = "the condition",
    ) -> T:
        """Run until `condition` returns a truthy value, and return that value.

        A virtual clock stops at the time when the condition is first met.

        Args:
            condition: A regular or async function without arguments.
            limit: Maximum duration on the cluster's clock.
            description: Names the condition in the error message.

        Raises:
            TimeoutError: The condition is not met within `limit`.
        """
        deadline = self.clock.now() + to_seconds(limit)
        await self.settle()
        while True:
            result = condition()
            value = await result if isawaitable(result) else result
            if value:
                await self.store.persist_time(self.clock.now())
                return value
            if not await self.clock.step(deadline):
                raise TimeoutError(
                    f"timed out after {format_duration(to_seconds(limit))} waiting for {description}; "
                    f"last value: {value!r}"
                )

    async def __aenter__(self) -> Cluster:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def __enter__(self) -> BlockingCluster:
        from kube32_sim.cluster.sync import BlockingCluster

        self._blocking = BlockingCluster(self)
        return self._blocking

    def __exit__(self, *_: object) -> None:
        if self._blocking is not None:
            self._blocking.close()
