"""Find the addresses of the user's clusters, and refuse to connect or send to them.

The guard patches Python's sockets, because an audit hook would not see a request on a connection from a client's pool.
"""

from __future__ import annotations

import json
import os
import re
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, wraps
from pathlib import Path
from socket import socket as Socket  # noqa: N812 - pytest-socket replaces `socket.socket` while tests run.
from subprocess import Popen
from typing import Any
from urllib.parse import urlsplit

NOWHERE_ADDRESS = "127.0.0.1:4"
NOWHERE = f"http://{NOWHERE_ADDRESS}/no-simulated-cluster"
"""The default server while there is no cluster. Its port is privileged and unassigned."""
SOURCES_VARIABLE = "KUBE32_USER_CLUSTERS"
"""Tells xdist workers and exploration's runs about the user's clusters, which their environment no longer shows."""
_DEFAULT_PORTS = {"http": 80, "socks5": 1080, "socks5h": 1080}
_PROXY_REQUEST = re.compile(rb"(?:CONNECT |[A-Z]+ (?=http://))([!-~]+) HTTP/")
REMEDIES = (
    "This whole pytest run is isolated from your own clusters. Create the client after the kube32 fixture, for example "
    "in a fixture that depends on it; or use --kube32-cluster, which starts the cluster before the tests are imported. "
    "Tests of a real cluster need a run of their own, with kube32_isolate = false."
)

Address = tuple[str, int]


class IsolationError(RuntimeError):
    """An isolated test tried to reach one of the user's clusters. Clients would retry after an `OSError`."""


def split_kubeconfigs(text: str) -> list[str]:
    """Return the paths in a value of $KUBECONFIG."""
    return [os.path.expanduser(path) for path in text.split(os.pathsep) if path]


class ConnectionGuard:
    """Refuses connections to the user's clusters, in all threads.

    Attributes:
        kubeconfigs: The paths of the user's kubeconfig files.
        own_ports: The loopback ports of the plugin's clusters. They are allowed even if a kubeconfig lists them, as it
            may for a kind cluster that no longer exists.
        follows_environment: While this is set, any file that $KUBECONFIG comes to name is the user's too.
        has_seen_io: The current test has used the network or started a program.
    """

    def __init__(self, before_subprocess: Callable[[], None] = lambda: None) -> None:
        self._before_subprocess = before_subprocess
        inherited = json.loads(os.environ.get(SOURCES_VARIABLE, '[[], "", []]'))
        self.kubeconfigs, self._service_url, self._own_kubeconfigs = inherited
        self.own_ports: set[int] = set()
        self.follows_environment = self.has_seen_io = False
        self._servers: dict[Address, str] = {}  # with a description for the error
        self._refusals: list[str] = []
        self._patched: set[tuple[Any, str]] = set()
        self.note_sources()

    def list_foreign_kubeconfigs(self, *others: str) -> list[str]:
        """Return the paths in $KUBECONFIG and `others` that do not lead to a file of the plugin."""
        paths = split_kubeconfigs(os.pathsep.join((os.environ.get("KUBECONFIG", ""), *others)))
        return [os.path.abspath(path) for path in paths if os.path.realpath(path) not in self._own_kubeconfigs]

    def has_foreign_servers(self) -> bool:
        """Return whether a file in $KUBECONFIG lists a server that the plugin has not started."""
        addresses = {_parse_address(url) for path in self.list_foreign_kubeconfigs() for url in _read_urls(path)}
        return bool(addresses - {(host, port) for host in ("127.0.0.1", "localhost") for port in self.own_ports})

    def note_sources(self) -> None:
        """Add the files and the address that the environment names now, which a conftest.py may have changed."""
        self.kubeconfigs = list(dict.fromkeys(self.kubeconfigs + self.list_foreign_kubeconfigs("~/.kube/config")))
        if host := os.environ.get("KUBERNETES_SERVICE_HOST"):
            host = f"[{host}]" if ":" in host else host
            self._service_url = self._service_url or f"https://{host}:{os.getenv('KUBERNETES_SERVICE_PORT', '443')}"

    def export_sources(self) -> None:
        """Record that $KUBECONFIG now names a file of the plugin, and pass on what is known to subprocesses."""
        self._own_kubeconfigs = sorted({*self._own_kubeconfigs, os.path.realpath(os.environ["KUBECONFIG"])})
        os.environ[SOURCES_VARIABLE] = json.dumps([self.kubeconfigs, self._service_url, self._own_kubeconfigs])

    def install(self) -> None:
        """Read the user's kubeconfig files, and patch the ways to connect that are not patched yet."""
        import ssl  # This takes several milliseconds, which a pytest run without a cluster need not spend.

        sources = [(url, path) for path in self.kubeconfigs for url in _read_urls(path)]
        for url, source in [*sources, (self._service_url, "$KUBERNETES_SERVICE_HOST")]:
            if address := _parse_address(url):
                without_password = re.sub("[^/]*@", "", url)
                self._servers.setdefault(address, f"{without_password}, which is listed in {source}")

        self._patch(Popen, ["__init__"], lambda *_, **__: self._before_subprocess())
        self._patch(socket, ["getaddrinfo"], self._check)
        self._patch(Socket, ["connect", "connect_ex"], self._check_connect)
        self._patch(Socket, ["send", "sendall", "sendmsg"], self._check_send)
        self._patch(ssl.SSLSocket, ["send", "write"], self._check_send)
        # These event loops connect and send without calling the methods of a socket.
        if uvloop := sys.modules.get("uvloop"):
            self._patch(uvloop.Loop, ["getaddrinfo"], lambda _, *args, **named: self._check(*args, **named))
            self._patch(uvloop.Loop, ["create_connection"], lambda *args, **named: self._check(*args[2:], **named))
        if windows := sys.modules.get("asyncio.windows_events"):
            self._patch(windows.IocpProactor, ["connect"], lambda _, *args: self._check_connect(*args))
            self._patch(windows.IocpProactor, ["send"], lambda _, *args: self._check_send(*args))

    def pop_refusals(self) -> str:
        """Return the messages of the attempts since the last call, or ""."""
        refusals, self._refusals = self._refusals, []
        return "\n".join(dict.fromkeys(refusals))

    def _patch(self, owner: Any, names: list[str], check: Callable[..., None]) -> None:
        for name in names:
            if hasattr(owner, name) and (owner, name) not in self._patched:
                self._patched.add((owner, name))
                setattr(owner, name, self._wrap(getattr(owner, name), check))

    def _wrap(self, function: Callable[..., Any], check: Callable[..., None]) -> Callable[..., Any]:
        @wraps(function)
        def guarded(*args: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            self.has_seen_io = True
            check(*args, **named)
            return function(*args, **named)

        return guarded

    def _check_connect(self, connection: Socket, address: Any) -> None:
        try:
            if isinstance(address, tuple):
                self._check(*address)
        except IsolationError:
            connection.close()  # Callers close it only after an OSError.
            raise

    def _check_send(self, connection: Socket, data: Any, *_: Any, **__: Any) -> None:
        with suppress(OSError):  # If the socket is not connected, the original method reports that.
            if isinstance(peer := connection.getpeername(), tuple):
                # The name of a load balancer may resolve to other addresses than when the connection was opened.
                self._check(getattr(connection, "server_hostname", None), peer[1])
                self._check(*peer)
        if isinstance(data, bytes) and (request := _PROXY_REQUEST.match(data)):
            self._check(*_parse_address(request[1].decode()) or ())

    def _check(self, host: Any = None, port: Any = None, *_: Any, **__: Any) -> None:
        """Raise an error if the address is that of a user's cluster, under any of its names."""
        if not isinstance(host, str | bytes) or not str(port).isdecimal():
            return
        host, port = os.fsdecode(host).lower().rstrip("."), int(port)
        if (host, port) == _parse_address(NOWHERE_ADDRESS):
            raise ConnectionRefusedError(f"this client was configured while no simulated cluster ran. {REMEDIES}")
        if self.follows_environment and port not in self.own_ports:
            self.note_sources()
            self.install()
        # Resolve names only if the port matches, so that ordinary tests cause no DNS queries for the user's clusters.
        candidates = [name for name, listed_port in list(self._servers) if listed_port == port]
        if not candidates or (port in self.own_ports and "127.0.0.1" in _resolve(host)):
            return
        matches = [host] if host in candidates else [name for name in candidates if _resolve(name) & _resolve(host)]
        if matches:
            message = f"kube32-sim: a client tried to reach {self._servers[matches[0], port]}. {REMEDIES}"
            self._refusals.append(message)
            raise IsolationError(message)


@cache
def _parse_address(url: str) -> Address | None:
    with suppress(ValueError):
        parts = urlsplit(url if "://" in url else f"//{url}")
        if parts.hostname:
            return parts.hostname.rstrip("."), parts.port or _DEFAULT_PORTS.get(parts.scheme, 443)
    return None


@cache
def _resolve(host: str) -> frozenset[str]:
    """Return the IP addresses that a connection to the host may reach."""
    with suppress(OSError, ValueError):
        addresses = (str(info[4][0]).removeprefix("::ffff:") for info in socket.getaddrinfo(host, None))
        # k3d writes 0.0.0.0 into kubeconfigs, and a connection to that address arrives at the loopback interface.
        return frozenset({"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address, address) for address in addresses)
    return frozenset()


def _read_urls(path: str) -> list[str]:
    """Return the servers and proxy URLs in a kubeconfig, or nothing if it is missing or unreadable."""
    with suppress(OSError):
        if os.path.isfile(path):  # Reading a pipe could block, and would take its content from the code under test.
            return _scan_urls(Path(path).read_bytes())
    return []


@cache
def _scan_urls(content: bytes) -> list[str]:
    import yaml  # This takes tens of milliseconds, which a pytest run without a cluster need not spend.

    urls = []
    # Invalid YAML and every unexpected shape only end the search, and one bad entry does not hide the others.
    with suppress(Exception):
        for entry in next(yaml.load_all(content, getattr(yaml, "CSafeLoader", yaml.SafeLoader)))["clusters"]:
            with suppress(Exception):
                urls += [entry["cluster"].get("server"), entry["cluster"].get("proxy-url")]
    return [url for url in urls if isinstance(url, str)]
