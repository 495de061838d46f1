"""Track the pods that others depend on: those behind a Service, and the controllers of volumes."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

from kube32_sim.apimachinery.group_resources import API_SERVICES, CRD_KIND, INGRESSES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_namespace_and_name, get_nested, list_or_empty
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.apiserver.admission.webhook.configuration import MUTATING, VALIDATING
from kube32_sim.features.preview.cluster_copy.pod_roles import list_containers
from kube32_sim.features.preview.source.kinds import ROUTE_KINDS
from kube32_sim.features.preview.source.references import find_pod_spec
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

DNS = "cluster DNS"
CSI_CONTROLLER = "CSI controller"
PROVISIONER = "volume provisioner"
_DNS_SERVICES = ("kube-system/kube-dns", "kube-system/coredns", "openshift-dns/dns-default")
_DNS_LABELS = {"k8s-app": "kube-dns"}
# Nothing links a CSIDriver to its controller's pods, but nearly all drivers run these sidecars under these names.
_CSI_SIDECARS = ("csi-attacher", "csi-provisioner")
_PROVISIONERS = ("local-path-provisioner", "nfs-client-provisioner", "nfs-subdir-external-provisioner")

_Label = tuple[str, str]


@dataclass(slots=True)
class Backend:
    """The pods that provide something to the rest of the cluster.

    Attributes:
        name: The object that selects the pods, such as `Service kube-system/kube-dns`.
        roles: What depends on the pods, such as `cluster DNS`. It is empty for an internal Service, which as far as
            the objects show only other pods use.
    """

    name: str
    namespace: str
    selector: Mapping[str, str]
    roles: list[str]

    def selects(self, labels: Mapping[str, str]) -> bool:
        return self.selector.items() <= labels.items()

    def __str__(self) -> str:
        others = f" and {len(self.roles) - 1} more" if len(self.roles) > 1 else ""
        return f"{self.name} ({self.roles[0]}{others})" if self.roles else self.name


class Backends:
    """The backends of the copy, which follow its store.

    Iteration yields only the backends that have a role. A cluster can have thousands of internal Services, so the
    pods of one are examined only when it loses a pod or gets another selector.

    Args:
        is_node_up: Returns whether the pods of a node can answer requests.
        on_outage: Called with a backend that has just lost its last ready pod.

    Attributes:
        once_available: The names of the backends that had a ready pod before one of their pods or selectors changed.
    """

    def __init__(
        self, store: Store, state: ClusterState, is_node_up: Callable[[str], bool], on_outage: Callable[[Backend], None]
    ) -> None:
        self._store = store
        # Keep only what is needed of the state, so that closing the copy frees the rest.
        self._crds = state.objects.get(CRD_KIND, ())
        self._routes = {kind: state.objects.get(kind, ()) for kind in ROUTE_KINDS}
        self._volume_controllers = list(_iter_volume_controllers(state))
        self._roles_by_host = dict(_iter_hosts_used_by_nodes(state)) if store.count(SERVICES) else {}
        self._is_node_up = is_node_up
        self._on_outage = on_outage
        self._by_name: dict[str, Backend] | None = None
        self._with_roles: list[Backend] = []
        # Each backend is filed under its namespace and one label of its selector.
        self._by_label: dict[tuple[str, _Label], list[Backend]] = {}
        # This holds the pods that may be ready, by namespace, label and key. A namespace is added on first use.
        self._pods: dict[str, dict[_Label, dict[str, StoredObject]]] = {}
        self.once_available: set[str] = set()
        store.subscribe(self._observe_pod, [PODS])
        store.subscribe(self._observe, [SERVICES, INGRESSES, API_SERVICES, MUTATING, VALIDATING, *ROUTE_KINDS.values()])
        self._get_index()

    def __iter__(self) -> Iterator[Backend]:
        self._get_index()
        return iter(self._with_roles)

    def find(self, name: str) -> Backend | None:
        return self._get_index().get(name)

    def find_service(self, key: str) -> Backend | None:
        """Return the backend of the Service `namespace/name`, or None if it is missing or has no selector."""
        return self.find(f"Service {key}")

    def iter_ready_pods(self, backend: Backend) -> Iterator[StoredObject]:
        """Yield the pods of a backend whose status is ready, even if their node is down."""
        by_label = self._pods.get(backend.namespace)
        if by_label is None:
            by_label = self._pods[backend.namespace] = defaultdict(dict)
            for pod in self._store.list(PODS, backend.namespace):
                for label in pod.labels.items():
                    by_label[label][pod.key] = pod
        candidates = min((by_label[label] for label in backend.selector.items()), key=len)
        return (pod for pod in candidates.values() if backend.selects(pod.labels) and _is_serving(pod))

    def is_available(self, backend: Backend, without_nodes: Collection[str] = ()) -> bool:
        nodes = (pod.get_field_value("spec.nodeName") for pod in self.iter_ready_pods(backend))
        return any(node not in without_nodes and self._is_node_up(node) for node in nodes)

    def was_ever_available(self, backend: Backend) -> bool:
        """Return whether a backend has or has had a ready pod."""
        return backend.name in self.once_available or any(self.iter_ready_pods(backend))

    def list_confined_to(self, nodes: Collection[str]) -> list[str]:
        """Return the names of the backends that have a ready pod on the `nodes` and none elsewhere."""
        if not self._get_index():
            return []
        pods = (pod for node in nodes for pod in self._store.list_by_field(PODS, "spec.nodeName", node))
        served = {backend.name: backend for pod in pods for backend in self._iter_served_by(pod)}
        return [name for name, backend in served.items() if not self.is_available(backend, nodes)]

    def iter_selecting(self, namespace: str, labels: Mapping[str, str]) -> Iterator[Backend]:
        """Yield the backends that select a pod with these labels."""
        self._get_index()
        for label in labels.items():
            for backend in self._by_label.get((namespace, label), ()):
                if backend.selects(labels):
                    yield backend

    def _iter_served_by(self, pod: StoredObject) -> Iterator[Backend]:
        return (backend for backend in self.iter_selecting(pod.namespace, pod.labels) if _is_serving(pod))

    def _observe(self, event: Event) -> None:
        # Rebuild the index only on its next use, because a chart changes many Services and webhooks in a row.
        self._by_name = None
        if event.stored.group_resource == SERVICES and event.previous is not None:
            old = _build_service_backend(event.previous, [])
            new = _build_service_backend(event.stored, [])
            if old and old != new and self.is_available(old):
                if new is None:
                    self._on_outage(old)
                else:
                    self._check_for_outage(new)

    def _observe_pod(self, event: Event) -> None:
        pod = event.stored
        previous = event.previous
        if (by_label := self._pods.get(pod.namespace)) is not None:
            for label in (previous or pod).labels.items():
                by_label[label].pop(pod.key, None)
            if event.type != "DELETED" and _is_serving(pod):
                for label in pod.labels.items():
                    by_label[label][pod.key] = pod
        if previous is not None and self._get_index():
            for backend in self._iter_served_by(previous):
                self._check_for_outage(backend)

    def _check_for_outage(self, backend: Backend) -> None:
        """Report an outage if a backend that had a ready pod before the current event has none now."""
        self.once_available.add(backend.name)
        if not self.is_available(backend):
            self._on_outage(backend)

    def _get_index(self) -> dict[str, Backend]:
        if self._by_name is None:
            self._by_name = {backend.name: backend for backend in (*self._iter_services(), *self._volume_controllers)}
            self._with_roles = [backend for backend in self._by_name.values() if backend.roles]
            self._by_label = defaultdict(list)
            for backend in self._by_name.values():
                # Choose the shortest list, because all Services of a release may share a label.
                lists = (self._by_label[backend.namespace, label] for label in backend.selector.items())
                min(lists, key=len).append(backend)
        return self._by_name

    def _iter_services(self) -> Iterator[Backend]:
        roles: dict[str, list[str]] = defaultdict(list)
        for reference, role in self._iter_service_references():
            roles[f"{reference.get('namespace')}/{reference.get('name')}"].append(role)
        for stored in self._store.list(SERVICES):
            spec = stored.get_object().get("spec") or {}
            if stored.key in _DNS_SERVICES or stored.labels.get("k8s-app") in ("kube-dns", "coredns"):
                roles[stored.key].append(DNS)
            if spec.get("type") == "LoadBalancer":
                roles[stored.key].append("load balancer")
            elif spec.get("type") == "NodePort":
                roles[stored.key].append("node port")
            elif spec.get("externalIPs"):
                roles[stored.key].append("external IP")
            for host in (spec.get("clusterIP"), f"{stored.name}.{stored.namespace}.svc"):
                if host and host in self._roles_by_host:
                    roles[stored.key].append(self._roles_by_host[host])
            if backend := _build_service_backend(stored, roles[stored.key]):
                yield backend
        # An export may have the DNS pods but not their Service, so also recognize them by their usual label.
        has_dns_pods = any(_DNS_LABELS.items() <= pod.labels.items() for pod in self._store.list(PODS, "kube-system"))
        if has_dns_pods and not any(DNS in listed for listed in roles.values()):
            yield Backend("Service kube-system/kube-dns", "kube-system", _DNS_LABELS, [DNS])

    def _iter_service_references(self) -> Iterator[tuple[JsonObject, str]]:
        """Yield each Service that the API server, an Ingress or a Gateway calls, with the purpose of the calls."""
        for stored in (*self._store.list(MUTATING), *self._store.list(VALIDATING)):
            for webhook in stored.get_object().get("webhooks") or ():
                if reference := get_nested(webhook, "clientConfig.service"):
                    yield reference, f'admission webhook "{webhook.get("name")}"'
        for stored in self._store.list(API_SERVICES):
            if reference := get_nested(stored.get_object(), "spec.service"):
                yield reference, f"aggregated API {stored.name}"
        for stored in self._store.list(INGRESSES):
            for name in _list_ingress_services(stored.get_object()):
                yield {"namespace": stored.namespace, "name": name}, f"Ingress {stored.name}"
        stored_types = self._store.list_group_resources()
        for kind, group_resource in ROUTE_KINDS.items():
            # The copy has loaded the existing routes only if their CRD was read, so combine both sources.
            current = self._store.list(group_resource) if group_resource in stored_types else ()
            routes = (*self._routes[kind], *(stored.get_object() for stored in current))
            latest = {
                (get_namespace_and_name(item)[0] or "default", item["metadata"].get("name")): item for item in routes
            }
            for route in latest.values():
                role = f"{kind.partition('.')[0]} {route['metadata'].get('name')}"
                for namespace, name in sorted(set(_iter_route_services(route))):
                    yield {"namespace": namespace, "name": name}, role
        # Read the CRDs from the original state, because the loader removes their conversion webhooks from the copy.
        for crd in self._crds:
            if reference := get_nested(crd, "spec.conversion.webhook.clientConfig.service"):
                yield reference, f"conversion webhook of {crd['metadata'].get('name')}"


def _is_serving(pod: StoredObject) -> bool:
    return not pod.deleting and is_ready(pod.get_object())


def _build_service_backend(service: StoredObject, roles: list[str]) -> Backend | None:
    spec = service.get_object().get("spec") or {}
    if not spec.get("selector") or spec.get("type") == "ExternalName":
        return None
    return Backend(f"Service {service.key}", service.namespace, spec["selector"], roles)


def _iter_route_services(route: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Service to which a Gateway API route sends traffic."""
    namespace = route["metadata"].get("namespace", "default")
    for rule in _list_objects(route, "spec.rules"):
        for item in _list_objects(rule, "backendRefs"):
            if item.get("kind", "Service") == "Service" and not item.get("group") and item.get("weight") != 0:
                yield str(item.get("namespace") or namespace), str(item.get("name"))


def _list_objects(obj: JsonObject, path: str) -> list[JsonObject]:
    """Return the objects in a list of a custom resource, which no schema may have validated."""
    return [item for item in list_or_empty(get_nested(obj, path)) if isinstance(item, dict)]


def _list_ingress_services(ingress: JsonObject) -> list[str]:
    paths = (path for rule in get_nested(ingress, "spec.rules") or () for path in get_nested(rule, "http.paths") or ())
    backends = (get_nested(ingress, "spec.defaultBackend"), *(path.get("backend") for path in paths))
    return sorted({name for backend in backends if (name := get_nested(backend, "service.name"))})


def _iter_hosts_used_by_nodes(state: ClusterState) -> Iterator[tuple[str, str]]:
    """Yield the hosts from which nodes mount volumes and pull images, without the cluster's domain, and their roles."""
    specs = [
        find_pod_spec(workload) for kind in ("Deployment", "StatefulSet") for workload in state.objects.get(kind, ())
    ]
    sources = [volume.get("spec") for volume in state.objects.get("PersistentVolume", ())]
    sources += (volume for spec in specs for volume in spec.get("volumes") or ())
    for source in sources:
        if server := get_nested(source, "nfs.server") or get_nested(source, "csi.volumeAttributes.server"):
            yield server.removesuffix(".cluster.local"), "file server"
    for image in {container.get("image", "") for spec in specs for container in list_containers(spec)}:
        if "/" in image:
            yield image.partition("/")[0].partition(":")[0].removesuffix(".cluster.local"), "image registry"


def _iter_volume_controllers(state: ClusterState) -> Iterator[Backend]:
    for kind in ("Deployment", "StatefulSet"):
        for workload in state.objects.get(kind, ()):
            template = get_nested(workload, "spec.template") or {}
            containers = get_nested(template, "spec.containers") or ()
            names = " ".join(f"{item.get('name')} {item.get('image')}" for item in containers)
            selector = get_nested(workload, "spec.selector.matchLabels")
            is_csi = any(sidecar in names for sidecar in _CSI_SIDECARS)
            if selector and (is_csi or any(provisioner in names for provisioner in _PROVISIONERS)):
                namespace, name = get_namespace_and_name(workload)
                yield Backend(
                    f"{kind} {namespace}/{name}", namespace, selector, [CSI_CONTROLLER if is_csi else PROVISIONER]
                )
