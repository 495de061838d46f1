"""Run groups of kubelets, either inside `serve` or over HTTP in a `kube32-sim kubelet` process."""

import asyncio
import json
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations, get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.apimachinery.util.throttle import WriteThrottle
from kube32_sim.apis.sim import FIRMWARE_LABEL, PREVIEW_OPTIONS_ANNOTATION
from kube32_sim.client import CLOCKS, CONTAINER_BEHAVIORS, Client, UnreachableError
from kube32_sim.client.failover import FailoverClient
from kube32_sim.client.http import ForeignServerError, HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.kubelet import Kubelet, StartMode
from kube32_sim.kubelet.node_types import NodeType, get_builtin_node_types
from kube32_sim.kubelet.retry import INITIAL_RETRY_DELAY, list_and_watch
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.options import (
    BASELINE,
    DEFAULT_KUBELET_RULES,
    FIRMWARES,
    RENEWALS_PER_LEASE,
    CommandError,
    Firmware,
    HeartbeatConfig,
    KubeletRules,
)
from kube32_sim.options.releases import find_server_firmware
from kube32_sim.storage.logs import LogStore

START_INTERVAL = 0.003  # seconds between kubelet starts, to spread out registrations

START_BATCH_SIZE = 8  # kubelets started per event loop iteration, so that the node controllers keep up
RESUME_BATCH_SIZE = 4  # kubelets resumed per event loop iteration
SYNCS_PER_ITERATION = 32  # pod or node syncs that all kubelets together may start in one event loop iteration

REGISTRATION_TIMEOUT = 5.0  # real seconds to wait for each kubelet's first registration attempt

PROGRAM = "kubelet"  # manager name in managedFields

log = logging.getLogger(__name__)


class KubeletGroup:
    """A group of kubelets that share a clock and a write throttle.

    `client_factory` returns the API client for a node name.
    """

    def __init__(
        self,
        client_factory: Callable[[str], Client],
        clock: Clock,
        ids: IdGenerator,
        heartbeat_config: HeartbeatConfig | None = None,
        rules: KubeletRules = DEFAULT_KUBELET_RULES,
        runtime: ContainerRuntime | None = None,
    ) -> None:
        self._client_factory = client_factory
        self._clock = clock
        self._ids = ids
        self._heartbeat = heartbeat_config
        self._rules = rules
        self._runtime = runtime
        self._throttle = WriteThrottle(SYNCS_PER_ITERATION)
        self._kubelets: dict[str, Kubelet] = {}

    def _create_kubelet(self, name: str, node_type: NodeType) -> Kubelet:
        return Kubelet(
            self._client_factory(name),
            self._clock,
            self._ids,
            name,
            node_type,
            self._heartbeat,
            self._rules,
            self._throttle,
            self._runtime,
        )

    def get(self, name: str) -> Kubelet | None:
        return self._kubelets.get(name)

    async def add(self, nodes: Iterable[tuple[str, NodeType, StartMode]]) -> None:
        """Start kubelets for nodes that have none, and wait for their first registration attempts.

        Kubelets that fail keep retrying. The wait times out so that slow admission webhooks cannot block startup.
        """
        modes = {self._create_kubelet(name, node_type): mode for name, node_type, mode in nodes}
        self._kubelets |= {kubelet.name: kubelet for kubelet in modes}
        for number, (kubelet, mode) in enumerate(modes.items(), 1):
            kubelet.start(mode)
            if number % START_BATCH_SIZE == 0:
                await yield_to_loop()
        with suppress(TimeoutError):
            for kubelet in modes:
                if not kubelet.registration_attempted.is_set():
                    async with asyncio.timeout(REGISTRATION_TIMEOUT):
                        await kubelet.registration_attempted.wait()
        _log_unregistered(list(modes))

    async def remove(self, name: str) -> None:
        """Stop a node's kubelet and its containers, if it has one in this group."""
        if name in self._kubelets:
            await self._kubelets[name].stop()
            del self._kubelets[name]

    async def resume(self, nodes: Iterable[tuple[str, NodeType]]) -> None:
        """Start kubelets that continue from their existing Nodes and Leases, registering again only if necessary.

        Nodes that already have a kubelet in this group are skipped.
        """
        for number, (name, node_type) in enumerate((node for node in nodes if node[0] not in self._kubelets), 1):
            kubelet = self._kubelets[name] = self._create_kubelet(name, node_type)
            kubelet.start("resume")
            if number % RESUME_BATCH_SIZE == 0:
                await yield_to_loop()

    async def wait_for_registration_attempts(self) -> None:
        """Wait for every kubelet's first registration attempt, and log any rejections."""
        for kubelet in list(self._kubelets.values()):
            await kubelet.registration_attempted.wait()
        _log_unregistered(list(self._kubelets.values()))

    async def wait_until_registered(self) -> None:
        """Wait until every node is registered."""
        for kubelet in list(self._kubelets.values()):
            await kubelet.registered.wait()

    async def start_staggered(self, names: Iterable[str], node_type: NodeType) -> None:
        """Start kubelets at short intervals, without waiting for registration."""
        for name in names:
            kubelet = self._kubelets[name] = self._create_kubelet(name, node_type)
            kubelet.start()
            await self._clock.sleep(START_INTERVAL)

    async def stop(self) -> None:
        await asyncio.gather(*(kubelet.stop() for kubelet in self._kubelets.values()))


async def run_kubelets(
    servers: Sequence[Access],
    names: Sequence[str],
    type_name: str,
    heartbeat_config: HeartbeatConfig,
    node_types: Mapping[str, NodeType] | None = None,
    rules: KubeletRules = DEFAULT_KUBELET_RULES,
    *,
    allow_real_cluster: bool = False,
    takes_server_firmware: bool = False,
) -> None:
    """Run kubelets over HTTP until cancelled, retrying and failing over among the replicas in `servers`.

    With `takes_server_firmware`, the firmware of `rules` applies only if the server shows none.

    Raises:
        CommandError: A server is not kube32-sim, and `allow_real_cluster` is not set.
    """
    clock = RealClock()
    runtime = ContainerRuntime(clock, LogStore())
    refusals: asyncio.Queue[ForeignServerError] = asyncio.Queue()
    create_client = partial(
        HttpClient,
        retry_reads=False,
        program=PROGRAM,
        allow_real_cluster=allow_real_cluster,
        on_foreign_server=refusals.put_nowait,
    )
    async with _connect(create_client, servers, clock, heartbeat_config) as client:
        urls = ", ".join(access.server for access in servers)
        log.info("starting %s nodes for the API server at %s: %s", type_name, urls, _format_name_range(names))
        server_clock = await _wait_for_server(client, clock)
        if takes_server_firmware and (firmware := await _read_firmware(client, server_clock)):
            log.info("using the server's firmware, %s", firmware.name)
            rules = rules._replace(firmware=firmware)
        if server_clock:
            _warn_about_server(server_clock, rules.firmware)
            options = json.loads(get_annotations(server_clock).get(PREVIEW_OPTIONS_ANNOTATION, "{}"))
            rules = rules._replace(writes_sparse_status=options.get("strict", False))
        kubelets = KubeletGroup(lambda _: client, clock, IdGenerator(), heartbeat_config, rules, runtime)
        await _read_behaviors(client, runtime.behaviors)
        watch = clock.spawn(_watch_behaviors(client, clock, runtime.behaviors), "ContainerBehaviors")
        node_type = (node_types or get_builtin_node_types())[type_name]
        registration = clock.spawn(_register(kubelets, names, node_type), "registration")
        try:
            refusal = await refusals.get()
            raise CommandError(f"{refusal}, or pass --allow-real-cluster to add simulated nodes to this cluster")
        finally:
            await cancel_and_wait(registration, watch)
            await kubelets.stop()


async def _register(kubelets: KubeletGroup, names: Sequence[str], node_type: NodeType) -> None:
    await kubelets.start_staggered(names, node_type)
    await kubelets.wait_for_registration_attempts()
    await kubelets.wait_until_registered()
    log.info("registered: %s", _format_name_range(names))


async def _read_behaviors(client: Client, behaviors: BehaviorSet) -> None:
    """Read the ContainerBehaviors before the first pod starts, and warn if this user may not."""
    try:
        behaviors.replace_all((await client.list(CONTAINER_BEHAVIORS)).items)
    except UnreachableError:
        # `_watch_behaviors` reads the objects once the server is back.
        return
    except ApiError as error:
        if error.code == 403:
            log.warning("ContainerBehaviors do not apply on these nodes until they can be read: %s", error.message)


async def _watch_behaviors(client: Client, clock: Clock, behaviors: BehaviorSet) -> None:
    async def on_list(objects: list[JsonObject]) -> None:
        behaviors.replace_all(objects)

    await list_and_watch(
        client, clock, CONTAINER_BEHAVIORS, "", on_list, lambda event: behaviors.apply_event(event.type, event.object)
    )


def _log_unregistered(kubelets: Sequence[Kubelet]) -> None:
    missing = [kubelet for kubelet in kubelets if not kubelet.registered.is_set()]
    if missing:
        example = next((kubelet for kubelet in missing if kubelet.registration_error), missing[0])
        detail = f"{example.name}: {example.registration_error or 'no response yet'}"
        log.warning("%d of %d nodes are not registered yet and will retry: %s", len(missing), len(kubelets), detail)


def _connect(
    create_client: Callable[..., HttpClient], servers: Sequence[Access], clock: Clock, heartbeat_config: HeartbeatConfig
) -> AbstractAsyncContextManager[HttpClient | FailoverClient]:
    """Return an HTTP client for one API server, or a failover client for several replicas.

    With several replicas, a request times out early enough to renew the Lease on another replica.
    """
    if len(servers) == 1:
        return create_client(servers[0], log_reachability=True)
    timeout = heartbeat_config.lease_seconds / RENEWALS_PER_LEASE
    return FailoverClient([create_client(access, timeout=timeout) for access in servers], clock)


async def _wait_for_server(client: Client, clock: Clock) -> JsonObject | None:
    """Wait until the server is up, and return its Clock, which has its options. Return None if it shows none."""
    while True:
        try:
            return await client.get(CLOCKS, "", "cluster")
        except ApiError:
            return None
        except UnreachableError:  # The client has logged this.
            await clock.sleep(INITIAL_RETRY_DELAY)


async def _read_firmware(client: HttpClient | FailoverClient, server_clock: JsonObject | None) -> Firmware | None:
    """Return the release that the server has. Without a Clock that this user may read, ask for the server's version."""
    if server_clock:
        return FIRMWARES.get(get_labels(server_clock).get(FIRMWARE_LABEL, ""))
    try:
        version = await client.request("GET", "/version")
    except ApiError, UnreachableError:
        return None
    return find_server_firmware(str(version.get("kube32Version")))


def _warn_about_server(clock: JsonObject, firmware: Firmware) -> None:
    """Log a warning if the server has another firmware or a virtual clock, which these kubelets do not follow."""
    expected = get_labels(clock).get(FIRMWARE_LABEL, BASELINE.name)
    if expected != firmware.name:
        log.warning("these nodes run the firmware %s; to match the server, use --firmware %s", firmware.name, expected)
    if clock["status"]["mode"] == VirtualClock.mode:
        log.warning(
            "the server's clock is virtual, but these nodes use real time, so advancing the clock by more than their "
            "lease duration makes them NotReady; use `serve --nodes` to run nodes on the virtual clock"
        )


def _format_name_range(names: Sequence[str]) -> str:
    return names[0] if len(names) == 1 else f"{names[0]} … {names[-1]}"
