"""Find out which processes listen on the host's TCP ports.

The pytest plugin asks this while a test may have mocked `open` or `os.listdir`, so it uses neither.
"""

import socket
import struct
import sys
from collections.abc import Collection, Iterable
from contextlib import suppress
from io import FileIO
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.mock_defenses.unmocked import unmocked_os
from kube32_sim.apimachinery.util.hosts import normalize_host
from kube32_sim.kubelet.runtime.local.helper.cleanup import read_children

if TYPE_CHECKING or sys.platform != "linux":
    import psutil

_LISTEN = "0A"  # the state of a socket in /proc/net/tcp
# For each loopback address, the bound addresses that can receive a connection to it, in the kernel's order.
_RECEIVERS = {"127.0.0.1": ("127.0.0.1", "0.0.0.0", "::"), "::1": ("::1", "::")}

# The kernel's sock_diag interface (see `man 7 sock_diag`).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_DUMP_REQUEST = 0x301  # NLM_F_REQUEST | NLM_F_DUMP
_DIAG_REQUEST = struct.Struct("=IHH8x BB2xI48x")  # length, type and flags; family, protocol and a mask of states
_DIAG_REPLY = struct.Struct("=I12x 4x2s62xI")  # length; the local port in network order, and the inode


class Listener(NamedTuple):
    """A listening socket. `owner` is the ID of the supervisor whose program has it open, or None for a stranger's."""

    address: str
    port: int
    owner: int | None


def list_listeners(supervisors: Collection[int]) -> list[Listener]:
    """Return the host's listening sockets. Except on Linux, those of other users are missing."""
    if sys.platform == "linux":
        return _list_from_proc(supervisors)
    return _list_with_psutil(supervisors)


def identify_listeners(port: int) -> set[int] | None:
    """Return the inodes of the sockets that listen on a port, or None if the system cannot tell that quickly."""
    if sys.platform != "linux":
        return None
    inodes = set()
    with suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        for family in (socket.AF_INET, socket.AF_INET6):
            header = (_DIAG_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST)
            kernel.send(_DIAG_REQUEST.pack(*header, family, socket.IPPROTO_TCP, 1 << int(_LISTEN, 16)))
            data = kernel.recv(1 << 16)
            while int.from_bytes(data[4:6], sys.byteorder) == _SOCK_DIAG_BY_FAMILY:
                length, local_port, inode = _DIAG_REPLY.unpack_from(data)
                if int.from_bytes(local_port) == port:
                    inodes.add(inode)
                data = data[length:] or kernel.recv(1 << 16)
            if any(data[16:20]):  # The last message starts with an error number.
                return None
        return inodes
    return None


def list_own_listeners(pid: int) -> list[tuple[str, int]]:
    """Return the addresses and ports on which a process listens, without those of its children."""
    if sys.platform == "linux":
        names = [name for name in _list_open_files(pid) if name.startswith("socket:")]
        sockets = _read_socket_tables() if names else {}  # The kernel is slow to write these, and each pytest run asks.
        return [sockets[name] for name in names if name in sockets]
    with suppress(psutil.Error):  # The process has ended.
        return _list_addresses(psutil.Process(pid))
    return []


def find_own_addresses(listeners: Iterable[Listener], port: int, owners: Collection[int]) -> list[str]:
    """Return the loopback addresses at which a connection to a port can reach only the programs of `owners`."""
    on_port = [listener for listener in listeners if listener.port == port]
    addresses = []
    for address, bound_addresses in _RECEIVERS.items():
        groups = ([each for each in on_port if each.address == bound] for bound in bound_addresses)
        # A group has several sockets if they use SO_REUSEPORT. Any of them may then get the connection.
        receivers = next((group for group in groups if group), [])
        if receivers and all(receiver.owner in owners for receiver in receivers):
            addresses.append(address)
    return addresses


def _read_socket_tables() -> dict[str, tuple[str, int]]:
    """Return the address and port of each listening socket, by the name that it has among a process's files."""
    sockets = {}
    for family, table in ((socket.AF_INET, "tcp"), (socket.AF_INET6, "tcp6")):
        with suppress(FileNotFoundError), FileIO(f"/proc/net/{table}") as file:
            for fields in map(str.split, file.readall().decode().splitlines()):
                if fields[3] == _LISTEN:
                    address, port = fields[1].split(":")
                    sockets[f"socket:[{fields[9]}]"] = (_parse_address(family, address), int(port, 16))
    return sockets


def _list_from_proc(supervisors: Collection[int]) -> list[Listener]:
    sockets = _read_socket_tables()
    children = read_children()
    owners = {}
    for supervisor in supervisors:
        pending = [supervisor]
        while pending:
            pid = pending.pop()
            pending += children.pop(pid, ())
            owners.update(dict.fromkeys(_list_open_files(pid), supervisor))
    return [Listener(address, port, owners.get(name)) for name, (address, port) in sockets.items()]


def _parse_address(family: int, text: str) -> str:
    """Convert an address from /proc/net, which consists of 32-bit words in the machine's byte order."""
    packed = b"".join(struct.pack("=I", int(text[start : start + 8], 16)) for start in range(0, len(text), 8))
    return normalize_host(socket.inet_ntop(family, packed))


def _list_open_files(pid: int) -> list[str]:
    names = []
    with suppress(OSError):
        for descriptor in unmocked_os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                names.append(unmocked_os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    return names


def _list_with_psutil(supervisors: Collection[int]) -> list[Listener]:
    listeners = []
    # On macOS, only root may list all sockets at once, so ask for those of each process.
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            if addresses := _list_addresses(process):
                owner = next((parent.pid for parent in process.parents() if parent.pid in supervisors), None)
                listeners += [Listener(normalize_host(address), port, owner) for address, port in addresses]
    return listeners


def _list_addresses(process: psutil.Process) -> list[tuple[str, int]]:
    return [each.laddr for each in process.net_connections("tcp") if each.status == psutil.CONN_LISTEN]
