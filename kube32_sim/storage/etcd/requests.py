"""Build etcd gRPC requests and read transaction responses."""

from collections.abc import Mapping
from typing import Any

from aetcd import rpc

Message = Any  # aetcd's messages are untyped


class Transaction:
    """Builder for a `TxnRequest`. It fills `message` in place because protobuf copies nested messages."""

    __slots__ = ("message",)

    def __init__(self) -> None:
        self.message: Message = rpc.TxnRequest()

    def require_mod_revision(self, key: bytes, revision: int) -> Transaction:
        """Require that the key was last modified at `revision`, or that it is absent if `revision` is 0."""
        compare = self.message.compare.add()
        compare.target = rpc.Compare.MOD
        compare.key = key
        compare.mod_revision = revision
        return self

    def require_value(self, key: bytes, value: bytes) -> Transaction:
        """Require that the key has the given value."""
        compare = self.message.compare.add()
        compare.target = rpc.Compare.VALUE
        compare.key = key
        compare.value = value
        return self

    def put(self, key: bytes, value: bytes) -> Transaction:
        put = self.message.success.add().request_put
        put.key = key
        put.value = value
        return self

    def delete(self, key: bytes) -> Transaction:
        self.message.success.add().request_delete_range.key = key
        return self

    def get(self, key: bytes, *, with_value: bool = False) -> Transaction:
        """Read the key's revision, and optionally its value, if the conditions hold."""
        request = self.message.success.add().request_range
        request.key = key
        request.keys_only = not with_value
        return self

    def get_on_failure(self, key: bytes) -> Transaction:
        """Read the key's value and revision if a condition fails."""
        self.message.failure.add().request_range.key = key
        return self

    def merge(self, encoded: bytes) -> Transaction:
        """Append the conditions and operations of an encoded transaction."""
        self.message.MergeFromString(encoded)
        return self

    def encode(self) -> bytes:
        """Serialize the transaction for `merge`."""
        return bytes(self.message.SerializeToString())


def get_key_value(response: Message, index: int) -> Message | None:
    """Return the result of a transaction's read at `index`, or None if the key is absent."""
    kvs = response.responses[index].response_range.kvs
    return kvs[0] if kvs else None


def get_mod_revision(response: Message, index: int) -> int:
    """Return the `mod_revision` of the key that a transaction read at `index`, or 0 if the key is absent."""
    kv = get_key_value(response, index)
    return 0 if kv is None else int(kv.mod_revision)


def build_key_request(key: bytes, *, with_value: bool = False) -> Message:
    """Build a request for one key's revision and, optionally, its value."""
    return rpc.RangeRequest(key=key, keys_only=not with_value)


def build_page_request(key: bytes, end: bytes, revision: int, limit: int) -> Message:
    """Build a request for one page of a key range at the given revision."""
    return rpc.RangeRequest(key=key, range_end=end, revision=revision, limit=limit)


def build_watch_request(key: bytes, end: bytes, revision: int) -> Message:
    """Build a request to watch a key range, starting at the given revision."""
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, range_end=end, start_revision=revision))


def build_progress_request() -> Message:
    """Build a watch progress request. etcd responds with its revision unless events are pending."""
    return rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())


CHANNEL_OPTIONS: Mapping[str, int] = {
    "grpc.max_receive_message_length": -1,  # pages and watch responses have no size limit
    "grpc.max_send_message_length": -1,
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.min_reconnect_backoff_ms": 1000,
    "grpc.max_reconnect_backoff_ms": 1000,  # the default of two minutes would delay recovery
    "grpc.keepalive_time_ms": 10_000,  # etcd allows at most one ping every 5 s
    "grpc.keepalive_timeout_ms": 5_000,
    "grpc.enable_http_proxy": 0,
    "grpc.minimal_stack": 1,  # skip gRPC's retries and statistics, which slow down every call
    "grpc.enable_deadline_checking": 1,  # older versions omit this from the minimal stack
}
