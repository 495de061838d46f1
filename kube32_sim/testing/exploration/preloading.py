"""Import libraries before runs are forked, so that each run need not import them again."""

from __future__ import annotations

import importlib
import sys
import warnings
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice

from kube32_sim.testing.exploration.errors import CLIENT_LIBRARIES

# Only the packages in these two sets are imported ahead of a run. Importing any other package might start a thread or
# connect to the cluster.
_OWN_AND_STANDARD = {"kube32_sim", "kube32_controllers", *sys.stdlib_module_names}
_LIBRARIES = {"uvloop", "yaml", "jwt", "cryptography", *CLIENT_LIBRARIES}


def list_preloadable_modules(start: int = 0) -> list[str]:
    """Return the imported modules, apart from the first `start`, that are safe to import before a run."""
    # Iterate from the end, to avoid touching the entries that a forked process has inherited. Reading an object changes
    # its reference count, which makes the kernel copy the page of memory that it is on.
    newest = list(islice(reversed(sys.modules.items()), max(0, len(sys.modules) - start)))
    return [name for name, module in reversed(newest) if _is_preloadable(name, module)]


def _is_preloadable(name: str, module: object) -> bool:
    package = name.partition(".")[0]
    if package not in _LIBRARIES:
        return package in _OWN_AND_STANDARD
    # Preload only installed modules that are not tests. If a client library is itself the project under test, its
    # package also contains the test suite, which each run must import for itself.
    return "test" not in name and "-packages" in str(getattr(module, "__file__", ""))


def preload(modules: Iterable[str]) -> None:
    with warnings.catch_warnings(action="ignore"):
        for name in modules:
            with suppress(ImportError):
                importlib.import_module(name)
