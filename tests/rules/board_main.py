"""Run `kube32-sim` with boards that renew a lease of `NEVER` seconds once per second."""

from kube32_sim.cli import main
from kube32_sim.kubelet import board
from tests.support.waiting import NEVER

if __name__ == "__main__":
    board.RENEWALS = NEVER
    main()
