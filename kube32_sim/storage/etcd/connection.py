"""Connect to etcd members, with failover, real-time timeouts and error translation.

Requests go to one member until it fails. A `StoreUnavailableError` states whether the write may have succeeded.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import grpc
from aetcd import rpc

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.inputs.pem import load_certificates, load_private_key
from kube32_sim.apimachinery.inputs.text import InputError, read_bytes
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.storage.etcd.requests import CHANNEL_OPTIONS, Message
from kube32_sim.storage.interface import StoreError, StoreUnavailableError

_CLOCK = RealClock()
sleep = _CLOCK.sleep


async def wait_with_timeout(future: asyncio.Future[None], seconds: float) -> bool:
    """Wait up to `seconds` of real time for a future, and return whether it completed. A timeout cancels it."""
    with suppress(TimeoutError):
        await asyncio.wait_for(future, seconds)
    return not future.cancelled()


REQUEST_TIMEOUT = 5.0  # seconds
_REQUIRE_LEADER = (("hasleader", "true"),)  # makes a partitioned member close its watches instead of going silent
_CONNECT_ERRORS = (
    "failed to connect",
    "connection refused",
    "no route to host",
    "dns resolution failed",
    "errors resolving",
)
_ERROR_MESSAGES: Mapping[str, str] = {
    "connection refused": "connection refused",
    "no route to host": "no route to host",
    "network is unreachable": "network is unreachable",
    "dns resolution failed": "DNS resolution failed",
    "errors resolving": "DNS resolution failed",
    "ping timeout": "no response",
    "keepalive watchdog": "no response",
    "connection reset": "connection lost",
    "broken pipe": "connection lost",
    "socket closed": "connection lost",
}
"""Short descriptions of gRPC connection errors, keyed by a substring of the error details."""
_TOO_LARGE_ERRORS = ("request is too large", "message larger than max")
_FAILOVER_CODES = (rpc.StatusCode.UNAVAILABLE, rpc.StatusCode.DEADLINE_EXCEEDED)


class _Member:
    """The gRPC channel to one etcd member. `credentials` is None without TLS."""

    def __init__(self, target: str, credentials: Any) -> None:
        options = list(CHANNEL_OPTIONS.items())
        if credentials is None:
            self.channel = rpc.insecure_channel(target, options=options)
        else:
            self.channel = rpc.secure_channel(target, credentials, options=options)
        self.kv = rpc.KVStub(self.channel)
        self.watches = rpc.WatchStub(self.channel)


class TlsConfig(NamedTuple):
    """PEM files for a TLS connection to etcd. The client certificate and its key are optional."""

    ca_file: Path
    cert_file: Path | None = None
    key_file: Path | None = None


class EtcdConnection:
    """Connection to an etcd cluster, given the (host, port) of each member and a request timeout in seconds."""

    def __init__(
        self, endpoints: Sequence[tuple[str, int]], tls: TlsConfig | None = None, timeout: float = REQUEST_TIMEOUT
    ) -> None:
        self.timeout = timeout
        self._targets = [f"{format_url_host(host)}:{port}" for host, port in endpoints]
        self._tls = tls
        self._members: list[_Member] = []
        self.current = 0  # index of the member that receives requests
        self.name = ", ".join(self._targets)

    def open(self) -> None:
        """Create the channels, which connect on first use. Raise `StoreError` if a TLS file is unreadable."""
        credentials = _load_credentials(self._tls) if self._tls is not None else None
        self._members = [_Member(target, credentials) for target in self._targets]

    async def close(self) -> None:
        for member in self._members:
            await member.channel.close()

    def fail_over(self, failed: int) -> None:
        """Switch to the next etcd member if the member with index `failed` is still the current one."""
        if self.current == failed:
            self.current = (failed + 1) % len(self._members)

    def run_txn(self, request: Message) -> Awaitable[Message]:
        """Run a write transaction. It may have been committed even if `StoreUnavailableError` is raised."""
        return self._call("Txn", request, writes=True)

    def run_retryable_txn(self, request: Message) -> Awaitable[Message]:
        """Run a transaction that changes nothing, and is therefore safe to retry on another member."""
        return self._call("Txn", request)

    def get_range(self, request: Message) -> Awaitable[Message]:
        return self._call("Range", request)

    async def compact(self, revision: int) -> None:
        await self._call("Compact", rpc.CompactionRequest(revision=revision))

    async def _call(self, method: str, request: Message, *, writes: bool = False) -> Message:
        last_error: rpc.AioRpcError | None = None
        for _ in self._members:
            member = self.current
            try:
                return await getattr(self._members[member].kv, method)(request, timeout=self.timeout)
            except grpc.aio.UsageError as error:  # A background task has outlived `close`.
                raise StoreUnavailableError(f"etcd at {self.name}: {error}") from None
            except rpc.AioRpcError as error:
                last_error = error
                if error.code() in _FAILOVER_CODES:
                    self.fail_over(member)
                if not self._is_retryable(error, writes=writes):
                    break
        assert last_error is not None
        raise self.translate_error(last_error, writes=writes)

    @staticmethod
    def _is_retryable(error: rpc.AioRpcError, *, writes: bool) -> bool:
        return _was_never_sent(error) or (not writes and error.code() == rpc.StatusCode.UNAVAILABLE)

    def translate_error(self, error: rpc.AioRpcError, *, writes: bool = False) -> errors.ApiError:
        """Convert a gRPC error to the API error for the client."""
        details = error.details() or str(error.code())
        if any(text in details for text in _TOO_LARGE_ERRORS):
            return errors.ApiError(413, "RequestEntityTooLarge", f"the object is too large for etcd: {details}")
        if error.code() == rpc.StatusCode.DEADLINE_EXCEEDED:
            details = f"no response within {self.timeout:g} s"
        if error.code() not in _FAILOVER_CODES:
            return StoreUnavailableError(f"etcd at {self.name} rejected the request: {details}")
        lowered = details.lower()
        details = next((message for fragment, message in _ERROR_MESSAGES.items() if fragment in lowered), details)
        caveat = "; the write may or may not have been stored" * (writes and not _was_never_sent(error))
        return StoreUnavailableError(f"etcd at {self.name} cannot be reached: {details}{caveat}")

    def watch(self) -> Any:
        """Open a bidirectional watch stream to the current member."""
        return self._members[self.current].watches.Watch(metadata=_REQUIRE_LEADER)


def _was_never_sent(error: rpc.AioRpcError) -> bool:
    details = (error.details() or "").lower()
    return error.code() == rpc.StatusCode.UNAVAILABLE and any(text in details for text in _CONNECT_ERRORS)


def _load_credentials(tls: TlsConfig) -> Any:
    return grpc.ssl_channel_credentials(
        _read_tls_file("--etcd-cafile", tls.ca_file, load_certificates),
        _read_tls_file("--etcd-keyfile", tls.key_file, load_private_key),
        _read_tls_file("--etcd-certfile", tls.cert_file, load_certificates),
    )


def _read_tls_file(option: str, path: Path | None, load: Callable[[bytes], bytes]) -> bytes | None:
    try:
        return None if path is None else load(read_bytes(path))
    except InputError as error:
        raise StoreError(f"{option} {path}: {error}") from None
