"""Manage the components that only one replica may run: controllers, their recorder and local kubelets.

A process with a private store always runs them. Replicas that share a store elect a leader to run them, while all
replicas serve the API.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable
from contextvars import Context, copy_context
from typing import TypeVar

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import build_node_user
from kube32_sim.apimachinery.util.clock import Clock, cancel_and_wait
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client import LEASES
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.client.runtime.leader_election import BORROWER_SUFFIX, LeaderElectionConfig, LeaderElector, TermStarter
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.profile import Profile
from kube32_sim.kubelet.node.heartbeats import LeaseRenewer
from kube32_sim.kubelet.process import PROGRAM as KUBELET
from kube32_sim.kubelet.process import KubeletGroup
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.options import LeaderElectionOptions, ServeOptions
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

log = logging.getLogger(__name__)

T = TypeVar("T")

_RUNS_AS = RUNS_AS.encode()
COMPONENT = "kube32-sim"  # field manager of the Lease, and source of leader election events


class LocalKubelets:
    """The in-process kubelets for `--nodes` and for nodes imported from snapshots."""

    def __init__(
        self,
        options: ServeOptions,
        profile: Profile,
        store: Store,
        client: LocalClient,
        clock: Clock,
        ids: IdGenerator,
        runtime: ContainerRuntime,
    ) -> None:
        self._runtime = runtime
        self._profile = profile
        self._options = options
        self._store = store
        self._client = client
        self._clock = clock
        self._ids = ids
        self._kubelets: KubeletGroup | None = None
        self._pending: dict[str, None] = {}  # names of nodes that need a kubelet
        self._context = Context()  # the leader term's context; store callbacks run outside it
        self._starting: set[asyncio.Task[None]] = set()
        self._unsubscribe: Callable[[], None] = lambda: None

    async def start(self) -> None:
        """Start the kubelets and wait for their first registration attempt. Rejected kubelets retry later."""
        self._context = copy_context()
        if self._options.boards:
            await self._ensure_kubelet_group().start()
        self._unsubscribe = self._store.subscribe(self._on_event, [NODES])
        self._pending.update(
            (stored.name, None) for stored in self._store.list(NODES) if _has_runs_as_annotation(stored)
        )
        await self._start_pending()

    async def stop(self) -> None:
        self._unsubscribe()
        self._pending.clear()
        await cancel_and_wait(*self._starting)
        if self._kubelets is not None:
            await self._kubelets.stop()

    def find_lease(self, node_name: str) -> LeaseRenewer | None:
        """Return what renews a node's Lease, or None if its kubelet does not run in this process."""
        kubelet = None if self._kubelets is None else self._kubelets.get(node_name)
        return None if kubelet is None else kubelet.lease

    def list_backoffs(self, pod: JsonObject) -> dict[str, float]:
        """Return when the back-offs of a pod's containers end. This is empty if its kubelet is not in this process."""
        kubelet = None if self._kubelets is None else self._kubelets.get(pod["spec"].get("nodeName", ""))
        return {} if kubelet is None else kubelet.list_backoffs(pod)

    def _ensure_kubelet_group(self) -> KubeletGroup:
        if self._kubelets is None:
            options = self._options
            client = self._client
            nodes = options.boards
            node_types = self._profile.load_node_types()
            first_board = next((name for name, kind in nodes if node_types[kind].chip), "")
            self._kubelets = KubeletGroup(
                lambda name: client.with_identity(KUBELET, build_node_user(name), shared_results=True),
                self._clock,
                self._ids,
                nodes,
                options.heartbeat,
                node_types,
                rules=self._profile.kubelet,
                runtime=self._runtime,
                control_plane=first_board,
            )
        return self._kubelets

    def _on_event(self, event: Event) -> None:
        if event.type == "DELETED" or not _has_runs_as_annotation(event.stored):
            return
        if event.previous is None or not _has_runs_as_annotation(event.previous):
            if not self._pending:  # Otherwise, a task that will take this node is already waiting.
                task = self._context.run(self._clock.spawn, self._start_pending(), "kubelets for imported nodes")
                self._starting.add(task)
                task.add_done_callback(self._starting.discard)
            self._pending[event.stored.name] = None

    async def _start_pending(self) -> None:
        while self._pending:
            await self._store.wait_until_writable()  # A kubelet must find all of its imported pods.
            names = self._pending
            self._pending = {}
            nodes = (self._store.get(NODES, name) for name in names)
            await self._ensure_kubelet_group().start_imported(
                stored.get_object() for stored in nodes if stored is not None
            )


def _has_runs_as_annotation(stored: StoredObject) -> bool:
    return _RUNS_AS in stored.raw


def build_election_config(election: LeaderElectionOptions) -> LeaderElectionConfig:
    return LeaderElectionConfig(
        namespace=election.leader_elect_resource_namespace,
        name=election.leader_elect_resource_name,
        lease_duration=int(election.leader_elect_lease_duration),
        renew_deadline=election.leader_elect_renew_deadline,
        retry_period=election.leader_elect_retry_period,
    )


class LeaderCandidate:
    """This process's participation in leader election among the replicas that share a store."""

    def __init__(
        self,
        election: LeaderElectionOptions,
        store: Store,
        client: LocalClient,
        clock: Clock,
        ids: IdGenerator,
        recorder: EventRecorder,
        port: int,
        start_term: TermStarter,
    ) -> None:
        """Create a candidate.

        `recorder` receives election events, and `port` becomes part of the holder identity.
        """
        self._store = store
        self._client = client
        self._clock = clock
        self._recorder = recorder
        self._ids = ids
        self._start_term = start_term
        self._config = build_election_config(election)
        identity = f"{socket.gethostname()}:{port}_{ids.generate_uid()}"
        self.elector = LeaderElector(
            client.with_identity(COMPONENT), clock, ids, self._config, identity, self._start_term, self._record_event
        )
        self._unsubscribe: Callable[[], None] = lambda: None

    def start(self) -> None:
        self._unsubscribe = self._store.subscribe(self._on_event, [LEASES.group_resource])
        self.elector.start()

    async def stop(self) -> None:
        await self.elector.stop()
        self._unsubscribe()

    async def run_exclusive(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work` while holding the leader election Lease, and return its result.

        No replica runs controllers or in-process kubelets in the meantime.
        """
        identity = f"{self.elector.identity}_{self._ids.generate_suffix()}{BORROWER_SUFFIX}"
        client = self._client.with_identity(COMPONENT)
        borrower = LeaderElector(client, self._clock, self._ids, self._config, identity, self._start_term)
        return await borrower.run_with_lease(work)

    def _on_event(self, event: Event) -> None:
        if event.stored.key == f"{self._config.namespace}/{self._config.name}":
            self.elector.handle_lease_update(event.stored.get_object())

    def _record_event(self, message: str) -> None:
        """Log a leadership change and record an event for the Lease, as client-go does."""
        log.info("%s", message)
        lease_ref = {
            "kind": "Lease",
            "apiVersion": "coordination.k8s.io/v1",
            "namespace": self._config.namespace,
            "name": self._config.name,
        }
        self._recorder.record(Emit(lease_ref, "Normal", "LeaderElection", message, COMPONENT))
