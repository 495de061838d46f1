"""Bind a pod to a node in the write that creates it, as kube32 does."""

from collections.abc import Callable
from typing import Protocol

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.crashes import CrashMonitor
from kube32_sim.apiserver.admission.plugins import pod_topology
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject


class Binder(Protocol):
    """The scheduler operations that the registry needs when it creates or binds a pod.

    `kube32_controllers.kube32.scheduler.BoardScheduler` implements them.
    """

    def bind_on_create(self, pod: JsonObject, now: str) -> None:
        """Schedule a pod that is about to be stored, modifying the pod in place."""

    def check_fit(self, pod: JsonObject, node: str) -> str | None:
        """Return the reason why a pod does not fit on a node, or None if it fits."""


class PodBindingHook(KindHook):
    """Hook that schedules new pods. `on_created` is called with each stored pod, whether or not it was bound."""

    resources = (PODS,)
    guard_key = "pods"

    def __init__(
        self, store: Store, binder: Binder, on_created: Callable[[JsonObject], None], crashes: CrashMonitor
    ) -> None:
        self.binder = binder
        self._crashes = crashes
        self._store = store
        self._on_created = on_created

    async def commit(self, write: Write) -> None:
        if write.old is not None:
            return
        # Bind in a dry run too, so that the response shows what would be stored.
        pod = write.obj
        try:
            self.binder.bind_on_create(pod, write.context.now)
        except Exception as error:  # An error response alone is not enough, because an operator would just retry.
            self._crashes.report(f"the scheduler (placing the new pod {get_namespaced_name(pod)})", error)
            raise errors.internal_error(f"the scheduler crashed with {error!r}; this is a bug in kube32-sim") from error
        node = self._store.get(NODES, pod["spec"].get("nodeName", ""))
        if node is not None:
            pod_topology.add_topology_labels(pod, node.labels)

    def after_create(self, stored: StoredObject) -> None:
        self._on_created(stored.get_object())
