"""Check that memoized functions of strings use bounded memory."""

from __future__ import annotations

from kube32_sim.apimachinery.util.memoize import MAX_ENTRIES, MAX_KEY_LENGTH, memoize_short_strings


def test_only_results_for_short_strings_are_reused() -> None:
    split = memoize_short_strings(str.split)
    short, long = "x" * MAX_KEY_LENGTH, "x" * (MAX_KEY_LENGTH + 1)
    assert (split(short), split(long)) == ([short], [long])
    assert split(short) is split(short)
    assert split(long) is not split(long)


def test_full_cache_drops_old_results() -> None:
    split = memoize_short_strings(str.split)
    first = split("first")
    for number in range(MAX_ENTRIES):
        split(str(number))
    assert split("first") is not first
