"""Start an in-process API server, and set up the objects that many of its tests need."""

from __future__ import annotations

from typing import Any

from kube32_sim.cluster.cluster import Cluster


def bare_cluster(**options: Any) -> Cluster:
    """Return a cluster with the rules of Kubernetes, and without controllers or nodes."""
    return Cluster(profile="kubernetes", controllers="none", nodes=0, **options)
