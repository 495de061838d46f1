"""A whole simulated cluster: store, registry, loops, boards and server, put together from `ServeOptions`.

async with Cluster(nodes=2, clock="virtual") as cluster:
    await cluster.advance("330s")
    pods = await cluster.client.list(PODS, "default")

Without `async` it runs in a thread of its own, and what is answered (`kube32_sim.cluster.sync`) needs no `await`.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta
from functools import partial
from inspect import isawaitable
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from kube32_controllers.scheduler import Scheduler

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.users import service_account_user
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.apimachinery.util.hosts import client_host, format_url_host
from kube32_sim.apimachinery.util.metrics import ClusterMetrics
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE
from kube32_sim.apiserver.admission.webhook.dispatcher import Dispatcher
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authentication.client_certificates import X509Authenticator
from kube32_sim.apiserver.bootstrap import (
    API_SERVER_MANAGER,
    bootstrap,
    create_rules_writer,
    ensure_default_roles,
    ensure_endpoints,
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
from kube32_sim.apiserver.registry.custom_types import CRDController, CRDRecovery
from kube32_sim.apiserver.registry.hooks import WriteHooks
from kube32_sim.apiserver.registry.policies import POLICIES, AdmissionPolicies, create_status_updater, sync_all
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
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.controller_manager import ControllerManager, MeteredBinder, create_recorder, create_scheduler
from kube32_sim.cluster.credentials import ensure_signing_key
from kube32_sim.cluster.dependencies import build_dependencies, build_server_tls, fork_dependencies
from kube32_sim.cluster.leadership import LazyComponents, LeaderCandidate, LocalKubelets
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.store_factory import startup_error
from kube32_sim.cluster.wiring import (
    LazyForkResource,
    RecordingSink,
    SimApiDependencies,
    Stoppable,
    admission_config,
    load_faults,
    placement_options,
    register_virtual_resources,
    with_faults,
)
from kube32_sim.features.replay.buffer import RecordingBuffer
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import ServeOptions
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.watch import WatchBroadcaster

if TYPE_CHECKING:
    from kube32_sim.cluster.sync import BlockingCluster
    from kube32_sim.features.fork.fork import Fork, ForkState

log = logging.getLogger(__name__)

T = TypeVar("T")


class Cluster:
    """Not started until entered (or `start`).  clock, store, registry and client are there from then on.

    Options are `ServeOptions`, or its fields by name: `Cluster(nodes=10, clock="virtual")`.
    """

    def __init__(
        self, options: ServeOptions | None = None, *, fork_state: ForkState | None = None, **fields: Any
    ) -> None:
        """Create a cluster that is not yet running. `fields` override `options`; `fork_state` is set only for forks."""
        self.options = replace(options or ServeOptions(port=0), **fields)
        self.profile = resolve_profile(self.options)
        self._fork_state = fork_state
        self.port = 0
        self.candidate: LeaderCandidate | None = None
        self._ready = False
        self._stack: list[Stoppable] = []
        self._blocking: BlockingCluster | None = None

    async def start(self) -> None:
        """Build and start everything, or raise and leave nothing running.

        OSError, OptionError: it cannot be so.  StoreError, Unavailable: the store cannot be opened, or written.
        """
        try:
            await self._build()
        except StoreUnavailableError as error:
            await self.stop()
            raise startup_error(error, self.options.store_place) from error
        except BaseException:
            await self.stop()
            raise

    async def _build(self) -> None:
        options, fork_state = self.options, self._fork_state
        stands = await build_dependencies(options) if fork_state is None else fork_dependencies(fork_state)
        self._stack += stands.closers
        self.clock, self.store, self.ids, table = stands.clock, stands.store, stands.ids, stands.table
        self._users_by_token, self._token = stands.known, stands.token
        self.hub = WatchBroadcaster(self.store, self.clock.task_counter)
        shown = WatchBroadcaster(self.store, self.clock.task_counter, kept=True) if self.store.deferred else self.hub
        scheduler = await create_scheduler(options, self.profile, self.store, still=fork_state is not None)
        self._meters = ClusterMetrics(scheduler)
        binder = None
        if scheduler is not None and self.profile.api.bind_on_create:
            binder = MeteredBinder(scheduler, self._meters.scheduling)
        low, high = options.node_ports.start, options.node_ports.stop - 1
        allocators = ServiceAllocators(self.ids, str(options.service_network), (low, high))
        announce = self._record_scheduling_events if binder is not None else None
        self.journal = (
            Journal(self.clock, was_undone=self.store.was_rolled_back) if fork_state is None else fork_state.journal
        )
        hooks = WriteHooks(
            allocators, binder, announce, self.ids, [self.journal], charges_quotas=self.profile.api.quota_in_admission
        )
        self.hooks = hooks
        computed = None
        if self.profile.api.computed_endpoints:
            computed = ComputedEndpoints(self.store, {self.hub, shown}, self.clock, self.ids)
        self.registry = Registry(
            table,
            self.store,
            self.clock,
            self.ids,
            admission_config(options),
            hooks,
            collects_garbage="garbage-collector" in self.profile.controllers,
            counts_reports=scheduler is not None,
            computed=computed,
            authorizer=self._authorizer(),
        )
        place = options.store_place
        self._forks = LazyForkResource(self._fork, self.registry, fork_state.quota if fork_state else None)
        self.registry.signing_key = (
            fork_state.credentials.key if fork_state else await ensure_signing_key(self.store, place)
        )
        self._recording_buffer = RecordingBuffer(
            self.store, self.clock, self.registry.authorizer, lambda: placement_options(options)
        )
        self.faults = load_faults(options, self.clock)
        about = options, self.registry, hooks, scheduler
        own = register_virtual_resources(
            SimApiDependencies(
                *about, self._run_exclusive, self._recording_buffer, self._forks, self.faults, self.journal
            )
        )
        hooks.watch(self.store, self.clock)
        self._set_up_dynamic_admission(table)
        self.client = LocalClient(self.registry, self.hub)
        self.recorder = create_recorder(self.client, self.clock)
        await self._start_server(shown)
        await self._bootstrap()
        collector = self.client.with_identity(
            AGGREGATION_MANAGER, service_account_user("kube-system", AGGREGATION_MANAGER)
        )
        self._aggregation = ClusterRoleAggregator(self.store, create_rules_writer(collector))
        if self.profile.controllers:
            hooks.add_post_write_hook(CLUSTER_ROLES, self._aggregation.sync)
        await self._repair()
        self.recorder.start()
        self._stack.append(self.recorder)
        await self._start_components(scheduler, table)
        self._stack += [self._server, *own]  # clients go before loops and boards: these have much to do for them
        await self.store.persist_time(self.clock.now())  # and with it all that was written so far
        if options.kubeconfig is not None:
            write_kubeconfig(options.kubeconfig, self.access)
        self._ready = True

    async def _bootstrap(self) -> None:
        """What every cluster has, from its start on; a fork has what its original had."""
        options = self.options
        if self._fork_state is not None:
            await update_server_address(
                self.client.with_identity(API_SERVER_MANAGER), self.store, options.service_network, self.port
            )
            return
        await bootstrap(self.client.with_identity(API_SERVER_MANAGER), self.store, options.service_network, self.port)
        if "RBAC" in options.authorization_modes:
            await ensure_default_roles(self.registry)

    def _set_up_dynamic_admission(self, table: ResourceTable) -> None:
        registry = self.registry
        webhooks = Dispatcher(table, self.store, registry.lookup, registry.authorizer, self.clock, self.ids)
        policies = AdmissionPolicies(self.store, table, registry.authorizer)
        registry.dynamic_admission.register(policies, webhooks=webhooks)
        if self.profile.controllers:
            self.hooks.add_post_write_hook(POLICIES, create_status_updater(registry))
        self._stack.append(webhooks)

    def _record_scheduling_events(self, pod: dict[str, object]) -> None:
        from kube32_controllers.scheduler import creation_events

        for event in creation_events(pod):
            self.recorder.record(event)

    async def _start_server(self, broadcaster: WatchBroadcaster) -> None:
        """broadcaster: of the watchers outside."""
        options, fork_state = self.options, self._fork_state
        context, ca = (
            await build_server_tls(options, self.store)
            if fork_state is None
            else (fork_state.credentials.context, fork_state.credentials.ca)
        )
        self._context = context
        rejections = RejectionCounter() if fork_state is None else fork_state.handler.rejections
        traffic, inflight = RequestMetrics(), InflightLimiter(options.limits)
        told = self._is_leader, rejections.counts, inflight.counts
        metrics = MetricsCollector(self.store, broadcaster, self.clock, traffic, self._meters, *told)
        computed = COMPUTED_RESOURCES if self.profile.api.computed_endpoints else ()
        definitions, trouble = StoreCRDSource(self.store), lambda: self.store.health_error
        parts = self.registry.table, metrics.text, lambda: self._ready, definitions, computed, trouble
        documents = NonResourceHandler(*parts, needs_store=self.store.optimistic)
        tokens = BearerTokenAuthenticator(
            self._users_by_token, self.clock.now, self.registry.lookup, self.registry.signing_key
        )
        certificates = X509Authenticator() if options.client_ca_file is not None else None
        authenticator = Authenticator(tokens, certificates, build_origin_filter(options))
        handler = ApiHandler(
            self.registry,
            broadcaster,
            authenticator,
            documents,
            options.limits,
            rejections,
            traffic,
            inflight,
            middleware=[partial(with_faults, self.faults)],
            audit=RecordingSink(self._recording_buffer, self.registry),
        )
        self._streams = handler.streams
        self._custom_types = CRDController(self.registry, self._streams.stop_for_resource)
        self.hooks.add_post_write_hook(CRD_RESOURCE, self._custom_types.sync)
        if self.store.optimistic:
            self.store.subscribe(self._custom_types.handle_event, [CRD_RESOURCE])
        self._unfinished = CRDRecovery(self.store, self.clock, self._custom_types.resume)
        if self.store.deferred:
            self.store.subscribe(self._unfinished.handle_event, [CRD_RESOURCE])
        self._stack.append(self._unfinished)
        await self._custom_types.start()
        server = self._server = (
            ApiServer(handler, self.clock, options.limits) if fork_state is None else fork_state.server
        )
        self._stack.append(server)
        if fork_state is None:
            await server.start(options.host, options.port, context)
        else:
            fork_state.handler.set_handler(handler)
        check_exposure(options, server.addresses)
        self.port = server.port
        scheme = "https" if context is not None else "http"
        host = format_url_host(options.host)
        self.url = f"{scheme}://{host}:{self.port}"
        documents.discovery.address = f"{host}:{self.port}"
        self.access = Access(f"{scheme}://{client_host(options.host)}:{self.port}", self._token, ca)

    def _authorizer(self) -> Authorizer:
        """Who has a token or a certificate may do everything, whatever roles say, unless it is asked what he may do."""
        options = self.options
        all_may = not options.authorization_mode
        known = [user.name for user in (self._users_by_token or {}).values()] if all_may else []
        return build_authorizer(options.authorization_modes, self.store, known, certified=all_may)

    async def _start_components(self, scheduler: Scheduler | None, table: ResourceTable) -> None:
        """Loops and boards: now, or when this process leads."""
        options, ca = self.options, (self.access.ca or b"").decode()
        key = self.registry.signing_key

        def make(recorder: EventRecorder) -> tuple[ControllerManager, LocalKubelets]:
            parts = options, scheduler, table, self.store, self.client, recorder, self.clock
            manager = ControllerManager(*parts, ca, key, self._meters)
            resumes = self._fork_state is not None
            return manager, LocalKubelets(options, self.store, self.client, self.clock, self.ids, resumes=resumes)

        if options.elects:
            parts = self.store, self.client, self.clock, self.ids, self.recorder, self.port
            self.candidate = LeaderCandidate(
                options.election, *parts, self._on_started_leading, self._unfinished.run, make
            )
            self.candidate.start()
            self._stack.append(self.candidate)
            return
        self.loops, kubelets = make(self.recorder)
        if self._fork_state is not None:
            dormant = LazyComponents(self.loops, kubelets, self.store, self.clock)
            self._stack.append(dormant)
            dormant.start()
            return
        self.loops.start()
        self._stack.append(self.loops)
        self._stack.append(kubelets)
        await kubelets.start()

    async def _run_exclusive(self, work: Callable[[], Awaitable[T]]) -> T:
        """Where others share the store, no loops may see half of a snapshot; here there is no turn for them."""
        return await (work() if self.candidate is None else self.candidate.alone(work))

    def _is_leader(self) -> bool | None:
        return None if self.candidate is None else self.candidate.elector.is_leader

    async def _on_started_leading(self) -> None:
        """The beginning of a term."""
        await self._custom_types.start()
        await bootstrap(
            self.client.with_identity(API_SERVER_MANAGER), self.store, self.options.service_network, self.port
        )
        await self._repair()

    async def _repair(self) -> None:
        """What an earlier run, or another process, has left half done; and where the API server is from now on."""
        if self.profile.controllers:
            await self._aggregation.start()
            await sync_all(self.registry)  # it knows the custom types now
        now = self.clock.timestamp()
        await self.hooks.repair(now)
        await ensure_endpoints(self.store, self.ids, now, self.options.host, self.port)

    async def _fork(self, port: int) -> Fork[Cluster]:
        """A branch that has not begun."""
        from kube32_sim.features.fork.fork import Credentials, create_fork

        credentials = Credentials(
            self._users_by_token, self._token, self.registry.signing_key, self._context, self.access.ca
        )
        parts = self.options, self.store, self.clock, self.ids, self.journal, credentials, self._forks.quota, port
        return await create_fork(*parts, lambda options, fork_state: Cluster(options, fork_state=fork_state))

    @asynccontextmanager
    async def fork(self, name: str = "", port: int = 0) -> AsyncIterator[Cluster]:
        """A branch of this cluster from now on, on a virtual clock of its own; it ends with the block.

        name: by which it is listed, or a generated one.  Raises ApiError for one that cannot be.
        """
        async with self._forks.temporary_fork(name, port) as branch:
            yield await branch.ensure_started()

    async def stop(self) -> None:
        """Stop everything, the last started first."""
        while self._stack:
            await self._stack.pop().stop()

    def watchers(self, group_resource: GroupResource | None = None) -> int:
        """How many watches and followed logs clients outside have open: of a type, or in all."""
        return len(self._streams) if group_resource is None else self._streams.about(group_resource)

    # time

    async def settle(self) -> None:
        """Run until nothing more is due now."""
        await self.clock.settle()

    async def advance(self, duration: str | float | timedelta) -> None:
        """Move a virtual clock on; answers when everything due by then has run.

        duration: Go's (`"330s"`), a number of seconds, or a timedelta.  Raises ClockNotVirtualError on a real clock,
        ValueError.
        """
        await self.store.persist_time(await self.clock.advance(to_seconds(duration)))

    async def run_until(
        self, condition: Callable[[], T | Awaitable[T]], limit: str | float | timedelta, what: str = "the condition"
    ) -> T:
        """Let time pass until the condition's answer is true (any true value), and answer that.

        On a virtual clock time stands at the moment when it became true.  Raises TimeoutError, which names `what`, when
        it is not true by the limit.
        """
        until = self.clock.now() + to_seconds(limit)
        await self.settle()
        while True:
            answer = condition()
            found = await answer if isawaitable(answer) else answer
            if found:
                await self.store.persist_time(self.clock.now())
                return found
            if not await self.clock.step(until):
                raise TimeoutError(f"{what} is not true within {format_duration(to_seconds(limit))}; it is {found!r}")

    async def __aenter__(self) -> Cluster:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    def __enter__(self) -> BlockingCluster:
        from kube32_sim.cluster.sync import start_blocking

        self._blocking = start_blocking(self)
        return self._blocking

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._blocking is not None:
            self._blocking.close()
