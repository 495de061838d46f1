"""Decide whether a Service that the copy lacks would be missing from the cluster too."""

import re

from kube32_controllers.common.job import find_finished_condition

from kube32_sim.apimachinery.group_resources import CRD_KIND, JOBS, SERVICES
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.apis.unknown_kinds import is_custom_group
from kube32_sim.apiserver.registry.custom_types import AUTOMANAGED_LABEL
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.manifests import plan_release
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import HINT_KINDS
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.storage.objects import StoredObject

_NAMESPACE_IN_NAME = re.compile(r"\.([\w-]+)\.svc\.cluster\.local")


def find_doubt_about_services(cluster: ClusterCopy, workload: Workload, request: str | None) -> str | None:
    """Return why a Service for which a workload waits may exist after all, or None if it cannot.

    `request` is the runtime's description of the request that has failed, if it has one.
    """
    state = cluster.state
    if state.is_invented or not state.has_listed("Service"):
        return "the preview does not know the cluster's Services"
    named = _NAMESPACE_IN_NAME.search(request or "")
    namespace = named[1] if named else workload.namespace
    may_be_left_out = not (state.is_live or state.is_complete) and namespace != workload.namespace
    if may_be_left_out and not cluster.store.list(SERVICES, namespace):
        return f"the file has no Services of namespace {namespace}"
    for manifest in cluster.manifests:
        if is_custom_group(manifest.group):
            return f"the operator of {manifest.kind}/{manifest.name} may create it"
    for key, objects in state.objects.items():
        if "." in key and key not in HINT_KINDS:  # Only the key of a custom kind has a group.
            for obj in objects:
                if obj["metadata"].get("namespace") in (None, "", namespace):
                    return f"the operator of {obj['kind']}/{obj['metadata']['name']} may create it"
    if group := _find_unread_group(state):
        return f"the preview has not read the custom resources of {group}, whose operator may create it"
    releases = (plan_release(cluster.manifests, is_upgrade=is_upgrade) for is_upgrade in (False, True))
    hooks = (item for release in releases for item in (*release.before, *release.after))
    creators = [
        *(Workload(item.namespace, f"{item.kind}/{item.name}") for item in hooks if item.kind in ("Job", "Pod")),
        *(Workload(job.namespace, f"Job/{job.name}") for job in cluster.store.list(JOBS) if _is_unfinished(job)),
    ]
    return next((f"{item.display_name} may create it" for item in creators if item != workload), None)


def _find_unread_group(state: ClusterState) -> str | None:
    """Return an API group of custom resources that the cluster has, unless all its objects are known.

    A preview reads only the custom kinds that the manifests have. But the server registers an APIService for each CRD.
    """
    if state.is_complete:
        return None
    registered = (
        obj for obj in state.objects.get("APIService", ()) if get_labels(obj).get(AUTOMANAGED_LABEL) == "true"
    )
    groups = (get_nested(obj, "spec.group") or "" for obj in (*registered, *state.objects.get(CRD_KIND, ())))
    return next(filter(is_custom_group, groups), None)


def _is_unfinished(job: StoredObject) -> bool:
    return find_finished_condition(job.get_object()) is None
