"""The methods with which Python code uses a cluster, in a blocking and an asynchronous form.

Both `with Cluster(...)` and the `kube32` pytest fixture provide a `BlockingCluster`::

    with Cluster(nodes=2, clock="virtual") as cluster:
        cluster.advance("330s")
        pods = cluster.list("pods")
"""

from __future__ import annotations

from kube32_sim.cluster.event_loop import acquire_loop, release_loop
from kube32_sim.cluster.python_api.handle import AsyncCluster, BlockingCluster
from kube32_sim.cluster.python_api.matching import Matching, matching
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
