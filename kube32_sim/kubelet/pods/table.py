"""Track the pods of one node, and the resources and addresses that they hold."""

from collections.abc import Callable, Iterator, Mapping
from itertools import count

from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.client import Client
from kube32_sim.kubelet.pods.ledger import ResourceLedger
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.pod_runtime import NodeHandle, PodRuntime
from kube32_sim.kubelet.state.grant import FreeResources, ResourceGrant
from kube32_sim.kubelet.state.kubelet import KubeletState, PodEntry, PodKey
from kube32_sim.kubelet.state.rejection import RESIZE_DEFERRED


class PodTable:
    """The workers and the ledger for the pods in a kubelet's state.

    Args:
        ledger: An empty ledger.
        wake: Called when a pod becomes due for a reason other than a watch event, such as the exit of a script.
    """

    def __init__(
        self,
        state: KubeletState,
        ledger: ResourceLedger,
        runtime: ContainerRuntime,
        client: Client,
        host_ip: str,
        features: RuntimeFeatures,
        wake: Callable[[], None],
    ) -> None:
        self.ledger = ledger
        self._state = state
        self._wake = wake
        self._node = NodeHandle(runtime, client, host_ip, features, self._wake_pod, self._get_node_labels)
        self._workers: dict[PodKey, PodWorker] = {}
        self._arrivals = count()

    def __iter__(self) -> Iterator[PodWorker]:
        """Iterate over the pods in order of arrival."""
        return iter(self._workers.values())

    def __contains__(self, worker: PodWorker) -> bool:
        """Return False if a worker's pod has been removed, even if another pod has taken its name."""
        return self._workers.get(worker.runtime.key) is worker

    def get(self, key: PodKey) -> PodWorker | None:
        return self._workers.get(key)

    def add(self, cached: CachedPod) -> PodWorker:
        """Track a new pod, which is due for a sync at once."""
        worker = PodWorker(PodEntry(cached, next(self._arrivals)), PodRuntime(self._node, cached))
        self._workers[worker.runtime.key] = worker
        self._state.pods[worker.runtime.key] = worker.entry
        self.make_due(worker)
        return worker

    def remove(self, worker: PodWorker) -> None:
        """Forget a pod, end its containers and free all that it holds."""
        del self._workers[worker.runtime.key]
        del self._state.pods[worker.runtime.key]
        self._state.live_pods.pop(worker.runtime.key, None)
        self.set_grant(worker, None)
        self.release_address(worker)
        worker.runtime.remove()

    def make_due(self, worker: PodWorker) -> None:
        """Have the next round sync a pod, even if it was at rest."""
        worker.entry.due = 0.0
        self._state.live_pods[worker.runtime.key] = worker.entry

    def set_aside_if_at_rest(self, worker: PodWorker) -> None:
        """Leave a pod that is at rest out of all rounds, until `make_due` is called for it."""
        if worker.entry.is_at_rest and worker in self:
            self._state.live_pods.pop(worker.runtime.key, None)

    def set_grant(self, worker: PodWorker, grant: ResourceGrant | None) -> None:
        """Replace the resources that a pod holds."""
        entry = worker.entry
        if entry.grant is not None:
            self.ledger.remove(entry.grant)
            self._wake_pods_that_lack_resources(freed_by=entry)
        if grant is not None:
            self.ledger.add(grant)
        entry.grant = grant

    def release_address(self, worker: PodWorker) -> None:
        """Let other pods use a pod's address. As upstream, the status of a finished pod still shows it."""
        if self._state.pod_addresses.get(worker.runtime.pod_ip) == worker.runtime.key:
            del self._state.pod_addresses[worker.runtime.pod_ip]

    def compute_free(self) -> FreeResources:
        """Return the free resources to report in the Node.

        Only pods whose stored phase is Running can reduce them, because the scheduler accounts for the other pods.
        """
        return self.ledger.compute_free(
            entry.grant for entry in self._state.live_pods.values() if entry.grant is not None and entry.cached.running
        )

    def on_node_relabeled(self) -> None:
        """Tell the pods that other behaviors may match them now."""
        for worker in self:
            worker.runtime.review_behaviors()

    def _get_node_labels(self) -> Mapping[str, str]:
        node = self._state.node.node
        return {} if node is None else get_labels(node)

    def _wake_pod(self, runtime: PodRuntime) -> None:
        worker = self._workers.get(runtime.key)
        if worker is not None and worker.runtime is runtime:
            self.make_due(worker)
            self._wake()

    def _wake_pods_that_lack_resources(self, freed_by: PodEntry) -> None:
        """Retry the resizes that are deferred, and the admissions that wait for deleted pods."""
        for entry in self._state.live_pods.values():
            pending = None if entry.state is None else entry.state.pending_resize
            is_deferred = pending is not None and pending.reason == RESIZE_DEFERRED and entry is not freed_by
            if is_deferred:
                entry.needs_resize = True
            if is_deferred or entry.awaited_deletions:
                entry.due = 0.0
                self._wake()
