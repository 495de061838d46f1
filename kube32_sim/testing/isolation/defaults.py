"""Make the defaults from which Kubernetes clients pick a cluster lead to the simulator.

No client library is imported here. One that is imported later finds the cluster through the environment.
"""

from __future__ import annotations

import atexit
import os
import re
import shutil
import sys
import tempfile
from argparse import Namespace
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import copy
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary

import pytest

from kube32_sim.testing.environment import CLUSTER_SELECTORS
from kube32_sim.testing.isolation.connections import NOWHERE, split_kubeconfigs

if TYPE_CHECKING:
    from kube32_sim.client.kubeconfig import Access

_VARIABLES = re.compile(f"{CLUSTER_SELECTORS.pattern}|HOME|KUBECONFIG|KUBECACHEDIR|KUBERC")
_PACKAGES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")
_LOCATION = "KUBE_CONFIG_DEFAULT_LOCATION"  # the copy of $KUBECONFIG that these packages make at import

# An empty file would not do, because clients then fall back to localhost:8080 or to the credentials of their pod.
NOWHERE_KUBECONFIG = f"""\
apiVersion: v1
kind: Config
clusters: [{{name: kube32-sim, cluster: {{server: "{NOWHERE}"}}}}]
users: [{{name: kube32-sim, user: {{}}}}]
contexts: [{{name: kube32-sim, context: {{cluster: kube32-sim, user: kube32-sim}}}}]
current-context: kube32-sim
"""


class Target(NamedTuple):
    """A kubeconfig, and the connection settings of its cluster if it has one."""

    kubeconfig: Path
    access: Access | None = None


def _read_variables() -> dict[str, str]:
    """Return the environment variables that isolation changes."""
    return {name: os.environ[name] for name in filter(_VARIABLES.fullmatch, os.environ)}


def _write_variables(names: Iterable[str], values: Mapping[str, str]) -> None:
    """Give the named variables their `values`, and remove those that have none."""
    for name in names:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)


def use_kubeconfig(kubeconfig: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make clients load the kubeconfig, including libraries that have cached an earlier location."""
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig))
    monkeypatch.setenv("KUBECACHEDIR", str(kubeconfig.with_name("kubectl-cache")))
    monkeypatch.setenv("KUBERC", "off")
    for name in ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"):
        monkeypatch.delenv(name, raising=False)
    for (owner, name), value in _build_library_state(str(kubeconfig)).items():
        if name != "_default":
            monkeypatch.setattr(owner, name, value)


def _build_library_state(location: str) -> dict[tuple[Any, str], Any]:
    """Return the attributes in which the imported libraries remember a cluster, with their values after import."""
    state: dict[tuple[Any, str], Any] = {(_find_class("kr8s._api", "Api"), "_instances"): {}}
    for package in _PACKAGES:
        state |= {
            (sys.modules.get(f"{package}.config"), _LOCATION): location,
            (sys.modules.get(f"{package}.config.kube_config"), _LOCATION): location,
            (_find_class(f"{package}.client.configuration", "Configuration"), "_default"): None,
            (_find_class(f"{package}.client.api_client", "ApiClient"), "_default"): None,
        }
    return {attribute: value for attribute, value in state.items() if hasattr(*attribute)}


def _find_class(module: str, name: str) -> Any:
    return getattr(sys.modules.get(module), name, None)


class Defaults:
    """The environment, the home directory, the state of client libraries, and the options of other pytest plugins."""

    def __init__(self, options: Namespace) -> None:
        self.process_target: Target | None = None
        self._targets: list[Target] = []  # The defaults lead to the last of these clusters of fixtures.
        self._saved: list[tuple[dict[str, str], dict[tuple[Any, str], Any]]] = []  # from before each of them started
        self._options = options
        self._replaced_paths = set(split_kubeconfigs(os.environ.get("KUBECONFIG", "")))
        self._variables = _read_variables()  # as this class last left them
        self._outdated = set(self._variables.items())  # the values that `repair` resets
        self._hosts: WeakKeyDictionary[Any, str] = WeakKeyDictionary()  # of the configurations that were created here
        self._homes: dict[int, list[Path]] = {}  # by process ID, because exploration's forks run at the same time
        # Exit handlers run in reverse order. Register this one early, so that those of the suite still have a home.
        atexit.register(self._remove_homes)

    def enter(self, user_kubeconfigs: Collection[str] = ()) -> None:
        """Replace the defaults for good."""
        self._outdated.update(_read_variables().items() - self._variables.items())
        if os.getpid() not in self._homes or os.environ.get("HOME") != self._variables.get("HOME"):
            self._create_home()
        self._replaced_paths.update(user_kubeconfigs)
        self._apply()
        self._outdated.update(("KUBECONFIG", path) for path in (*user_kubeconfigs, os.environ["KUBECONFIG"]))

    def set_process_target(self, target: Target | None) -> None:
        previous, self.process_target = self._target, target
        if self._target.kubeconfig == previous.kubeconfig:
            self.configure_clients(keep_loaded=True)
        else:
            self._apply()

    def repair(self) -> None:
        """Give a fork its own home, and reset variables that have their values from before isolation or a cluster.

        `monkeypatch` and `mock.patch.dict(os.environ)` put back such values if isolation began, or a cluster started or
        stopped, while they were in effect. Any other value is the suite's own choice, and stays.
        """
        if os.getpid() not in self._homes:
            self.enter()
        if outdated := (_read_variables().items() - self._variables.items()) & self._outdated:
            _write_variables({*dict(outdated), *self._variables.keys() - os.environ.keys()}, self._variables)

    @contextmanager
    def lead_to(self, target: Target) -> Iterator[None]:
        """Make the defaults lead to a cluster, and afterwards restore those from before."""
        self.repair()
        self._saved.append((_read_variables(), {key: getattr(*key) for key in _build_library_state("")}))
        self._targets.append(target)
        self._apply()
        try:
            yield
        finally:
            self._outdated.add(("KUBECONFIG", str(target.kubeconfig)))
            index = self._targets.index(target)
            del self._targets[index]
            if index < len(self._targets):
                # A test has started a longer-lived cluster. That stays the default, and later restores what we saved.
                del self._saved[index + 1]
            else:
                self._apply()  # This covers the libraries that were imported while the cluster ran.
                self._variables, attributes = self._saved.pop()
                _write_variables(_read_variables() | self._variables, self._variables)
                for (owner, name), value in attributes.items():
                    setattr(owner, name, value)

    def _create_home(self) -> None:
        """Set $HOME to a private directory that has a link to each entry of the current one, except `.kube`."""
        real = Path(os.path.expanduser("~")).absolute()
        home = Path(tempfile.mkdtemp(prefix="kube32-home-"))
        self._homes.setdefault(os.getpid(), []).append(home)
        self._kube_directory = home / ".kube"
        if sys.platform != "win32":
            # In a container, the user's home may be missing or unreadable.
            names = os.listdir(real) if real.is_dir() and os.access(real, os.R_OK) else []
            with suppress(OSError):  # The file system may not support links.
                for name in set(names) - {".kube"}:
                    (home / name).symlink_to(real / name)
                os.environ["HOME"] = str(home)

    def _remove_homes(self) -> None:
        for home in self._homes.get(os.getpid(), ()):
            shutil.rmtree(home, ignore_errors=True)  # This removes links without following them.

    @property
    def _target(self) -> Target:
        return self._targets[-1] if self._targets else self.process_target or Target(self._kube_directory / "nowhere")

    def _apply(self) -> None:
        path = self._target.kubeconfig
        # The code under test may have edited or removed these files, and its threads may read them at any moment.
        self._kube_directory.mkdir(parents=True, exist_ok=True)
        new = self._kube_directory / "new"
        if path.parent == self._kube_directory and not (
            path.exists() and path.read_text("latin-1") == NOWHERE_KUBECONFIG
        ):
            new.write_text(NOWHERE_KUBECONFIG)
            new.replace(path)
        with suppress(OSError):  # Windows requires a privilege for links.
            new.symlink_to(path)
            new.replace(self._kube_directory / "config")
        _write_variables(filter(CLUSTER_SELECTORS.fullmatch, _read_variables()), {})
        use_kubeconfig(path, pytest.MonkeyPatch())
        self._variables = _read_variables()
        self.configure_clients()
        self.redirect_options()

    def configure_clients(self, *, keep_loaded: bool = False) -> None:
        """Set the default `Configuration` of the imported libraries, as their `load_kube_config` would.

        With `keep_loaded`, a configuration that the suite has loaded itself stays in place.
        """
        access = self._target.access
        host = access.server if access else NOWHERE
        for package in _PACKAGES:
            cls = _find_class(f"{package}.client.configuration", "Configuration")
            if cls is None or (keep_loaded and cls._default and self._hosts.get(cls._default, host) == host):
                continue
            configuration = copy(_create_prototype(cls))
            configuration.host = host
            configuration.api_key, configuration.api_key_prefix = {}, {}  # The copy would share these with all others.
            self._hosts[configuration] = host
            if access and access.token:
                # The name of the key depends on the library's version.
                configuration.api_key = dict.fromkeys(("authorization", "BearerToken"), f"Bearer {access.token}")
            if access and access.ca:
                configuration.ssl_ca_cert = str(self._kube_directory / f"ca-{hash(access.ca):x}.crt")
                if not os.path.exists(configuration.ssl_ca_cert):
                    Path(configuration.ssl_ca_cert).write_bytes(access.ca)
            cls._default = configuration
            if api_client := _find_class(f"{package}.client.api_client", "ApiClient"):
                api_client._default = None  # A default client would take precedence over the default configuration.

    def redirect_options(self) -> None:
        """Replace the user's kubeconfig in pytest's options, which a plugin may pass to a subprocess such as Helm."""
        self._replaced_paths.add(str(self._target.kubeconfig))
        for name, value in vars(self._options).items():
            if (
                value
                and isinstance(value, str | Path)
                and self._replaced_paths.intersection(split_kubeconfigs(str(value)))
            ):
                setattr(self._options, name, type(value)(self._target.kubeconfig))


@cache
def _create_prototype(configuration_class: type[Any]) -> Any:
    """Create a `Configuration` to copy. Its constructor is slow, and resets the levels of the library's loggers."""
    return configuration_class()
