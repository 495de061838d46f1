"""Create, load and close the copy of a cluster."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.admission import infer_admission
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import StandIns
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings


@asynccontextmanager
async def open_copy(
    state: ClusterState,
    profile: str,
    factory: ControlPlaneFactory,
    manifests: Sequence[Manifest] = (),
    max_pods: int = MAX_PODS,
) -> AsyncIterator[ClusterCopy]:
    """Yield a settled copy of a cluster that is ready for applying `manifests`.

    Raises:
        BackgroundTaskError: The copy has crashed. The end of the block may raise this, so give no answer before then.
    """
    cluster = ClusterCopy(state, profile, factory, infer_admission(state, manifests), max_pods)
    try:
        await cluster.load(manifests)
        StandIns(cluster).start()
        # Schedule pending pods and finish rollouts first, so that they are not attributed to the previewed change.
        await cluster.settle()
        cluster.loaded.failing_controllers.update(cluster.experiment.failed_pods)
        _report_initial_state(cluster)
        yield cluster
    finally:
        await cluster.close()
        # This replaces any error of the block, which may be a mere consequence of the crash.
        cluster.clock.crashes.raise_if_crashed()


def reopen_copy(cluster: ClusterCopy, manifests: Sequence[Manifest]) -> AbstractAsyncContextManager[ClusterCopy]:
    """Open a second copy of the original cluster, without the changes that have been made to `cluster`."""
    return open_copy(cluster.state, cluster.profile.scheduler, cluster.factory, manifests, cluster.max_pods)


def _report_initial_state(cluster: ClusterCopy) -> None:
    """Warn about the cluster as it was read, and about the pods that were scheduled while the copy first settled."""
    # The requests so far, such as the updates of nodes, only completed the copy. Real webhooks would not see them.
    warnings = cluster.experiment.warnings = Warnings(
        item for item in cluster.warnings if item.kind is not Kind.WEBHOOK_NOT_CALLED
    )
    warnings.extend((*cluster.state.warnings, *cluster.loaded.warnings))
    if cluster.profile.scheduler == "kube32" and not any(map(reports_free_resources, cluster.state.nodes)):
        honors_constraints = cluster.state.firmware.scheduling.honors_constraints
        ignored = "priorities, host ports and init containers" if honors_constraints else "cpu, taints and affinity"
        warnings.add(Kind.NO_BOARDS, map(get_name, cluster.state.nodes), ignored=ignored)
    log = cluster.experiment.log
    keys = [stored.key for stored in cluster.scope.list_active(PODS) if stored.uid in log.decisions]
    keys += (record.latest.key for record in log.created.values() if not record.is_deleted)
    warnings.add(Kind.SCHEDULED_FIRST, keys)
    # If the real scheduler has rejected such a pod, either the cluster has changed since or the copy lacks a rule.
    warnings.add(Kind.SCHEDULER_DISAGREES, (key for key in keys if key in cluster.loaded.unschedulable_pods))
