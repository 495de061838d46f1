"""Make the official client and its relatives use a cluster once $KUBECONFIG names that cluster's kubeconfig.

They read the variable only at import. A program that sets it later would otherwise write to the user's real cluster.
Any other value has no effect on them, as without the simulator.
"""

import os
from collections.abc import Callable
from functools import cache, wraps
from os.path import expanduser, samestat  # A test may mock these in `os.path`.
from pathlib import Path
from types import ModuleType
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import unmocked_os
from kube32_sim.apimachinery.util.client_libraries import DEFAULT_LOCATION, list_config_modules

_kubeconfigs: set[Path] = set()  # of the running clusters
_followed_values: set[str] = set()  # of the variable, which have named such a file, even if its cluster has stopped
_replaced: list[tuple[ModuleType, str, str]] = []  # each module, with its earlier location and the one that it got


def add_kubeconfig(path: Path) -> None:
    _watch_variable()
    _kubeconfigs.add(path)
    _update_libraries(os.environ.get("KUBECONFIG") or "")  # A test may have mocked `get` to return None.


def remove_kubeconfig(path: Path) -> None:
    """Forget a file. While the variable still names it, loading it fails instead of leading to the user's cluster."""
    _kubeconfigs.discard(path)


@cache
def _watch_variable() -> None:
    """Wrap the two functions through which `os.environ` makes each change."""

    def watch(change: Callable[..., None]) -> Callable[..., None]:
        @wraps(change)
        def change_and_update(name: Any, *value: Any) -> None:
            change(name, *value)
            if os.fsdecode(name) == "KUBECONFIG":
                _update_libraries(os.fsdecode(value[0]) if value else "")

        return change_and_update

    vars(os).update(putenv=watch(os.putenv), unsetenv=watch(os.unsetenv))


def _update_libraries(value: str) -> None:
    while _replaced:
        module, earlier, given = _replaced.pop()
        if getattr(module, DEFAULT_LOCATION) == given:  # Otherwise, the program has chosen a location since.
            setattr(module, DEFAULT_LOCATION, earlier)
    if any(_is_same_file(named, own) for own in tuple(_kubeconfigs) for named in value.split(os.pathsep)):
        _followed_values.add(value)
    if value in _followed_values:
        for module in list_config_modules():
            _replaced.append((module, getattr(module, DEFAULT_LOCATION), value))
            setattr(module, DEFAULT_LOCATION, value)


def _is_same_file(named: str, own: Path) -> bool:
    try:
        return samestat(unmocked_os.stat(expanduser(named)), unmocked_os.stat(own))
    except OSError:
        return False
