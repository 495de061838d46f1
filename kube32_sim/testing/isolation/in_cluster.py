"""Serve a program that is written for a pod, in the test process or a script, for `kube32_in_cluster = true`."""

from __future__ import annotations

import builtins
import io
import re
import sys
from collections.abc import Callable
from functools import partial
from os import PathLike, fsdecode
from pathlib import Path
from typing import Any

from kube32_sim.testing import patches
from kube32_sim.testing.isolation.libraries import ClientSettings, when_library_imported

# In most images, /var/run is a link to /run. On Windows, pathlib and `os.path.join` write backslashes.
_NAMESPACE_PATH = re.compile(r"(/var)?/run/secrets/kubernetes\.io/serviceaccount/namespace".replace("/", r"[/\\]+"))


def imitate_pod(get_settings: Callable[[], ClientSettings], directory: Path) -> None:
    """Lead `load_incluster_config` to the simulator, and the ServiceAccount's namespace to a file in `directory`."""
    when_library_imported("config.incluster_config", "InClusterConfigLoader", partial(_replace_loader, get_settings))
    namespace_file = directory / "namespace"
    if not namespace_file.exists():  # Other workers may be reading it.
        namespace_file.write_bytes(b"default")
    replacement = patches.Builtin(open, partial(_open, open, namespace_file))
    for module in (builtins, io):  # pathlib calls `io.open`.
        patches.replace(module, "open", replacement)


def _replace_loader(get_settings: Callable[[], ClientSettings], loader: type) -> None:
    """Replace the method that `load_incluster_config` calls, because programs import that function by name."""
    module = sys.modules[loader.__module__]

    # This cannot call `load_kube_config`, which is a coroutine function in the asyncio libraries.
    def load_and_set(_: object, client_configuration: Any = None) -> None:
        configuration = client_configuration or module.Configuration()
        get_settings().apply_to(configuration)
        if client_configuration is None:
            module.Configuration.set_default(configuration)

    patches.replace(loader, "load_and_set", load_and_set)


def _open(original: patches.Function, namespace_file: Path, /, file: Any, *args: Any, **named: Any) -> Any:
    __tracebackhide__ = True
    is_namespace = isinstance(file, str | bytes | PathLike) and _NAMESPACE_PATH.fullmatch(fsdecode(file))
    return original(namespace_file if is_namespace else file, *args, **named)
