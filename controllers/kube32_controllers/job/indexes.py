"""Completion indexes of Indexed Jobs, as runs: `0-999999999` is one pair of numbers, not a billion.  Pure.

What is read may come from anybody's status or spec, so it may be of any size and in any order.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

Interval = tuple[int, int]
"""First and last index."""


@dataclass(frozen=True, slots=True)
class IndexSet:
    """A set of indexes.  intervals: in order, and neither overlapping nor touching."""

    intervals: tuple[Interval, ...] = ()

    def __contains__(self, index: object) -> bool:
        if not isinstance(index, int):
            return False
        place = bisect_right(self.intervals, index, key=lambda run: run[0]) - 1
        return place >= 0 and index <= self.intervals[place][1]

    def __len__(self) -> int:
        return sum(last - first + 1 for first, last in self.intervals)

    def __or__(self, other: IndexSet) -> IndexSet:
        return _merge_intervals((*self.intervals, *other.intervals))

    def __and__(self, other: IndexSet) -> IndexSet:
        common = []
        mine, theirs = list(self.intervals[::-1]), list(other.intervals[::-1])
        while mine and theirs:
            first, last = max(mine[-1][0], theirs[-1][0]), min(mine[-1][1], theirs[-1][1])
            if first <= last:
                common.append((first, last))
            (mine if mine[-1][1] <= theirs[-1][1] else theirs).pop()
        return IndexSet(tuple(common))

    def below(self, end: int) -> IndexSet:
        return IndexSet(tuple((first, min(last, end - 1)) for first, last in self.intervals if first < end))

    def missing(self, end: int) -> Iterator[int]:
        """The indexes below `end` that are not in it, one after the other as they are asked for."""
        free = 0
        for first, last in self.below(end).intervals:
            yield from range(free, first)
            free = last + 1
        yield from range(free, end)


NO_INDEXES = IndexSet()


def _merge_intervals(runs: Iterable[Interval]) -> IndexSet:
    joined: list[Interval] = []
    for first, last in sorted(runs):
        if joined and first <= joined[-1][1] + 1:
            joined[-1] = joined[-1][0], max(last, joined[-1][1])
        else:
            joined.append((first, last))
    return IndexSet(tuple(joined))


def to_index_set(numbers: Iterable[int | None]) -> IndexSet:
    return _merge_intervals((number, number) for number in numbers if number is not None)


def parse_indexes(text: str) -> IndexSet:
    """`0-2,5` -> 0, 1, 2 and 5; what is no number is left out."""
    runs: list[Interval] = []
    for part in text.split(","):
        first, dash, last = part.partition("-")
        if _is_index(first) and _is_index(last if dash else first):
            run = int(first), int(last if dash else first)
            runs += [run] if run[0] <= run[1] else []
    return _merge_intervals(runs)


def _is_index(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= 10


def format_indexes(indexes: IndexSet) -> str:
    """0, 1, 2 and 5 -> `0-2,5`; two neighbours are `0,1`."""
    texts = []
    for first, last in indexes.intervals:
        separator = "-" if last - first > 1 else ","
        texts.append(str(first) if first == last else f"{first}{separator}{last}")
    return ",".join(texts)
