"""Store a kubelet's pods as JSON between syncs, to save memory."""

from __future__ import annotations

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import ContainerKind, find_container, iter_containers


class CachedPod:
    """One revision of a pod, decoded on demand. Its JSON takes about a fifth of the memory of the decoded object.

    Attributes:
        encoded: The pod's JSON, or b"" if it is not known yet. An in-process kubelet shares these bytes with the store.
        running: The pod's phase is Running.
    """

    __slots__ = ("_containers", "_decoded", "encoded", "resource_version", "running")

    def __init__(self, pod: JsonObject, encoded: bytes = b"") -> None:
        self._decoded: JsonObject | None = pod
        self._containers: dict[str, tuple[JsonObject, ContainerKind]] | None = None
        self.encoded = encoded
        self.resource_version: str = pod["metadata"]["resourceVersion"]
        self.running = (pod.get("status") or {}).get("phase") == "Running"

    def get_object(self) -> JsonObject:
        """Return the decoded pod, which must not be modified."""
        if self._decoded is None:
            self._decoded = orjson.loads(self.encoded)
        return self._decoded

    def peek_object(self) -> JsonObject:
        """Return the decoded pod like `get_object`, but do not keep it if it had been released."""
        return orjson.loads(self.encoded) if self._decoded is None else self._decoded

    def find_container(self, name: str) -> tuple[JsonObject, ContainerKind]:
        """Return a container's spec and kind. Raise KeyError if there is none with that name."""
        if self._decoded is None:
            return find_container(self.peek_object(), name)
        if self._containers is None:  # A sync looks up every container several times.
            self._containers = {spec["name"]: (spec, kind) for spec, kind in iter_containers(self._decoded)}
        return self._containers[name]

    def compact(self) -> None:
        """Release the decoded pod until the next call of `get_object`."""
        if not self.encoded:
            self.encoded = bytes(memoryview(orjson.dumps(self._decoded)))  # The copy drops orjson's spare capacity.
        self._decoded = None
        self._containers = None
