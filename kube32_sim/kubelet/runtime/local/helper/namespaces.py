"""Create and enter Linux namespaces. Only a process with a single thread can do that."""

import fcntl
import os
import socket
import struct
from contextlib import suppress

# How often a helper checks that the server is still its parent. Waiting for their socket to close is not enough,
# because a process that the server has forked can keep that open after the server's death.
PARENT_POLL_SECONDS = 0.25

_SIOCSIFFLAGS = 0x8914
_IFF_UP = 1
_MAX_HOSTNAME_LENGTH = 64


def enter_container_namespaces(hostname: str) -> None:
    """Give this process its own host name, its own copy of the mounts, and the right to change those."""
    # Create a user namespace only if necessary. In one, root would lose its access to low ports and other users' files.
    try:
        os.unshare(os.CLONE_NEWNS | os.CLONE_NEWUTS)
    except PermissionError:
        _enter_user_namespace(os.CLONE_NEWNS | os.CLONE_NEWUTS)
    # Leader election often uses the host name as the identity. If replicas shared it, each would think that it leads.
    socket.sethostname(hostname[:_MAX_HOSTNAME_LENGTH])


def create_network() -> None:
    """Move this process to a new network that has only a loopback interface."""
    _enter_user_namespace(os.CLONE_NEWNET)
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    # Like containerd, let any user listen on a low port. This setting belongs to the new network only. Docker makes
    # /proc/sys read-only, and a program that needs such a port then reports the error itself.
    with suppress(OSError):
        _write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")


def join_network(holder: int) -> None:
    """Move this process to the network of a process that has called `create_network`."""
    with open(f"/proc/{holder}/ns/user", "rb") as user, open(f"/proc/{holder}/ns/net", "rb") as network:
        os.setns(user.fileno(), os.CLONE_NEWUSER)
        os.setns(network.fileno(), os.CLONE_NEWNET)


def hold_network(server: str, descriptor: str) -> None:
    """Create a network, and hand out sockets in it until the process `server` dies.

    Each request on the Unix socket `descriptor` is one byte, an address family. The reply is a new TCP socket, which
    stays in this network whichever process uses it, or the text of an error.
    """
    channel = socket.socket(fileno=int(descriptor))
    try:
        create_network()
    except OSError as error:
        channel.recv(1)
        channel.send(str(error).encode())
        return
    channel.settimeout(PARENT_POLL_SECONDS)
    while os.getppid() == int(server):
        try:
            request = channel.recv(1)
        except TimeoutError:
            continue
        if not request:
            return
        try:
            with socket.socket(request[0]) as created:
                socket.send_fds(channel, [request], [created.fileno()])
        except OSError as error:
            channel.send(str(error).encode())


def _enter_user_namespace(other_flags: int) -> None:
    """Enter a new user namespace, in which this process keeps its IDs, and other namespaces that belong to it."""
    user, group = os.geteuid(), os.getegid()
    os.unshare(os.CLONE_NEWUSER | other_flags)
    _write("/proc/self/setgroups", "deny")
    _write("/proc/self/uid_map", f"{user} {user} 1")
    _write("/proc/self/gid_map", f"{group} {group} 1")


def _write(path: str, text: str) -> None:
    with open(path, "wb", buffering=0) as file:
        file.write(text.encode())
