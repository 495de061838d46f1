"""Queue a pod again that Kestrel has preempted, if no controller would replace it.

The scheduler records the preemption on such a victim, and deletes it like any other, so it gets its grace period. The
deletion that would remove the stopped victim replaces it with a pending pod instead. That is one write, so the pod is
stored exactly once at every moment. Any other deletion erases the record, so a pod that a user deletes stays deleted.
"""

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import DELETION_FIELDS, get_controller_of, omit_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.core.pod.state import build_new_status, is_terminating
from kube32_sim.apiserver.registry.write import Write
from kube32_sim.storage.interface import Store


def is_step_of_preemption(write: Write, pod: JsonObject, store: Store) -> bool:
    """Return whether the deletion of a victim is the scheduler's eviction, or reports that the pod has stopped."""
    assert write.delete_options is not None
    manager = write.request.manager
    if get_controller_of(pod) is not None:
        return False
    if not is_terminating(pod):
        return manager == "kube-scheduler"
    if manager == "kubelet":
        return True
    if write.delete_options.grace_period_seconds != 0:
        return False
    if manager == "kube-controller-manager":  # It stands in for the kubelet of an unreachable or deleted node.
        return True
    # A kubelet script need not identify itself, so on its node only the form of the request can tell.
    node = store.get(NODES, pod["spec"].get("nodeName", ""))
    return write.may_be_from_kubelet and node is not None and not node.summarize(has_simulated_kubelet)


def build_requeued_pod(victim: JsonObject) -> JsonObject:
    """Return a pending pod with the metadata and spec of a victim that has stopped."""
    metadata = omit_fields(victim["metadata"], DELETION_FIELDS)
    spec = {name: value for name, value in victim["spec"].items() if name != "nodeName"}
    return {"metadata": metadata, "spec": spec, "status": build_new_status(victim)}
