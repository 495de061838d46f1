"""The container runtime that all kubelets of a cluster or process share."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.group_resources import EVENTS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock
from kube32_sim.apimachinery.util.timers import Callback, do_nothing
from kube32_sim.apis.sim import GROUP
from kube32_sim.apis.sim.container_behaviors import PLURAL, ContainerBehavior
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.container import Container
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.storage.interface import Store
from kube32_sim.storage.logs import LogStore
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.shell.process import ShellHost
    from kube32_sim.kubelet.runtime.shell.sandbox import PodSandbox

log = logging.getLogger(__name__)

MAX_LOGGED_WARNINGS = 100


class ContainerRuntime:
    """The ContainerBehaviors, the logs and the pods of the local kubelets.

    Attributes:
        strict: No shell is available, as on real boards.
        pods: The pods that the kubelets track, by UID.
        on_warning: Also receives the subject and text of each warning.
    """

    def __init__(self, clock: Clock, logs: LogStore, *, strict: bool = False) -> None:
        self.clock = clock
        self.logs = logs
        self.strict = strict
        self.behaviors = BehaviorSet(self._on_behaviors_changed)
        self.pods: dict[str, PodRuntime] = {}
        self.on_warning: Callable[[str, str], None] | None = None
        self._logged_warnings: set[str] = set()
        self._shell_host: ShellHost | None = None
        self._store: Store | None = None
        self._write_callbacks: list[Callback] = []
        self._unsubscribe: Callback = do_nothing

    def follow_store(self, store: Store) -> None:
        """Read the ContainerBehaviors directly from a store, so that each applies as soon as it is written."""
        self._store = store
        resource = (GROUP, PLURAL)
        self.behaviors.replace_all(stored.get_object() for stored in store.list(resource))
        store.subscribe(lambda event: self.behaviors.apply_event(event.type, event.stored.get_object()), [resource])

    def call_on_next_write(self, callback: Callback) -> bool:
        """Call `callback` once, on the store's next write other than a heartbeat or an Event.

        Return False and do nothing if the caller should poll instead: with a remote store, or on the real clock.
        """
        if self._store is None or not isinstance(self.clock, VirtualClock):
            return False
        if not self._write_callbacks:
            self._unsubscribe = self._store.subscribe(self._on_write)
        self._write_callbacks.append(callback)
        return True

    def _on_write(self, event: Event) -> None:
        if event.stored.group_resource == EVENTS:
            return
        self._unsubscribe()
        callbacks = self._write_callbacks
        self._write_callbacks = []
        for callback in callbacks:
            callback()

    def is_frozen(self, pod: JsonObject) -> bool:
        """Return whether kubelets must leave a pod's status as it is. Only a preview freezes pods."""
        return False

    def find_container(self, pod_uid: str, name: str) -> Container | None:
        """Return the latest attempt of a container, or None if no local kubelet has started or resumed it."""
        pod = self.pods.get(pod_uid)
        return None if pod is None else pod.containers.get(name)

    def warn(self, subject: str, text: str) -> None:
        """Tell the user about a limit of the simulation. The log gets each text only once."""
        if text not in self._logged_warnings and len(self._logged_warnings) < MAX_LOGGED_WARNINGS:
            self._logged_warnings.add(text)
            log.warning("%s: %s", subject, text)
        if self.on_warning is not None:
            self.on_warning(subject, text)

    def create_sandbox(self, pod: PodRuntime) -> PodSandbox:
        # Importing the shell takes several milliseconds, and many clusters never run a command.
        from kube32_sim.kubelet.runtime.shell.process import ShellHost
        from kube32_sim.kubelet.runtime.shell.sandbox import PodSandbox

        if self._shell_host is None:
            self._shell_host = ShellHost()
        return PodSandbox(pod, pod.client, self.clock, self._shell_host)

    def _on_behaviors_changed(self, changed: list[ContainerBehavior]) -> None:
        # Probes, and pulls that are in progress, are all that a change can affect in an existing container.
        if any(behavior.probes or behavior.exec or behavior.image_pull for behavior in changed):
            for pod in self.pods.values():
                pod.wake()
