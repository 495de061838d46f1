"""Find where the official Python client and its relatives remember $KUBECONFIG, without importing them."""

import sys
from types import ModuleType

PACKAGES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")
DEFAULT_LOCATION = "KUBE_CONFIG_DEFAULT_LOCATION"  # the copy of $KUBECONFIG that they make at import


def list_config_modules() -> list[ModuleType]:
    """Return the imported modules that have that copy."""
    names = (f"{package}.{module}" for package in PACKAGES for module in ("config", "config.kube_config"))
    return [sys.modules[name] for name in names if hasattr(sys.modules.get(name), DEFAULT_LOCATION)]
