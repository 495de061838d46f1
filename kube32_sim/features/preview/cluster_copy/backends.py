"""Track the pods that the cluster itself depends on, such as those behind webhooks, aggregated APIs and DNS."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from kube32_sim.apimachinery.group_resources import API_SERVICES, INGRESSES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.apiserver.admission.webhook.configuration import MUTATING, VALIDATING
from kube32_sim.features.preview.cluster_copy.pod_roles import list_containers
from kube32_sim.features.preview.source.kinds import CRD_KIND
from kube32_sim.features.preview.source.references import find_pod_spec
from kube32_sim.features.preview.source.state import ClusterState, get_object_key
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


@dataclass(slots=True)
class Backend:
    """The pods that provide something to the rest of the cluster.

    Attributes:
        name: The object that selects the pods, such as `Service kube-system/kube-dns`.
        roles: What depends on the pods, such as `cluster DNS`.
        ready_pods: The node of each ready pod, by key.
    """

    name: str
    namespace: str
    selector: Mapping[str, str]
    roles: list[str]
    ready_pods: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        others = f" and {len(self.roles) - 1} more" if len(self.roles) > 1 else ""
        return f"{self.name} ({self.roles[0]}{others})"


class Backends:
    """The backends of the copy, which follow its store.

    Args:
        is_node_up: Returns whether the pods of a node can answer requests.
        on_outage: Called with a backend that has just lost its last ready pod.
    """

    def __init__(
        self, store: Store, state: ClusterState, is_node_up: Callable[[str], bool], on_outage: Callable[[Backend], None]
    ) -> None:
        self._store = store
        # Keep only what is needed of the state, so that closing the copy frees the rest.
        self._crds = state.objects.get(CRD_KIND, ())
        self._volume_controllers = list(_iter_volume_controllers(state))
        self._roles_by_host = dict(_iter_hosts_used_by_nodes(state)) if store.count(SERVICES) else {}
        self._is_node_up = is_node_up
        self._on_outage = on_outage
        self._by_name: dict[str, Backend] | None = None
        self._once_available: set[str] = set()
        store.subscribe(self._observe, [PODS, SERVICES, INGRESSES, API_SERVICES, MUTATING, VALIDATING])
        self._get_index()

    def __iter__(self) -> Iterator[Backend]:
        return iter(self._get_index().values())

    def find_service(self, key: str) -> Backend | None:
        """Return the backend of the Service `namespace/name`, or None if it is missing or has no selector."""
        return self._get_index().get(f"Service {key}")

    def is_available(self, backend: Backend) -> bool:
        return any(map(self._is_node_up, backend.ready_pods.values()))

    def was_ever_available(self, backend: Backend) -> bool:
        return backend.name in self._once_available

    def _observe(self, event: Event) -> None:
        if event.stored.group_resource != PODS:
            # Rebuild the index only on its next use, because a chart changes many Services and webhooks in a row.
            self._by_name = None
            return
        for backend in self:
            if backend.namespace == event.stored.namespace:
                had_pod = backend.ready_pods.pop(event.stored.key, None) is not None
                if event.type != "DELETED":
                    self._add_if_ready(backend, event.stored)
                if had_pod and not self.is_available(backend):
                    self._on_outage(backend)

    def _add_if_ready(self, backend: Backend, pod: StoredObject) -> None:
        if backend.selector.items() <= pod.labels.items() and not pod.deleting and is_ready(pod.get_object()):
            backend.ready_pods[pod.key] = pod.get_field_value("spec.nodeName")
            self._once_available.add(backend.name)

    def _get_index(self) -> dict[str, Backend]:
        if self._by_name is None:
            self._by_name = {backend.name: backend for backend in (*self._iter_services(), *self._volume_controllers)}
            by_namespace = defaultdict(list)
            for backend in self._by_name.values():
                backend.ready_pods.clear()
                by_namespace[backend.namespace].append(backend)
            for namespace, backends in by_namespace.items():
                self._find_ready_pods(namespace, backends)
        return self._by_name

    def _find_ready_pods(self, namespace: str, backends: list[Backend]) -> None:
        # Index the pods by label, because a namespace may have hundreds of backends and thousands of pods.
        by_label = defaultdict(list)
        for pod in self._store.list(PODS, namespace):
            for label in pod.labels.items():
                by_label[label].append(pod)
        for backend in backends:
            for pod in min((by_label[label] for label in backend.selector.items()), key=len):
                self._add_if_ready(backend, pod)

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
            for host in (spec.get("clusterIP"), f"{stored.name}.{stored.namespace}.svc"):
                if host and host in self._roles_by_host:
                    roles[stored.key].append(self._roles_by_host[host])
            if roles.get(stored.key) and spec.get("selector") and spec.get("type") != "ExternalName":
                yield Backend(f"Service {stored.key}", stored.namespace, spec["selector"], roles[stored.key])
        # An export may have the DNS pods but not their Service, so also recognize them by their usual label.
        has_dns_pods = any(_DNS_LABELS.items() <= pod.labels.items() for pod in self._store.list(PODS, "kube-system"))
        if has_dns_pods and not any(DNS in listed for listed in roles.values()):
            yield Backend("Service kube-system/kube-dns", "kube-system", _DNS_LABELS, [DNS])

    def _iter_service_references(self) -> Iterator[tuple[JsonObject, str]]:
        """Yield each Service that the API server or an ingress controller calls, with the purpose of the calls."""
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
        # Read the CRDs from the original state, because the loader removes their conversion webhooks from the copy.
        for crd in self._crds:
            if reference := get_nested(crd, "spec.conversion.webhook.clientConfig.service"):
                yield reference, f"conversion webhook of {crd['metadata'].get('name')}"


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
                namespace, name = get_object_key(workload)
                yield Backend(
                    f"{kind} {namespace}/{name}", namespace, selector, [CSI_CONTROLLER if is_csi else PROVISIONER]
                )
