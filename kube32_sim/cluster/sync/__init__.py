"""Synchronous API for a cluster that runs in a background thread.

Both `with Cluster(...)` and the `kube32` pytest fixture provide a `BlockingCluster`::

    with Cluster(nodes=2, clock="virtual") as cluster:
        cluster.advance("330s")
        pods = cluster.list("pods")
"""

from __future__ import annotations

from kube32_sim.cluster.sync.event_loop import acquire_loop, release_loop
from kube32_sim.cluster.sync.handle import AsyncCluster, BlockingCluster
from kube32_sim.cluster.sync.matching import Matching, matching
from kube32_sim.features.request_log import ClientRequest
from kube32_sim.kubelet.runtime.exec_functions import ExecRequest, ExecResult

__all__ = [
    "AsyncCluster",
    "BlockingCluster",
    "ClientRequest",
    "ExecRequest",
    "ExecResult",
    "Matching",
    "acquire_loop",
    "matching",
    "release_loop",
]
