"""Parse a large List from `kubectl get` in batches, because all of its items at once need several times its size.

Only the indentation is used to find the items, so a list in another layout stays in the text and is parsed whole.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from kube32_sim.apimachinery.inputs.documents import offset_line_number, parse_documents
from kube32_sim.apimachinery.inputs.text import MAX_FILE_BYTES, InputError
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.features.snapshot.memory import check_estimate, check_headroom

_BATCH_BYTES = 1 << 20
_ITEMS_KEY = re.compile(
    rb'\n(?:(?P<json_indent>[ \t]++)"items": \[\r?\n(?=(?P=json_indent){2}\{)'
    rb"|items:\r?\n(?=(?P<yaml_indent> *)- ))"
)
_YAML_ITEMS_END = re.compile(rb"\n(?!- |[ \r\n#])")


@dataclass(frozen=True, slots=True)
class LargeList:
    """The items at `data[start:end]`, with `separator` at the start of each but the first."""

    data: bytes
    start: int
    end: int
    separator: bytes
    is_json: bool

    def __iter__(self) -> Iterator[Any]:
        """Yield the items. Raise InputError for a syntax error."""
        lines_before = self.data.count(b"\n", 0, self.start) - 1  # Each batch repeats the line of the key.
        for batch in check_headroom(self._split()):
            check_estimate(batch)
            text = batch.decode()
            text = f'{{"items": [\n{text.rstrip().removesuffix(",")}]}}' if self.is_json else f"items:\n{text}"
            document, *others = parse_documents(text, limit_size=False)
            if document.error_message or others:
                problem = document.error_message or f"line {others[0].line}: the list must end on a line of its own"
                raise InputError(offset_line_number(problem, lines_before))
            yield from document.value["items"]
            lines_before += batch.count(b"\n")

    def __len__(self) -> int:
        return self.data.count(self.separator, self.start, self.end) + 1

    def has_anchor(self) -> bool:
        return not self.is_json and any(map(yamltext.has_anchor, self._split()))

    def _split(self) -> Iterator[bytes]:
        start = self.start
        while (end := self.data.find(self.separator, start + _BATCH_BYTES, self.end)) >= 0:
            yield self.data[start : end + 1]  # The last line break may belong to a YAML string.
            start = end + 1
        yield self.data[start : self.end]


def extract_large_lists(data: bytes) -> tuple[bytes, dict[str, LargeList]]:
    """Replace the items of each large list with one placeholder string, and keep the numbers of all other lines.

    Return the remaining text, and the items for each placeholder.
    """
    parts: list[bytes] = []
    lists: dict[str, LargeList] = {}
    copied = searched = 0
    while (items := _find_items(data, searched)) is not None:
        searched = items.end
        if items.end - items.start <= MAX_FILE_BYTES:
            continue
        if items.has_anchor():
            continue  # An item may refer to one in another batch.
        placeholder = f"kube32-sim: the items at byte {items.start}"
        lists[placeholder] = items
        item = f'"{placeholder}"' if items.is_json else f'- "{placeholder}"'
        parts += [data[copied : items.start], item.encode(), b"\n" * data.count(b"\n", items.start, items.end)]
        copied = items.end
    return b"".join([*parts, data[copied:]]), lists


def _find_items(data: bytes, offset: int) -> LargeList | None:
    """Return the items of the first list after an offset."""
    key = _ITEMS_KEY.search(data, offset)
    if key is None:
        return None
    if indent := key["json_indent"]:
        end = data.find(b"\n" + indent + b"]", key.end())
        return LargeList(data, key.end(), end + 1, b"\n" + 2 * indent + b"{", is_json=True) if end >= 0 else None
    after = _YAML_ITEMS_END.search(data, key.end())
    end = after.end() if after else len(data)
    return LargeList(data, key.end(), end, b"\n" + key["yaml_indent"] + b"- ", is_json=False)
