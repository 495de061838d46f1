"""Decide from the cluster's objects where a script's request leads, as CoreDNS and kube-proxy would."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kube32_sim.apimachinery.clock.timers import Callback
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.discovery.endpoint_slices import SERVICE_LABEL
from kube32_sim.apis.discovery.endpoints import resolve_active_pod_endpoints, selects_pods
from kube32_sim.apis.sim import GROUP
from kube32_sim.apis.sim.container_behaviors import PLURAL, HttpReply
from kube32_sim.kubelet.runtime.network_files import CLUSTER_DNS, build_resolver, list_hostnames
from kube32_sim.shell import Destination, Response
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

_DOMAIN = ".svc.cluster.local"

ReplyFinder = Callable[[str, int, str], HttpReply | None]
"""Takes a pod's UID, a port and a path, and returns the pod's reply if that is known."""


class _Endpoint(NamedTuple):
    """An entry of an EndpointSlice. `ports` has the number of each TCP port, by its name in the Service."""

    address: str
    hostname: str | None
    pod_uid: str
    is_ready: bool
    ports: Mapping[str, int]

    @classmethod
    def parse(cls, entry: JsonObject, ports: Mapping[str, int]) -> _Endpoint:
        is_ready = get_nested(entry, "conditions.ready") is not False
        uid = get_nested(entry, "targetRef.uid") or ""
        return cls(entry["addresses"][0], entry.get("hostname"), uid, is_ready, ports)

    def has_name(self, label: str) -> bool:
        return label in (self.hostname, self.address.replace(".", "-").replace(":", "-"))


@dataclass
class _Service:
    """A Service that a script has asked for. `readers` are told when its endpoints may have changed."""

    obj: JsonObject
    endpoints: Sequence[_Endpoint] | None = None
    readers: dict[ContainerNetwork, None] = field(default_factory=dict)

    @property
    def is_headless(self) -> bool:
        return bool(self.obj["spec"].get("clusterIP") == "None")

    def depends_on(self, stored: StoredObject) -> bool:
        """Return whether a pod or an EndpointSlice belongs to the Service."""
        if stored.namespace != self.obj["metadata"]["namespace"]:
            return False
        if stored.group_resource == ENDPOINT_SLICES:
            return stored.labels.get(SERVICE_LABEL) == get_name(self.obj)
        return selects_pods(self.obj) and self.obj["spec"]["selector"].items() <= stored.labels.items()


class ClusterNetwork:
    """The Services that scripts have asked for, with their endpoints. Each is kept until it may have changed.

    Args:
        computes_endpoints: The stored EndpointSlices of a Service with a selector are current only if a client has
            just read them, as under the `kube32` profile.

    Attributes:
        readers: The running containers that have made a request.
    """

    def __init__(self, store: Store, find_reply: ReplyFinder, *, computes_endpoints: bool) -> None:
        self.find_reply = find_reply
        self.readers: dict[ContainerNetwork, None] = {}
        self._store = store
        self._computes_endpoints = computes_endpoints
        self._services: dict[str, _Service] = {}
        self._keys_by_address: dict[str, str] | None = None
        store.subscribe(self._forget_all, [SERVICES, (GROUP, PLURAL)])
        store.subscribe(self._forget_endpoints, [PODS, ENDPOINT_SLICES])

    def find_service(self, key: str) -> _Service | None:
        if key not in self._services and (stored := self._store.get(SERVICES, key)):
            self._services[key] = _Service(stored.get_object())
        return self._services.get(key)

    def find_by_address(self, address: str) -> _Service | None:
        if self._keys_by_address is None:
            self._keys_by_address = {
                ip: stored.key for stored in self._store.list(SERVICES) for ip in _list_cluster_ips(stored.get_object())
            }
        return self.find_service(self._keys_by_address.get(address, ""))

    def list_endpoints(self, service: _Service) -> Sequence[_Endpoint]:
        if service.endpoints is None:
            is_computed = self._computes_endpoints and selects_pods(service.obj)
            service.endpoints = list(self._compute_endpoints(service) if is_computed else self._read_slices(service))
        return service.endpoints

    def remove_reader(self, reader: ContainerNetwork) -> None:
        if reader in self.readers:
            del self.readers[reader]
            for service in self._services.values():
                service.readers.pop(reader, None)

    def _compute_endpoints(self, service: _Service) -> Iterator[_Endpoint]:
        for stored in filter(service.depends_on, self._store.list(PODS, service.obj["metadata"]["namespace"])):
            for entry in resolve_active_pod_endpoints(service.obj, stored.get_object()):
                ports = {name: number for name, number, protocol, _ in entry.ports if protocol == "TCP"}
                yield _Endpoint.parse(entry.endpoint, ports)

    def _read_slices(self, service: _Service) -> Iterator[_Endpoint]:
        slices = self._store.list(ENDPOINT_SLICES, service.obj["metadata"]["namespace"])
        for obj in (stored.get_object() for stored in slices if service.depends_on(stored)):
            ports = {port.get("name") or "": port.get("port", 0) for port in _list_tcp_ports(obj)}
            yield from (_Endpoint.parse(entry, ports) for entry in obj.get("endpoints") or () if entry.get("addresses"))

    def _forget_all(self, event: Event) -> None:
        self._services.clear()
        self._keys_by_address = None
        for reader in tuple(self.readers):
            reader.note_change()

    def _forget_endpoints(self, event: Event) -> None:
        for service in self._services.values():
            if any(map(service.depends_on, filter(None, (event.stored, event.previous)))):
                service.endpoints = None
                readers, service.readers = service.readers, {}
                for reader in readers:
                    reader.note_change()


class ContainerNetwork:
    """The cluster's network as one container sees it. It implements the shell's `Network`."""

    nameserver = CLUSTER_DNS

    def __init__(self, cluster: ClusterNetwork, pod: JsonObject) -> None:
        self.version = 0
        self.watchers: dict[Callback, None] = {}
        self._cluster = cluster
        resolver = build_resolver(pod)
        uses_cluster_dns = resolver is not None and resolver.servers[:1] == [CLUSTER_DNS]
        self._searches = resolver.searches if resolver and uses_cluster_dns else None
        aliases = (name for alias in pod["spec"].get("hostAliases") or () for name in alias.get("hostnames") or ())
        self._names_in_hosts_file = ("localhost", *list_hostnames(pod), *aliases)

    def close(self) -> None:
        self._cluster.remove_reader(self)

    def note_change(self) -> None:
        self.version += 1
        for watcher in tuple(self.watchers):
            watcher()

    def find(self, host: str, port: int | None, path: str | None) -> Destination | None:
        host = host.lower()
        if port is not None and host in self._names_in_hosts_file:  # nslookup does not read that file.
            return None
        self._cluster.readers[self] = None
        if service := self._cluster.find_by_address(host):
            return self._connect(host, service, None, port, path)
        # A name has an empty label if a script could not find out its namespace, as in a pod without a token.
        if self._searches is None or ".." in host:
            return None
        missing = None
        # A name with a final dot is absolute, and so matches nothing once a search domain is appended to it.
        for name in (*(f"{host}.{domain}" for domain in self._searches), host.removesuffix(".")):
            labels = name.removesuffix(_DOMAIN).split(".")
            if not name.endswith(_DOMAIN) or len(labels) not in (2, 3):
                continue
            *pod_label, service_name, namespace = labels
            service = self._cluster.find_service(f"{namespace}/{service_name}")
            if service is not None and service.obj["spec"].get("type") == "ExternalName":
                return None
            if service is not None:
                destination = self._connect(name, service, pod_label[0] if pod_label else None, port, path)
                if destination.addresses:
                    return destination
                if service.is_headless:
                    missing = missing or destination
        return missing or _describe_missing_service(host)

    def _connect(
        self, name: str, service: _Service, pod_label: str | None, port: int | None, path: str | None
    ) -> Destination:
        service.readers[self] = None
        endpoints = [
            each for each in self._cluster.list_endpoints(service) if not pod_label or each.has_name(pod_label)
        ]
        ready = [each for each in endpoints if each.is_ready]
        is_direct = service.is_headless or pod_label is not None  # CoreDNS names the pods of every Service.
        addresses = tuple(each.address for each in ready) if is_direct else _list_cluster_ips(service.obj)

        def fail(reason: str, *, is_misaddressed: bool = False) -> Destination:
            subject = f"Service {service.obj['metadata']['namespace']}/{get_name(service.obj)}"
            return Destination(name, addresses, f"{subject}, which {reason}", is_misaddressed=is_misaddressed)

        if port is None and addresses:
            return Destination(name, addresses)
        port_names = {each["port"]: each.get("name") or "" for each in _list_tcp_ports(service.obj["spec"])}
        if not is_direct and port not in port_names:
            listed = ", ".join(map(str, port_names)) or "none"
            return fail(f"has no port {port} (its TCP ports: {listed})", is_misaddressed=True)
        if not ready:
            return fail(f"has no ready endpoint: {_explain_no_endpoint(service.obj, endpoints, pod_label)}")
        for endpoint in ready:
            target_port = port if is_direct else endpoint.ports.get(port_names[port])
            if target_port:
                reply = None if path is None else self._cluster.find_reply(endpoint.pod_uid, target_port, path)
                response = None if reply is None else Response(reply.status, reply.format_head(), reply.body)
                return Destination(name, addresses, response=response)
        return fail(f"has no ready endpoint on port {port}: no ready pod has a port with the name of its targetPort")


def _list_cluster_ips(service: JsonObject) -> tuple[str, ...]:
    addresses = service["spec"].get("clusterIPs") or [service["spec"].get("clusterIP")]
    return tuple(address for address in addresses if address not in (None, "", "None"))


def _list_tcp_ports(owner: JsonObject) -> list[JsonObject]:
    return [port for port in owner.get("ports") or () if port.get("protocol", "TCP") == "TCP"]


def _describe_missing_service(host: str) -> Destination | None:
    """Return the destination of a name that no Service has, or None if it may still resolve."""
    name = host + ".cluster.local" if host.endswith(".svc") else host.removesuffix(".")
    # A real cluster has add-ons in kube-system, such as kube-dns, which the simulator lacks.
    if not name.endswith(_DOMAIN) or name.endswith(f".kube-system{_DOMAIN}"):
        return None
    return Destination(name, (), f"{name}, which is the name of no Service", is_misaddressed=True)


def _explain_no_endpoint(service: JsonObject, unready: Sequence[_Endpoint], pod_label: str | None) -> str:
    if pod_label:
        return f"its pod {pod_label} is not ready" if unready else f"it has no pod with the host name {pod_label}"
    if not selects_pods(service):
        return "it has no selector"
    if not unready:
        return "its selector matches no pod that has started"
    return f"it selects {pluralize(len({each.pod_uid for each in unready}), 'pod')}, and none is ready"
