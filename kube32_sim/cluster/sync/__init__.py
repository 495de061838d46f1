"""A cluster for programs that do not await: it runs in the event loop of a thread of its own.

with Cluster(nodes=2, clock="virtual") as cluster:
    cluster.advance("330s")
    pods = cluster.list("pods")

`Cluster.__enter__` answers a `BlockingCluster`, and so does the fixture `kube32` of the plugin for pytest
(`kube32_sim.testing`).  Every method waits for its answer; `cluster.aio` has the same methods for programs that await,
in an event loop of their own.
"""

from __future__ import annotations

from kube32_sim.cluster.sync.event_loop import acquire_loop, release_loop
from kube32_sim.cluster.sync.handle import AsyncCluster, BlockingCluster, start_blocking
from kube32_sim.cluster.sync.matching import Matching, matching

__all__ = ["AsyncCluster", "BlockingCluster", "Matching", "acquire_loop", "matching", "release_loop", "start_blocking"]
