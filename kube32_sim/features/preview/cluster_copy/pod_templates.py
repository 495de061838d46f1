"""Build the pods that a workload has not created yet."""

from contextlib import suppress
from copy import deepcopy

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import CREATE
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.source.decoding import POD


def build_template_pod(cluster: ClusterCopy, key: str, template: JsonObject) -> JsonObject:
    """Return a pod of the workload with this key as the scheduler would see it. The copy is not changed."""
    namespace, _, name = key.partition("/")
    metadata = {**(template.get("metadata") or {}), "namespace": namespace, "name": name}
    pod = deepcopy({"metadata": metadata, "spec": template["spec"]})
    # Apply the defaults of a Pod, which a template does not get. They set a container's missing requests to its limits,
    # and the scheduler needs those requests.
    POD.strategy.set_defaults(pod)
    # The built-in admission plugins add default requests, overhead, a priority and a node selector. If one rejects the
    # pod, the cause may be an object that was not exported, so still check the pod's room.
    registry = cluster.registry
    request = WriteRequest(registry.table.get_by_group_resource(PODS), namespace, name, dry_run=True)
    plugins = registry.planner.get_plan(request.resource_type, CREATE).plugins
    with suppress(ApiError):
        plugins.mutate(pod, None, registry.build_write_context(request))
    return pod
