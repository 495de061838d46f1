"""Import libraries before runs are forked, so that each run need not import them again."""

from __future__ import annotations

import importlib
import sys
import warnings
from collections.abc import Collection, Iterable
from contextlib import suppress

from kube32_sim.testing.exploration.errors import CLIENT_LIBRARIES

# Other packages are left out, because importing them may start a thread or connect to the cluster.
_OWN_AND_STANDARD = {"kube32_sim", "kube32_controllers", *sys.stdlib_module_names}
_LIBRARIES = {"uvloop", "yaml", "jwt", "cryptography", *CLIENT_LIBRARIES}


def list_preloadable_modules(known: Collection[str] = ()) -> list[str]:
    """Return the imported modules, other than the `known` ones, that are safe to import before a run."""
    modules = list(sys.modules.items())
    return [name for name, module in modules if name not in known and _is_preloadable(name, module)]


def _is_preloadable(name: str, module: object) -> bool:
    package = name.partition(".")[0]
    if package not in _LIBRARIES:
        return package in _OWN_AND_STANDARD
    # If a client library is itself the project under test, its package also contains the tests.
    return "test" not in name and "-packages" in str(getattr(module, "__file__", ""))


def preload(modules: Iterable[str]) -> None:
    with warnings.catch_warnings(action="ignore"):
        for name in modules:
            with suppress(ImportError):
                importlib.import_module(name)
