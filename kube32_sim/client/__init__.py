"""API clients, kubeconfig files, manifest loading and the controller runtime.

`Client` is implemented both in process and over HTTP. Failed requests raise `ApiError`.

May import `apis`, `storage`, `options` and the layer below them.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP, VERSION
from kube32_sim.client.kubeconfig import Access, KubeconfigError, find_access, read_access, write_kubeconfig
from kube32_sim.storage.interface import HeartbeatWriter
from kube32_sim.storage.objects import Heartbeat

__all__ = [
    "BLOBS",
    "CHECKPOINTS",
    "CLOCKS",
    "CONTAINER_BEHAVIORS",
    "DAEMONSETS",
    "DEPLOYMENTS",
    "DEVICES",
    "EVENTS",
    "EXPLANATIONS",
    "FIRMWARE_ROLLOUTS",
    "FORKS",
    "JOBS",
    "LEASES",
    "NAMESPACES",
    "NODES",
    "PATCHES",
    "PODS",
    "REPLICATION_CONTROLLERS",
    "REPLICA_SETS",
    "SERVICES",
    "Access",
    "ApiError",
    "Client",
    "HeartbeatClient",
    "KubeconfigError",
    "ListResult",
    "Resource",
    "UnreachableError",
    "WatchEvent",
    "find_access",
    "read_access",
    "write_kubeconfig",
]


class Resource(NamedTuple):
    """A resource type's group, version and plural, such as `Resource("apps", "v1", "deployments")`."""

    group: str
    version: str
    plural: str


PODS = Resource("", "v1", "pods")
NODES = Resource("", "v1", "nodes")
EVENTS = Resource("", "v1", "events")
SERVICES = Resource("", "v1", "services")
SERVICE_ACCOUNTS = Resource("", "v1", "serviceaccounts")
NAMESPACES = Resource("", "v1", "namespaces")
LEASES = Resource("coordination.k8s.io", "v1", "leases")
DEPLOYMENTS = Resource("apps", "v1", "deployments")
STATEFUL_SETS = Resource("apps", "v1", "statefulsets")
REPLICA_SETS = Resource("apps", "v1", "replicasets")
REPLICATION_CONTROLLERS = Resource("", "v1", "replicationcontrollers")
DAEMONSETS = Resource("apps", "v1", "daemonsets")
JOBS = Resource("batch", "v1", "jobs")
CRON_JOBS = Resource("batch", "v1", "cronjobs")
AUTOSCALERS = Resource("autoscaling", "v2", "horizontalpodautoscalers")
CHECKPOINTS = Resource("kube32.io", "v1", "checkpoints")
DEVICES = Resource("kube32.io", "v1", "devices")
FIRMWARE_ROLLOUTS = Resource("kube32.io", "v1", "firmwarerollouts")
BLOBS = Resource(GROUP, VERSION, "blobs")
CLOCKS = Resource(GROUP, VERSION, "clocks")
CONTAINER_BEHAVIORS = Resource(GROUP, VERSION, "containerbehaviors")
EXPLANATIONS = Resource(GROUP, VERSION, "explanations")
FORKS = Resource(GROUP, VERSION, "forks")


@dataclass(frozen=True, slots=True)
class ListResult:
    """The objects that a list returned, and the resourceVersion from which to watch."""

    items: list[JsonObject]
    resource_version: str


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """An event of type ADDED, MODIFIED, DELETED, BOOKMARK or ERROR. For ERROR, `object` is a Status.

    The in-process client sets `stored_json` to the store's own encoding of the object, without apiVersion and kind.
    """

    type: str
    object: JsonObject
    stored_json: bytes = field(default=b"", compare=False, repr=False)


PATCHES = {"merge": "application/merge-patch+json", "strategic": "application/strategic-merge-patch+json"}
"""Media types by kind of patch."""


class UnreachableError(Exception):
    """An HTTP client got no valid response.

    The connection failed or timed out, the response was malformed, or the credential plugin failed.
    """


class Client(Protocol):
    """An asynchronous Kubernetes API client that works with JSON objects.

    Pass "" as the namespace for cluster-scoped resources, or to list or watch all namespaces. Failed requests raise
    `ApiError`.
    """

    async def get(self, resource: Resource, namespace: str, name: str) -> JsonObject:
        """Return an object by name."""

    async def list(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        at: str = "",
    ) -> ListResult:
        """List objects at exactly the resourceVersion `at`, or at the latest one by default."""

    def watch(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        resource_version: str = "",
        label_selector: str = "",
        field_selector: str = "",
        heartbeats: bool = True,
    ) -> AbstractAsyncContextManager[AsyncIterator[WatchEvent]]:
        """Watch for events after `resource_version` until the server closes the stream.

        With `heartbeats=False`, the client may omit events that only update a heartbeat timestamp.
        """

    async def create(
        self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "", name: str = ""
    ) -> JsonObject:
        """Create an object, or post `obj` to a subresource of the object `name`, and return the response."""

    async def update(self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "") -> JsonObject:
        """Replace the object named in `obj`. A stale `metadata.resourceVersion` causes a 409."""

    async def patch(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        patch: JsonObject,
        *,
        subresource: str = "",
        kind: str = "merge",
    ) -> JsonObject:
        """Patch an object and return the result. `kind` is "merge" or "strategic"."""

    async def delete(
        self, resource: Resource, namespace: str, name: str, *, options: Mapping[str, Any] | None = None
    ) -> JsonObject:
        """Delete an object and return it or a Status. `options` holds DeleteOptions fields, such as preconditions."""


class HeartbeatClient(ABC):
    """Optional fast path of an in-process client, for writes that change only a timestamp."""

    @abstractmethod
    def heartbeat_writer(
        self, resource: Resource, namespace: str, name: str, version: str, heartbeat: Heartbeat
    ) -> HeartbeatWriter | None:
        """Return a writer that updates only the heartbeat timestamp of the object at resourceVersion `version`.

        Return None if the fast path is unavailable and the caller must send a normal update.
        """
