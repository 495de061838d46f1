"""Elect the replica that runs the controllers, their recorder and the local kubelets.

A process with a private store always runs them. Replicas that share a store elect a leader to run them, while all
replicas serve the API.
"""

import logging
import socket
from collections.abc import Callable, Coroutine
from typing import Any

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client import LEASES
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.client.runtime.leader_election import BORROWER_SUFFIX, LeaderElectionConfig, LeaderElector, TermStarter
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.options import LeaderElectionOptions
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

log = logging.getLogger(__name__)


COMPONENT = "kube32-sim"  # field manager of the Lease, and source of leader election events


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

    async def run_exclusive[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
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
