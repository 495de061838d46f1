"""That the clients of a test find its cluster, no other one, and leave nothing in the user's home.

Most look at $KUBECONFIG when they are made.  Some have looked before, and keep what they saw.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any, Protocol

IN_CLUSTER_ENV_VARS = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")
"""Where a test runs in a pod, clients would find the cluster of that pod."""
DEFAULT_LOCATION_ATTR = "KUBE_CONFIG_DEFAULT_LOCATION"
CLIENT_PACKAGES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")
"""Official clients: the environment of the moment in which they were imported counts for them."""


class MonkeyPatchLike(Protocol):
    """pytest's MonkeyPatch."""

    def setenv(self, name: str, value: str, /) -> None: ...

    def delenv(self, name: str, raising: bool = ...) -> None: ...

    def setattr(self, target: Any, name: str, value: Any, /) -> None: ...


def use_kubeconfig(kubeconfig: Path, patching: MonkeyPatchLike) -> None:
    patching.setenv("KUBECONFIG", str(kubeconfig))
    patching.setenv("KUBECACHEDIR", str(kubeconfig.with_name("kubectl-cache")))
    patching.setenv("KUBERC", "off")
    for name in IN_CLUSTER_ENV_VARS:
        patching.delenv(name, raising=False)
    for package in CLIENT_PACKAGES:
        for module in (f"{package}.config", f"{package}.config.kube_config"):
            if hasattr(sys.modules.get(module), DEFAULT_LOCATION_ATTR):
                patching.setattr(sys.modules[module], DEFAULT_LOCATION_ATTR, str(kubeconfig))
    _clear_kr8s_cache()


def _clear_kr8s_cache() -> None:
    """kr8s answers every `api()` with the first one of the thread, which leads to the cluster of an earlier test."""
    kept = getattr(getattr(sys.modules.get("kr8s._api"), "Api", None), "_instances", None)
    if isinstance(kept, dict):
        kept.clear()
