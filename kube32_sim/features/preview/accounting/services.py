"""Report the internal Services that a change leaves without endpoints, and the new Services that never get any."""

from __future__ import annotations

from kube32_sim.apimachinery.group_resources import CRON_JOBS, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.features.preview.accounting.census import Census, Fate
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
