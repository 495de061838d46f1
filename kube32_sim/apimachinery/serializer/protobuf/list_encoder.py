"""Encode a list as protobuf one item at a time, adding the framing once the total size is known."""

from kube32_sim.apimachinery.serializer.protobuf import serialize
from kube32_sim.apimachinery.serializer.protobuf.envelope import wrap
from kube32_sim.apimachinery.serializer.protobuf.messages import find_message_name, get_message_fields
from kube32_sim.apimachinery.serializer.protobuf.wire import encode_varint
from kube32_sim.apimachinery.types import JsonObject


class ListEncoder:
    """Encoder that converts a Kubernetes list to protobuf one item at a time.

    `head` is the list object without its items. The constructor raises ValueError if the list's kind is unknown.
    """

    def __init__(self, head: JsonObject) -> None:
        self._api_version = head.get("apiVersion", "")
        self._kind = head["kind"]
        message = find_message_name(self._api_version, self._kind)
        if message is None:
            raise ValueError(f'no kind "{self._kind}" is registered for version "{self._api_version}"')
        items = next(field for field in get_message_fields(message) if field.name == "items")
        self._item = items.type
        self._tag = encode_varint(items.number << 3 | 2)  # wire type 2: length-delimited
        self._head = serialize(message, head)

    def encode_item(self, obj: JsonObject) -> bytes:
        """Encode one item, including its field tag and length."""
        data = serialize(self._item, obj)
        return self._tag + encode_varint(len(data)) + data

    def build_framing(self, size: int) -> tuple[bytes, bytes]:
        """Return the prefix and suffix for encoded items that total `size` bytes."""
        placeholder = b"\0" * 8
        envelope = wrap(self._api_version, self._kind, placeholder)
        before, _, after = envelope.partition(encode_varint(len(placeholder)) + placeholder)
        return before + encode_varint(len(self._head) + size) + self._head, after
