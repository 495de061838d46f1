"""Import what a cluster cannot import twice, before a test can unload it.

The end of `patch.dict(sys.modules, ...)` unloads every module that was first imported under it, and so does the end of
pyfakefs. The simulator imports much of its code on first use, which may be in the middle of such a test.
"""

import sys
import warnings
from contextlib import suppress
from importlib import import_module

from kube32_sim.apimachinery.mock_defenses.unmocked import UNIX_EPOCH, hide_time_mocks
from kube32_sim.testing.clusters import PRELOADED_LIBRARIES

# The native code of these libraries refuses a second import, or keeps the Python classes of the first.
_LIBRARIES = ("cel_expr_python.cel", "cryptography.x509", "google.protobuf.descriptor_pb2", "numpy", "re2", "yaml")
# Objects of these modules outlive a test, in a cache or in a session's cluster. A second copy of a module would not
# recognize their classes, or catch their exceptions.
_OWN_MODULES = (
    "kube32_sim.apis.cel.rules",
    "kube32_sim.apiserver.admission.policy.mutating",
    "kube32_sim.apiserver.admission.policy.validating",
    "kube32_sim.scheduler.kubernetes.evaluator",
    "kube32_sim.shell.programs",
)


def preload_modules() -> None:
    """Import the simulator, and try to import the modules that only some clusters need.

    Record the modules of native libraries that this call adds to `sys.modules` in `PRELOADED_LIBRARIES`.
    """
    already_loaded = set(sys.modules)
    import_module("kube32_sim.cluster.python_api")
    import_module("kube32_sim.testing.cluster_options")
    # A broken or outdated library must not disturb a suite that never uses it. A cluster that does need the library
    # imports it again, and reports the error then.
    with hide_time_mocks(), warnings.catch_warnings(action="ignore"):
        for name in (*_LIBRARIES, *_OWN_MODULES):
            with suppress(Exception):
                import_module(name)
        # The native code of cryptography saves the class `datetime` when it first converts a date. If that happened
        # under freezegun, no later cluster could issue a certificate.
        with suppress(Exception):
            import_module("cryptography.x509").RevokedCertificateBuilder(1, UNIX_EPOCH).build()
    packages = {name.partition(".")[0] for name in _LIBRARIES}
    added = set(sys.modules) - already_loaded
    PRELOADED_LIBRARIES.update({name: sys.modules[name] for name in added if name.partition(".")[0] in packages})
