"""Report the Services that a change leaves without endpoints, and the new Services that never get any."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

from kube32_sim.apimachinery.group_resources import CRON_JOBS, ENDPOINT_SLICES, ENDPOINTS, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.discovery.endpoints import resolve_target_port
from kube32_sim.client import DEVICES
from kube32_sim.features.preview.accounting.omissions import Omission
from kube32_sim.features.preview.accounting.pod_fates import Fate, PodFates
from kube32_sim.features.preview.cluster_copy.backends import Backend
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS, WORKLOAD_KINDS
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.storage.objects import StoredObject

_POD_SOURCES = (PODS, CRON_JOBS, *(SCHEDULING_KINDS[kind] for kind in WORKLOAD_KINDS))


def report_outages(cluster: ClusterCopy) -> None:
    """Warn about the backends that have lost their last ready pod, except those of `iter_service_failures`."""
    for backend in _iter_outages(cluster):
        if not cluster.backends.is_available(backend):
            if not _is_disconnected(cluster, backend):
                cluster.warnings.add(Kind.SERVICE_DOWN, str(backend), lost_nodes=cluster.scope.failed_nodes)
        elif backend.roles:
            cluster.warnings.add(Kind.SERVICE_INTERRUPTED, str(backend), lost_nodes=cluster.scope.failed_nodes)
        else:
            cluster.warnings.add(
                Kind.ENDPOINTS_INTERRUPTED, backend.name.removeprefix("Service "), targets="internal Services"
            )


def iter_service_failures(cluster: ClusterCopy, new_pods: Sequence[JsonObject] = ()) -> Iterator[str]:
    """Yield a failure for each Service that was up, and that a changed or removed selector or pod label takes down.

    `new_pods` are not in the copy yet, but are expected to become ready.
    """
    for backend in _iter_outages(cluster):
        labels = (get_labels(pod) for pod in new_pods if get_nested(pod, "metadata.namespace") == backend.namespace)
        is_served = cluster.backends.is_available(backend) or any(map(backend.selects, labels))
        if not is_served and _is_disconnected(cluster, backend):
            selector = ",".join(f"{key}={value}" for key, value in backend.selector.items())
            yield f"no ready pod would remain for {backend}: check its selector {selector} against the pods' labels"
    for name in sorted(cluster.experiment.outages):
        service = cluster.store.get(SERVICES, name.removeprefix("Service "))
        if service and cluster.backends.find(name) is None and not _has_manual_target(cluster, service):
            yield f"no ready pod would remain for {name}: the manifest removes its selector"


def _has_manual_target(cluster: ClusterCopy, service: StoredObject) -> bool:
    """Return whether a Service needs no selector, because it is an alias or the manifests supply its endpoints."""
    changed = cluster.experiment.undo
    slices = (cluster.store.get(resource, key) for resource, key in changed if resource == ENDPOINT_SLICES)
    served = {f"{item.namespace}/{item.labels.get('kubernetes.io/service-name')}" for item in slices if item}
    has_endpoints = not cluster.traits.computes_endpoints and (
        (ENDPOINTS, service.key) in changed or service.key in served
    )
    return has_endpoints or service.get_object()["spec"].get("type") == "ExternalName"


def _iter_outages(cluster: ClusterCopy) -> Iterator[Backend]:
    return filter(None, map(cluster.backends.find, sorted(cluster.experiment.outages)))


def _is_disconnected(cluster: ClusterCopy, backend: Backend) -> bool:
    """Return whether the manifests have changed a Service's selector, or removed a label that it selects.

    Scaling to zero does not count, because it is deliberate. Nor does the loss of a label that no template has, such as
    the role of a database's primary, because the program that set it would set it on the new pod too.
    """
    for (resource, key), old in cluster.experiment.undo.items():
        new = cluster.store.get(resource, key) if resource in _POD_SOURCES else None
        if not old or not new or old.uid != new.uid or old.namespace != backend.namespace:
            continue
        if _selects_pods_of(backend, old) and not _selects_pods_of(backend, new):
            return True
    return _has_new_selector(cluster, backend)


def _has_new_selector(cluster: ClusterCopy, backend: Backend) -> bool:
    """Return whether the manifests have created the Service of a backend, or changed its selector."""
    key = (SERVICES, backend.name.removeprefix("Service "))
    if old := cluster.experiment.undo.get(key):
        return bool(get_nested(old.get_object(), "spec.selector") != backend.selector)
    return key in cluster.experiment.undo


def _selects_pods_of(backend: Backend, stored: StoredObject) -> bool:
    """Return whether a backend selects a pod, or the pods that a workload would create."""
    if stored.group_resource == PODS:
        return backend.selects(stored.labels)
    workload = get_nested(stored.get_object(), "spec.jobTemplate") or stored.get_object()
    return backend.selects(get_nested(workload, "spec.template.metadata.labels") or {})


def report_selectors_and_ports(cluster: ClusterCopy, fates: PodFates) -> None:
    """Warn about the new selectors and the named target ports that match nothing."""
    for key, departed in _find_affected_services(cluster, fates).items():
        if backend := cluster.backends.find_service(key):
            # The Service of an idle Device rightly has no pod.
            is_for_device = cluster.store.get(DEVICES.group_resource, key) is not None
            if not is_for_device and _has_new_selector(cluster, backend) and _matches_nothing(cluster, backend):
                cluster.warnings.add(Kind.SELECTOR_UNMATCHED, key)
            for port, change in _iter_port_changes(cluster, key, backend, departed):
                name = f'{key}:{port["port"]} ("{port["targetPort"]}")'
                if change == "down":
                    cluster.warnings.add(Kind.SERVICE_PORT_DOWN, name)
                else:
                    cluster.warnings.add(Kind.ENDPOINTS_INTERRUPTED, name, targets="Service ports")


def iter_port_failures(cluster: ClusterCopy, fates: PodFates) -> Iterator[str]:
    """Yield a failure for each Service that has ready pods, but that the change leaves without any usable port."""
    for key, departed in _find_affected_services(cluster, fates).items():
        backend = cluster.backends.find_service(key)
        service = cluster.store.get(SERVICES, key)
        if backend is None or service is None:
            continue
        spec = service.get_object()["spec"]
        is_headless = spec.get("clusterIP") == "None"  # Its name leads to the pods, on any port.
        if is_headless or all(change != "down" for _, change in _iter_port_changes(cluster, key, backend, departed)):
            continue
        pods = [pod.get_object() for pod in cluster.backends.iter_ready_pods(backend)]
        may_get_sidecar = any(find_workload(cluster.store, pod) in cluster.unknown_injections for pod in pods)
        if not may_get_sidecar and not any(_has_port(pods, port) for port in spec["ports"]):
            yield f"Service {key} would have no endpoints on any port: give targetPort the name of a container's port"


def _find_affected_services(cluster: ClusterCopy, fates: PodFates) -> dict[str, list[JsonObject]]:
    """Return the keys of the Services that have changed or whose pods have, each with the pods that it has lost."""
    services: dict[str, list[JsonObject]] = {
        key: [] for resource, key in cluster.experiment.undo if resource == SERVICES
    }
    for pod, fate in fates.affected.values():
        for backend in cluster.backends.iter_selecting(pod["metadata"]["namespace"], get_labels(pod)):
            kind, _, key = backend.name.partition(" ")
            if kind == "Service":
                departed = services.setdefault(key, [])
                if fate in (Fate.MOVED, Fate.LOST):
                    departed.append(pod)
    return services


def _iter_port_changes(
    cluster: ClusterCopy, key: str, backend: Backend, departed: Sequence[JsonObject]
) -> Iterator[tuple[JsonObject, Literal["down", "interrupted"]]]:
    """Yield each named port that the change leaves without endpoints despite ready pods, for good or for a while."""
    service = cluster.store.get(SERVICES, key)
    if service is None:
        return
    old = cluster.experiment.undo.get((SERVICES, key), service)
    old_spec = old.get_object()["spec"] if old else {}
    old_targets = {port["port"]: port.get("targetPort") for port in old_spec.get("ports") or ()}
    for port in service.get_object()["spec"].get("ports") or ():
        if not isinstance(port.get("targetPort"), str):
            continue
        is_changed = old_targets.get(port["port"]) != port["targetPort"] or old_spec.get("selector") != backend.selector
        is_served = _has_port((pod.get_object() for pod in cluster.backends.iter_ready_pods(backend)), port)
        if (is_served and not is_changed) or not cluster.backends.is_available(backend):
            continue
        kept = (
            pod for pod in cluster.backends.iter_ready_pods(backend) if pod.uid not in cluster.experiment.log.created
        )
        old_pods = [*departed, *(pod.get_object() for pod in kept)]
        was_missing = bool(old_pods) and not _has_port(old_pods, port)
        # Charts often list a port for a feature that is turned off, so ignore one that had no endpoints before either.
        if not is_served and (is_changed or not was_missing):
            yield port, "down"
        elif is_served and was_missing and port["port"] in old_targets:
            yield port, "interrupted"


def _has_port(pods: Iterable[JsonObject], port: JsonObject) -> bool:
    return any(resolve_target_port(port, pod) is not None for pod in pods)


def report_missing_nodes(cluster: ClusterCopy, fates: PodFates) -> None:
    """Name the backends that the change may need, and whose ready pods are all on nodes that were not found.

    The copy treats them as available, because an export may list only some of the nodes.
    """
    nodes = {
        pod.get_field_value("spec.nodeName") for pod, why in fates.left_out.values() if why is Omission.NODE_MISSING
    }
    for backend in filter(None, map(cluster.backends.find, sorted(cluster.backends.list_confined_to(nodes)))):
        if (backend.roles and fates.affected) or _has_new_selector(cluster, backend):
            cluster.warnings.add(Kind.SERVICE_ON_MISSING_NODE, str(backend))


def _matches_nothing(cluster: ClusterCopy, backend: Backend) -> bool:
    """Return whether a Service has never had a ready pod, and selects no pod or template."""
    store = cluster.store
    # If the state has no pods, those of the Service may just not have been exported.
    knows_pods = cluster.state.has_listed("Pod") or store.list(PODS, backend.namespace)
    if not knows_pods or cluster.backends.was_ever_available(backend):
        return False
    sources = (stored for resource in _POD_SOURCES for stored in store.list(resource, backend.namespace))
    return not any(_selects_pods_of(backend, stored) for stored in sources)
