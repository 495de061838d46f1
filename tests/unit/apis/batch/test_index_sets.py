"""Test the sets of completion indexes of Jobs."""

import pytest

from kube32_sim.apis.batch.indexes import format_indexes, parse_indexes, to_index_set

SETS = [set(), {0}, {3}, {0, 1, 2}, {1, 2, 5}, {0, 2, 4, 6}, {5, 6}, set(range(8))]


@pytest.mark.parametrize("left", SETS)
@pytest.mark.parametrize("right", SETS)
def test_index_set_behaves_like_builtin_set(left, right):
    left_set, right_set = to_index_set(left), to_index_set(right)
    assert left_set | right_set == to_index_set(left | right)
    assert left_set & right_set == to_index_set(left & right)
    assert len(left_set) == len(left)
    assert left_set.select_below(4) == to_index_set(index for index in left if index < 4)
    assert list(left_set.iter_missing(7)) == [index for index in range(7) if index not in left]
    assert {index for index in range(9) if index in left_set} == left
    assert None not in left_set


def test_parse_indexes_skips_invalid_ranges():
    assert parse_indexes("5-2,x,-,3-,,1-4,2-6,7,99999999999") == to_index_set(range(1, 8))


@pytest.mark.parametrize(
    ("indexes", "text"), [([], ""), ([4], "4"), ([1, 2], "1,2"), ([0, 1, 2, 5, 7, 8, 9], "0-2,5,7-9")]
)
def test_indexes_are_written_as_ranges(indexes, text):
    assert format_indexes(to_index_set(indexes)) == text
    assert parse_indexes(text) == to_index_set(indexes)
