"""Make the defaults from which Kubernetes clients pick a cluster lead to the simulator.

No client library is imported here. One that is imported later is configured then, or reads the environment.
"""

from __future__ import annotations

import atexit
import os
import shutil
import site
import sys
import tempfile
from argparse import Namespace
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import copy
from functools import cache
from os import getpid  # A test may mock it in `os`.
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary

import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_WINDOWS, is_link, unmocked_os
from kube32_sim.apimachinery.util.client_libraries import DEFAULT_LOCATION, PACKAGES, list_config_modules
from kube32_sim.testing.environment import (
    ISOLATED_VARIABLES,
    build_proxy_exemption,
    get_variable,
    has_proxy,
    is_cluster_selector,
    write_variables,
)
from kube32_sim.testing.isolation.address import ProcessAddress
from kube32_sim.testing.isolation.libraries import ClientSettings, when_library_imported
from kube32_sim.testing.isolation.user_clusters import split_kubeconfigs
from kube32_sim.testing.isolation.wrappers import Wrappers, replace_link

if TYPE_CHECKING:
    from kube32_sim.client.kubeconfig import Access

_HOME_VARIABLES = ("HOME", "USERPROFILE") if sys.platform == "win32" else ("HOME",)
_LINK = "current"  # leads to the target's kubeconfig, for the wrappers and the workers


class Target(NamedTuple):
    """A kubeconfig, and its connection settings unless it names the process's address."""

    kubeconfig: Path
    access: Access | None = None


def set_kubeconfig_variable(paths: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Set $KUBECONFIG, also for the libraries that have cached an earlier value."""
    monkeypatch.setenv("KUBECONFIG", paths)
    for (owner, name), value in _build_library_state(paths).items():
        if name != "_default":
            monkeypatch.setattr(owner, name, value)


def _build_library_state(location: str) -> dict[tuple[Any, str], Any]:
    """Return the attributes in which the imported libraries remember a cluster, with their values after import."""
    state: dict[tuple[Any, str], Any] = {(_find_class("kr8s._api", "Api"), "_instances"): {}}
    state |= {(module, DEFAULT_LOCATION): location for module in list_config_modules()}
    for package in PACKAGES:
        state |= {
            (_find_class(f"{package}.client.configuration", "Configuration"), "_default"): None,
            (_find_class(f"{package}.client.api_client", "ApiClient"), "_default"): None,
        }
    return {attribute: value for attribute, value in state.items() if hasattr(*attribute)}


def _find_class(module: str, name: str) -> Any:
    return getattr(sys.modules.get(module), name, None)


class Defaults:
    """The environment, the state of client libraries, the options of other pytest plugins, and the private home."""

    def __init__(self, options: Namespace, address: ProcessAddress, *, has_private_home: bool) -> None:
        self.process_target: Target | None = None
        self.has_removed_service_host = False
        # Without such a proxy, `no_proxy` would bypass a fixture's own, and turn off the system's on macOS and Windows.
        self.has_inherited_proxy = has_proxy(os.environ)
        self._targets: list[Target] = []  # The defaults lead to the last of these clusters of fixtures.
        self._saved: list[tuple[dict[str, str], dict[tuple[Any, str], Any]]] = []  # from before each of them started
        self._options = options
        self._address = address
        self._home_variables = _HOME_VARIABLES if has_private_home else ()
        self.wrappers: Wrappers | None = None
        self._replaced_paths: set[str] = set()
        self._seen_names: set[str] = set()  # of the variables that `_read_variables` has returned
        self._variables = self._read_variables()  # as this class last left them
        self._outdated = set(self._variables.items())  # the values that `repair` resets
        self._hosts: WeakKeyDictionary[Any, str] = WeakKeyDictionary()  # of the configurations that were created here
        self._directories: dict[int, Path] = {}  # by process ID, because a fork must not change its parent's files
        # Exit handlers run in reverse order. Register this one early, so that those of the suite still find the files.
        atexit.register(self._remove_directory)

    @property
    def target(self) -> Target:
        """Where the defaults lead."""
        return self._targets[-1] if self._targets else self.process_target or Target(self.directory / "kubeconfig")

    @property
    def current_kubeconfig(self) -> Path:
        """A path that keeps leading to the target's kubeconfig, except on Windows, where a link needs a privilege."""
        return self.target.kubeconfig if IS_WINDOWS else self.directory / _LINK

    def use_kubeconfig(self, kubeconfig: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        """Make clients load the simulator's kubeconfig, and keep kubectl away from the user's cache and preferences."""
        set_kubeconfig_variable(str(kubeconfig), monkeypatch)
        if kubeconfig.parent not in self._directories.values():  # Without a cluster, kubectl has nothing to cache.
            monkeypatch.setenv("KUBECACHEDIR", str(kubeconfig.with_name("kubectl-cache")))
        monkeypatch.setenv("KUBERC", "off")
        for name in ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"):
            monkeypatch.delenv(name, raising=False)
        if self.has_inherited_proxy:
            for name, hosts in build_proxy_exemption(os.environ).items():
                monkeypatch.setenv(name, hosts)

    def read_changed_kubeconfig(self) -> str | None:
        """Return $KUBECONFIG if other code has set it since this object was created or last set it."""
        value = os.environ.get("KUBECONFIG")
        return None if value == self._variables.get("KUBECONFIG") else value

    def enter(self, user_kubeconfigs: Collection[str] = ()) -> None:
        """Replace the defaults for good."""
        self._outdated.update(self._read_variables().items() - self._variables.items())
        if getpid() not in self._directories:
            self._create_directory()
        self._replaced_paths.update(user_kubeconfigs)
        self._apply()
        self._outdated.add(("KUBECONFIG", os.environ["KUBECONFIG"]))

    def configure_later_imports(self) -> None:
        """Configure each library as it is imported, because a program may create its client in the next line."""
        when_library_imported(
            "client.configuration", "Configuration", lambda _: self.configure_clients(keep_loaded=True)
        )

    def wrap_programs(self, servers: Mapping[str, str]) -> None:
        """Keep kubectl and Helm from a user's kubeconfig that a script names. See `Wrappers`."""
        if servers and not IS_WINDOWS:
            self.wrappers = Wrappers(self.directory / "bin", servers, self.directory / _LINK)

    def redirect_in_cluster_config(self) -> None:
        from kube32_sim.testing.isolation.in_cluster import imitate_pod  # Most runs do not have that setting.

        imitate_pod(self.prepare_client_settings, self.directory)

    def end_collection(self) -> None:
        """Remove the selectors that importing the tests has set, and leave later choices of $KUBECONFIG alone."""
        self.repair()
        self._remove_selectors()
        self._outdated = {(name, value) for name, value in self._outdated if name != "KUBECONFIG"}
        self._outdated.add(("KUBECONFIG", str(self.target.kubeconfig)))

    def list_changed_variables(self) -> set[str]:
        return {*self._seen_names, "PATH"}

    def resume(self) -> None:
        """Lead the libraries here again, after another run of pytest in this process has configured them."""
        for (owner, name), value in _build_library_state(get_variable(os.environ, "KUBECONFIG")).items():
            setattr(owner, name, value)
        self.configure_clients()

    def set_process_target(self, target: Target | None) -> None:
        previous, self.process_target = self.target, target
        if self.target.kubeconfig == previous.kubeconfig:
            self._write_files()
            self.configure_clients(keep_loaded=True)
        else:
            self._apply()

    def repair(self) -> None:
        """Give a fork its own files, and reset variables that have their values from before isolation or a cluster.

        `monkeypatch` and `mock.patch.dict(os.environ)` put back such values, or remove $KUBECONFIG, if isolation began,
        or a cluster started or stopped, while they were in effect. Any other value is the suite's own choice.
        """
        if getpid() not in self._directories:
            self.enter()
        # Reading all variables would be slow.
        values = {(name, os.environ[name]) for name in self._seen_names if name in os.environ}
        outdated = (values - self._variables.items()) & self._outdated
        if outdated or "KUBECONFIG" not in os.environ:
            write_variables({*dict(outdated), *self._variables.keys() - os.environ.keys()}, self._variables)

    @contextmanager
    def lead_to(self, target: Target) -> Iterator[None]:
        """Make the defaults lead to a cluster, and afterwards restore those from before."""
        self.repair()
        self._saved.append((self._read_variables(), {key: getattr(*key) for key in _build_library_state("")}))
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
                write_variables(self._read_variables() | self._variables, self._variables)
                for (owner, name), value in attributes.items():
                    setattr(owner, name, value)

    def _read_variables(self) -> dict[str, str]:
        """Return the environment variables that isolation changes."""
        names = [name for name in os.environ if ISOLATED_VARIABLES.fullmatch(name) or name in self._home_variables]
        self._seen_names.update(names)
        return {name: os.environ[name] for name in names}

    def _create_directory(self) -> None:
        self.directory = self._directories[getpid()] = Path(tempfile.mkdtemp(prefix="kube32-isolation-"))
        if self._home_variables and site.ENABLE_USER_SITE:
            # Without this, a Python subprocess would miss the packages of `pip install --user`.
            os.environ["PYTHONUSERBASE"] = site.getuserbase()
        os.environ.update(dict.fromkeys(self._home_variables, str(self.directory / "home")))

    def _remove_directory(self) -> None:
        if directory := self._directories.get(getpid()):
            shutil.rmtree(directory, ignore_errors=True)

    def _write_files(self) -> None:
        """Write the kubeconfig of the process's address and that of the private home, which a test may have changed."""
        if self.target.kubeconfig.parent == self.directory:
            self._replace_file(self.target.kubeconfig, self._address.kubeconfig_text.encode())
        if not IS_WINDOWS:
            replace_link(self.directory / _LINK, self.target.kubeconfig)
        if self._home_variables:
            with suppress(OSError):  # A test may have removed the cluster's file.
                self._remove_home_links()
                self._replace_file(self.directory / "home/.kube/config", self.target.kubeconfig.read_bytes())

    def _remove_home_links(self) -> None:
        """Remove a link that a test has put in place of the private home or its `.kube`, but not the link's target.

        Through such a link, we would overwrite the user's real kubeconfig, and later tests could reach its clusters.
        """
        for path in (self.directory / "home", self.directory / "home/.kube"):
            if is_link(path):
                unmocked_os.unlink(path)

    def _replace_file(self, path: Path, content: bytes) -> None:
        """Give a file this content atomically, because threads of the code under test may read it at any moment."""
        if not path.is_file() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            descriptor, new = tempfile.mkstemp(dir=self.directory)
            with open(descriptor, "wb") as file:
                file.write(content)
            os.replace(new, path)

    def _remove_selectors(self) -> None:
        self.has_removed_service_host |= bool(get_variable(os.environ, "KUBERNETES_SERVICE_HOST"))
        write_variables(filter(is_cluster_selector, self._read_variables()), {})

    def _apply(self) -> None:
        self._write_files()
        self._remove_selectors()
        self.use_kubeconfig(self.target.kubeconfig, pytest.MonkeyPatch())
        self._variables = self._read_variables()
        self.configure_clients()
        self.redirect_options()

    def configure_clients(self, *, keep_loaded: bool = False) -> None:
        """Set the default `Configuration` of the imported libraries, as their `load_kube_config` would.

        With `keep_loaded`, a configuration that the suite has loaded itself stays in place.
        """
        access = self.target.access
        host = access.server if access else self._address.url
        for package in PACKAGES:
            cls = _find_class(f"{package}.client.configuration", "Configuration")
            if cls is None or (keep_loaded and cls._default and self._hosts.get(cls._default, host) == host):
                continue
            configuration = copy(_create_prototype(cls))
            self.prepare_client_settings().apply_to(configuration)
            self._hosts[configuration] = host
            cls._default = configuration
            if api_client := _find_class(f"{package}.client.api_client", "ApiClient"):
                api_client._default = None  # A default client would take precedence over the default configuration.

    def prepare_client_settings(self) -> ClientSettings:
        """Return the target's settings, and write its CA to a file if it has one."""
        access = self.target.access
        if access is None:
            return ClientSettings(self._address.url)
        if not access.ca:
            return ClientSettings(access.server, access.token)
        ca_file = self.directory / f"ca-{hash(access.ca):x}.crt"
        if not ca_file.exists():
            ca_file.write_bytes(access.ca)
        return ClientSettings(access.server, access.token, str(ca_file))

    def prepare_worker_settings(self) -> ClientSettings:
        """Return settings for a process that may outlive the target. The address leads on to the next one."""
        settings = self.prepare_client_settings()
        return settings if settings.token or settings.ca_file else ClientSettings(self._address.url)

    def redirect_options(self) -> None:
        """Replace the user's kubeconfig in pytest's options, which a plugin may pass to a subprocess such as Helm."""
        self._replaced_paths.add(str(self.target.kubeconfig))
        for name, value in vars(self._options).items():
            if (
                value
                and isinstance(value, str | Path)
                and self._replaced_paths.intersection(split_kubeconfigs(str(value)))
            ):
                setattr(self._options, name, type(value)(self.target.kubeconfig))


@cache
def _create_prototype(configuration_class: type[Any]) -> Any:
    """Create a `Configuration` to copy. Its constructor is slow, and resets the levels of the library's loggers."""
    return configuration_class()
