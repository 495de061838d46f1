"""Guard the two ways to a user's cluster: a connection of this process, and a program that it starts.

The guard patches Python's sockets, because an audit hook would not see a request on a connection from a client's pool.
"""

from __future__ import annotations

import inspect
import os
import re
import socket
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial, wraps
from os import environ  # Subprocesses inherit these variables even while a test has replaced `os.environ`.
from os.path import basename, expanduser, join  # A test may mock these in `os.path`.
from pathlib import Path
from socket import socket as Socket  # noqa: N812 - pytest-socket replaces `socket.socket` while tests run.
from string import Template
from subprocess import Popen
from threading import current_thread
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_WINDOWS, read_real_file
from kube32_sim.apimachinery.util.threads import IS_PROBING_OLD_SERVER, THREAD_NAME, WAIT_FUNCTION_ADVICE
from kube32_sim.testing import patches
from kube32_sim.testing.environment import build_proxy_exemption
from kube32_sim.testing.isolation import OPT_OUT, REASON
from kube32_sim.testing.isolation.backups import KubeconfigBackups
from kube32_sim.testing.isolation.imports import when_imported
from kube32_sim.testing.isolation.libraries import when_library_imported
from kube32_sim.testing.isolation.user_clusters import UserClusters, parse_address

__tracebackhide__ = True

HOME_REMEDY = (
    "If a program opens ~/.kube/config by name, set kube32_private_home = true, which makes that path lead to the "
    "simulator."
)
REMEDIES = (
    f"{REASON}. For a simulated cluster, add the kube32 fixture, and load the default kubeconfig. {HOME_REMEDY} "
    f"To test a real cluster instead, give its tests a run of their own, and {OPT_OUT}."
)
_SHELLS = ("sh", "bash", "dash", "zsh")
# Most runs start no program and send nothing, so `re` compiles these patterns on first use.
_PROXY_REQUEST = rb"(?:CONNECT |[A-Z]+ (?=http://))([!-~]+) HTTP/"
_QUOTE = "['\"]"
_SERVER_OPTION = r"""\s(?:-s|--server|--kube-apiserver)[=\s]+['"]?(https?://[^\s'";|&)]+)"""
_SHELL_SEPARATOR = r"[\s;|&<>()]"
_CONTEXT_OPTION = r"""\b(?:kubectl|helm)\b.*\s--(?:kube-)?context[=\s]+['"]?([\w:/@.-]+)"""

# What each patched function calls. A process can run pytest many times, as pytester does, and a fork inherits its
# parent's guard. The latest guard then takes over the patches, which would otherwise pile up.
_replacements: dict[tuple[Any, str], Callable[..., Any]] = {}


class IsolationError(RuntimeError):
    """An isolated test tried to reach one of the user's clusters. Clients would retry after an `OSError`."""


class Guard:
    """Keeps all threads and their subprocesses away from the user's clusters.

    Attributes:
        remedies: The sentences that end each refusal.
        has_inherited_proxy: A program that gets the simulator's kubeconfig also needs an exemption from a proxy.
        has_seen_io: The current test has used the network or started a program.
        has_seen_cluster: A simulated cluster has been started, by a fixture or otherwise.
        refusal_count: How many refusals have been recorded.
        missed_context_count: How often a client has looked for a context that the simulator's kubeconfig lacks.
        record_refusal: Is called with the message of each refusal, which must fail the test even if it is caught.
        cluster_ports: The ports that the simulator's thread serves.
        check_own_port: Is called before a connection to one of those ports is opened or used, and may raise OSError.
    """

    def __init__(self, clusters: UserClusters, get_kubeconfig: Callable[[], Path], warn: Callable[[str], None]) -> None:
        """`get_kubeconfig` returns the simulator's kubeconfig, for a subprocess that needs one."""
        self.remedies = REMEDIES
        self.has_inherited_proxy = False
        self.has_seen_io = False
        self.has_seen_cluster = False
        self.refusal_count = 0
        self.missed_context_count = 0
        self.cluster_ports: set[int] = set()
        self.check_own_port: Callable[[int], None] = lambda _: None
        self.backups = KubeconfigBackups(clusters)
        self._clusters = clusters
        self._warn = warn
        self._get_kubeconfig = get_kubeconfig
        self._refusals: list[str] = []
        self.record_refusal: Callable[[str], None] = self._add_refusal
        self._exported: dict[str, str] = {}  # `os.environ` does not show a direct call of `os.putenv`.
        self._connected_ports: set[int] = set()  # This process has been allowed to connect to these ports.

    def install(self) -> None:
        """Patch the ways to connect, also those of modules that are imported later."""
        self.patch(os, ["putenv"], self._put_variable)  # `os.environ` makes each change through this function.
        self.patch(os, ["system"], self._run_command)
        self._guard_popen(Popen)
        self._guard(socket, ["getaddrinfo"], self._check_lookup)
        self._guard_socket(Socket)
        when_imported(["ssl"], "SSLSocket", self._guard_tls_socket)
        self._guard_green_libraries()
        # These event loops connect and send without calling the methods of a socket.
        when_imported(["uvloop"], "Loop", self._guard_uvloop)
        when_imported(["asyncio.windows_events"], "IocpProactor", self._guard_proactor)
        when_library_imported("config.kube_config", "KubeConfigLoader", self._watch_contexts)

    def _guard_green_libraries(self) -> None:
        """Patch the classes of gevent, and the further copies of the standard classes on which eventlet builds."""
        when_imported(["gevent.socket"], "socket", self._guard_gevent_socket)
        when_imported(["gevent.ssl"], "SSLSocket", self._guard_tls_socket)
        when_imported(["gevent.subprocess"], "Popen", self._guard_popen)
        when_imported(["eventlet.greenio.base"], "_original_socket", self._guard_socket)
        when_imported(["eventlet.green.ssl"], "socket", self._guard_socket)
        when_imported(["eventlet.green.subprocess"], "Popen", self._guard_eventlet_popen)

    def _guard_popen(self, cls: type) -> None:
        self.patch(cls, ["__init__"], self._start_program)

    def _guard_socket(self, cls: type) -> None:
        self.patch(cls, ["bind"], self._bind)
        self._guard(cls, ["connect", "connect_ex"], self._check_connect)
        self._guard(cls, ["send", "sendall"], self._check_send)
        self.patch(cls, ["sendmsg"], self._send_buffers)

    def _guard_tls_socket(self, cls: type) -> None:
        self._guard(cls, ["send", "write"], self._check_send)

    def _guard_gevent_socket(self, cls: type) -> None:
        self._guard_socket(cls)
        self._guard(sys.modules["gevent.socket"], ["getaddrinfo"], self._check_lookup)

    def _guard_eventlet_popen(self, cls: type) -> None:
        self._guard_popen(cls)
        self._guard_popen(sys.modules[cls.__module__].run.__globals__["Popen"])  # `run` has yet another one.

    def _guard_uvloop(self, loop: type) -> None:
        self._guard(loop, ["getaddrinfo"], lambda _, *args, **named: self._check_lookup(*args, **named))
        self._guard(loop, ["create_connection"], lambda *args, **named: self._check_uvloop(*args[2:4], **named))

    def _guard_proactor(self, proactor: type) -> None:
        self._guard(proactor, ["connect"], lambda _, *args: self._check_connect(*args))
        self._guard(proactor, ["send"], lambda _, *args: self._check_send(*args))

    def _watch_contexts(self, loader: type) -> None:
        self.patch(loader, ["set_active_context"], self._select_context)

    def pop_refusals(self) -> str:
        """Return the messages of the attempts since the last call, or ""."""
        refusals, self._refusals = self._refusals, []
        return "\n".join(dict.fromkeys(refusals))

    def patch(self, owner: Any, names: list[str], replacement: Callable[..., Any]) -> None:
        """Replace functions, once each. The replacement gets the original function as its first argument."""
        for name in filter(partial(hasattr, owner), names):
            is_patched = (owner, name) in _replacements
            _replacements[owner, name] = replacement
            if not is_patched:
                patches.decorate(owner, name, partial(_wrap, key=(owner, name)))

    def _guard(self, owner: Any, names: list[str], check: Callable[..., None]) -> None:
        self.patch(owner, names, partial(self._call_after_check, check))

    def _call_after_check(self, check: Callable[..., None], original: Any, /, *args: Any, **named: Any) -> Any:
        self.has_seen_io = True
        check(*args, **named)
        return original(*args, **named)

    def _put_variable(self, putenv: Callable[..., None], name: Any, value: Any) -> None:
        """Read the old and the new kubeconfigs now, because a client may outlive a temporary file."""
        putenv(name, value)
        change = {os.fsdecode(name): os.fsdecode(value)}
        if "KUBECONFIG" in change:
            self._exported = change
        if not change.keys().isdisjoint(("KUBECONFIG", "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")):
            for variables in (environ, environ | change):
                self._clusters.read_files(self._clusters.note_variables(variables))

    def _bind(self, bind: Callable[..., None], listener: Socket, address: Any) -> None:
        bind(listener, address)
        if listener.family in (socket.AF_INET, socket.AF_INET6) and listener.type == socket.SOCK_STREAM:
            self._clusters.note_bound_port(*listener.getsockname()[:2])
            if current_thread().name == THREAD_NAME:
                self.has_seen_cluster = True
                self.cluster_ports.add(listener.getsockname()[1])

    def _send_buffers(
        self, send: Callable[..., int], connection: Socket, buffers: Any, *more: Any, **named: Any
    ) -> int:
        buffers = list(buffers)  # asyncio passes an iterator.
        self.has_seen_io = True
        self._check_send(connection, buffers[0] if buffers else b"")
        return send(connection, buffers, *more, **named)

    def _start_program(self, start: Callable[..., None], process: Any, args: Any, *more: Any, **named: Any) -> None:
        if more:
            named |= zip(list(inspect.signature(Popen).parameters)[1:], more, strict=False)
        args = list(args) if isinstance(args, Iterator) else args
        if variables := self._check_program(args, named.get("env"), os.fsdecode(named.get("cwd") or "")):
            named["env"] = variables
        start(process, args, **named)

    def _run_command(self, system: Callable[[Any], int], command: Any) -> int:
        """Stand in for `os.system`, which cannot give its command other variables."""
        variables = self._check_program(command, None, "")
        if variables is None:
            return system(command)
        code = Popen(os.fsdecode(command), shell=True, env=variables, close_fds=False).wait()
        if IS_WINDOWS:
            return code
        return code << 8 if code >= 0 else -code  # A wait status has the exit code above the signal.

    def _check_program(self, args: Any, given: Mapping[Any, Any] | None, directory: str) -> dict[str, str] | None:
        """Refuse a program that is told to use a user's cluster. Return its variables if they must change."""
        self.has_seen_io = True
        if given is None:
            given = environ | self._exported if "KUBECONFIG" in environ else environ
        variables = {os.fsdecode(name): os.fsdecode(value) for name, value in given.items()}
        kubeconfigs = self._clusters.note_variables(variables, directory)
        own = str(self._get_kubeconfig())
        # Refusing the program instead could keep a suite from deleting a cluster that it has just created.
        for added in self.backups.remove_added_clusters(own):
            self._warn(
                f"the simulator's kubeconfig was restored before a subprocess started, because it led to {added}. "
                f"{self.remedies}"
            )
        cluster = self._clusters.find_in_files(kubeconfigs)
        replaced = [path for path in kubeconfigs if path != own] if cluster else []
        self.backups.back_up(own, is_substitute=bool(replaced))
        if chosen := [path for path in replaced if path not in self._clusters.inherited_kubeconfigs]:
            self._warn(
                f"a subprocess got the simulator's kubeconfig instead of {', '.join(chosen)}, because its KUBECONFIG "
                f"led to {cluster}, and that could be a real cluster; to use a made-up kubeconfig, pass its path, as "
                "with --kubeconfig, and do not put it in KUBECONFIG"
            )
        needs_own = bool(cluster) or not kubeconfigs
        if needs_own:
            kubeconfigs = [own]  # It is checked too, in case it has gained a cluster and could not be restored.
            exemption = build_proxy_exemption(variables) if self.has_inherited_proxy else {}
            variables |= exemption | {"KUBECONFIG": own}
        paths = [join(directory, path) for path in _list_paths(args, variables)]
        if cluster := self._clusters.find_in_files(kubeconfigs + paths):
            self._refuse(f"a subprocess was given the kubeconfig of {cluster}")
        for address in _list_servers(args):
            self._clusters.refresh()
            if cluster := self._clusters.find_by_address(*address):
                self._refuse(f"a subprocess was given the address of {cluster}")
        if kubeconfigs == [own]:
            self._note_missed_context(_join_command(args), own)
        return variables if needs_own else None

    def _note_missed_context(self, command: str, kubeconfig: str) -> None:
        """Count a kubectl or Helm that will fail before it connects, because it wants a real cluster's context."""
        if (context := re.search(_CONTEXT_OPTION, command)) and "--kubeconfig" not in command:
            with suppress(OSError):
                self.missed_context_count += context[1].encode() not in read_real_file(kubeconfig)

    def _select_context(self, select: Callable[..., None], /, *args: Any, **named: Any) -> None:
        """Count the same failure in a client library, whose error names the file."""
        try:
            select(*args, **named)
        except Exception as error:
            self.missed_context_count += str(self._get_kubeconfig()) in str(error)
            raise

    def _check_lookup(
        self, host: Any = None, port: Any = None, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0
    ) -> None:
        if not flags & socket.AI_PASSIVE:  # With this flag, a server looks up the address that it is about to bind.
            self._check(host, port)

    def _check_connect(self, connection: Socket, address: Any) -> None:
        try:
            if isinstance(address, tuple):
                self._check(*address[:2])
                self._check_deadlock(connection, address)
                self._connected_ports.update(address[1:2])
        except IsolationError:
            connection.close()  # Callers close it only after an OSError.
            raise

    def _check_uvloop(self, host: Any = None, port: Any = None, *, sock: Socket | None = None, **_: Any) -> None:
        """Refuse a kubeconfig's HTTP proxy too, because uvloop sends its requests past `_check_send`."""
        self._check(host, port)
        if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):  # aiohttp connects it beforehand.
            with suppress(OSError):
                host, port = sock.getpeername()[:2]
        is_address = isinstance(host, str) and str(port).isdecimal()
        if is_address and (proxy := self._clusters.find_proxy(host, int(port))):
            self._refuse(f"a client on uvloop, whose requests cannot be checked, tried to use the proxy {proxy}")

    def _check_send(self, connection: Socket, data: Any, *_: Any, **__: Any) -> None:
        peer = None
        with suppress(OSError):  # If the socket is not connected, the original method reports that.
            peer = connection.getpeername()
        if isinstance(peer, tuple) and not self._is_reply_to_listed_port(connection, peer):
            # The name of a load balancer may resolve to other addresses than when the connection was opened.
            self._check(getattr(connection, "server_hostname", None), peer[1], reads_files=False)
            self._check(*peer[:2], reads_files=False)
            self._check_deadlock(connection, peer)
        if target := _find_proxy_target(data):
            self._check(*target)

    def _is_reply_to_listed_port(self, connection: Socket, peer: tuple[Any, ...]) -> bool:
        """Return whether a server of this process has accepted a connection from the address of a user's cluster.

        The system may give a client the port of a local cluster that has stopped.
        """
        # A client can have a bound port too: its own choice, or that of a server which has closed.
        if peer[1] in self._connected_ports:
            return False
        # This search comes first, because it also finds the ports that were bound before isolation began.
        is_listed = self._clusters.find_by_address(*peer[:2]) is not None
        return is_listed and self._clusters.has_bound(*connection.getsockname()[:2])

    def _check_deadlock(self, connection: Socket, address: tuple[Any, ...]) -> None:
        """Raise an error if the cluster's thread would wait for itself. The server's own sockets never block."""
        is_cluster = not self.cluster_ports.isdisjoint(address[1:2])
        if is_cluster and current_thread().name == THREAD_NAME and connection.gettimeout() != 0:
            connection.close()  # Callers close it only after an OSError, but they would also retry after one.
            raise RuntimeError(
                "this request was sent from the cluster's own thread, so the cluster cannot answer it. "
                f"{WAIT_FUNCTION_ADVICE} If a __del__ method has sent it instead, close that object before the test "
                "ends."
            )

    def _check(self, host: Any = None, port: Any = None, *, reads_files: bool = True, **_: Any) -> None:
        """Raise an error if the address is that of a user's cluster, or if `check_own_port` does."""
        if not isinstance(host, str | bytes) or not str(port).isdecimal() or IS_PROBING_OLD_SERVER.get():
            return
        host, port = os.fsdecode(host).lower().rstrip("."), int(port)
        if port in self.cluster_ports and self._clusters.has_bound(host, port):
            self.check_own_port(port)
        if reads_files and not self._clusters.has_bound(host, port):
            self._clusters.refresh()
        if cluster := self._clusters.find_by_address(host, port):
            self._refuse(f"a client tried to reach {cluster}")

    def _refuse(self, attempt: str) -> None:
        message = f"kube32-sim: {attempt}. {self.remedies}"
        self.record_refusal(message)
        raise IsolationError(message)

    def _add_refusal(self, message: str) -> None:
        self.refusal_count += 1
        self._refusals.append(message)


def _wrap(original: Callable[..., Any], key: tuple[Any, str]) -> Callable[..., Any]:
    @wraps(original)
    def patched(*args: Any, **named: Any) -> Any:
        return _replacements[key](original, *args, **named)

    if key[0] is not os:
        return patched
    builtin = patches.Builtin(original, patched)
    builtin.__module__ = "os"  # Otherwise, pickle would look it up in `posix`.
    return builtin


def _find_proxy_target(data: Any) -> tuple[str, int] | None:
    """Return the address that the data asks an HTTP proxy to reach, if it begins such a request."""
    try:
        request = re.match(_PROXY_REQUEST, data)
    except TypeError:  # The original method reports data that is not bytes-like.
        return None
    return parse_address(request[1].decode()) if request else None


def _join_command(args: Any) -> str:
    return " ".join(map(os.fsdecode, [args] if isinstance(args, str | bytes | os.PathLike) else args))


def _list_servers(args: Any) -> list[tuple[str, int]]:
    """Return the addresses that `Popen`'s arguments select, as with `kubectl --server URL`."""
    command = re.sub(r"\bset-cluster\b[^;|&\n]*", "", _join_command(args))  # This only writes the address to a file.
    return [address for url in re.findall(_SERVER_OPTION, command) if (address := parse_address(url))]


def _list_paths(args: Any, variables: Mapping[str, str]) -> set[str]:
    """Return the paths that `Popen`'s arguments may name: alone, as in `--kubeconfig=F`, or within a shell command."""
    is_command_line = isinstance(args, str | bytes | os.PathLike)
    words = set(map(os.fsdecode, [args] if is_command_line else args))
    if is_command_line or any(basename(word) in _SHELLS for word in words):
        for command in list(words):
            words.update(re.split(_QUOTE, command), re.split(_SHELL_SEPARATOR, re.sub(_QUOTE, "", command)))
    words |= {path for word in words for path in word.partition("=")[2].split(os.pathsep)}
    variables = {"HOME": expanduser("~"), **variables}
    return words | {Template(re.sub("^~", "${HOME}", word)).safe_substitute(variables) for word in words}
