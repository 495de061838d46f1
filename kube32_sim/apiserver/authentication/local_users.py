"""Tell whether a loopback connection comes from another user of this machine, by asking Linux who owns its socket.

See sock_diag(7). This keeps out mistakes and curiosity, but not a determined user, who can write through a connection
that is closed before the server looks at it.
"""

import _socket
import struct
from contextlib import suppress
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX, unmocked_os

OTHER_USER_DENIAL = (
    "this simulator belongs to another user of this machine; start your own on another port, or have its owner pass "
    "--allow-anonymous (in Python, allow_anonymous=True; in pytest's settings, kube32_allow_anonymous = true)"
)
_AF_NETLINK = 16
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_ALL_STATES = 0xFFFF_FFFF
_LOOPBACK_INTERFACE = 1  # With 0, the kernel would miss a socket that is bound to the device, as by `curl --interface`.
_NO_COOKIE = b"\xff" * 8
_REQUEST_BYTES = 72
_HEAD = struct.Struct("=IHH8x BB2xI")  # an `nlmsghdr`, and the family, protocol and states of an `inet_diag_req_v2`
_TAIL = struct.Struct("=H16s16sI8s")  # its `inet_diag_sockid` after the source port
_REPLY = struct.Struct("=4xH10x 64xII")  # the type in an `nlmsghdr`, and the UID and inode in an `inet_diag_msg`


def list_trusted_users() -> tuple[int, ...]:
    """Return the UIDs of the server's own user and of root."""
    return unmocked_os.geteuid(), 0


class LocalUsers:
    """Looks up the owners of connections. On a system that cannot tell, no connection is another user's."""

    def __init__(self) -> None:
        # A test may have replaced `socket.socket`, and isolation inspects what that class sends.
        self._netlink: _socket.socket | None = None
        if IS_LINUX:
            self._trusted = list_trusted_users()
            with suppress(OSError):
                self._netlink = _socket.socket(_AF_NETLINK, _socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)
                self._netlink.setblocking(False)  # The kernel queues its reply before `send` returns.

    def close(self) -> None:
        if self._netlink is not None:
            self._netlink.close()

    def is_other_user(self, client: tuple[Any, ...] | None, server: tuple[Any, ...] | None) -> bool:
        """Return whether the client's end of a connection belongs to neither the server's user nor root.

        A socket that its client has closed has no owner, and can read nothing. The user's own scripts may send a
        request and close at once, so the answer is then no. So it is if the kernel does not know the socket, as under
        WSL's mirrored network.
        """
        if self._netlink is None or not client or not server:
            return False
        before, after = _build_request(client[0], server)
        try:
            self._netlink.send(before + client[1].to_bytes(2) + after)
            message_type, uid, inode = _REPLY.unpack(self._netlink.recv(_REPLY.size))
        except OSError, struct.error:  # The reply that reports an error may be shorter.
            return False
        has_owner = message_type == _SOCK_DIAG_BY_FAMILY and inode != 0
        return has_owner and uid not in self._trusted


@lru_cache(maxsize=16)
def _build_request(client_host: str, server: tuple[Any, ...]) -> tuple[bytes, bytes]:
    """Return the parts of a request before and after the client's port, which is all that differs between most."""
    family = _socket.AF_INET6 if ":" in client_host else _socket.AF_INET
    before = _HEAD.pack(_REQUEST_BYTES, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, family, _socket.IPPROTO_TCP, _ALL_STATES)
    addresses = (_socket.inet_pton(family, host) for host in (client_host, server[0]))
    return before, _TAIL.pack(_socket.htons(server[1]), *addresses, _LOOPBACK_INTERFACE, _NO_COOKIE)
