"""Many boards at once: inside `serve`, or in a process of their own (`kube32-sim kubelet`) that speaks only HTTP."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, RealClock, VirtualClock, yield_to_loop
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import CLOCKS, Client, UnreachableError
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.imported_nodes import annotated_node_type
from kube32_sim.kubelet.kubelet import RENEWALS_PER_LEASE, HeartbeatConfig, Kubelet
from kube32_sim.kubelet.node_types import NodeType, builtin_node_types

START_INTERVAL = 0.003
"""Seconds between two boards of a process, so that a thousand do not all register in one moment."""

RESUME_BATCH_SIZE = 4
"""Boards that go on in one turn."""

REGISTRATION_TIMEOUT = 5.0
"""Seconds of real time in which another board should have come, where boards are waited for that may never come."""

PROGRAM = "kubelet"
"""What boards are called in managedFields."""

log = logging.getLogger(__name__)


class KubeletGroup:
    """Boards by (node name, profile) that live on one clock.  client_of: the client of a node by its name."""

    def __init__(
        self,
        client_of: Callable[[str], Client],
        clock: Clock,
        ids: IdGenerator,
        boards: Sequence[tuple[str, str]],
        heartbeat_config: HeartbeatConfig | None = None,
        node_types: Mapping[str, NodeType] | None = None,
    ) -> None:
        node_types = node_types or builtin_node_types()
        self._client_factory = client_of
        self._clock = clock
        self._ids = ids
        self._heartbeat = heartbeat_config
        self._kubelets = [self._create_kubelet(name, node_types[profile]) for name, profile in boards]

    def _create_kubelet(self, name: str, node_type: NodeType) -> Kubelet:
        return Kubelet(self._client_factory(name), self._clock, self._ids, name, node_type, self._heartbeat)

    async def start(self) -> None:
        """Answers when all are registered; or have tried to, and go on trying."""
        await self._start_kubelets(self._kubelets)

    @property
    def names(self) -> frozenset[str]:
        return frozenset(kubelet.name for kubelet in self._kubelets)

    async def start_imported(self, nodes: Iterable[JsonObject]) -> int:
        """Run boards for nodes that came with a snapshot, and that none runs for yet; answers how many.

        When it answers is as with `start`.
        """
        there = self.names
        found = [(node["metadata"]["name"], annotated_node_type(node)) for node in nodes]
        new = [
            self._create_kubelet(name, node_type)
            for name, node_type in found
            if node_type is not None and name not in there
        ]
        self._kubelets += new
        await self._start_kubelets(new)
        return len(new)

    async def resume(self, nodes: Iterable[tuple[str, NodeType]]) -> None:
        """Go on with nodes where others have left them a moment ago; nothing is written for that.

        Answers when all have begun to: some at a time, for they may be many.
        """
        for number, (name, node_type) in enumerate(nodes, 1):
            kubelet = self._create_kubelet(name, node_type)
            self._kubelets.append(kubelet)
            kubelet.start(resumes=True)
            if number % RESUME_BATCH_SIZE == 0:
                await yield_to_loop()

    async def _start_kubelets(self, boards: Sequence[Kubelet]) -> None:
        """Who starts them must not depend on what others make of their writes: webhooks, policies, quotas."""
        for kubelet in boards:
            kubelet.start()
        with suppress(TimeoutError):
            for kubelet in boards:
                if not kubelet.registration_attempted.is_set():
                    async with asyncio.timeout(REGISTRATION_TIMEOUT):
                        await kubelet.registration_attempted.wait()
        _log_unregistered(boards)

    async def wait_until_attempted(self) -> None:
        """Wait until all have been answered, and tell of those that were refused."""
        for kubelet in self._kubelets:
            await kubelet.registration_attempted.wait()
        _log_unregistered(self._kubelets)

    async def wait_until_registered(self) -> None:
        """Wait until all are."""
        for kubelet in self._kubelets:
            await kubelet.registered.wait()

    async def start_staggered(self) -> None:
        """One after the other, without waiting for any of them."""
        for kubelet in self._kubelets:
            kubelet.start()
            await self._clock.sleep(START_INTERVAL)

    async def stop(self) -> None:
        await asyncio.gather(*(kubelet.stop() for kubelet in self._kubelets))


async def run_kubelets(
    servers: Sequence[Access], names: Sequence[str], profile: str, heartbeat_config: HeartbeatConfig
) -> None:
    """Run boards over HTTP until cancelled.  A server that is not there (yet) is waited for.

    servers: one, or several of one cluster, of which another is used when one is lost.
    """
    clock = RealClock()
    async with _connect(servers, clock, heartbeat_config) as client:
        boards = KubeletGroup(
            lambda _: client, clock, IdGenerator(), [(name, profile) for name in names], heartbeat_config
        )
        log.info(
            "boards of kind %s for %s: %s",
            profile,
            ", ".join(each.server for each in servers),
            _format_name_range(names),
        )
        await _warn_if_virtual_clock(client)
        try:
            await boards.start_staggered()
            await boards.wait_until_attempted()
            await boards.wait_until_registered()
            log.info("registered: %s", _format_name_range(names))
            await asyncio.get_running_loop().create_future()
        finally:
            await boards.stop()


def _log_unregistered(boards: Sequence[Kubelet]) -> None:
    missing = [kubelet for kubelet in boards if not kubelet.registered.is_set()]
    if missing:
        reason = next(
            (kubelet.registration_error for kubelet in missing if kubelet.registration_error), "no answer yet"
        )
        log.warning(
            "%d of %d boards cannot register yet, and try again: %s: %s",
            len(missing),
            len(boards),
            missing[0].name,
            reason,
        )


def _connect(
    servers: Sequence[Access], clock: Clock, heartbeat_config: HeartbeatConfig
) -> AbstractAsyncContextManager[Client]:
    """Where there are several, a call may take as long as there is between two renewals of a lease.

    So there is still time for a renewal at the next server when the one in use has become silent.
    """
    from kube32_sim.client.failover import FailoverClient
    from kube32_sim.client.http import HttpClient

    if len(servers) == 1:
        return HttpClient(servers[0], tells=True, program=PROGRAM)
    timeout = heartbeat_config.lease_seconds / RENEWALS_PER_LEASE
    return FailoverClient([HttpClient(access, timeout=timeout, program=PROGRAM) for access in servers], clock)


async def _warn_if_virtual_clock(client: Client) -> None:
    """Warn of one whose clock is driven: these boards cannot keep up with it."""
    try:
        clock = await client.get(CLOCKS, "", "cluster")
    except (ApiError, UnreachableError):
        return  # it is no simulator, or not there yet
    if clock["status"]["mode"] == VirtualClock.mode:
        log.warning(
            "the server's clock is virtual: these boards go by real time, and count as lost whenever it is advanced by "
            "more than their lease lasts; boards that `serve --nodes` starts go by its clock"
        )


def _format_name_range(names: Sequence[str]) -> str:
    return names[0] if len(names) == 1 else f"{names[0]} … {names[-1]}"
