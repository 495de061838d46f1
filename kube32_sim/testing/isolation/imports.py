"""Call a function as soon as a module has been imported, so that patching a module does not need to import it."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any

__tracebackhide__ = True

_callbacks: dict[str, Callable[[ModuleType], None]] = {}  # by the name of the module


def when_imported(names: Iterable[str], attribute: str, callback: Callable[[Any], None]) -> None:
    """Call a function with an attribute of each module, now or after its import, in place of any earlier function.

    A project's stub of the module may lack the attribute, and is then left alone.
    """

    def call_with_attribute(module: ModuleType | None) -> None:
        if (value := getattr(module, attribute, None)) is not None:
            callback(value)

    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
    for name in names:
        _callbacks[name] = call_with_attribute
        call_with_attribute(sys.modules.get(name))


class _Finder:
    @staticmethod
    def find_spec(name: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target) if name in _callbacks else None
        if spec is not None and spec.loader is not None:
            spec.loader.exec_module = partial(_execute, spec.loader.exec_module)  # type: ignore[method-assign]
        return spec


def _execute(exec_module: Callable[[ModuleType], None], module: ModuleType) -> None:
    exec_module(module)
    # The loader of a zip file goes on to load other modules.
    if callback := _callbacks.get(module.__name__):
        callback(module)
