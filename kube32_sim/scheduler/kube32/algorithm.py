"""Schedule pods as kube32 does."""

from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.kube32.model import build_model
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm


class Kube32Algorithm(PolicyAlgorithm):
    """Selects the board with the most free memory and pins among the ready boards that have enough of each resource.

    Pins and peripherals are only counted. `kubelet.board.firewall` detects conflicts over a specific pin or bus.
    """

    name = "kube32"

    def __init__(self, firmware: Firmware = BASELINE) -> None:
        self.model = build_model(firmware)
        super().__init__()
