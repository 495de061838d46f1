"""Tell who owns the client's end of a loopback connection, by asking Linux. See sock_diag(7)."""

import _socket
import struct
from asyncio import BaseTransport
from contextlib import suppress
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX, unmocked_os

OTHER_USER_DENIAL = (
    "this simulator belongs to another user of this machine; start your own on another port, or have its owner pass "
    "--allow-anonymous (in Python, allow_anonymous=True; in pytest's settings, kube32_allow_anonymous = true)"
)
CLOSED_DENIAL = (
    "the client closed its connection without waiting for the response, so the simulator cannot tell which user of "
    "this machine sent the request; make the client read the response, or pass --allow-anonymous (in Python, "
    "allow_anonymous=True; in pytest's settings, kube32_allow_anonymous = true)"
)
_AF_NETLINK = 16
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_TCP_INFO = 11  # The first byte of this socket option is the state.
_ESTABLISHED = b"\x01"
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
    """Looks up the owners of connections. On a system that cannot tell, every connection is admitted."""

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

    def find_denial(self, transport: BaseTransport) -> str | None:
        """Return why a new connection is refused, or None if it belongs to the server's user or to root.

        A socket that its client has closed or reset has no owner, so any user could have sent what it holds. A live
        connection whose other end the kernel does not know, as under WSL's mirrored network, is admitted.
        """
        if self._netlink is None:
            return None
        client, server = transport.get_extra_info("peername"), transport.get_extra_info("sockname")
        if not client or not server:  # A reset has removed the addresses.
            return CLOSED_DENIAL
        before, after = _build_request(client[0], server)
        with suppress(OSError, struct.error):  # The reply that reports an error may be shorter.
            self._netlink.send(before + client[1].to_bytes(2) + after)
            message_type, uid, inode = _REPLY.unpack(self._netlink.recv(_REPLY.size))
            if message_type == _SOCK_DIAG_BY_FAMILY:
                if inode == 0:
                    return CLOSED_DENIAL
                return None if uid in self._trusted else OTHER_USER_DENIAL
        # The kernel forgets a client's socket at a reset, and soon after a close. Our own end still shows either.
        state = transport.get_extra_info("socket").getsockopt(_socket.IPPROTO_TCP, _TCP_INFO, 1)
        return None if state == _ESTABLISHED else CLOSED_DENIAL


@lru_cache(maxsize=16)
def _build_request(client_host: str, server: tuple[Any, ...]) -> tuple[bytes, bytes]:
    """Return the parts of a request before and after the client's port, which is all that differs between most."""
    family = _socket.AF_INET6 if ":" in client_host else _socket.AF_INET
    before = _HEAD.pack(_REQUEST_BYTES, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, family, _socket.IPPROTO_TCP, _ALL_STATES)
    addresses = (_socket.inet_pton(family, host) for host in (client_host, server[0]))
    return before, _TAIL.pack(_socket.htons(server[1]), *addresses, _LOOPBACK_INTERFACE, _NO_COOKIE)
