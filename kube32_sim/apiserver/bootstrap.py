"""Create the objects of a new cluster: system namespaces, the `kubernetes` Service and API defaults.

After a restart, only missing objects are created and the server's address is updated. If a stored webhook or policy
blocks a write, the error is logged and startup continues.
"""

import ipaddress
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.default_classes import DEFAULT_STORAGE_CLASS_KEYS, LOCAL_PROVISIONER, STANDARD_CLASS
from kube32_sim.apis.discovery.endpoint_slices import SERVICE_LABEL
from kube32_sim.apis.discovery.endpoints import KUBERNETES_SERVICE_KEY
from kube32_sim.apis.networking import SERVICE_CIDR_FINALIZER
from kube32_sim.apis.rbac import GROUP as RBAC_GROUP
from kube32_sim.apis.rbac.bootstrap import load_bootstrap_objects
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.custom_types import API_SERVER_MANAGER
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.rbac import RulesWriter
from kube32_sim.apiserver.registry.reader import StoreObjectReader
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import (
    API_SERVICES,
    CLUSTER_ROLES,
    CONFIG_MAPS,
    FLOW_SCHEMAS,
    NAMESPACES,
    PRIORITY_CLASSES,
    PRIORITY_LEVELS,
    SERVICE_CIDRS,
    SERVICES,
    STORAGE_CLASSES,
    Resource,
)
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
"""Upstream's (group priority, version priority) for each group version. apiregistration.k8s.io has none."""
_ALL_RESOURCE_RULES = [
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": True}
]
_ALL_NON_RESOURCE_RULES = [{"verbs": ["*"], "nonResourceURLs": ["*"]}]
_AUTO_UPDATE_ANNOTATIONS = {"apf.kubernetes.io/autoupdate-spec": "true"}


def build_api_services() -> Iterator[JsonObject]:
    """Yield an APIService for each built-in group version."""
    for (group, version), (group_priority, version_priority) in _PRIORITIES.items():
        spec: JsonObject = {
            "version": version,
            "groupPriorityMinimum": group_priority,
            "versionPriority": version_priority,
        }
        if group:
            spec = {"group": group, **spec}  # in the order of the Go type's fields
        labels = {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
        yield {"metadata": {"name": f"{version}.{group}", "labels": labels}, "spec": spec}


def build_priority_levels() -> list[JsonObject]:
    """Build the mandatory `exempt` and `catch-all` PriorityLevelConfigurations."""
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
    """Build the mandatory `exempt` and `catch-all` FlowSchemas."""
    return [
        _build_flow_schema("exempt", 1, ["system:masters"], None),
        _build_flow_schema("catch-all", 10000, ["system:unauthenticated", "system:authenticated"], "ByUser"),
    ]


def _build_flow_schema(name: str, precedence: int, groups: list[str], distinguisher: str | None) -> JsonObject:
    rule = {
        "subjects": [{"kind": "Group", "group": {"name": group}} for group in groups],
        "resourceRules": _ALL_RESOURCE_RULES,
        "nonResourceRules": _ALL_NON_RESOURCE_RULES,
    }
    spec: JsonObject = {"priorityLevelConfiguration": {"name": name}, "matchingPrecedence": precedence, "rules": [rule]}
    if distinguisher is not None:
        spec["distinguisherMethod"] = {"type": distinguisher}
    return {"metadata": {"name": name, "annotations": _AUTO_UPDATE_ANNOTATIONS}, "spec": spec}


def build_not_dangling_condition(name: str) -> JsonObject:
    """Build the FlowSchema condition which reports that the priority level `name` exists."""
    return {
        "type": "Dangling",
        "status": "False",
        "reason": "Found",
        "message": f'This FlowSchema references the PriorityLevelConfiguration object named "{name}" and it exists',
    }


def get_advertise_address(host: str) -> str:
    """Return the IP to advertise for a listen address. Hostnames and wildcard addresses map to loopback."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return "127.0.0.1"
    return ("127.0.0.1" if address.version == 4 else "::1") if address.is_unspecified else str(address)


def build_endpoints(address: str, port: int) -> JsonObject:
    """Build the Endpoints of the `kubernetes` Service."""
    return {
        "metadata": {
            "name": SERVICE_NAME,
            "namespace": "default",
            "labels": {"endpointslice.kubernetes.io/skip-mirror": "true"},
        },
        "subsets": [{"addresses": [{"ip": address}], "ports": [_build_port(port)]}],
    }


def build_endpoint_slice(address: str, port: int) -> JsonObject:
    """Build the EndpointSlice of the `kubernetes` Service."""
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

SYSTEM_NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
SYSTEM_CONFIG_MAPS = ("extension-apiserver-authentication", "kube-apiserver-legacy-service-account-token-tracking")
KUBE32_NAMESPACE = "kube32-cluster"


def build_kubernetes_service(network: ipaddress.IPv4Network, port: int) -> JsonObject:
    """Build the `kubernetes` Service, with the first IP of the service range."""
    return {
        "metadata": {"name": "kubernetes", "labels": {"component": "apiserver", "provider": "kubernetes"}},
        "spec": {
            "clusterIP": str(network.network_address + 1),
            "clusterIPs": [str(network.network_address + 1)],
            "ports": [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": port or 6443}],
            "type": "ClusterIP",
        },
    }


_managed_fields: dict[tuple[GroupResource, str], JsonObject] = {}
"""The managedFields entry of each directly stored object. Only its time differs between the clusters of a process."""


class Bootstrapper:
    """Writer that creates and updates the built-in objects of a cluster at startup.

    It sends no create request for an object that is already stored, to avoid needless webhook calls.
    """

    def __init__(self, client: LocalClient, store: Store) -> None:
        self._client = client
        self._reader = StoreObjectReader(store)

    async def ensure(self, resource: Resource, namespace: str, obj: JsonObject) -> JsonObject | None:
        """Create `obj` unless it already exists, and return the stored object.

        Return None if the create request is rejected.
        """
        name: str = obj["metadata"]["name"]
        current = self._reader.get(resource.group_resource, namespace, name)
        if current is not None:
            return current
        try:
            return await self._client.create(resource, namespace, obj)
        except ApiError as error:
            # Another server may have created it first. For a Service, the error then says that its address is taken.
            current = self._reader.get(resource.group_resource, namespace, name)
            if current is None and error.reason != "AlreadyExists":
                _handle_write_error(resource, name, error)
            return current

    async def update(self, resource: Resource, namespace: str, obj: JsonObject, subresource: str = "") -> None:
        try:
            await self._client.update(resource, namespace, obj, subresource=subresource)
        except ApiError as error:
            if error.reason not in ("Conflict", "NotFound"):  # these mean that another writer won the race
                _handle_write_error(resource, obj["metadata"]["name"], error)

    async def add_condition(self, resource: Resource, obj: JsonObject | None, condition: JsonObject) -> None:
        """Add a status condition unless the object already has one of that type."""
        if obj is None:
            return
        conditions = (obj.get("status") or {}).get("conditions") or []
        if all(existing.get("type") != condition["type"] for existing in conditions):
            created_at = obj["metadata"]["creationTimestamp"]
            status = {"conditions": [*conditions, {**condition, "lastTransitionTime": created_at}]}
            await self.update(resource, "", {**obj, "status": {**obj.get("status", {}), **status}}, "status")


def _handle_write_error(resource: Resource, name: str, error: ApiError) -> None:
    """Log a failed write so that startup can continue, but raise `error` if it is a StoreUnavailableError."""
    if isinstance(error, StoreUnavailableError):
        raise error
    log.warning("failed to bootstrap %s %s: %s", resource.plural, name, error)


READY_CONDITION = {
    "type": "Ready",
    "status": "True",
    "reason": "",
    "message": "Kubernetes default Service CIDR is ready",
}


async def _ensure_service_cidr(bootstrapper: Bootstrapper, network: ipaddress.IPv4Network, *, protected: bool) -> None:
    """Create the default ServiceCIDR and mark it as ready."""
    desired: JsonObject = {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": [str(network)]}}
    if protected:
        desired["metadata"]["finalizers"] = [SERVICE_CIDR_FINALIZER]
    current = await bootstrapper.ensure(SERVICE_CIDRS, "", desired)
    if current is not None and current["spec"] != desired["spec"]:
        log.warning(
            "the default ServiceCIDR is %s, but --service-cluster-ip-range is %s; Services get IPs from both",
            ", ".join(current["spec"]["cidrs"]),
            network,
        )
    await bootstrapper.add_condition(SERVICE_CIDRS, current, READY_CONDITION)


async def _ensure_kubernetes_service(bootstrapper: Bootstrapper, network: ipaddress.IPv4Network, port: int) -> None:
    """Create the `kubernetes` Service, or update its target port if the server's port changed."""
    desired = build_kubernetes_service(network, port)
    current = await bootstrapper.ensure(SERVICES, "default", desired)
    if current is not None and current["spec"]["ports"][0]["targetPort"] != port:
        first, *others = current["spec"]["ports"]
        spec = {**current["spec"], "ports": [{**first, "targetPort": port}, *others]}
        await bootstrapper.update(SERVICES, "default", {**current, "spec": spec})


def build_priority_class(name: str, value: int, description: str) -> JsonObject:
    return {"metadata": {"name": name}, "value": value, "description": description}


async def bootstrap(
    client: LocalClient,
    registry: Registry,
    network: ipaddress.IPv4Network,
    port: int,
    extra_namespaces: Sequence[str] = (),
    *,
    service: bool = True,
    protect_service_cidr: bool = False,
) -> None:
    """Create any missing bootstrap objects and, if `service` is true, point the `kubernetes` Service at `port`.

    `protect_service_cidr` adds the finalizer of the service-cidr controller, so that the controller need not start.
    """
    bootstrapper = Bootstrapper(client, registry.store)
    await _ensure_service_cidr(bootstrapper, network, protected=protect_service_cidr)
    for name in (*SYSTEM_NAMESPACES, *extra_namespaces):
        await bootstrapper.ensure(NAMESPACES, "", {"metadata": {"name": name}})
    if service:
        await _ensure_kubernetes_service(bootstrapper, network, port)
    for name, value, requirement in (
        ("system-node-critical", 2_000_001_000, "not be moved from their current node."),
        (
            "system-cluster-critical",
            2_000_000_000,
            "run in the cluster, but can be moved to another node if necessary.",
        ),
    ):
        description = f"Used for system critical pods that must {requirement}"
        await bootstrapper.ensure(PRIORITY_CLASSES, "", build_priority_class(name, value, description))
    now = registry.clock.now_rfc3339()
    for obj in build_api_services():
        await _store_if_missing(registry, API_SERVICES.group_resource, "", obj, now)
    await _ensure_flow_control(client, registry.store)


async def ensure_config_maps(client: LocalClient, store: Store, ca: str, now: str) -> None:
    """Create the ConfigMaps that kube-apiserver publishes in kube-system, or update their CA.

    `ca` is the CA certificate to publish, or an empty string without TLS. `now` is an RFC 3339 timestamp.
    """
    authentication = {
        "client-ca-file": ca,
        "requestheader-client-ca-file": ca,
        "requestheader-allowed-names": '["front-proxy-client"]',
        "requestheader-extra-headers-prefix": '["X-Remote-Extra-"]',
        "requestheader-group-headers": '["X-Remote-Group"]',
        "requestheader-username-headers": '["X-Remote-User"]',
    }
    bootstrapper = Bootstrapper(client, store)
    for name, data in zip(SYSTEM_CONFIG_MAPS, (authentication, {"since": now.partition("T")[0]}), strict=True):
        obj = {"metadata": {"name": name}, "data": data}
        current = await bootstrapper.ensure(CONFIG_MAPS, "kube-system", obj) or obj
        # The CA is another one in a copy of a template, and after a restart with other TLS options.
        if current.get("data", {}).get("client-ca-file", ca) != ca:
            await bootstrapper.update(CONFIG_MAPS, "kube-system", {**current, "data": data})


async def ensure_storage_class(client: LocalClient, store: Store) -> None:
    """Create the default StorageClass if the cluster has no StorageClasses."""
    if not store.list(STORAGE_CLASSES.group_resource):
        metadata = {"name": STANDARD_CLASS, "annotations": {DEFAULT_STORAGE_CLASS_KEYS[0]: "true"}}
        obj = {"metadata": metadata, "provisioner": LOCAL_PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer"}
        await Bootstrapper(client, store).ensure(STORAGE_CLASSES, "", obj)


async def ensure_default_roles(registry: Registry) -> None:
    """Create any missing default RBAC roles and bindings."""
    now = registry.clock.now_rfc3339()
    for item in load_bootstrap_objects():
        await _store_if_missing(registry, (RBAC_GROUP, item.plural), item.namespace, item.obj, now)


async def _store_if_missing(
    registry: Registry, group_resource: GroupResource, namespace: str, template: JsonObject, now: str
) -> None:
    """Write a built-in object directly to the store, unless it exists. `template` is not modified.

    The default roles and APIServices are over 150 objects, and the write path would take most of a cluster's startup
    time for them. Tests verify that creating them through the API gives the same result.
    """
    resource_type = registry.table.get_by_group_resource(group_resource)
    request = WriteRequest(resource_type, namespace, template["metadata"]["name"], manager=API_SERVER_MANAGER)
    key = request.key
    if registry.store.get(group_resource, key) is not None:
        return
    metadata = {**template["metadata"], "uid": registry.ids.generate_uid(), "creationTimestamp": now}
    obj = {**template, "metadata": metadata}
    if entry := _managed_fields.get((group_resource, key)):
        metadata["managedFields"] = [{**entry, "time": now}]
    else:
        registry.fields.create(registry.build_manager_info(request), obj)
        _managed_fields[group_resource, key] = metadata["managedFields"][0]
    if resource_type.get_subresource("status") is not None:
        resource_type.strategy.prepare_create(obj, registry.build_write_context(request))
    with suppress(KeyExistsError):  # Another server created it first.
        await registry.store.create(group_resource, key, obj)


def create_rules_writer(client: LocalClient) -> RulesWriter:
    """Return a function that writes the rules of an aggregated ClusterRole through `client`."""

    async def write(name: str, rules: Sequence[JsonObject]) -> bool:
        try:
            await client.patch(CLUSTER_ROLES, "", name, {"rules": list(rules)})
        except ApiError as error:  # must not fail the write that triggered aggregation
            log.warning("failed to aggregate ClusterRole %s: %s", name, error)
            return False
        return True

    return write


async def _ensure_flow_control(client: LocalClient, store: Store) -> None:
    bootstrapper = Bootstrapper(client.with_identity("api-priority-and-fairness-config-producer-v1"), store)
    for level in build_priority_levels():
        await bootstrapper.ensure(PRIORITY_LEVELS, "", level)
    consumer = Bootstrapper(client.with_identity("api-priority-and-fairness-config-consumer-v1"), store)
    for schema in build_flow_schemas():
        created = await bootstrapper.ensure(FLOW_SCHEMAS, "", schema)
        await consumer.add_condition(FLOW_SCHEMAS, created, build_not_dangling_condition(schema["metadata"]["name"]))


async def ensure_endpoints(store: Store, ids: IdGenerator, now: str, host: str, port: int) -> None:
    """Create or update the Endpoints and EndpointSlice of the `kubernetes` Service.

    Both are written directly to the store. The API would reject a loopback address, and it treats these two resources
    as read-only when they are computed from Services and Pods.
    """
    address = get_advertise_address(host)
    for group_resource, obj in (
        (ENDPOINTS, build_endpoints(address, port)),
        (ENDPOINT_SLICES, build_endpoint_slice(address, port)),
    ):
        if store.get(group_resource, KUBERNETES_SERVICE_KEY) is None:
            obj["metadata"] |= {"uid": ids.generate_uid(), "creationTimestamp": now}
            with suppress(KeyExistsError):
                await store.create(group_resource, KUBERNETES_SERVICE_KEY, obj)
        else:
            with suppress(KeyNotFoundError):
                await store.update(group_resource, KUBERNETES_SERVICE_KEY, partial(_retarget_endpoints, obj))


def _retarget_endpoints(desired: JsonObject, current: StoredObject) -> JsonObject:
    """Return the stored object updated with the address and port in `desired`."""
    old = current.copy()
    new = {**old, **{field: value for field, value in desired.items() if field != "metadata"}}
    if new != old and "generation" in old["metadata"]:
        new["metadata"]["generation"] += 1
    return new
