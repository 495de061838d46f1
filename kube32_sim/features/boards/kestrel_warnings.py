"""Tell the author of a pod or workload what Kestrel will refuse or ignore."""

from collections import defaultdict
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, JOBS, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.pod_warnings import has_workload_owner
from kube32_sim.options import Traits
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kestrel.model import MODEL
from kube32_sim.scheduler.kestrel.refusals import list_daemon_refusals, list_refusals
from kube32_sim.scheduler.kestrel.translation.unsupported import describe_preferences, list_preferences

_KUBE32_SOURCES = frozenset((PODS, DEPLOYMENTS, DAEMONSETS, JOBS))
_UPSTREAM_SOURCES = frozenset((PODS, *POD_TEMPLATE_PATHS)) - {("", "podtemplates")}  # No controller reads the last.


class KestrelWarningHook(KindHook):
    """Hook that adds the warnings of `describe_pods` to a new pod or pod template.

    `cache` is the scheduler's.
    """

    def __init__(self, cache: SchedulerCache, traits: Traits) -> None:
        self._cache = cache
        self._traits = traits
        self._sources = _UPSTREAM_SOURCES if traits.has_upstream_workloads else _KUBE32_SOURCES

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource in self._sources

    async def commit(self, write: Write) -> None:
        resource = write.request.resource_type.group_resource
        if write.request.subresource:
            return
        if has_workload_owner(write.obj):
            return  # The workload's author has already been warned.
        path = ".".join(POD_TEMPLATE_PATHS.get(resource, ()))
        if write.old is None or (path and get_nested(write.obj, path) != get_nested(write.old, path)):
            write.warnings += describe_pods(self._cache, resource, write.obj, self._traits)


def describe_pods(cache: SchedulerCache, resource: GroupResource, obj: JsonObject, traits: Traits) -> list[str]:
    """Return the warnings about a stored pod or workload: one for each kind of refusal, and one for all preferences."""
    source = _read_pod_source(resource, obj, traits)
    if source.pod["spec"].get("nodeName"):
        return []
    requirements = MODEL.read_pod(source.pod, None)
    problems = list_refusals(cache, requirements)
    subject = "the pod" if resource == PODS else "the pods"
    if resource == DAEMONSETS and not problems:
        problems += list_daemon_refusals(cache, requirements)
        subject = "the pods for Linux nodes"
    for field, reason, remedy in problems:
        if field == "spec.schedulerName":  # Kestrel's other limits do not apply to the pods of another scheduler.
            return [f"{source.locate(field)}: {reason}, and leaves {subject} to that scheduler; {remedy}"]
    fields = defaultdict(list)
    for field, reason, remedy in problems:
        fields[reason, remedy].append(source.locate(field))
    refusals = [
        f"{format_names(paths)}: {reason}, so {subject} will stay Pending; {remedy or 'correct the field'}"
        for (reason, remedy), paths in fields.items()
    ]
    return refusals + describe_preferences([source.locate(field) for field in list_preferences(source.pod["spec"])])


class _PodSource(NamedTuple):
    """A pod as the scheduler will see it, and where its fields are in the object that its author wrote.

    Attributes:
        template_path: The path of the pod template, with a trailing dot, or "" for a Pod.
        claim_paths: The origins of the volumes that a StatefulSet adds, by their paths in the pod.
    """

    pod: JsonObject
    template_path: str
    claim_paths: dict[str, str]

    def locate(self, field: str) -> str:
        return self.claim_paths.get(field, self.template_path + field)


def _read_pod_source(resource: GroupResource, obj: JsonObject, traits: Traits) -> _PodSource:
    path = ".".join(POD_TEMPLATE_PATHS.get(resource, ()))
    template = get_nested(obj, path) if path else obj
    # The scheduler sees a pod only after its gates are removed.
    spec = {**template["spec"], "schedulingGates": None}
    if path:
        spec["priority"] = 0  # Admission resolves a priorityClassName only when it creates a pod.
    if resource in (DAEMONSETS, JOBS) and not traits.has_upstream_workloads:
        spec["nodeName"] = None  # kube32's controllers drop it.
    claim_paths = {}
    for index, _ in enumerate(obj["spec"].get("volumeClaimTemplates") or ()):
        volumes = spec.get("volumes") or ()
        claim_paths[f"spec.volumes[{len(volumes)}].persistentVolumeClaim"] = f"spec.volumeClaimTemplates[{index}]"
        spec["volumes"] = [*volumes, {"persistentVolumeClaim": {}}]
    metadata = {"namespace": obj["metadata"].get("namespace"), "labels": get_nested(template, "metadata.labels")}
    return _PodSource({"metadata": metadata, "spec": spec}, path and f"{path}.", claim_paths)
