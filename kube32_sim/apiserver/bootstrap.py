"""Create and maintain the objects of a new cluster: system namespaces, the `kubernetes` Service and API defaults.

As upstream, an API server makes these itself; whatever else exists, a loop made.  After a restart most of it is there
already, and stays as it is: only what is missing is made, and what says where the server is follows it.  Webhooks and
policies that are stored may refuse that, or be away; then it is missing, the log says so, and everything else goes on.
"""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.discovery.endpoint_slices import SERVICE_LABEL
from kube32_sim.apis.rbac.authorizer import GROUP as RBAC_GROUP
from kube32_sim.apis.rbac.bootstrap import bootstrap_objects
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.computed_endpoints import ENDPOINTS, KUBERNETES_SERVICE_KEY, SLICES
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.rbac import RulesWriter
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import NAMESPACES, SERVICES, Resource
from kube32_sim.storage.interface import KeyExistsError, KeyNotFoundError, Store, StoreUnavailableError
from kube32_sim.storage.objects import StoredObject

SERVICE_NAME = "kubernetes"
_PRIORITIES = {
    ("", "v1"): (18000, 1),
    ("apps", "v1"): (17800, 15),
    ("events.k8s.io", "v1"): (17750, 15),
    ("authentication.k8s.io", "v1"): (17700, 15),
    ("authorization.k8s.io", "v1"): (17600, 15),
    ("autoscaling", "v2"): (17500, 30),
    ("autoscaling", "v1"): (17500, 15),
    ("batch", "v1"): (17400, 15),
    ("certificates.k8s.io", "v1"): (17300, 15),
    ("networking.k8s.io", "v1"): (17200, 15),
    ("policy", "v1"): (17100, 15),
    ("rbac.authorization.k8s.io", "v1"): (17000, 15),
    ("storage.k8s.io", "v1"): (16800, 15),
    ("admissionregistration.k8s.io", "v1"): (16700, 15),
    ("apiextensions.k8s.io", "v1"): (16700, 15),
    ("scheduling.k8s.io", "v1"): (16600, 15),
    ("coordination.k8s.io", "v1"): (16500, 15),
    ("node.k8s.io", "v1"): (16300, 15),
    ("discovery.k8s.io", "v1"): (16200, 15),
    ("flowcontrol.apiserver.k8s.io", "v1"): (16100, 21),
    ("resource.k8s.io", "v1"): (15900, 15),
}
"""Group version -> priority of the group, and of the version in it, as upstream registers them.

apiregistration.k8s.io has none there either.
"""
_ALL_RESOURCE_RULES = [
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": True},
]
_ALL_NON_RESOURCE_RULES = [{"verbs": ["*"], "nonResourceURLs": ["*"]}]
_AUTO_UPDATE_ANNOTATIONS = {"apf.kubernetes.io/autoupdate-spec": "true"}


def build_api_services() -> Iterator[JsonObject]:
    """One for each group version that the server itself serves."""
    for (group, version), (group_priority, version_priority) in _PRIORITIES.items():
        spec: JsonObject = {
            "version": version,
            "groupPriorityMinimum": group_priority,
            "versionPriority": version_priority,
        }
        if group:
            spec["group"] = group
        labels = {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
        yield {"metadata": {"name": f"{version}.{group}", "labels": labels}, "spec": spec}


def build_priority_levels() -> list[JsonObject]:
    """The two that every API server has."""
    limited = {"nominalConcurrencyShares": 5, "lendablePercent": 0, "limitResponse": {"type": "Reject"}}
    specs: dict[str, JsonObject] = {
        "exempt": {"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}},
        "catch-all": {"type": "Limited", "limited": limited},
    }
    return [
        {"metadata": {"name": name, "annotations": _AUTO_UPDATE_ANNOTATIONS}, "spec": spec}
        for name, spec in specs.items()
    ]


def build_flow_schemas() -> list[JsonObject]:
    """The two that every API server has, of the priority levels of the same names."""
    return [
        _build_flow_schema("exempt", 1, ["system:masters"], None),
        _build_flow_schema("catch-all", 10000, ["system:unauthenticated", "system:authenticated"], "ByUser"),
    ]


def _build_flow_schema(name: str, precedence: int, groups: list[str], distinguished: str | None) -> JsonObject:
    rule = {
        "subjects": [{"kind": "Group", "group": {"name": group}} for group in groups],
        "resourceRules": _ALL_RESOURCE_RULES,
        "nonResourceRules": _ALL_NON_RESOURCE_RULES,
    }
    spec: JsonObject = {
        "priorityLevelConfiguration": {"name": name},
        "matchingPrecedence": precedence,
        "rules": [rule],
    }
    if distinguished is not None:
        spec["distinguisherMethod"] = {"type": distinguished}
    return {"metadata": {"name": name, "annotations": _AUTO_UPDATE_ANNOTATIONS}, "spec": spec}


def build_dangling_condition(name: str) -> JsonObject:
    """The condition of a FlowSchema whose priority level, of that name, is there."""
    return {
        "type": "Dangling",
        "status": "False",
        "reason": "Found",
        "message": f'This FlowSchema references the PriorityLevelConfiguration object named "{name}" and it exists',
    }


def get_advertise_address(host: str) -> str:
    """The address of a server that listens on a host: that of this machine where it is no address, or every one."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return "127.0.0.1"
    return ("127.0.0.1" if address.version == 4 else "::1") if address.is_unspecified else str(address)


def build_endpoints(address: str, port: int) -> JsonObject:
    """The Endpoints of the Service that names the API server."""
    return {
        "metadata": {
            "name": SERVICE_NAME,
            "namespace": "default",
            "labels": {"endpointslice.kubernetes.io/skip-mirror": "true"},
        },
        "subsets": [{"addresses": [{"ip": address}], "ports": [_build_port(port)]}],
    }


def build_endpoint_slice(address: str, port: int) -> JsonObject:
    """The EndpointSlice of the Service that names the API server."""
    return {
        "metadata": {
            "name": SERVICE_NAME,
            "namespace": "default",
            "generation": 1,
            "labels": {SERVICE_LABEL: SERVICE_NAME},
        },
        "addressType": f"IPv{ipaddress.ip_address(address).version}",
        "endpoints": [{"addresses": [address], "conditions": {"ready": True}}],
        "ports": [_build_port(port)],
    }


def _build_port(port: int) -> JsonObject:
    return {"name": "https", "port": port, "protocol": "TCP"}


log = logging.getLogger(__name__)

API_SERVER_MANAGER = "kube-apiserver"
"""The field manager of what is there from the start."""
SYSTEM_NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
SERVICE_CIDRS = Resource("networking.k8s.io", "v1", "servicecidrs")
PRIORITY_CLASSES = Resource("scheduling.k8s.io", "v1", "priorityclasses")
API_SERVICES = Resource("apiregistration.k8s.io", "v1", "apiservices")
FLOW_SCHEMAS = Resource("flowcontrol.apiserver.k8s.io", "v1", "flowschemas")
PRIORITY_LEVELS = Resource("flowcontrol.apiserver.k8s.io", "v1", "prioritylevelconfigurations")


def build_kubernetes_service(network: ipaddress.IPv4Network, port: int) -> JsonObject:
    """The Service that names the API server, at the first address of the service range."""
    return {
        "metadata": {"name": "kubernetes", "labels": {"component": "apiserver", "provider": "kubernetes"}},
        "spec": {
            "clusterIP": str(network.network_address + 1),
            "clusterIPs": [str(network.network_address + 1)],
            "ports": [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": port or 6443}],
            "type": "ClusterIP",
        },
    }


class Bootstrapper:
    """Makes what is missing, as a client.  store: what is there is asked there, so that no webhook hears of it."""

    def __init__(self, client: LocalClient, store: Store) -> None:
        self._client = client
        self._store = store

    def find(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        key = f"{namespace}/{name}" if namespace else name
        stored = self._store.get((resource.group, resource.plural), key)
        return None if stored is None else stored.object()

    async def ensure(self, resource: Resource, namespace: str, obj: JsonObject) -> JsonObject | None:
        """What is there of an object's name, made where it was missing; None where it cannot be made."""
        name: str = obj["metadata"]["name"]
        found = self.find(resource, namespace, name)
        if found is not None:
            return found
        try:
            return await self._client.create(resource, namespace, obj)
        except ApiError as error:
            if error.reason == "AlreadyExists":  # another server makes the same
                return self.find(resource, namespace, name)
            _handle_write_error(resource, name, error)
            return None

    async def update(self, resource: Resource, namespace: str, obj: JsonObject, subresource: str = "") -> None:
        try:
            await self._client.update(resource, namespace, obj, subresource=subresource)
        except ApiError as error:
            if error.reason not in ("Conflict", "NotFound"):  # another server does the same, or somebody else writes
                _handle_write_error(resource, obj["metadata"]["name"], error)

    async def add_condition(self, resource: Resource, obj: JsonObject | None, condition: JsonObject) -> None:
        """A condition of an object that has none of its type."""
        if obj is None:
            return
        conditions = (obj.get("status") or {}).get("conditions") or []
        if all(each["type"] != condition["type"] for each in conditions):
            moment = obj["metadata"]["creationTimestamp"]
            status = {"conditions": [*conditions, {**condition, "lastTransitionTime": moment}]}
            await self.update(resource, "", {**obj, "status": {**obj.get("status", {}), **status}}, "status")


def _handle_write_error(resource: Resource, name: str, error: ApiError) -> None:
    """A start goes on without it; not where nothing can be stored at all."""
    if isinstance(error, StoreUnavailableError):
        raise error
    log.warning("%s %s is not what it should be from the start: %s", resource.plural, name, error)


READY_CONDITION = {
    "type": "Ready",
    "status": "True",
    "reason": "",
    "message": "Kubernetes default Service CIDR is ready",
}


async def _ensure_service_cidr(make: Bootstrapper, network: ipaddress.IPv4Network) -> None:
    """The range that Services get their addresses from, which is ready from the start."""
    wanted: JsonObject = {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": [str(network)]}}
    found = await make.ensure(SERVICE_CIDRS, "", wanted)
    if found is not None and found["spec"] != wanted["spec"]:
        log.warning(
            "the ServiceCIDR kubernetes says %s, and --service-cluster-ip-range %s: Services get addresses of both",
            ", ".join(found["spec"]["cidrs"]),
            network,
        )
    await make.add_condition(SERVICE_CIDRS, found, READY_CONDITION)


async def _ensure_kubernetes_service(make: Bootstrapper, network: ipaddress.IPv4Network, port: int) -> None:
    """default/kubernetes; after a restart at another port it leads there, as upstream's does."""
    wanted = build_kubernetes_service(network, port)
    found = await make.ensure(SERVICES, "default", wanted)
    if found is not None and found["spec"]["ports"][0]["targetPort"] != port:
        first, *others = found["spec"]["ports"]
        spec = {**found["spec"], "ports": [{**first, "targetPort": port}, *others]}
        await make.update(SERVICES, "default", {**found, "spec": spec})


def build_priority_class(name: str, value: int, description: str) -> JsonObject:
    return {"metadata": {"name": name}, "value": value, "description": description}


async def bootstrap(client: LocalClient, store: Store, network: ipaddress.IPv4Network, port: int) -> None:
    """Create what is missing; what is there stays as it is, but for where it says that the server is."""
    make = Bootstrapper(client, store)
    await _ensure_service_cidr(make, network)
    for name in SYSTEM_NAMESPACES:
        await make.ensure(NAMESPACES, "", {"metadata": {"name": name}})
    await _ensure_kubernetes_service(make, network, port)
    for name, value, of in (
        ("system-node-critical", 2_000_001_000, "not be moved from their current node."),
        (
            "system-cluster-critical",
            2_000_000_000,
            "run in the cluster, but can be moved to another node if necessary.",
        ),
    ):
        description = f"Used for system critical pods that must {of}"
        await make.ensure(PRIORITY_CLASSES, "", build_priority_class(name, value, description))
    for obj in build_api_services():
        await make.ensure(API_SERVICES, "", obj)
    await _ensure_flow_control(client, store)


async def update_server_address(client: LocalClient, store: Store, network: ipaddress.IPv4Network, port: int) -> None:
    """Say where the server is, in what says that; where somebody has removed it, it stays away."""
    if store.get(("", "services"), "default/kubernetes") is not None:
        await _ensure_kubernetes_service(Bootstrapper(client, store), network, port)


async def ensure_default_roles(registry: Registry) -> None:
    """The roles and bindings of every API server that goes by them.

    They go to the store at once: there are more than a hundred at each start, and a test knows that a client who
    creates them gets the same.
    """
    store, steps, now = registry.store, registry.pipeline, registry.clock.timestamp()
    again = _MANAGED_FIELDS_CACHE.mark_started()
    for made in bootstrap_objects():
        resource_type = registry.table.by_group_resource((RBAC_GROUP, made.plural))
        request = WriteRequest(resource_type, made.namespace, made.obj["metadata"]["name"], manager=API_SERVER_MANAGER)
        if store.get(resource_type.group_resource, request.key) is not None:
            continue
        metadata = {**made.obj["metadata"], "uid": registry.ids.uid(), "creationTimestamp": now}
        obj = {**made.obj, "metadata": metadata}
        known = _MANAGED_FIELDS_CACHE.entries.get((made.plural, request.key))
        if known is None:
            steps.fields.create(steps.manager_info(request), obj)
        else:
            metadata["managedFields"] = [{**known, "time": now}]
        if again and known is None:
            (_MANAGED_FIELDS_CACHE.entries[made.plural, request.key],) = metadata["managedFields"]
        with suppress(KeyExistsError):
            await store.create(resource_type.group_resource, request.key, obj)


class _ManagedFieldsCache:
    """Who manages which field of the roles is the same at every start but for the time.

    A process that starts one cluster keeps nothing of it; tests start hundreds.
    """

    def __init__(self) -> None:
        self.entries: dict[tuple[str, str], JsonObject] = {}
        self._started = False

    def mark_started(self) -> bool:
        before, self._started = self._started, True
        return before


_MANAGED_FIELDS_CACHE = _ManagedFieldsCache()


def create_rules_writer(client: LocalClient) -> RulesWriter:
    """How the rules of an aggregated ClusterRole are written, as this client."""
    resource = Resource(RBAC_GROUP, "v1", "clusterroles")

    async def write(name: str, rules: Sequence[JsonObject]) -> bool:
        try:
            await client.patch(resource, "", name, {"rules": list(rules)})
        except ApiError as error:  # no failure of the write that it follows
            log.warning("the ClusterRole %s is not made of those that it selects: %s", name, error)
            return False
        return True

    return write


async def _ensure_flow_control(client: LocalClient, store: Store) -> None:
    make = Bootstrapper(client.with_identity("api-priority-and-fairness-config-producer-v1"), store)
    for level in build_priority_levels():
        await make.ensure(PRIORITY_LEVELS, "", level)
    consumer = Bootstrapper(client.with_identity("api-priority-and-fairness-config-consumer-v1"), store)
    for schema in build_flow_schemas():
        made = await make.ensure(FLOW_SCHEMAS, "", schema)
        await consumer.add_condition(FLOW_SCHEMAS, made, build_dangling_condition(schema["metadata"]["name"]))


async def ensure_endpoints(store: Store, ids: IdGenerator, now: str, host: str, port: int) -> None:
    """The endpoints of default/kubernetes, which no rule computes: they name the server itself.

    They go to the store at once, for nobody could write them: Endpoints are computed, or may name no loopback address.
    """
    address = get_advertise_address(host)
    for group_resource, obj in (
        (ENDPOINTS, build_endpoints(address, port)),
        (SLICES, build_endpoint_slice(address, port)),
    ):
        if store.get(group_resource, KUBERNETES_SERVICE_KEY) is None:
            obj["metadata"] |= {"uid": ids.uid(), "creationTimestamp": now}
            with suppress(KeyExistsError):
                await store.create(group_resource, KUBERNETES_SERVICE_KEY, obj)
        else:
            with suppress(KeyNotFoundError):
                await store.update(group_resource, KUBERNETES_SERVICE_KEY, partial(_retarget_endpoints, obj))


def _retarget_endpoints(wanted: JsonObject, current: StoredObject) -> JsonObject:
    """Endpoints that lead elsewhere now."""
    old = current.copy()
    new = {**old, **{field: value for field, value in wanted.items() if field != "metadata"}}
    if new != old and "generation" in old["metadata"]:
        new["metadata"]["generation"] += 1
    return new
