"""Store a kubelet's pods as JSON between syncs, to save memory."""

from collections.abc import Callable
from functools import partial

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.kubelet.runtime.interface import ContainerKind, find_container, iter_containers


class CachedPod:
    """One revision of a pod, decoded on demand. Its JSON takes about a fifth of the memory of the decoded object.

    Args:
        reload: Returns the pod again after `compact`. With it, an in-process kubelet needs no copy of its own.

    Attributes:
        running: The pod's phase is Running.
        terminating: The pod has been deleted.
    """

    __slots__ = ("_containers", "_decoded", "_reload", "resource_version", "running", "terminating")

    def __init__(self, pod: JsonObject, reload: Callable[[], JsonObject] | None = None) -> None:
        self._decoded: JsonObject | None = pod
        self._containers: dict[str, tuple[JsonObject, ContainerKind]] | None = None
        self._reload = reload
        self.resource_version: str = pod["metadata"]["resourceVersion"]
        self.running = (pod.get("status") or {}).get("phase") == "Running"
        self.terminating = is_terminating(pod)

    def get_object(self) -> JsonObject:
        """Return the decoded pod, which must not be modified."""
        if self._decoded is None:
            self._decoded = self.peek_object()
        return self._decoded

    def peek_object(self) -> JsonObject:
        """Return the decoded pod like `get_object`, but do not keep it if it had been released."""
        if self._decoded is not None:
            return self._decoded
        assert self._reload is not None
        return self._reload()

    def find_container(self, name: str) -> tuple[JsonObject, ContainerKind]:
        """Return a container's spec and kind. Raise KeyError if there is none with that name."""
        if self._decoded is None:
            return find_container(self.peek_object(), name)
        # Index the containers while the pod is decoded, because a sync looks up each of them several times.
        if self._containers is None:
            self._containers = {spec["name"]: (spec, kind) for spec, kind in iter_containers(self._decoded)}
        return self._containers[name]

    def compact(self, reload: Callable[[], JsonObject] | None = None) -> None:
        """Release the decoded pod until the next call of `get_object`. `reload` replaces the earlier argument."""
        self._reload = reload or self._reload
        if self._reload is None:
            # orjson allocates more memory than its result needs. Copying the bytes frees the excess.
            encoded = bytes(memoryview(orjson.dumps(self._decoded)))
            self._reload = partial(orjson.loads, encoded)
        self._decoded = None
        self._containers = None
