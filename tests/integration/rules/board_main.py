"""Run `kube32-sim` with boards that renew a lease of `NEVER` seconds once per second."""

from kube32_sim.cli.main import main
from kube32_sim.kubelet import kubelet, process
from tests.support.waiting import NEVER

if __name__ == "__main__":
    kubelet.RENEWALS_PER_LEASE = NEVER
    process.RENEWALS_PER_LEASE = 1  # The request timeout is the lease duration divided by this.
    main()
