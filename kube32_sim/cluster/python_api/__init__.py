"""The public Python API, whose names users import from `kube32_sim` and `kube32_sim.testing`.

`handle.py` has `Cluster` and both handles. `operations.py` implements their methods once, and `running.py` runs the
engine for them.
"""

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX, hide_time_mocks

with hide_time_mocks():  # The first cluster imports this package, possibly in the middle of a test.
    from kube32_sim.apimachinery.errors import ApiError
    from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
    from kube32_sim.cluster.python_api.handle import AsyncKube32, Cluster, Kube32
    from kube32_sim.cluster.python_api.matching import Matching, matching
    from kube32_sim.cluster.python_api.program import Program
    from kube32_sim.features.history.request_log import ClientRequest
    from kube32_sim.kubelet.runtime.exec_functions import ExecRequest, ExecResult
    from kube32_sim.options import EtcdTlsOptions, LeaderElectionOptions, Limits, ServeOptions
    from kube32_sim.options.errors import OptionError, UnknownOptionError
    from kube32_sim.storage.interface import StoreError

    if not IS_LINUX:
        import psutil  # noqa: F401 - The cluster's thread would otherwise import it under a test's mocks.

__all__ = [
    "ApiError",
    "AsyncKube32",
    "BackgroundTaskError",
    "ClientRequest",
    "Cluster",
    "EtcdTlsOptions",
    "ExecRequest",
    "ExecResult",
    "Kube32",
    "LeaderElectionOptions",
    "Limits",
    "Matching",
    "OptionError",
    "Program",
    "ServeOptions",
    "StoreError",
    "UnknownOptionError",
    "matching",
]
