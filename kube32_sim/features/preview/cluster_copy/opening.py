"""Create, load and close the copy of a cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.admission import infer_admission
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import StandIns
from kube32_sim.features.preview.source.state import ClusterState


@asynccontextmanager
async def open_copy(
    state: ClusterState,
    profile: str,
    factory: ControlPlaneFactory,
    manifests: Sequence[Manifest] = (),
    max_pods: int = MAX_PODS,
) -> AsyncIterator[ClusterCopy]:
    """Yield a settled copy of a cluster that is ready for applying `manifests`."""
    cluster = ClusterCopy(state, profile, factory, infer_admission(state, manifests), max_pods)
    try:
        await cluster.load(manifests)
        StandIns(cluster).start()
        # Schedule pending pods and finish rollouts first, so that they are not attributed to the previewed change.
        await cluster.settle()
        yield cluster
    finally:
        await cluster.close()
