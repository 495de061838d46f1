"""API clients, kubeconfig files, manifest loading and the controller runtime.

Follows `staging/src/k8s.io/client-go/tools/clientcmd` and `staging/src/k8s.io/client-go/plugin/pkg/client/auth/exec`
of Kubernetes 1.36.

`Client` is implemented both in process and over HTTP. Failed requests raise `ApiError`.

May import `apis`, `storage`, `options` and the layer below them.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.sim import GROUP, VERSION
from kube32_sim.storage.interface import HeartbeatWriter
from kube32_sim.storage.objects import Heartbeat
from kube32_sim.storage.skipped_writes import SkippedWrites


class Resource(NamedTuple):
    """A resource type's group, version and plural, such as `Resource("apps", "v1", "deployments")`."""

    group: str
    version: str
    plural: str

    @property
    def group_resource(self) -> GroupResource:
        """The group and plural, which identify the resource in the store."""
        return self.group, self.plural


CONFIG_MAPS = Resource("", "v1", "configmaps")
ENDPOINTS = Resource("", "v1", "endpoints")
EVENTS = Resource("", "v1", "events")
NAMESPACES = Resource("", "v1", "namespaces")
NODES = Resource("", "v1", "nodes")
CLAIMS = Resource("", "v1", "persistentvolumeclaims")
VOLUMES = Resource("", "v1", "persistentvolumes")
PODS = Resource("", "v1", "pods")
REPLICATION_CONTROLLERS = Resource("", "v1", "replicationcontrollers")
QUOTAS = Resource("", "v1", "resourcequotas")
SECRETS = Resource("", "v1", "secrets")
SERVICE_ACCOUNTS = Resource("", "v1", "serviceaccounts")
SERVICES = Resource("", "v1", "services")
API_SERVICES = Resource("apiregistration.k8s.io", "v1", "apiservices")
CONTROLLER_REVISIONS = Resource("apps", "v1", "controllerrevisions")
DAEMONSETS = Resource("apps", "v1", "daemonsets")
DEPLOYMENTS = Resource("apps", "v1", "deployments")
REPLICA_SETS = Resource("apps", "v1", "replicasets")
STATEFUL_SETS = Resource("apps", "v1", "statefulsets")
AUTOSCALERS = Resource("autoscaling", "v2", "horizontalpodautoscalers")
CRON_JOBS = Resource("batch", "v1", "cronjobs")
JOBS = Resource("batch", "v1", "jobs")
SIGNING_REQUESTS = Resource("certificates.k8s.io", "v1", "certificatesigningrequests")
LEASES = Resource("coordination.k8s.io", "v1", "leases")
ENDPOINT_SLICES = Resource("discovery.k8s.io", "v1", "endpointslices")
FLOW_SCHEMAS = Resource("flowcontrol.apiserver.k8s.io", "v1", "flowschemas")
PRIORITY_LEVELS = Resource("flowcontrol.apiserver.k8s.io", "v1", "prioritylevelconfigurations")
INGRESSES = Resource("networking.k8s.io", "v1", "ingresses")
IP_ADDRESSES = Resource("networking.k8s.io", "v1", "ipaddresses")
SERVICE_CIDRS = Resource("networking.k8s.io", "v1", "servicecidrs")
BUDGETS = Resource("policy", "v1", "poddisruptionbudgets")
CLUSTER_ROLE_BINDINGS = Resource("rbac.authorization.k8s.io", "v1", "clusterrolebindings")
CLUSTER_ROLES = Resource("rbac.authorization.k8s.io", "v1", "clusterroles")
ROLE_BINDINGS = Resource("rbac.authorization.k8s.io", "v1", "rolebindings")
ROLES = Resource("rbac.authorization.k8s.io", "v1", "roles")
RESOURCE_CLAIMS = Resource("resource.k8s.io", "v1", "resourceclaims")
RESOURCE_CLAIM_TEMPLATES = Resource("resource.k8s.io", "v1", "resourceclaimtemplates")
PRIORITY_CLASSES = Resource("scheduling.k8s.io", "v1", "priorityclasses")
CSI_DRIVERS = Resource("storage.k8s.io", "v1", "csidrivers")
CSI_NODES = Resource("storage.k8s.io", "v1", "csinodes")
STORAGE_CLASSES = Resource("storage.k8s.io", "v1", "storageclasses")
VOLUME_ATTACHMENTS = Resource("storage.k8s.io", "v1", "volumeattachments")
VOLUME_ATTRIBUTES_CLASSES = Resource("storage.k8s.io", "v1", "volumeattributesclasses")
CHECKPOINTS = Resource("kube32.io", "v1", "checkpoints")
DEVICES = Resource("kube32.io", "v1", "devices")
FIRMWARE_ROLLOUTS = Resource("kube32.io", "v1", "firmwarerollouts")
BLOBS = Resource(GROUP, VERSION, "blobs")
CLOCKS = Resource(GROUP, VERSION, "clocks")
CONTAINER_BEHAVIORS = Resource(GROUP, VERSION, "containerbehaviors")
EXPLANATIONS = Resource(GROUP, VERSION, "explanations")
FAULT_SCENARIOS = Resource(GROUP, VERSION, "faultscenarios")


@dataclass(frozen=True, slots=True)
class ListResult:
    """The objects that a list returned, and the resourceVersion from which to watch."""

    items: list[JsonObject]
    resource_version: str


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """An event of type ADDED, MODIFIED, DELETED, BOOKMARK or ERROR. For ERROR, `object` is a Status.

    You can ignore `reload`. The simulated kubelets call it to read the object again (without apiVersion and kind), so
    that they need not keep a copy in memory.
    """

    type: str
    object: JsonObject
    reload: Callable[[], JsonObject] | None = field(default=None, compare=False, repr=False)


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
        """Create an object, and return the server's response.

        To post to a subresource, also name its object, as in `subresource="eviction", name="web"`.
        """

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


class SkippingClient(ABC):
    """An in-process client, whose routine writes a simulated clock can skip."""

    @abstractmethod
    def note_skipped_writes(self, writes: SkippedWrites) -> None:
        """Let writes that were left out use up the watch history. Call this before the write that replaces them."""


class EventClient(SkippingClient):
    """Optional fast path of an in-process client, for the Events that `runtime.recorder` builds."""

    @abstractmethod
    async def create_event(self, event: JsonObject) -> None:
        """Store an Event from `recorder.build_event`, which must not be used again. Raise ApiError like `create`."""

    @abstractmethod
    async def repeat_event(self, namespace: str, name: str, fields: JsonObject, time: float) -> None:
        """Set top-level fields of an Event, as if at the Unix time `time`. Raise ApiError like `patch`."""


class HeartbeatClient(SkippingClient):
    """Optional fast path of an in-process client, for writes that change only a timestamp."""

    @abstractmethod
    def heartbeat_writer(
        self, resource: Resource, namespace: str, name: str, version: str, heartbeat: Heartbeat
    ) -> HeartbeatWriter | None:
        """Return a writer that updates only the heartbeat timestamp of the object at resourceVersion `version`.

        Return None if the fast path is unavailable and the caller must send a normal update.
        """


async def find_object(client: Client, resource: Resource, namespace: str, name: str | None) -> JsonObject | None:
    """Return an object, or None if it does not exist or `name` is empty."""
    try:
        return await client.get(resource, namespace, name) if name else None
    except ApiError as error:
        if error.code != 404:
            raise
        return None
