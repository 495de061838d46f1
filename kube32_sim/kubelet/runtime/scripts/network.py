"""Decide from the cluster's objects where a script's request leads, as CoreDNS and kube-proxy would."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from kube32_sim.apimachinery.clock.timers import Callback
from kube32_sim.apimachinery.group_resources import CRDS, ENDPOINT_SLICES, NAMESPACES, NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.discovery.endpoint_slices import SERVICE_LABEL
from kube32_sim.apis.discovery.endpoints import resolve_pod_endpoints, selects_pods
from kube32_sim.kubelet.runtime.network_files import CLUSTER_DNS, build_resolver, list_hostnames
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.ports import PortAnswer
from kube32_sim.kubelet.runtime.volumes import SANDBOX_FILES
from kube32_sim.shell import Destination, Response
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

_DOMAIN = ".svc.cluster.local"
# A real cluster has add-ons there, such as kube-dns, which the simulator lacks.
_ADD_ON_NAMESPACE = "kube-system"
# `NAME` or `NAME.NAMESPACE`. Resolvers take a word such as `0` or `0x7f000001` for an address.
_SHORT_NAME = re.compile(r"(?!(\d+|0x[\da-f]+)$)[\w-]+(\.[\w-]+)?")
# A name such as `vendor.dev` may be on the internet, even if the cluster has a namespace `dev`.
_COMMON_TOP_LEVEL_DOMAINS = (
    ".ai", ".app", ".biz", ".ca", ".ch", ".cloud", ".cn", ".co", ".com", ".de", ".dev", ".edu", ".es", ".eu", ".fr",
    ".gov", ".in", ".info", ".io", ".it", ".jp", ".me", ".net", ".nl", ".online", ".org", ".ru", ".run", ".sh",
    ".site", ".tech", ".tv", ".uk", ".us", ".xyz",
)  # fmt: skip


class _Endpoint(NamedTuple):
    """An entry of an EndpointSlice.

    Attributes:
        is_draining: Its pod is terminating, but still serves.
        ports: The number of each TCP port, by its name in the Service.
    """

    address: str
    hostname: str | None
    node: str | None
    pod_uid: str
    is_ready: bool
    is_draining: bool
    ports: Mapping[str, int]

    @classmethod
    def parse(cls, entry: JsonObject, ports: Mapping[str, int]) -> _Endpoint:
        conditions = entry.get("conditions") or {}
        return cls(
            address=entry["addresses"][0],
            hostname=entry.get("hostname"),
            node=entry.get("nodeName"),
            pod_uid=get_nested(entry, "targetRef.uid") or "",
            is_ready=conditions.get("ready") is not False,
            is_draining=bool(conditions.get("terminating")) and conditions.get("serving") is not False,
            ports=ports,
        )

    def has_name(self, label: str) -> bool:
        return label in (self.hostname, self.address_label)

    @property
    def address_label(self) -> str:
        return self.address.replace(".", "-").replace(":", "-")


class _Backend(NamedTuple):
    """A pod to which a connection can lead, and what it does on the target port."""

    pod_uid: str
    port: int
    answer: PortAnswer


@dataclass
class _Service:
    """A Service that a script has asked for.

    Attributes:
        readers: They are told when its endpoints or their answers may have changed.
        answers: The answers that the readers have got, by the pod's UID and then by port.
    """

    obj: JsonObject
    endpoints: Sequence[_Endpoint] | None = None
    readers: dict[ContainerNetwork, None] = field(default_factory=dict)
    answers: dict[str, dict[int, PortAnswer]] = field(default_factory=dict)

    def notify_readers(self) -> None:
        readers, self.readers = self.readers, {}
        self.answers.clear()
        for reader in readers:
            reader.note_change()

    @property
    def is_headless(self) -> bool:
        return bool(self.obj["spec"].get("clusterIP") == "None")

    @property
    def spreads_requests(self) -> bool:
        """Whether one client's connections to the cluster IP certainly reach all endpoints."""
        spec = self.obj["spec"]
        return spec.get("sessionAffinity") != "ClientIP" and not spec.get("trafficDistribution")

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
        answer_port: Takes a pod's UID and a port.
        computes_endpoints: The stored EndpointSlices of a Service with a selector are current only if a client has
            just read them, as under the `kube32` profile.

    Attributes:
        readers: The running containers that have made a request.
    """

    def __init__(
        self, store: Store, answer_port: Callable[[str, int], PortAnswer], *, computes_endpoints: bool
    ) -> None:
        self._answer_port = answer_port
        self.readers: dict[ContainerNetwork, None] = {}
        self._store = store
        self._computes_endpoints = computes_endpoints
        self._services: dict[str, _Service] = {}
        self._keys_by_address: dict[str, str] | None = None
        self._stop_following_names: Callback | None = None
        store.subscribe(self._forget_all, [SERVICES])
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

    def ask(self, service: _Service, endpoint: _Endpoint, port: int) -> _Backend:
        answers = service.answers.setdefault(endpoint.pod_uid, {})
        if port not in answers:
            answers[port] = self._answer_port(endpoint.pod_uid, port)
        return _Backend(endpoint.pod_uid, port, answers[port])

    def is_unclaimed(self, host: str, namespace: str) -> bool:
        """Return whether a short name that has no Service in a namespace would not resolve on a real cluster either."""
        store = self._store
        self._stop_following_names = self._stop_following_names or store.subscribe(self._on_possible_claim)
        if namespace == _ADD_ON_NAMESPACE or store.get(NAMESPACES, namespace) is None or store.get(NODES, host):
            return False
        # The operator of a custom resource, which is not run, may create the Service.
        return not any(self._has_custom_resource(crd, namespace) for crd in store.list(CRDS))

    def _has_custom_resource(self, crd: StoredObject, namespace: str) -> bool:
        """Return whether an object of a custom type exists in a namespace, or outside any."""
        plural, _, group = crd.name.partition(".")
        if self._store.count_in_namespace((group, plural), namespace):
            return True
        return self._store.count((group, plural)) > 0 and crd.get_object()["spec"]["scope"] == "Cluster"

    def _on_possible_claim(self, event: Event) -> None:
        group, plural = resource = event.stored.group_resource
        if event.type == "ADDED" and (resource == NODES or self._store.get(CRDS, f"{plural}.{group}")):
            self._forget_all(event)

    def outdate_answers(self, pod_uid: str) -> None:
        for service in self._services.values():
            if pod_uid in service.answers:
                service.notify_readers()

    def remove_reader(self, reader: ContainerNetwork) -> None:
        if reader in self.readers:
            del self.readers[reader]
            for service in self._services.values():
                service.readers.pop(reader, None)

    def _compute_endpoints(self, service: _Service) -> Iterator[_Endpoint]:
        for stored in filter(service.depends_on, self._store.list(PODS, service.obj["metadata"]["namespace"])):
            pod = stored.get_object()
            for entry in resolve_pod_endpoints(service.obj, pod):
                ports = {name: number for name, number, protocol, _ in entry.ports if protocol == "TCP"}
                endpoint = _Endpoint.parse(entry.endpoint, ports)
                yield endpoint._replace(is_ready=False, is_draining=entry.serving) if is_terminating(pod) else endpoint

    def _read_slices(self, service: _Service) -> Iterator[_Endpoint]:
        slices = self._store.list(ENDPOINT_SLICES, service.obj["metadata"]["namespace"])
        for obj in (stored.get_object() for stored in slices if service.depends_on(stored)):
            ports = {port.get("name") or "": port.get("port", 0) for port in _list_tcp_ports(obj)}
            yield from (_Endpoint.parse(entry, ports) for entry in obj.get("endpoints") or () if entry.get("addresses"))

    def _forget_all(self, event: Event) -> None:
        if self._stop_following_names is not None:
            self._stop_following_names()
            self._stop_following_names = None
        self._services.clear()
        self._keys_by_address = None
        for reader in tuple(self.readers):
            reader.note_change()

    def _forget_endpoints(self, event: Event) -> None:
        for service in self._services.values():
            if any(map(service.depends_on, filter(None, (event.stored, event.previous)))):
                service.endpoints = None
                service.notify_readers()


class ContainerNetwork:
    """The cluster's network as one container sees it. It implements the shell's `Network`."""

    nameserver = CLUSTER_DNS

    def __init__(self, cluster: ClusterNetwork, owner: PodHandle) -> None:
        pod = owner.pod
        self.version = 0
        self.watchers: dict[Callback, None] = {}
        self._cluster = cluster
        self._owner = owner
        self._node = pod["spec"].get("nodeName")
        self._pod_uid = pod["metadata"]["uid"]
        self._turns: Counter[tuple[str, int | None]] = Counter()  # the requests so far, by the Service's UID and port
        resolver = build_resolver(pod)
        uses_cluster_dns = resolver is not None and resolver.servers[:1] == [CLUSTER_DNS]
        self.searches = resolver.searches if resolver and uses_cluster_dns else None
        aliases = (name for alias in pod["spec"].get("hostAliases") or () for name in alias.get("hostnames") or ())
        self._names_in_hosts_file = ("localhost", *list_hostnames(pod), *aliases)

    @property
    def advance_end(self) -> float:
        return self._owner.clock.advance_end

    def find_volume_update(self, after: float) -> float:
        return min((held.until for held in self._owner.record.held_sources.values() if held.until > after), default=inf)

    def watch_advance(self) -> None:
        self._owner.clock.advance_watchers[self.note_change] = None

    def close(self) -> None:
        self._cluster.remove_reader(self)
        self._owner.clock.advance_watchers.pop(self.note_change, None)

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
        if self.searches is None or ".." in host:
            return None
        missing = None
        tried = []
        # A name with a final dot is absolute, and so matches nothing once a search domain is appended to it.
        for name in (*(f"{host}.{domain}" for domain in self.searches), host.removesuffix(".")):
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
            elif not pod_label:
                tried.append((name, namespace))
        if missing is None and tried and self._is_unknown_short_name(host, [namespace for _, namespace in tried]):
            return _describe_missing_service(tried[0][0])
        return missing or _describe_missing_service(host)

    def _is_unknown_short_name(self, host: str, namespaces: Sequence[str]) -> bool:
        """Return whether a name that has no Service in any of `namespaces` certainly does not resolve."""
        searches_elsewhere = not all(f".{domain}".endswith(".cluster.local") for domain in self.searches or ())
        if searches_elsewhere or not _SHORT_NAME.fullmatch(host) or host.endswith(_COMMON_TOP_LEVEL_DOMAINS):
            return False
        # Read the file itself, because a script may have added the name. It is unknown if it is the node's.
        sandbox = self._owner.record.volumes[SANDBOX_FILES].files
        hosts = None if sandbox is None else sandbox.read_file("hosts")
        if hosts is None or host.encode() in hosts.lower().split():
            return False
        return all(self._cluster.is_unclaimed(host, namespace) for namespace in namespaces)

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

        subject = f"Service {service.obj['metadata']['namespace']}/{get_name(service.obj)}"

        def fail(reason: str, *, is_misaddressed: bool = False) -> Destination:
            return Destination(name, addresses, f"{subject}, which {reason}", is_misaddressed=is_misaddressed)

        if port is None and addresses:
            domain = f"{get_name(service.obj)}.{service.obj['metadata']['namespace']}{_DOMAIN}"
            pod_names = tuple(f"{each.hostname or each.address_label}.{domain}" for each in ready)
            return Destination(name, addresses, reverse_names=pod_names if is_direct else (domain,) * len(addresses))
        port_names = {each["port"]: each.get("name") or "" for each in _list_tcp_ports(service.obj["spec"])}
        if not is_direct and port not in port_names:
            listed = ", ".join(map(str, port_names)) or "none"
            return fail(f"has no port {port} (its TCP ports: {listed})", is_misaddressed=True)
        if is_direct:
            targets = [(each, port) for each in ready if port]
        else:
            is_local = service.obj["spec"].get("internalTrafficPolicy") == "Local"
            reachable = [each for each in endpoints if not is_local or each.node == self._node]
            targets = _list_proxy_targets(reachable, port_names[port])
            if not targets and _list_proxy_targets(endpoints, port_names[port]):
                return fail(f"has internalTrafficPolicy Local, and no ready endpoint on the node {self._node}")
        if not targets and not ready:
            return fail(f"has no ready endpoint: {_explain_no_endpoint(service.obj, endpoints, pod_label)}")
        if not targets:
            return fail(
                f"has no ready endpoint on port {port}: no ready pod has a port with the name of its targetPort"
            )
        backends = [self._cluster.ask(service, endpoint, target_port) for endpoint, target_port in targets]
        backend = _find_best_backend(backends, needs_reply=path is not None)
        rotation = [] if is_direct else self._list_rotation(service, backends, backend)
        if rotation:
            backend = self._take_turn(service, port, rotation, backend)
        answer = backend.answer
        destination = Destination(name, addresses)
        if answer.refusal is not None:
            reason = f"leads to port {backend.port} of a pod that refuses the connection, because {answer.refusal}"
            destination = fail(reason, is_misaddressed=is_direct)
        elif answer.is_undeclared:
            assumption = f"a pod of {subject} listens on port {backend.port}, which it does not declare"
            destination = Destination(name, addresses, assumption=assumption)
        elif path is not None and answer.behavior is not None:
            reply = answer.behavior.get_reply(backend.port, path)
            destination = Destination(name, addresses, response=Response(reply.status, reply.format_head(), reply.body))
        # The first request may have gone to the caller itself, and so be an additional turn.
        return destination._replace(turns=len(backends)) if rotation else destination

    def _list_rotation(self, service: _Service, backends: Sequence[_Backend], best: _Backend) -> list[_Backend]:
        """Return the backends that get the requests to a cluster IP in turn, or [] if `best` answers for all."""
        if not (self._owner.features.balances_requests and service.spreads_requests):
            return []
        # A Helm test often has the labels of the chart's servers, and would then fail by calling itself.
        others = [each for each in backends if each.pod_uid != self._pod_uid]
        if all((each.port, each.answer) == (best.port, best.answer) for each in others):
            return []
        return sorted(others, key=lambda each: each is not best)

    def _take_turn(self, service: _Service, port: int | None, rotation: Sequence[_Backend], best: _Backend) -> _Backend:
        """Count a request, and return its backend. kube-proxy picks one at random, but a test must be repeatable."""
        key = (service.obj["metadata"]["uid"], port)
        turn = self._turns[key]
        self._turns[key] += 1
        return rotation[turn % len(rotation)] if turn else best


def _find_best_backend(backends: Sequence[_Backend], *, needs_reply: bool) -> _Backend:
    """Return the first backend with a described reply, if one is needed, or else the first that accepts."""
    accepting = [each for each in backends if each.answer.refusal is None]
    described = [each for each in accepting if needs_reply and each.answer.behavior is not None]
    return (described or accepting or backends)[0]


def _list_proxy_targets(endpoints: Sequence[_Endpoint], port_name: str) -> list[tuple[_Endpoint, int]]:
    """Return the endpoints and ports behind a cluster IP. Follows `CategorizeEndpoints` in `pkg/proxy/topology.go`."""
    on_port = [each for each in endpoints if each.ports.get(port_name)]
    usable = [each for each in on_port if each.is_ready] or [each for each in on_port if each.is_draining]
    return [(each, each.ports[port_name]) for each in usable]


def _list_cluster_ips(service: JsonObject) -> tuple[str, ...]:
    addresses = service["spec"].get("clusterIPs") or [service["spec"].get("clusterIP")]
    return tuple(address for address in addresses if address not in (None, "", "None"))


def _list_tcp_ports(owner: JsonObject) -> list[JsonObject]:
    return [port for port in owner.get("ports") or () if port.get("protocol", "TCP") == "TCP"]


def _describe_missing_service(host: str) -> Destination | None:
    """Return the destination of a name that no Service has, or None if it may still resolve."""
    name = host + ".cluster.local" if host.endswith(".svc") else host.removesuffix(".")
    if not name.endswith(_DOMAIN) or name.endswith(f".{_ADD_ON_NAMESPACE}{_DOMAIN}"):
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
