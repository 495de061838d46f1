"""Check that the caches use bounded memory."""

from copy import copy

from kube32_sim.apimachinery.util.caches import MAX_ENTRIES, MAX_KEY_LENGTH, BoundedDict, memoize_short_strings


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


def test_bounded_dict_drops_the_least_recently_stored_entry() -> None:
    entries = BoundedDict(2)
    for key in ("a", "b", "a", "c"):
        entries[key] = key.upper()
    assert list(entries.items()) == [("a", "A"), ("c", "C")]


def test_copy_of_a_bounded_dict_has_the_same_limit() -> None:
    entries = copy(BoundedDict(1))
    entries.update(a=1, b=2)
    assert entries == {"b": 2}
