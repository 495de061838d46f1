"""Look up a scheduling algorithm by name."""

from __future__ import annotations

from kube32_sim.scheduler.interface import SchedulingAlgorithm


def load_algorithm(name: str) -> type[SchedulingAlgorithm]:
    """Return the algorithm for a validated `--scheduler-profile` value. Only that one is imported, to start faster."""
    if name == "kubernetes":
        from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm

        return KubernetesAlgorithm
    if name == "kestrel":
        from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm

        return KestrelAlgorithm
    from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm

    return Kube32Algorithm
