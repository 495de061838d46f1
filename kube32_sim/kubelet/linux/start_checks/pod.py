"""Run the start checks that need other API objects, in the order of a real start."""

from __future__ import annotations

from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.linux.start_checks.devices import check_resource_claims
from kube32_sim.kubelet.linux.start_checks.volumes import (
    check_attached,
    check_mounts,
    check_volumes,
    list_attachable_volumes,
    list_used_volumes,
)
from kube32_sim.kubelet.pods.environment import check_environment
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.state.rejection import Rejection


async def check_start(worker: PodWorker, context: NodeContext) -> StartProblems:
    """Return the first problem with a pod's volumes or devices, or else the problems in its containers' variables."""
    pod = worker.pod
    state = worker.entry.state
    is_mounted = state is not None and state.blocked is None
    if context.rules.waits_for_volumes and not is_mounted:
        if list_used_volumes(pod["spec"]) and (error := await _check_volumes(worker, context)):
            return StartProblems(pod_error=error)
        if "resourceClaims" in pod["spec"] and (error := await check_resource_claims(context.client, pod)):
            return StartProblems(pod_error=error)
    return StartProblems(config_errors=await check_environment(worker.runtime, pod))


async def _check_volumes(worker: PodWorker, context: NodeContext) -> Rejection | None:
    pod = worker.pod
    if error := await check_volumes(context.client, pod):
        return error
    # Look the volumes up again, because a claim may have been bound since the last time.
    volumes = worker.entry.volumes = await list_attachable_volumes(context.client, pod)
    node = context.status.node
    return check_attached(volumes, node) or await check_mounts(context.client, pod, node)
