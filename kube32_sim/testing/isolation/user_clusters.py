"""Decide which clusters are the user's.

They are the servers in the files below `~/.kube` and in every file that $KUBECONFIG has named, and the address in
$KUBERNETES_SERVICE_HOST. So are the proxies in those files that hide where a request goes. A port that this process has
bound is never the user's.

Like `kubeconfig_files`, this code must not call a test's mocks, so it imports functions by name.
"""

from __future__ import annotations

import json
import os
import re
from _socket import getaddrinfo  # Tests mock the one of `socket`, and count its calls.
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache
from os import getcwd
from os.path import expanduser, join, normpath
from urllib.parse import urlsplit

from kube32_sim.apimachinery.util.hosts import format_url_host, is_loopback
from kube32_sim.testing.environment import get_variable
from kube32_sim.testing.isolation.kubeconfig_files import (
    FileVersion,
    KubeDirectory,
    identify_file,
    read_proxy_urls,
    read_urls,
)

_SOURCES_VARIABLE = "KUBE32_USER_CLUSTERS"
_DEFAULT_PORTS = {"http": 80, "socks5": 1080, "socks5h": 1080}
# k3d writes 0.0.0.0 into kubeconfigs, and a connection to that address arrives at the loopback interface.
_LOOPBACK_ALIASES = ("0.0.0.0", "::", "::1")


def split_kubeconfigs(text: str) -> list[str]:
    """Return the paths in a value of $KUBECONFIG."""
    return [expanduser(path) for path in text.split(os.pathsep) if path]


class UserClusters:
    """The addresses of the user's clusters, and the files that list them. Any thread may call its methods.

    The `find_*` methods return a text that names a user's cluster and its file, or None.

    Attributes:
        home: The user's home directory, even if $HOME is a private one.
        inherited_kubeconfigs: The files that $KUBECONFIG named when the user started pytest.
        initial_kubeconfigs: Those, and `~/.kube/config`.
        named_kubeconfigs: Those, and the files that the variable has named since.
        own_pids: The test process and its scripts of `kube32.start`. Scripts and workers get a copy of this object.
    """

    def __init__(self) -> None:
        home = expanduser("~")
        self.own_pids = {os.getpid()}
        self.named_kubeconfigs: set[str] = set()
        self._servers: dict[int, dict[str, str]] = {}  # descriptions by port and host
        self._bound_hosts: dict[int, frozenset[str]] = {}  # by port
        self._read_versions: dict[str, FileVersion | None] = {}  # of the files whose addresses are in `_servers`
        initial = self.note_variables(os.environ)
        self._sources = get_variable(os.environ, _SOURCES_VARIABLE) or json.dumps(
            [home, initial, _get_service_url(os.environ)]
        )
        self.home, self.inherited_kubeconfigs, service_url = json.loads(self._sources)
        self.initial_kubeconfigs = [*self.inherited_kubeconfigs, join(self.home, ".kube", "config")]
        self.named_kubeconfigs.update(self.initial_kubeconfigs)
        self._directories = [KubeDirectory(join(path, ".kube")) for path in {home, self.home}]
        # An xdist worker inherits the kubeconfig of its parent's isolation, which shows no cluster of the user's.
        parent_files = set(initial).difference(self.inherited_kubeconfigs)
        self._parent_addresses = {parse_address(url) for path in parent_files for url in read_urls(path)}
        self._add_server(service_url, "$KUBERNETES_SERVICE_HOST")

    def export_sources(self) -> None:
        """Tell xdist workers about the user's environment, which they do not inherit."""
        os.environ[_SOURCES_VARIABLE] = self._sources

    def note_variables(self, variables: Mapping[str, str], directory: str = "") -> list[str]:
        """Remember what the environment of a process in `directory` selects, and return the paths in its KUBECONFIG."""
        self._add_server(_get_service_url(variables), "$KUBERNETES_SERVICE_HOST")
        paths = [join(directory, path) for path in split_kubeconfigs(get_variable(variables, "KUBECONFIG"))]
        with suppress(OSError):  # A test may have removed the current directory.
            paths = [join(getcwd(), path) for path in paths]
        # After a symbolic link, `..` is the parent of the link's target, and `normpath` would name another file.
        paths = [path if os.pardir in path.split(os.sep) else normpath(path) for path in paths]
        self.named_kubeconfigs.update(paths)
        return paths

    def note_bound_port(self, address: str, port: int) -> None:
        self._bound_hosts[port] = self._bound_hosts.get(port, frozenset()) | {_normalize(address)}

    def read_files(self, paths: Iterable[str]) -> None:
        """Remember the addresses in kubeconfigs. They stay the user's even if the files change or are removed."""
        for path in paths:
            version = identify_file(path)
            if version != self._read_versions.get(path) and (urls := read_urls(path)):
                for url in urls:
                    self._add_server(url, path)
                self._read_versions[path] = version

    def refresh(self) -> None:
        """Read all of the user's kubeconfigs, which may have been written since they were named."""
        self.read_files(self._list_kubeconfigs())

    def has_any(self) -> bool:
        """Return whether the user has a cluster, which need not be running."""
        self.refresh()
        addresses = {(host, port) for port, hosts in list(self._servers.items()) for host in list(hosts)}
        return any(not self.has_bound(*address) for address in addresses - self._parent_addresses)

    def has_bound(self, host: str, port: int) -> bool:
        """Return whether this process is known to have bound the address."""
        return port in self._bound_hosts and bool(self._bound_hosts[port] & _resolve(host))

    def find_by_address(self, host: str, port: int) -> str | None:
        """Find the cluster that has this address, under any of its names."""
        # Resolve names only if the port matches, so that ordinary tests cause no DNS queries for the user's clusters.
        servers = dict(self._servers.get(port, {}))
        if not servers or self.has_bound(host, port):
            return None
        aliases = (text for name, text in servers.items() if _resolve(name) & _resolve(host))
        if (cluster := servers.get(host) or next(aliases, None)) is not None:
            # Ask the system too, because a port may have been bound before isolation began, or by native code.
            from kube32_sim.kubelet.runtime.local.listeners import list_own_listeners

            for pid in {os.getpid(), *self.own_pids}:
                for address in list_own_listeners(pid):
                    self.note_bound_port(*address)
        return None if self.has_bound(host, port) else cluster

    def find_proxy(self, host: str, port: int) -> str | None:
        """Find a kubeconfig's proxy that has this address, even one that `find_by_address` leaves usable."""
        if self.has_bound(host, port):
            return None
        for path in self._list_kubeconfigs():
            for url in read_proxy_urls(path):
                name, listed_port = parse_address(url) or ("", None)
                if listed_port == port and (name == host or _resolve(name) & _resolve(host)):
                    return _describe_server(url, path)
        return None

    def find_in_files(self, paths: Iterable[str]) -> str | None:
        """Find a cluster in those of the paths that lead to a kubeconfig of the user's. Other files are not read."""
        self.note_variables(os.environ)
        versions = {path: version for path in paths if (version := identify_file(path))}
        if self.named_kubeconfigs.issuperset(versions):  # This is the usual case, and spares a search of `~/.kube`.
            kubeconfigs = list(versions)
        else:
            wanted = set(versions.values())
            kubeconfigs = [path for path in self._list_kubeconfigs() if identify_file(path) in wanted]
        for path in kubeconfigs:
            self.read_files([path])
            for url in read_urls(path):
                if (address := parse_address(url)) and self.find_by_address(*address):
                    return _describe_server(url, path)
        return None

    def list_servers_by_file(self) -> dict[str, str]:
        """Return each kubeconfig that lists a cluster of the user's, with one such address as the file spells it."""
        servers = {}
        kubeconfigs = self._list_kubeconfigs()
        self.read_files(kubeconfigs)
        for path in kubeconfigs:
            for url in read_urls(path):
                if path in servers or (address := parse_address(url)) is None:
                    continue
                # Only a local address can be a server of this process, and finding that out takes time.
                if not is_loopback(address[0]) or self.find_by_address(*address):
                    servers[path] = re.sub("^.*://|[^/]*@|/.*", "", url)  # Leave only the host and the port.
        return servers

    def _list_kubeconfigs(self) -> list[str]:
        self.note_variables(os.environ)
        paths = set(self.named_kubeconfigs)
        for directory in self._directories:
            paths.update(directory.list_files())
        return sorted(paths)

    def _add_server(self, url: str, source: str) -> None:
        if address := parse_address(url):
            host, port = address
            self._servers.setdefault(port, {}).setdefault(host, _describe_server(url, source))


def _describe_server(url: str, source: str) -> str:
    without_password = re.sub("[^/]*@", "", url)
    return f"{without_password}, which is listed in {source}"


def _get_service_url(variables: Mapping[str, str]) -> str:
    """Return the URL that an in-cluster client would use. Without such a cluster, it has no host."""
    host = format_url_host(get_variable(variables, "KUBERNETES_SERVICE_HOST"))
    return f"https://{host}:{get_variable(variables, 'KUBERNETES_SERVICE_PORT', '443')}"


@cache
def parse_address(url: str) -> tuple[str, int] | None:
    with suppress(ValueError):
        parts = urlsplit(url if "://" in url else f"//{url}")
        if parts.hostname:
            return parts.hostname.rstrip("."), parts.port or _DEFAULT_PORTS.get(parts.scheme, 443)
    return None


@cache
def _resolve(host: str) -> frozenset[str]:
    """Return the IP addresses that a connection to the host may reach."""
    with suppress(OSError, ValueError):
        return frozenset(_normalize(str(info[4][0])) for info in getaddrinfo(host, None))
    return frozenset()


def _normalize(address: str) -> str:
    address = address.removeprefix("::ffff:")
    return "127.0.0.1" if address in _LOOPBACK_ALIASES else address
