"""Start and stop the engine of a cluster: its store, API server, controllers and kubelets."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack, cast

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import CLUSTER_ROLES, NAMESPACES
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.durations import to_seconds
from kube32_sim.apimachinery.util.hosts import format_url_host, get_client_host
from kube32_sim.apimachinery.util.tasks import Stoppable
from kube32_sim.apimachinery.util.usage_errors import UsageValueError
from kube32_sim.apiserver.bootstrap import (
    ensure_default_roles,
)
from kube32_sim.apiserver.endpoints.watch import WatchStream
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.apiserver.server.exposure import check_exposure
from kube32_sim.client.kubeconfig import Access, warn_about_missing_namespaces, write_kubeconfig
from kube32_sim.cluster.assembly import Components, build_components
from kube32_sim.cluster.behavior_file import apply_behaviors, read_behavior_file
from kube32_sim.cluster.callbacks import ClusterCallbacks
from kube32_sim.cluster.control_loops import ControlLoops
from kube32_sim.cluster.copy_options import derive_copy_options
from kube32_sim.cluster.default_objects import DefaultObjects
from kube32_sim.cluster.fleet_edits import apply_fleet, check_fleet, read_fleet_record
from kube32_sim.cluster.history import History
from kube32_sim.cluster.initial_state import InitialState, copy_state, open_state
from kube32_sim.cluster.kubeconfig_owner import check_kubeconfig_is_free
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.store_factory import record_pending_snapshot, record_scheduler, to_startup_error
from kube32_sim.cluster.stored_nodes import record_node_options, warn_about_dropped_nodes
from kube32_sim.features.hints.cluster_address import ClusterAddress
from kube32_sim.features.pacing.advance import advance_clock
from kube32_sim.features.pacing.programs import OtherPrograms
from kube32_sim.features.pacing.quiet import DEFAULT_TIMEOUT, settle_with_clients
from kube32_sim.options import OptionError, OptionKeywords, ServeOptions
from kube32_sim.options.platforms import require_posix
from kube32_sim.storage.interface import StoreUnavailableError

if TYPE_CHECKING:
    from kube32_sim.cluster.snapshot_file import SnapshotFile
    from kube32_sim.kubelet.runtime.local.rules import LocalRule


class Engine:
    """The parts of one simulated cluster, all on one event loop. Users reach it only through `python_api/`.

    Attributes such as `clock`, `store`, `registry` and `client` exist once the engine has started.

    Attributes:
        template: If this is set before the start, the engine starts as a copy of that one.
        is_only_cluster: The process will start no other cluster, so nothing is kept for one.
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
        self.address = ClusterAddress()
        self.template: Engine | None = None
        self.is_only_cluster = False
        self._pending_snapshot: SnapshotFile | None = None
        self._only_checks_snapshot = False
        self._ready = False
        self._fleet_names: list[str] = []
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
            self._stopped_server = await check_kubeconfig_is_free(self.options.kubeconfig)
        template = self.template
        fleet = self._read_fleet()
        if template is None:
            state = await self._open_state()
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
        self.loops = ControlLoops(self.options, self.profile, state)
        callbacks = ClusterCallbacks(
            address=self.address,
            run_exclusive=self.loops.run_exclusive,
            advance=lambda seconds, warn: advance_clock(self.programs, seconds, warn, is_remote=True),
            is_ready=lambda: self._ready,
            is_leader=self.loops.is_leader,
            create_forecast=self.loops.create_forecast,
            list_fleet_names=lambda: self._fleet_names,
            has_local_kubelet=self.loops.has_local_kubelet,
        )
        self._expose(state, build_components(self.options, self.profile, state, callbacks))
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
        defaults = DefaultObjects(self.options, self.profile, state, self._components, self.port)
        await defaults.ensure()
        if "RBAC" in self.options.authorization_modes:
            await ensure_default_roles(self.registry)
        if self._pending_snapshot is not None:
            resource = self._components.sim_resources.snapshots
            await self._pending_snapshot.load(resource, self.options, is_quiet=self._only_checks_snapshot)
            await record_pending_snapshot(self.store, None)
            self._pending_snapshot = None
        if self._only_checks_snapshot:
            return
        await apply_behaviors(self.client, behaviors)
        await self._apply_fleet(fleet)
        await self._start_background_work(defaults)
        await self._finish_startup(server)

    async def _open_state(self) -> InitialState:
        if self.options.snapshot is None:
            return await open_state(self.options)
        from kube32_sim.cluster.snapshot_start import open_snapshot_state

        build_image = None if self.is_only_cluster else _build_snapshot_image
        state, self._pending_snapshot = await open_snapshot_state(
            self.options, check=_check_snapshot, build_image=build_image
        )
        return state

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
        inherited = self.template.history if self.template else None
        self.history: History = History(components, strict=self.profile.api.strict, template=inherited)
        self._credentials = state.credentials
        self._components = components

    async def _start_server(self) -> ApiServer:
        """Start serving, and set `server`, `port`, `url` and `access`."""
        crd_controller = self._components.crd_controller
        self._stop_stack += [self.runtime, self.registry.dynamic_admission, crd_controller.recovery]
        # Register the stored CRDs first, so that no request for a custom resource gets a 404 after a restart.
        await crd_controller.start()
        is_private = not (self.options.requires_authentication or self.options.allow_anonymous)
        server = self.server = ApiServer(self.handler, self.clock, self.options.limits, is_private=is_private)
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
        self.access = self.address.access = Access(client_url, self._credentials.token, self._credentials.ca)
        return server

    async def _start_background_work(self, defaults: DefaultObjects) -> None:
        if "clusterrole-aggregation" in self.profile.controllers:
            # Add the hook only now, so that the default roles are aggregated once instead of after each write.
            self.registry.add_post_write_hook(CLUSTER_ROLES, self._components.role_aggregator.sync)
        await defaults.resume_unfinished_work()
        self.recorder.start()
        self._stop_stack.append(self.recorder)
        await self.loops.start(self._components, defaults, self._stop_stack)

    async def _finish_startup(self, server: ApiServer) -> None:
        # The server is already on the stack in case startup fails. Push it again, so that a normal shutdown
        # disconnects the clients before it stops the controllers and kubelets.
        self._stop_stack += [server, self.external_kubelets, self._components.clock_resource]
        # This also makes all earlier writes durable, which they must be before a client is told to connect.
        await self.store.persist_time(self.clock.now())
        if self.options.kubeconfig is not None:
            # Another server may have started with the same file in the meantime.
            await check_kubeconfig_is_free(self.options.kubeconfig, stopped=self._stopped_server)
            path = self.address.kubeconfig = write_kubeconfig(self.options.kubeconfig, self.access)
            warn_about_missing_namespaces(path, {stored.name for stored in self.store.list(NAMESPACES)})
        self._ready = True
        # Start last, so that a slow startup does not use up simulated time.
        self.clock.start()
        self._stop_stack.append(self.clock)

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
                "gives pods no ServiceAccount tokens; start the cluster without it"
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

    def list_watches(self) -> list[WatchStream]:
        """Return the open HTTP watches."""
        return self.handler.streams.list_watches()

    def get_last_parse_error(self) -> ApiError | None:
        """Return the answer to the latest request that the HTTP parser rejected, if there was one."""
        return self.handler.rejections.last_unparsed

    def accept_any_host(self) -> None:
        """Serve requests whatever their Host header says."""
        self.handler.authenticator.origins.any_host = True

    def add_denial(self, find_denial: Callable[[User], str], *, first: bool = False) -> Callable[[], None]:
        """Forbid each HTTP request for whose user `find_denial` returns a reason. Return a function that ends this.

        The first reason counts, and later functions are not asked. `first` puts this one before the others.
        """
        denials = self.handler.denials
        denials.insert(0 if first else len(denials), find_denial)
        return partial(denials.remove, find_denial)

    def stop_logging_warnings(self) -> None:
        """Keep the warnings that are sent to HTTP clients out of the log."""
        self.handler.warning_log = None

    def pop_closed_write_warning(self) -> str | None:
        """Return the warning about the first write since the last call that was refused for its closed connection."""
        warning, self.handler.closed_write_warning = self.handler.closed_write_warning, None
        return warning

    def checkpoint_closed_writes(self) -> Callable[[], None]:
        """Return a function that forgets the writes that are refused for their closed connections from now on."""
        earlier = self.handler.closed_write_warning

        def restore() -> None:
            self.handler.closed_write_warning = earlier

        return restore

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
                requests=self.history.log_requests(),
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
        now = await advance_clock(self.programs, to_seconds(duration), partial(self.history.warn, "advance"))
        await self.store.persist_time(now)

    async def __aenter__(self) -> Engine:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()


async def _check_snapshot(options: ServeOptions, snapshot: SnapshotFile) -> None:
    """Load a file into a temporary cluster, which starts no controllers."""
    engine = Engine(options)
    engine._pending_snapshot = snapshot
    engine._only_checks_snapshot = True
    await engine.start()
    await engine.stop()


async def _build_snapshot_image(options: ServeOptions, snapshot: SnapshotFile) -> InitialState:
    """Load a file into a temporary cluster, and return its state once the controllers have caught up."""
    engine = Engine(options)
    engine._pending_snapshot = snapshot
    async with engine:
        await engine.settle()
        return await copy_state(options, engine.store, engine.clock, engine.logs)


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
