"""Recognize pyfakefs, under which a cluster can neither read its data nor write its kubeconfig.

Never pause it instead. A pause unloads the modules that were imported under it, so a test's mocks in them no longer
apply. It also lets the test's threads reach the disk.
"""

import sys

# The remedy must work whatever the scope of pyfakefs is. Listing `kube32` first does not help under `fs_module`.
PYFAKEFS_REFUSAL = (
    "kube32-sim cannot start a cluster while pyfakefs is active, because it needs real files. Start the cluster "
    "before pyfakefs. In pytest, let the test use kube32_session as its cluster, and also make that the first "
    'argument of an autouse fixture with scope="session" in your top-level conftest.py. If such a fixture already '
    'starts pyfakefs, add it to that one. For a cluster per test, see "Keep a fake file system" in the guide '
    '"Test with pytest" (docs/how-to/testing.md).'
)


def is_pyfakefs_active() -> bool:
    """Return whether pyfakefs fakes the file system now. Old versions do not say, and count as inactive."""
    patcher_class = getattr(sys.modules.get("pyfakefs.fake_filesystem_unittest"), "Patcher", None)
    return getattr(getattr(patcher_class, "PATCHER", None), "is_patching", False)
