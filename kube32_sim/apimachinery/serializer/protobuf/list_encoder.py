"""A list in protobuf, written item by item: what is around the items can be said once their size is known."""

from __future__ import annotations

from kube32_sim.apimachinery.serializer.protobuf import serialize
from kube32_sim.apimachinery.serializer.protobuf.envelope import wrap
from kube32_sim.apimachinery.serializer.protobuf.messages import fields_of, message_for
from kube32_sim.apimachinery.serializer.protobuf.wire import put_varint
from kube32_sim.apimachinery.types import JsonObject

_DELIMITED = 2
"""The wire type of what says its length first."""


class ListWriter:
    """head: the list without its items, with apiVersion and kind.  ValueError for a kind without a message."""

    def __init__(self, head: JsonObject) -> None:
        self._api_version = head.get("apiVersion", "")
        self._kind = head["kind"]
        message = message_for(self._api_version, self._kind)
        if message is None:
            raise ValueError(f'no kind "{self._kind}" is registered for version "{self._api_version}"')
        items = next(field for field in fields_of(message) if field.name == "items")
        self._item = items.type
        self._tag = put_varint(items.number << 3 | _DELIMITED)
        self._head = serialize(message, head)

    def encode_item(self, obj: JsonObject) -> bytes:
        """An item as it stands in the list."""
        data = serialize(self._item, obj)
        return self._tag + put_varint(len(data)) + data

    def framing(self, size: int) -> tuple[bytes, bytes]:
        """What comes before and after items of that many bytes in all."""
        mark = b"\0" * 8
        whole = wrap(self._api_version, self._kind, mark)
        before, _, after = whole.partition(put_varint(len(mark)) + mark)
        return before + put_varint(len(self._head) + size) + self._head, after
