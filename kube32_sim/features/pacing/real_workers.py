"""Tell whether kube32's own kubelet is in the middle of work that takes real time."""

from kube32_sim.apimachinery.group_resources import JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_kube32_kubelet
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.features.clock.external_kubelets import ExternalKubelets
from kube32_sim.storage.interface import Store


def has_busy_worker(store: Store, kubelets: ExternalKubelets) -> bool:
    """Return whether a reachable real worker has a pod that is starting, stopping or part of an unfinished Job."""
    for name in kubelets.list_live_nodes():
        node = store.get(NODES, name)
        if node is not None and node.summarize(has_kube32_kubelet):
            for pod in store.list_by_field(PODS, "spec.nodeName", name):
                if pod.summarize(_is_starting_or_stopping) or _is_unfinished_job(store, pod.summarize(_get_job_uid)):
                    return True
    return False


def _is_starting_or_stopping(pod: JsonObject) -> bool:
    return is_terminating(pod) or not (is_ready(pod) or is_finished(pod))


def _get_job_uid(pod: JsonObject) -> str | None:
    controller = get_controller_of(pod)
    return controller["uid"] if controller and controller["kind"] == "Job" else None


def _is_unfinished_job(store: Store, uid: str | None) -> bool:
    job = None if uid is None else store.get_by_uid(uid)
    return job is not None and job.group_resource == JOBS and not job.summarize(_has_ended)


def _has_ended(job: JsonObject) -> bool:
    return is_condition_true(job, "Complete") or is_condition_true(job, "Failed")
