"""Start and stop the engine of a cluster: its store, API server, controllers and kubelets."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, Unpack, cast

from kube32_controllers.common.node_monitor import NodeMonitorBase

from kube32_sim.apimachinery.group_resources import CLUSTER_ROLES, NAMESPACES
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.durations import to_seconds
from kube32_sim.apimachinery.util.hosts import format_url_host, get_client_host
from kube32_sim.apimachinery.util.tasks import Stoppable, cancel_and_wait
from kube32_sim.apimachinery.util.usage_errors import UsageValueError
from kube32_sim.apiserver.bootstrap import (
    bootstrap,
    ensure_config_maps,
    ensure_default_roles,
    ensure_endpoints,
    ensure_storage_class,
)
from kube32_sim.apiserver.registry.custom_types import API_SERVER_MANAGER
from kube32_sim.apiserver.registry.policies import sync_policy_statuses
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.apiserver.server.exposure import check_exposure
from kube32_sim.client.kubeconfig import Access, check_kubeconfig_path, warn_about_missing_namespaces, write_kubeconfig
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.assembly import Components, build_components
from kube32_sim.cluster.behavior_file import apply_behaviors, read_behavior_file
from kube32_sim.cluster.callbacks import ClusterCallbacks
from kube32_sim.cluster.controller_manager import ControllerManager, create_recorder
from kube32_sim.cluster.copy_options import derive_copy_options
from kube32_sim.cluster.fleet_edits import apply_fleet, check_fleet, read_fleet_record
from kube32_sim.cluster.initial_state import InitialState, copy_state, open_state
from kube32_sim.cluster.leadership import LeaderCandidate
from kube32_sim.cluster.local_kubelets import LocalKubelets
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.store_factory import record_scheduler, to_startup_error
from kube32_sim.cluster.stored_nodes import record_node_options, warn_about_dropped_nodes
from kube32_sim.features.pacing.advance import advance_clock
from kube32_sim.features.pacing.programs import OtherPrograms
from kube32_sim.features.pacing.quiet import DEFAULT_TIMEOUT, settle_with_clients
from kube32_sim.options import OptionError, OptionKeywords, ServeOptions
from kube32_sim.options.platforms import require_posix
from kube32_sim.storage.interface import StoreUnavailableError

if TYPE_CHECKING:
    from kube32_sim.features.history.event_log import EventLog
    from kube32_sim.features.history.name_log import NameLog
    from kube32_sim.features.history.request_log import RequestLog
    from kube32_sim.features.why.upcoming import Forecast
    from kube32_sim.kubelet.runtime.local.rules import LocalRule


T = TypeVar("T")

log = logging.getLogger("kube32_sim")


class Engine:
    """The parts of one simulated cluster, all on one event loop. Users reach it only through `python_api/`.

    Attributes such as `clock`, `store`, `registry` and `client` exist once the engine has started.
    """

    def __init__(self, options: ServeOptions | None = None, **fields: Unpack[OptionKeywords]) -> None:
        """Create an engine that is not yet running. `fields` override `options`.

        Raises:
            OptionError: An option is unknown or invalid.
        """
        if not isinstance(options, ServeOptions | None):
            raise TypeError(f"options must be a ServeOptions, not {options!r}; use keywords, as in Cluster(nodes=3)")
        self.options = replace(options or ServeOptions(), **cast("dict[str, Any]", fields))
        self.profile = resolve_profile(self.options)
        if self.options.board_file is not None:
            self.profile.load_node_types()  # Reject an invalid file before the store is opened.
        self.port = 0
        self.candidate: LeaderCandidate | None = None
        self.template: Engine | None = None
        self._ready = False
        self._fleet_names: list[str] = []
        self._request_log: RequestLog | None = None
        self._event_log: EventLog | None = None
        self._name_log: NameLog | None = None
        self._is_new_store = True
        self._latest_controllers: tuple[ControllerManager, LocalKubelets] | None = None
        self._stop_stack: list[Stoppable] = []

    async def start(self) -> None:
        """Build and start all components. On failure, nothing is left running.

        Raises:
            OptionError: An option is invalid.
            OSError: A file cannot be accessed or the port cannot be bound.
            StoreError: The store cannot be opened or written.
        """
        try:
            await self._start()
        except StoreUnavailableError as error:
            await self.stop()
            raise to_startup_error(error, self.options.store_config) from error
        except BaseException:
            await self.stop()
            raise

    async def _start(self) -> None:
        # Read the files first, so that an invalid one leaves the store unchanged.
        behaviors = read_behavior_file(self.options.container_behaviors)
        local_rules = _read_local_rules(self.options.local_programs)
        if self.options.kubeconfig is not None:
            check_kubeconfig_path(self.options.kubeconfig)
        template = self.template
        fleet = self._read_fleet()
        if template is None:
            state = await open_state(self.options)
        else:
            if not template._stop_stack:
                raise OptionError("the template is not running; keep it open until its copies have started")
            if template.runtime.local_programs is not None:
                local_rules += template.runtime.local_programs.rules
            state = await copy_state(self.options, template.store, template.clock, template.logs)
        self._stop_stack += state.closers
        if state.options is not None:
            self.options = state.options
            self.profile = resolve_profile(self.options)
        callbacks = ClusterCallbacks(
            run_exclusive=self._run_exclusive,
            advance=lambda seconds, warn: advance_clock(self.programs, seconds, warn, is_remote=True),
            is_ready=lambda: self._ready,
            is_leader=self._is_leader,
            create_forecast=self.create_forecast,
            list_fleet_names=lambda: self._fleet_names,
            has_local_kubelet=self._has_local_kubelet,
        )
        self._expose(state, build_components(self.options, self.profile, state, callbacks))
        self._is_new_store = not self.store.count(NAMESPACES)
        if template is not None:  # A behavior that a test has set on the template may affect only a copy's containers.
            self.runtime.behaviors.unused = template.runtime.behaviors.unused

        # The default objects contain the server's port, which is not known until the server listens.
        server = await self._start_server()
        if local_rules:
            await self.add_local_rules(local_rules)
        if template is not None and self.runtime.local_programs is not None:
            self.runtime.local_programs.template = template.runtime.local_programs
        # A memory store is discarded if the start fails, so it needs no protection from a refused file.
        if fleet and self.options.store_config.kind != "memory":
            await check_fleet(self.client.with_dry_run(), self.store, fleet, self.profile)
        await warn_about_dropped_nodes(self.store, self.options, fleet)
        # Record the nodes and the scheduler only now, so that a server which cannot listen does not change them.
        await record_node_options(self.store, self.options)
        if "scheduler" in self.profile.controllers:
            await record_scheduler(self.store, self.options.profile_choice)
        await self._ensure_default_objects()
        if "RBAC" in self.options.authorization_modes:
            await ensure_default_roles(self.registry)
        await apply_behaviors(self.client, behaviors)
        await self._apply_fleet(fleet)
        await self._start_background_work()
        await self._finish_startup(server)

    def _read_fleet(self) -> dict[str, JsonObject]:
        """Return the Nodes of `--nodes FILE`. A copy does not read its template's file, because it has the Nodes."""
        path = self.options.node_file
        if path is None or (self.template is not None and path == self.template.options.node_file):
            return {}
        # Import this only for a file, so that other clusters start faster.
        from kube32_sim.cluster.fleet_file import read_fleet

        return read_fleet(path, self.profile.load_node_types(), self.profile.firmware)

    async def _apply_fleet(self, fleet: dict[str, JsonObject]) -> None:
        # If the option names a file that was not read, it comes from the store or the template, which has the Nodes.
        if fleet or self.options.node_file is None:
            await apply_fleet(self.client, self.store, fleet, self.profile)
        self._fleet_names = list(await read_fleet_record(self.store))

    def _expose(self, state: InitialState, components: Components) -> None:
        """Set the attributes that are available once the cluster has started."""
        self.clock = state.clock
        self.store = state.store
        self.ids = state.ids
        self.journal = state.journal
        self.registry = components.api.registry
        self.broadcaster = components.api.broadcaster
        self.client = components.api.client
        self.recorder = components.api.recorder
        self.scheduler = components.api.scheduler
        self.logs = components.api.registry.logs
        self.missing_logs = components.simulation.missing_logs
        self.runtime = components.simulation.runtime
        self.executor = components.simulation.executor
        self.external_kubelets = components.simulation.external_kubelets
        self.faults = components.simulation.faults
        self.handler = components.handler
        self.programs = OtherPrograms(
            clock=self.clock,
            store=self.store,
            kubelets=components.simulation.external_kubelets,
            clients=components.simulation.clients,
            leases=components.simulation.lease_watches,
            runtime=components.simulation.runtime,
            handler=self.handler,
            reaction_time=self.options.reaction_time,
        )
        self._credentials = state.credentials
        self._components = components

    async def _ensure_default_objects(self) -> None:
        client = self.client.with_identity(API_SERVER_MANAGER)
        api = self.profile.api
        await bootstrap(
            client,
            self.registry,
            network=self.options.service_network,
            port=self.port,
            extra_namespaces=api.extra_namespaces,
            service=not api.strict,
            protect_service_cidr="service-cidr" in self.profile.controllers,
        )
        if api.system_config_maps:
            await ensure_config_maps(client, self.store, ca=self._credentials.ca_text, now=self.clock.now_rfc3339())
        if "persistentvolume-binder" in self.profile.controllers:
            await ensure_storage_class(client, self.store)

    async def _start_server(self) -> ApiServer:
        """Start serving, and set `server`, `port`, `url` and `access`."""
        crd_controller = self._components.crd_controller
        self._stop_stack += [self.runtime, self.registry.dynamic_admission, crd_controller.recovery]
        # Register the stored CRDs first, so that no request for a custom resource gets a 404 after a restart.
        await crd_controller.start()
        server = self.server = ApiServer(self.handler, self.clock, self.options.limits)
        self._stop_stack.append(server)  # A failed start also needs cleaning up.
        context = self._credentials.context
        await server.start(self.options.host, self.options.port, context, allows_plain_http=not self.options.tls)
        check_exposure(self.options, server.addresses)

        self.port = server.port
        address = f"{format_url_host(self.options.host)}:{self.port}"
        # If the port serves both, `url` is for boards and browsers, which have no CA, and `access` is for kubectl.
        self.url = f"{'https' if self.options.tls else 'http'}://{address}"
        self._components.non_resource_handler.discovery.address = address
        client_url = f"{'http' if context is None else 'https'}://{get_client_host(self.options.host)}:{self.port}"
        self.access = Access(client_url, self._credentials.token, self._credentials.ca)
        return server

    async def _start_background_work(self) -> None:
        if "clusterrole-aggregation" in self.profile.controllers:
            # Add the hook only now, so that the default roles are aggregated once instead of after each write.
            self.registry.add_post_write_hook(CLUSTER_ROLES, self._components.role_aggregator.sync)
        await self._resume_unfinished_work()
        self.recorder.start()
        self._stop_stack.append(self.recorder)
        await self._start_controllers()

    async def _start_controllers(self) -> None:
        """Start the controllers and kubelets, or defer them until this replica leads."""
        if self.options.leader_election_enabled:
            self.candidate = LeaderCandidate(
                election=self.options.election,
                store=self.store,
                client=self.client,
                clock=self.clock,
                ids=self.ids,
                recorder=self.recorder,
                port=self.port,
                start_term=self._start_term,
            )
            self.candidate.start()
            self._stop_stack.append(self.candidate)
            # A lone server wins, and must not be ready before its nodes have registered.
            await self.candidate.elector.wait_for_first_election()
            return
        self.controller_manager, kubelets = self._create_controllers(self.recorder)
        self.controller_manager.start()
        self._stop_stack += [self.controller_manager, kubelets]
        await kubelets.start()

    def _create_controllers(self, recorder: EventRecorder) -> tuple[ControllerManager, LocalKubelets]:
        """Create the controllers and kubelets without starting them. Each leadership term gets new ones."""
        if self.options.store_config.kind != "memory":
            self.missing_logs.record_takeover()
        kubelets = LocalKubelets(
            options=self.options,
            profile=self.profile,
            store=self.store,
            client=self.client,
            clock=self.clock,
            ids=self.ids,
            runtime=self.runtime,
        )
        manager = ControllerManager(
            options=self.options,
            scheduler=self.scheduler,
            table=self.registry.table,
            store=self.store,
            client=self.client,
            recorder=recorder,
            clock=self.clock,
            ca=self._credentials.ca_text,
            key=self._credentials.key,
            authority=self._credentials.authority,
            authorizer=self.registry.authorizer,
            cluster_metrics=self._components.api.metrics,
            find_local_lease=kubelets.find_lease,
            external_heartbeats=self.external_kubelets,
            get_api_outage_time=self.faults.get_last_outage_time,
        )
        self.external_kubelets.follow(manager.find_controller(NodeMonitorBase))  # type: ignore[type-abstract]
        self._latest_controllers = manager, kubelets
        return manager, kubelets

    async def _finish_startup(self, server: ApiServer) -> None:
        # The server is already on the stack in case startup fails. Push it again, so that a normal shutdown
        # disconnects the clients before it stops the controllers and kubelets.
        self._stop_stack += [server, self.external_kubelets, self._components.clock_resource]
        # This also makes all earlier writes durable, which they must be before a client is told to connect.
        await self.store.persist_time(self.clock.now())
        if self.options.kubeconfig is not None:
            path = write_kubeconfig(self.options.kubeconfig, self.access)
            warn_about_missing_namespaces(path, {stored.name for stored in self.store.list(NAMESPACES)})
        self._ready = True
        # Start last, so that a slow startup does not use up simulated time.
        self.clock.start()
        self._stop_stack.append(self.clock)

    async def _run_exclusive(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work` and return its result, pausing the leader's controllers if leader election is enabled."""
        return await (work() if self.candidate is None else self.candidate.run_exclusive(work))

    def _is_leader(self) -> bool | None:
        return None if self.candidate is None else self.candidate.elector.is_leader

    def _has_local_kubelet(self, name: str) -> bool:
        return self._latest_controllers is not None and self._latest_controllers[1].find_lease(name) is not None

    async def _start_term(self, stack: AsyncExitStack) -> None:
        """Start what runs only while this replica is the leader. Closing `stack` stops it in reverse order."""
        recorder = create_recorder(self.client, self.clock)
        manager, kubelets = self._create_controllers(recorder)
        await self._on_started_leading()
        recorder.start()
        stack.push_async_callback(recorder.stop)
        recovery = self.clock.spawn(self._components.crd_controller.recovery.run(), "leader background work")
        stack.push_async_callback(cancel_and_wait, recovery)
        stack.push_async_callback(manager.stop)
        manager.start()
        stack.push_async_callback(kubelets.stop)
        await kubelets.start()

    async def _on_started_leading(self) -> None:
        self.runtime.volumes.forget_all()
        await self._components.crd_controller.start()
        await self._ensure_default_objects()
        await self._resume_unfinished_work()

    async def _resume_unfinished_work(self) -> None:
        """Complete work that an earlier process left unfinished.

        Unless the API is in strict mode, also publish the API server's endpoints.
        """
        if "clusterrole-aggregation" in self.profile.controllers:
            await self._components.role_aggregator.start()
        if "validatingadmissionpolicy-status" in self.profile.controllers:
            await sync_policy_statuses(self.registry)  # custom resource types are registered by now
        now = self.clock.now_rfc3339()
        if self.registry.service_allocation is not None:
            await self.registry.service_allocation.repair(now)
        if not self.profile.api.strict:
            await ensure_endpoints(self.store, self.ids, now, self.options.host, self.port)

    def copy(self, **fields: Unpack[OptionKeywords]) -> Engine:
        """Return an engine that starts as a copy of this one, on the same event loop. `Kube32.copy` has the rules."""
        copy = Engine(derive_copy_options(self.options, fields))
        copy.template = self
        return copy

    async def add_local_rules(self, rules: Sequence[LocalRule]) -> None:
        """Run matching containers on the host from now on. This implements `run_locally` and `local_programs`.

        Raises:
            OptionError: The cluster requires no authentication, is strict or is stored in etcd, or
                the platform is Windows or lacks the namespaces that a rule needs.
        """
        require_posix("local programs")
        # Import this only when the first rule is added, so that clusters without local programs start faster.
        from kube32_sim.kubelet.runtime.local.manager import LocalPrograms, check_rules

        if not self.options.requires_authentication:
            raise OptionError(
                "local programs require authentication, or any user of this machine could run programs as you; start "
                "the cluster with tls_self_signed=True, as in "
                "@pytest.mark.kube32(tls_self_signed=True)"
            )
        if self.options.strict:
            raise OptionError(
                "local programs cannot be used with --strict, because real boards load only Wasm modules, and kube32 "
                "has no ServiceAccount tokens; start the cluster without it"
            )
        if self.options.store_config.kind == "etcd":
            raise OptionError(
                "local programs cannot be used with etcd, because whoever can write to it, directly or through another "
                "replica, could run programs as you; use --store memory or sqlite:PATH"
            )
        check_rules(rules)
        # Even read access could reveal a token with which to create a pod.
        self.handler.anonymous_denial = "a cluster with local programs serves no anonymous requests"
        if self.runtime.local_programs is None:
            self.runtime.local_programs = LocalPrograms(
                self.clock,
                self.store,
                self.access,
                find_record=self.runtime.find_record,
                record_event=self.recorder.record,
            )
            assert self.registry.webhook_client is not None
            self.registry.webhook_client.find_dialer = self.runtime.local_programs.find_dialer
        await self.runtime.local_programs.add_rules(rules)

    async def stop(self) -> None:
        """Stop all components in reverse start order."""
        while self._stop_stack:
            await self._stop_stack.pop().stop()

    def watchers(self, group_resource: GroupResource | None = None) -> int:
        """Return the number of open HTTP watches and log streams, in total or for one resource."""
        streams = self.handler.streams
        return len(streams) if group_resource is None else streams.count_streams(group_resource)

    def get_last_request_time(self) -> float:
        """Return the `time.monotonic()` at which the last HTTP request arrived, or -inf if there has been none."""
        return self.handler.last_request_time

    def create_forecast(self) -> Forecast | None:
        """Return the upcoming changes that `kube32-sim why` reports, such as evictions.

        If several servers share an etcd, only the leader knows these changes. The others return None.
        """
        # A late import saves about 10 ms for `serve`.
        from kube32_sim.features.why.upcoming import Forecast

        if self._latest_controllers is None or self._is_leader() is False:
            return None
        manager, kubelets = self._latest_controllers
        return Forecast(self.store, self.clock.now(), manager, self.external_kubelets, kubelets.list_backoffs)

    def log_requests(self) -> RequestLog:
        """Return the log of clients' requests. Logging begins with the first call."""
        # A late import saves about 3 ms for `serve`.
        from kube32_sim.features.history.request_log import RequestLog

        if self._request_log is None:
            self._request_log = RequestLog(self.registry.table, self.clock, self.log_names())
            self.handler.observer = self._request_log
            self.runtime.on_warning = self._request_log.add_warning
        return self._request_log

    def log_events(self) -> EventLog:
        """Return the log of the Events that the server has expired or dropped. Logging begins with the first call."""
        from kube32_sim.features.history.event_log import EventLog  # `serve` does not need this module.

        if self._event_log is None:
            self._event_log = EventLog(self.store, strict=self.profile.api.strict)
        return self._event_log

    def log_names(self) -> NameLog:
        """Return the log of the names that the cluster has seen. Logging begins with the first call."""
        from kube32_sim.features.history.name_log import NameLog  # `serve` does not need this module.

        if self._name_log is None:
            inherited = self.template.log_names() if self.template else None
            self._name_log = NameLog(self.store, inherited, is_new_store=self._is_new_store)
        return self._name_log

    def warn(self, subject: str, text: str) -> None:
        """Log a warning about a call such as `advance`. Under pytest, it also appears in the summary."""
        log.warning("%s: %s", subject, text)
        if self._request_log is not None:
            self._request_log.add_warning(subject, text)

    async def settle(
        self, *, quiet: str | float | timedelta | None = None, timeout: str | float | timedelta | None = None
    ) -> None:
        """Run until no more work is due at the current time.

        Args:
            quiet: Also wait for external clients: until every open watch has received its events, and no client has
                sent a request for this long in real time, such as `"500ms"`. Lease renewals do not count.
            timeout: The real time to wait for clients to be quiet. Defaults to 30 seconds more than `quiet`.

        Raises:
            TimeoutError: Clients were not quiet in time. The message names the last request.
        """
        if quiet is None:
            if timeout is not None:
                raise UsageValueError("timeout limits the wait for external clients, so it requires quiet")
            await self.clock.settle()
            return
        quiet_seconds = to_seconds(quiet)
        with self.clock.track_caller_wait():
            await settle_with_clients(
                settle=self.clock.settle,
                has_undelivered_events=self.handler.streams.has_unsent_events,
                requests=self.log_requests(),
                quiet=quiet_seconds,
                timeout=quiet_seconds + DEFAULT_TIMEOUT if timeout is None else to_seconds(timeout),
            )

    async def advance(self, duration: str | float | timedelta) -> None:
        """Advance a virtual or ticking clock and run all work that becomes due.

        A ticking clock pauses after each change, until the programs that watch or poll it have been idle for the
        `reaction_time`. These pauses take real time, up to a minute in all.

        If you run your own kubelet on a ticking clock, a long advance first waits for its next heartbeat, so that a
        healthy node does not fail. That wait lasts at most the node's heartbeat timeout, in real time.

        Args:
            duration: A Go duration such as `"330s"`, a number of seconds, or a timedelta.

        Raises:
            ClockNotVirtualError: The cluster uses the real clock.
            ValueError: The duration is invalid.
        """
        now = await advance_clock(self.programs, to_seconds(duration), partial(self.warn, "advance"))
        await self.store.persist_time(now)

    async def __aenter__(self) -> Engine:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()


def _read_local_rules(path: Path | None) -> list[LocalRule]:
    if path is None:
        return []
    require_posix("local programs")
    # Import these only if there are rules, so that clusters without local programs start faster.
    from kube32_sim.kubelet.runtime.local.manager import check_rules
    from kube32_sim.kubelet.runtime.local.rules import read_rule_file

    rules = read_rule_file(path)
    check_rules(rules)
    return rules
