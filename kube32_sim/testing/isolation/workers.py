"""Isolate the workers of multiprocessing, whichever start method they have.

A new interpreter has none of our patches, and a worker of the fork server has the variables from that server's
start. A plain fork has both, but they would stay as they are while the tests move on, and pytest would not hear of a
refusal. So every worker installs a guard of its own, which reports to a file.

Workers import this module, so it must not import pytest.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from io import FileIO  # A test may have mocked `open`.
from json import dumps, loads
from os import getpid
from pathlib import Path
from typing import Any, Literal, NamedTuple

import kube32_sim
from kube32_sim.apimachinery.mock_defenses.unmocked import is_file, read_real_file
from kube32_sim.apimachinery.util.client_libraries import DEFAULT_LOCATION, list_config_modules
from kube32_sim.testing.environment import ISOLATED_VARIABLES, write_variables
from kube32_sim.testing.isolation.guard import Guard
from kube32_sim.testing.isolation.imports import when_imported
from kube32_sim.testing.isolation.libraries import ClientSettings, when_library_imported
from kube32_sim.testing.isolation.user_clusters import UserClusters

__tracebackhide__ = True

type ReportKind = Literal["refusal", "warning"]

_REPORTS_FILE = "worker-reports"
# The worker does not have pytest's `sys.path` yet, which may be the only way to this package.
_BOOTSTRAP = f"""
import pickle, sys
sys.path.insert(0, {str(Path(kube32_sim.__file__).parents[1])!a})
import kube32_sim
del sys.path[0]
from {__name__} import isolate_new_interpreter
isolate_new_interpreter(*pickle.loads(arguments))
"""


class WorkerSettings(NamedTuple):
    """What a worker needs to know about the isolation of its parent.

    Attributes:
        directory: Where the pytest process keeps the files of isolation.
        target: The simulator's kubeconfig at present.
        kubeconfig: A path that leads to that file, and later to those of other tests.
    """

    clusters: UserClusters
    directory: Path
    target: Path
    kubeconfig: Path
    client: ClientSettings
    is_in_cluster: bool
    has_inherited_proxy: bool


class _Bootstrap:
    """Isolates the process that unpickles it."""

    def __init__(self, settings: WorkerSettings) -> None:
        import pickle

        self._arguments = pickle.dumps((settings, _read_variables()))

    def __reduce__(self) -> tuple[Any, ...]:
        return exec, (_BOOTSTRAP, {"arguments": self._arguments})


def watch_workers(guard: Guard, get_settings: Callable[[], WorkerSettings]) -> None:
    """Isolate the workers that this process starts from now on."""
    when_imported(["multiprocessing.spawn"], "get_preparation_data", partial(_patch_spawning, guard, get_settings))
    when_imported(["multiprocessing.process"], "BaseProcess", partial(_patch_forking, guard, get_settings))


def _patch_spawning(guard: Guard, get_settings: Callable[[], WorkerSettings], get_data: Callable[..., Any]) -> None:
    """Add isolation to what a worker of `spawn` or `forkserver` unpickles before it imports the user's code."""

    def add_bootstrap(original: Callable[[str], dict[str, Any]], name: str) -> dict[str, Any]:
        return original(name) | {"kube32_isolation": _Bootstrap(get_settings())}

    guard.patch(sys.modules[get_data.__module__], ["get_preparation_data"], add_bootstrap)


def _patch_forking(guard: Guard, get_settings: Callable[[], WorkerSettings], process_class: type) -> None:
    """Isolate a worker of `fork` in the method with which it begins."""
    pid = getpid()

    def isolate_and_run(bootstrap: Callable[..., int], /, *args: Any, **named: Any) -> int:
        if getpid() != pid:  # The other workers call this method too, but have been isolated by then.
            _isolate(get_settings(), _read_variables())
        return bootstrap(*args, **named)

    guard.patch(process_class, ["_bootstrap"], isolate_and_run)


def isolate_new_interpreter(settings: WorkerSettings, variables: dict[str, str]) -> None:
    _isolate(settings, variables)
    if settings.is_in_cluster:
        from kube32_sim.testing.isolation.in_cluster import imitate_pod

        imitate_pod(lambda: settings.client, settings.directory)


def _isolate(settings: WorkerSettings, variables: dict[str, str]) -> None:
    """Give this worker its parent's variables, a guard, and defaults that lead to the simulator."""
    if variables.get("KUBECONFIG") == str(settings.target):  # Any other value is the suite's own choice.
        variables["KUBECONFIG"] = str(settings.kubeconfig)
        for module in list_config_modules():
            setattr(module, DEFAULT_LOCATION, variables["KUBECONFIG"])
    write_variables(_read_variables() | variables, variables)
    guard = Guard(settings.clusters, lambda: settings.kubeconfig, partial(_report, settings.directory, "warning"))
    guard.record_refusal = partial(_report, settings.directory, "refusal")
    guard.has_inherited_proxy = settings.has_inherited_proxy
    guard.backups.own_link = str(settings.kubeconfig)
    guard.backups.save_original(settings.kubeconfig)
    guard.install()
    when_library_imported("client.configuration", "Configuration", partial(_set_default_configuration, settings.client))
    watch_workers(guard, lambda: settings)


def _set_default_configuration(client: ClientSettings, configuration_class: Any) -> None:
    if configuration_class._default is None:  # A fork has its parent's, which the suite may have loaded.
        configuration = configuration_class()
        client.apply_to(configuration)
        configuration_class._default = configuration


def _read_variables() -> dict[str, str]:
    return {name: os.environ[name] for name in os.environ if ISOLATED_VARIABLES.fullmatch(name)}


def _report(directory: Path, kind: ReportKind, text: str) -> None:
    # One write in append mode does not mix with those of other workers. The directory is gone once pytest has ended.
    with suppress(OSError), FileIO(directory / _REPORTS_FILE, "a") as file:
        file.write(f"{dumps([kind, text])}\n".encode())


class WorkerReports:
    """Reads what the workers have reported."""

    def __init__(self) -> None:
        self._offsets: dict[str, int] = {}  # A fork that runs tests has a directory of its own.

    def read_new(self, directory: Path) -> Iterator[tuple[ReportKind, str]]:
        if is_file(path := f"{directory}/{_REPORTS_FILE}"):  # This runs several times for each test.
            start = self._offsets.get(path, 0)
            content = read_real_file(path)
            end = self._offsets[path] = content.rfind(b"\n") + 1
            yield from map(loads, content[start:end].splitlines())
