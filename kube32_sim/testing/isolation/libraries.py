"""Configure the official client and its relatives, without importing them. Scripts use this module too."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any, NamedTuple

from kube32_sim.apimachinery.util.client_libraries import PACKAGES


class ClientSettings(NamedTuple):
    """What a library would load from the simulator's kubeconfig."""

    host: str
    token: str = ""
    ca_file: str | None = None

    def apply_to(self, configuration: Any) -> None:
        configuration.host = self.host
        configuration.ssl_ca_cert = self.ca_file
        configuration.api_key, configuration.api_key_prefix = {}, {}  # A copy shares these with its original.
        if self.token:
            # The name of the key depends on the library's version.
            configuration.api_key = dict.fromkeys(("authorization", "BearerToken"), f"Bearer {self.token}")


class ImportHook:
    """An entry for `sys.meta_path`, which calls a function as soon as any of the packages has run a certain module."""

    def __init__(self, submodule: str, on_import: Callable[[ModuleType], None]) -> None:
        self.module_names = {f"{package}.{submodule}" for package in PACKAGES}
        self._on_import = on_import

    def find_spec(self, name: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target) if name in self.module_names else None
        if spec is not None and spec.loader is not None:
            spec.loader.exec_module = partial(self._execute, spec.loader.exec_module)  # type: ignore[method-assign]
        return spec

    def _execute(self, exec_module: Callable[[ModuleType], None], module: ModuleType) -> None:
        exec_module(module)
        self._on_import(module)
