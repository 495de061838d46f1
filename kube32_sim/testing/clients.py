"""Point Kubernetes clients at a test's cluster and keep them out of the user's home directory."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any, Protocol

IN_CLUSTER_ENV_VARS = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")
"""Removed so that tests running in a pod do not connect to the surrounding cluster."""
DEFAULT_LOCATION_ATTR = "KUBE_CONFIG_DEFAULT_LOCATION"
# These client libraries read $KUBECONFIG when they are imported. If one has been imported already, changing the
# variable is not enough, and its stored default must be patched too.
CLIENT_PACKAGES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")


class MonkeyPatchLike(Protocol):
    """The subset of `pytest.MonkeyPatch` that this module uses."""

    def setenv(self, name: str, value: str, /) -> None: ...

    def delenv(self, name: str, raising: bool = ...) -> None: ...

    def setattr(self, target: Any, name: str, value: Any, /) -> None: ...


def use_kubeconfig(kubeconfig: Path, monkeypatch: MonkeyPatchLike) -> None:
    """Make clients use the kubeconfig, including libraries that have cached an earlier location."""
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig))
    monkeypatch.setenv("KUBECACHEDIR", str(kubeconfig.with_name("kubectl-cache")))
    monkeypatch.setenv("KUBERC", "off")
    for name in IN_CLUSTER_ENV_VARS:
        monkeypatch.delenv(name, raising=False)
    for package in CLIENT_PACKAGES:
        for module in (f"{package}.config", f"{package}.config.kube_config"):
            if hasattr(sys.modules.get(module), DEFAULT_LOCATION_ATTR):
                monkeypatch.setattr(sys.modules[module], DEFAULT_LOCATION_ATTR, str(kubeconfig))
    _clear_kr8s_cache()


def _clear_kr8s_cache() -> None:
    """Clear the clients that kr8s caches per thread, which may point to an earlier test's cluster."""
    instances = getattr(getattr(sys.modules.get("kr8s._api"), "Api", None), "_instances", None)
    if isinstance(instances, dict):
        instances.clear()
