"""Schedule pods as kube32 does."""

from __future__ import annotations

from kube32_sim.scheduler.kube32.model import MODEL
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm


class Kube32Algorithm(PolicyAlgorithm):
    """Selects the board with the most free memory and pins among the ready boards that have enough of each resource.

    Pins and peripherals are only counted. `kubelet.board.firewall` detects conflicts over a specific pin or bus.
    """

    name = "kube32"
    model = MODEL
    reclaims_pods = True
