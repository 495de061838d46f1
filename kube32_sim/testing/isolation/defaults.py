"""Make the defaults from which Kubernetes clients pick a cluster lead to the simulator, and restore them.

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
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from copy import copy
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary

import pytest

from kube32_sim.testing.isolation.connections import DEFAULT_KUBECONFIG, NOWHERE, split_kubeconfigs

if TYPE_CHECKING:
    from kube32_sim.client.kubeconfig import Access

_SELECTORS = re.compile(r"KUBERNETES_(SERVICE_.*|MASTER)|HELM_KUBE.*|K8S_AUTH_.*|KUBE_(CONFIG_PATHS?|HOST)")
"""The variables with which in-cluster clients, Helm, Ansible and Terraform select a cluster despite $KUBECONFIG."""
_VARIABLES = re.compile(f"{_SELECTORS.pattern}|HOME|KUBECONFIG|KUBECACHEDIR|KUBERC")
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


def read_variables() -> dict[str, str]:
    """Return the environment variables that isolation changes."""
    return {name: os.environ[name] for name in filter(_VARIABLES.fullmatch, os.environ)}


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
    """The environment, the home directory, the state of client libraries, and the options of other pytest plugins.

    Attributes:
        targets: The clusters of the fixtures that are set up. The defaults lead to the last one.
        process_target: Where they lead otherwise, if the whole process is isolated.
        outer_variables: The environment that `restore` returns to.
    """

    def __init__(self, options: Namespace, user_kubeconfigs: Collection[str]) -> None:
        self.targets: list[Target] = []
        self.process_target: Target | None = None
        self.outer_variables: dict[str, str | None] = {}
        self._options = options
        # In an xdist worker, options may also default to the kubeconfig of the main process's simulator.
        self._replaced_kubeconfigs = {*user_kubeconfigs, *split_kubeconfigs(os.environ.get("KUBECONFIG", ""))}
        self._outer_attributes: dict[tuple[Any, str], Any] = {}
        self._outer_options: dict[str, Any] = {}
        self._hosts: WeakKeyDictionary[Any, str] = WeakKeyDictionary()  # of the configurations that were created here
        # The key is a process ID and a real home. Exploration's forks run at the same time, so each needs its own.
        self._homes: dict[tuple[int, Path], Path] = {}
        # Exit handlers run in reverse order. Register this one early, so that those of the suite still have a home.
        atexit.register(self._remove_homes)

    def enter(self) -> None:
        """Replace the defaults."""
        self._outer_attributes = {attribute: getattr(*attribute) for attribute in _build_library_state("")}
        self._outer_options = {}
        for name in filter(_SELECTORS.fullmatch, read_variables()):
            del os.environ[name]
        self._enter_home()
        self._apply()

    def restore(self) -> None:
        """Undo `enter`. A library that was imported in between gets the state that it would have had otherwise."""
        for name in {*read_variables(), *self.outer_variables}:
            if (value := self.outer_variables.get(name)) is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        initial = _build_library_state(os.environ.get("KUBECONFIG", os.path.expanduser(DEFAULT_KUBECONFIG)))
        for (owner, name), value in (initial | self._outer_attributes).items():
            setattr(owner, name, value)
        vars(self._options).update(self._outer_options)

    @contextmanager
    def lead_to(self, target: Target) -> Iterator[None]:
        """Make the defaults lead to a cluster. The context must be entered and left under isolation."""
        self.targets.append(target)
        self._apply()
        try:
            yield
        finally:
            self.targets.remove(target)
            self._apply()

    def _enter_home(self) -> None:
        """Set $HOME to a private directory that has a link to each entry of the current one, except `.kube`."""
        real = Path(os.path.expanduser("~")).absolute()
        if (os.getpid(), real) not in self._homes:
            private = Path(tempfile.mkdtemp(prefix="kube32-home-"))
            self._homes[os.getpid(), real] = self._homes[os.getpid(), private] = private
        home = self._homes[os.getpid(), real]
        self._kube_directory = home / ".kube"
        if os.name == "posix":
            # In a container, the user's home may be missing or unreadable.
            names = os.listdir(real) if real.is_dir() and os.access(real, os.R_OK) else []
            with suppress(OSError):  # The file system may not support links.
                for name in set(names) - {".kube", *os.listdir(home)}:
                    (home / name).symlink_to(real / name)
                os.environ["HOME"] = str(home)

    def _remove_homes(self) -> None:
        for home in {home for (pid, _), home in self._homes.items() if pid == os.getpid()}:
            shutil.rmtree(home, ignore_errors=True)  # This removes links without following them.

    @property
    def nowhere(self) -> Target:
        return Target(self._kube_directory / "nowhere")

    @property
    def _target(self) -> Target:
        return self.targets[-1] if self.targets else self.process_target or self.nowhere

    def _apply(self) -> None:
        target = self._target
        # Check the files every time, because the code under test may have edited or removed them.
        if not os.path.isdir(self._kube_directory):
            self._kube_directory.mkdir(parents=True)
        path = self.nowhere.kubeconfig
        if target.kubeconfig == path and not (path.exists() and path.read_bytes() == NOWHERE_KUBECONFIG.encode()):
            path.write_bytes(NOWHERE_KUBECONFIG.encode())
        link = self._kube_directory / "config"
        link.unlink(missing_ok=True)
        with suppress(OSError):  # Windows requires a privilege for links.
            link.symlink_to(target.kubeconfig)
        use_kubeconfig(target.kubeconfig, pytest.MonkeyPatch())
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
        for name, value in vars(self._options).items():
            if (
                value
                and isinstance(value, str | Path)
                and self._replaced_kubeconfigs.intersection(split_kubeconfigs(str(value)))
            ):
                self._outer_options.setdefault(name, value)
                self._replaced_kubeconfigs.add(str(self._target.kubeconfig))
                setattr(self._options, name, type(value)(self._target.kubeconfig))


@cache
def _create_prototype(configuration_class: type[Any]) -> Any:
    """Create a `Configuration` to copy. Its constructor is slow, and resets the levels of the library's loggers."""
    return configuration_class()
