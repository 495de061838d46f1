"""Report the internal Services that a change leaves without endpoints, and the new Services that never get any."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import CRON_JOBS, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.discovery.endpoints import resolve_target_port
from kube32_sim.features.preview.accounting.census import Census, Fate
from kube32_sim.features.preview.accounting.omissions import ON_MISSING_NODE
from kube32_sim.features.preview.cluster_copy.backends import Backend
from kube32_sim.features.preview.cluster_copy.notes import Notes
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.source.kinds import ROUTE_KINDS, SCHEDULING_KINDS, WORKLOAD_KINDS

NO_READY_POD = "no ready pod would remain for"


def report_services(cluster: ClusterCopy, census: Census, notes: Notes, cause: str) -> None:
    """Add the warnings to `notes`. `cause` follows the name of a Service that does not recover."""
    backends = cluster.backends
    experiment = cluster.experiment
    interrupted = [backend for name in sorted(experiment.outages) if (backend := backends.find(name))]
    # Charts often put a headless or a metrics Service beside the main one. Name only one Service for each selector.
    seen = {(backend.namespace, *sorted(backend.selector.items())) for backend in interrupted if backend.roles}
    for backend in interrupted:
        if (identity := (backend.namespace, *sorted(backend.selector.items()))) in seen:
            continue
        seen.add(identity)
        key = backend.name.removeprefix("Service ")
        if backends.is_available(backend):
            notes.add_component("internal Services would have no endpoints until a new pod is ready:", key)
        elif not _is_explained_by_pods(backend, census):
            notes.add_component(NO_READY_POD, f"{backend}{cause}")
        elif any((kind, "") in cluster.state.unreadable_hints for kind in ("Ingress", *ROUTE_KINDS)):
            notes.add("Ingresses or Gateway routes cannot be read, and may lose their backend Service", key)
    for group_resource, key in experiment.undo:
        if group_resource == SERVICES and _has_new_unmatched_selector(cluster, key):
            notes.add("no pod or workload matches the selector of Service", key)
    for key, departed in _find_affected_services(cluster, census).items():
        for text, port in _check_named_ports(cluster, key, departed):
            notes.add_component(text, f'{key}:{port["port"]} ("{port["targetPort"]}")')


def _find_affected_services(cluster: ClusterCopy, census: Census) -> dict[str, list[JsonObject]]:
    """Return the keys of the Services that have changed or whose pods have, each with the pods that it has lost."""
    services: dict[str, list[JsonObject]] = {
        key: [] for resource, key in cluster.experiment.undo if resource == SERVICES
    }
    for pod, fate in census.affected.values():
        for backend in cluster.backends.iter_selecting(pod["metadata"]["namespace"], get_labels(pod)):
            kind, _, key = backend.name.partition(" ")
            if kind == "Service":
                departed = services.setdefault(key, [])
                if fate in (Fate.MOVED, Fate.LOST):
                    departed.append(pod)
    return services


def _check_named_ports(
    cluster: ClusterCopy, key: str, departed: Sequence[JsonObject]
) -> Iterator[tuple[str, JsonObject]]:
    """Yield each port that the change leaves without endpoints despite ready pods, after its warning's start."""
    service = cluster.store.get(SERVICES, key)
    backend = cluster.backends.find_service(key)
    if service is None or backend is None:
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
            yield "Service ports would have no endpoints, because no ready pod has their named targetPort:", port
        elif is_served and was_missing and port["port"] in old_targets:
            yield "Service ports would have no endpoints until a pod with their new targetPort is ready:", port


def _has_port(pods: Iterable[JsonObject], port: JsonObject) -> bool:
    return any(resolve_target_port(port, pod) is not None for pod in pods)


def report_missing_nodes(cluster: ClusterCopy, census: Census, notes: Notes) -> None:
    """Name the backends that the change may need, and whose ready pods are all on nodes that were not found.

    The copy treats them as available, because an export may list only some of the nodes.
    """
    nodes = {pod.get_field_value("spec.nodeName") for pod, why in census.left_out.values() if why is ON_MISSING_NODE}
    for backend in filter(None, map(cluster.backends.find, sorted(cluster.backends.list_confined_to(nodes)))):
        if (backend.roles and census.affected) or is_changed(cluster, backend):
            notes.add_component("assuming that pods whose node was not found still serve", str(backend))


def is_changed(cluster: ClusterCopy, backend: Backend) -> bool:
    """Return whether the current experiment has created or updated the Service of a backend."""
    return (SERVICES, backend.name.removeprefix("Service ")) in cluster.experiment.undo


def _is_explained_by_pods(backend: Backend, census: Census) -> bool:
    """Return whether a Service is down because its pods are lost or do not run, which the answer already says."""
    fates = {
        fate
        for pod, fate in census.affected.values()
        if pod["metadata"]["namespace"] == backend.namespace and backend.selects(get_labels(pod))
    }
    # If a pod has moved and the Service is still down, its replacement has other labels. The answer does not show that.
    return Fate.MOVED not in fates and not fates.isdisjoint((Fate.LOST, Fate.NOT_PLACED))


def _has_new_unmatched_selector(cluster: ClusterCopy, key: str) -> bool:
    """Return whether a changed Service got a selector that matches nothing, unless that is reported as an outage."""
    backend = cluster.backends.find_service(key)
    old = cluster.experiment.undo[SERVICES, key]
    if backend is None or (old and get_nested(old.get_object(), "spec.selector") == backend.selector):
        return False
    if cluster.backends.was_ever_available(backend):
        return False
    labels = [pod.labels for pod in cluster.store.list(PODS, backend.namespace)]
    if not labels and not cluster.state.has_listed("Pod"):  # The Service's pods may just not have been exported.
        return False
    for group_resource in (CRON_JOBS, *(SCHEDULING_KINDS[kind] for kind in WORKLOAD_KINDS)):
        for stored in cluster.store.list(group_resource, backend.namespace):
            workload = get_nested(stored.get_object(), "spec.jobTemplate") or stored.get_object()
            labels.append(get_nested(workload, "spec.template.metadata.labels") or {})
    return not any(map(backend.selects, labels))
