"""Connect to the programs that share the host's network, and explain clashes between their ports."""

import asyncio
import re
import socket
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.hosts import is_loopback
from kube32_sim.kubelet.runtime.local.listeners import Listener, find_own_addresses, identify_listeners, list_listeners

_ADDRESS_IN_USE = re.compile(r"already in use|address in use|EADDRINUSE", re.IGNORECASE)
_PORT = re.compile(r"(?::|', |\bport )(\d{2,5})\b", re.IGNORECASE)  # as in `:80`, `('::', 80)` and `port 80`
_TIME_OF_DAY = re.compile(r"\d\d:\d\d:\d\d")


class PortUser(NamedTuple):
    """A container that runs on the host's network.

    Attributes:
        pod: The pod's namespace and name, as `NAMESPACE/NAME`.
        controller: The UID of the pod's owner, or else its own.
        workload: The namespace and the name prefix that the pod shares with those of its workload's other revisions.
        program: The container's name and repository.
        ports: The TCP ports that the container's manifest mentions.
    """

    pod_uid: str
    pod: str
    controller: str
    workload: tuple[str, str]
    program: tuple[str, str]
    ports: frozenset[int]

    def is_twin(self, other: PortUser) -> bool:
        """Return whether two containers are likely to want the same ports, even if they declare none."""
        return self.program == other.program or self.workload == other.workload


def describe_port_user(pod: JsonObject, spec: JsonObject) -> PortUser:
    metadata = pod["metadata"]
    ports = [port["containerPort"] for port in spec.get("ports") or () if port.get("protocol", "TCP") == "TCP"]
    for probe in (value for field, value in spec.items() if field.endswith("Probe") and value):
        ports += [probe[action].get("port") for action in ("httpGet", "tcpSocket", "grpc") if probe.get(action)]
    prefix = metadata.get("generateName") or metadata["name"]
    revision = (metadata.get("labels") or {}).get("pod-template-hash", "")
    return PortUser(
        pod_uid=metadata["uid"],
        pod=f"{metadata['namespace']}/{metadata['name']}",
        controller=(metadata.get("ownerReferences") or [metadata])[0]["uid"],
        workload=(metadata["namespace"], prefix.removesuffix(f"{revision}-")),
        program=(spec["name"], re.sub(r"[:@][^/]*$", "", spec.get("image", ""))),
        ports=frozenset(port for port in ports if isinstance(port, int)),
    )


def get_family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


async def connect_socket(connection: socket.socket, address: str, port: int) -> socket.socket:
    """Connect a new socket and return it. Close it if that fails."""
    try:
        connection.setblocking(False)
        await asyncio.get_running_loop().sock_connect(connection, (address, port))
    except BaseException:
        connection.close()
        raise
    return connection


def build_refusal(port: int, explanation: str = "") -> ConnectionRefusedError:
    """Return the error for a port on which a pod does not listen, in Go's words."""
    message = f"dial tcp 127.0.0.1:{port}: connect: connection refused"
    return ConnectionRefusedError(f"{message}; {explanation}" if explanation else message)


class HostNetwork:
    """The host's ports, as the programs of one cluster use them.

    Attributes:
        users: The running containers, by the process ID of their supervisor.
    """

    def __init__(self) -> None:
        self.users: dict[int, PortUser] = {}
        self._scanned: dict[int, tuple[set[int], list[Listener]]] = {}  # by port, with the inodes of the sockets

    async def connect(self, pod_uid: str, port: int) -> socket.socket:
        """Connect to a pod's port. Raise ConnectionRefusedError unless one of the pod's own processes listens there."""
        own = [pid for pid, user in self.users.items() if user.pod_uid == pod_uid]
        listeners = self._list_on_port(port)
        for address in find_own_addresses(listeners, port, own):
            with suppress(OSError):
                connection = await connect_socket(socket.socket(get_family(address)), address, port)
                # Check again before anything is sent, because another process may have taken the port meanwhile.
                if address in find_own_addresses(self._list_on_port(port), port, own):
                    return connection
                connection.close()
        for listener in listeners:
            is_elsewhere = listener.address not in ("0.0.0.0", "::") and not is_loopback(listener.address)
            if listener.port == port and listener.owner in own and is_elsewhere:
                raise build_refusal(port, f"the program listens on {listener.address}, but not on the loopback address")
        raise build_refusal(port, self._describe_holder(self._select_foreign(listeners, pod_uid), {port}))

    def _list_on_port(self, port: int) -> list[Listener]:
        """Return a port's listeners. Finding their owners takes a scan of all processes, so do that once per socket."""
        inodes = identify_listeners(port)
        known_inodes, listeners = self._scanned.get(port, (set(), []))
        if inodes != known_inodes:
            listeners = [each for each in list_listeners(self.users) if each.port == port]
            # A scan can miss the owner while a program is forking, so never remember that a socket is a stranger's.
            if inodes is not None and len(listeners) == len(inodes) and all(each.owner for each in listeners):
                self._scanned[port] = (inodes, listeners)
        return listeners

    def may_clash(self, user: PortUser) -> bool:
        """Return whether a container that is starting may find one of its ports taken."""
        others = [other for other in self.users.values() if other.pod_uid != user.pod_uid]
        twins = [other for other in others if other.is_twin(user)]
        # Expect a clash if another pod declares one of the same ports, or is a replica with the same controller.
        # Checking the open ports is not enough, because replicas often start together and may not be listening yet.
        if any(other.ports & user.ports for other in others) or user.controller in [twin.controller for twin in twins]:
            return True
        if not user.ports and not twins:
            return False
        foreign = self._select_foreign(list_listeners(self.users), user.pod_uid)
        return any(each.port in user.ports or self._is_twin(each, user) for each in foreign)

    def explain_failure(self, user: PortUser, output: str) -> str:
        """Say who holds a port that a failed container wanted, or return "". `output` is the end of its log."""
        complaints = [line for line in output.splitlines() if _ADDRESS_IN_USE.search(line)]
        if not complaints and not user.ports:
            return ""
        foreign = self._select_foreign(list_listeners(self.users), user.pod_uid)
        logged = {int(port) for line in complaints for port in _PORT.findall(_TIME_OF_DAY.sub("", line))}
        # Python's error does not name the port, and a manifest need not declare it. As a last resort, assume that the
        # container wanted a port on which another copy of it listens.
        of_twins = {each.port for each in foreign if complaints and self._is_twin(each, user)}
        return next(filter(None, (self._describe_holder(foreign, each) for each in (logged, user.ports, of_twins))), "")

    def _select_foreign(self, listeners: Iterable[Listener], pod_uid: str) -> list[Listener]:
        return [each for each in listeners if (user := self._find_user(each)) is None or user.pod_uid != pod_uid]

    def _find_user(self, listener: Listener) -> PortUser | None:
        return None if listener.owner is None else self.users.get(listener.owner)

    def _is_twin(self, listener: Listener, user: PortUser) -> bool:
        holder = self._find_user(listener)
        return holder is not None and holder.is_twin(user)

    def _describe_holder(self, listeners: Iterable[Listener], ports: Collection[int]) -> str:
        listener = min((each for each in listeners if each.port in ports), key=lambda each: each.port, default=None)
        if listener is None:
            return ""
        user = self._find_user(listener)
        holder = "a process outside this cluster" if user is None else f"pod {user.pod}"
        return (
            f"port {listener.port} is in use by {holder}, and local programs share the host's network; "
            "to give each pod its own ports, set `network: isolated` in the rule"
        )
