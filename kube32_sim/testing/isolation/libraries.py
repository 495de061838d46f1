"""Configure the official client and its relatives, without importing them. Scripts and workers use this module too."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from kube32_sim.apimachinery.util.client_libraries import PACKAGES
from kube32_sim.testing.isolation.imports import when_imported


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


def when_library_imported(submodule: str, attribute: str, callback: Callable[[Any], None]) -> None:
    """Call a function with an attribute of a module in each of the packages, now or after its import."""
    when_imported([f"{package}.{submodule}" for package in PACKAGES], attribute, callback)
