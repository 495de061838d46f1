"""Represent the completion indexes of Indexed Jobs as intervals.

Index lists come from clients, so they may be unsorted or contain ranges as large as `0-999999999`.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from math import inf

Interval = tuple[int, int]  # (first, last), inclusive


@dataclass(frozen=True, slots=True)
class IndexSet:
    """A set of indexes, stored as sorted intervals that neither overlap nor touch."""

    intervals: tuple[Interval, ...] = ()

    def __contains__(self, index: object) -> bool:
        if not isinstance(index, int):
            return False
        position = bisect_right(self.intervals, index, key=lambda interval: interval[0]) - 1
        return position >= 0 and index <= self.intervals[position][1]

    def __len__(self) -> int:
        return sum(last - first + 1 for first, last in self.intervals)

    def __or__(self, other: IndexSet) -> IndexSet:
        return _merge_intervals((*self.intervals, *other.intervals))

    def __and__(self, other: IndexSet) -> IndexSet:
        common = []
        left = list(self.intervals[::-1])
        right = list(other.intervals[::-1])
        while left and right:
            first = max(left[-1][0], right[-1][0])
            last = min(left[-1][1], right[-1][1])
            if first <= last:
                common.append((first, last))
            # The interval that ends first cannot overlap any later one.
            if left[-1][1] <= right[-1][1]:
                left.pop()
            else:
                right.pop()
        return IndexSet(tuple(common))

    def select_below(self, end: int) -> IndexSet:
        return IndexSet(tuple((first, min(last, end - 1)) for first, last in self.intervals if first < end))

    def iter_missing(self, end: int) -> Iterator[int]:
        """Yield the indexes below `end` that are not in the set."""
        free = 0
        for first, last in self.select_below(end).intervals:
            yield from range(free, first)
            free = last + 1
        yield from range(free, end)


NO_INDEXES = IndexSet()


def _merge_intervals(intervals: Iterable[Interval]) -> IndexSet:
    merged: list[Interval] = []
    for first, last in sorted(intervals):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(last, merged[-1][1])
        else:
            merged.append((first, last))
    return IndexSet(tuple(merged))


def to_index_set(numbers: Iterable[int | None]) -> IndexSet:
    return _merge_intervals((number, number) for number in numbers if number is not None)


@lru_cache(maxsize=4)  # Each reconciliation reads a Job's two lists several times.
def parse_indexes(text: str, limit: float = inf) -> IndexSet:
    """Parse a list of indexes such as `0-2,5`, skipping entries that are invalid or reach `limit`."""
    intervals: list[Interval] = []
    for part in text.split(","):
        first, dash, last = part.partition("-")
        if not dash:
            last = first
        if _is_index(first) and _is_index(last) and int(first) <= int(last) < limit:
            intervals.append((int(first), int(last)))
    return _merge_intervals(intervals)


def _is_index(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= 10


def format_indexes(indexes: IndexSet) -> str:
    """Format a set of indexes as text such as `0-2,5`. A range of only two indexes is written as `0,1`."""
    texts = []
    for first, last in indexes.intervals:
        separator = "-" if last - first > 1 else ","
        texts.append(str(first) if first == last else f"{first}{separator}{last}")
    return ",".join(texts)
