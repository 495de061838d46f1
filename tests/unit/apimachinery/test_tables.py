"""Tests for rendering Table and PartialObjectMetadata responses."""

import orjson
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.tables import (
    Age,
    ColumnDefinition,
    Columns,
    build_row_template,
    encode_partial_list,
    encode_partial_object,
    encode_single_row_table,
    encode_table,
    format_human_duration,
    parse_include_policy,
    render_row_prefix,
)
from kube32_sim.apis.printers import get_columns

NOW = 1_767_225_600.0  # 2026-01-01T00:00:00Z
DAY = 86400
COLUMNS = get_columns("", "ConfigMap")


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (-2.5, "<invalid>"),
        (-2, "<invalid>"),
        (-1.9, "0s"),
        (-0.5, "0s"),
        (0, "0s"),
        (5.9, "5s"),
        (119, "119s"),
        (120, "2m"),
        (150, "2m30s"),
        (599, "9m59s"),
        (600, "10m"),
        (179 * 60 + 59, "179m"),
        (180 * 60, "3h"),
        (3 * 3600 + 240, "3h4m"),
        (7 * 3600 + 3599, "7h59m"),
        (8 * 3600, "8h"),
        (47 * 3600 + 3599, "47h"),
        (48 * 3600, "2d"),
        (2 * DAY + 5 * 3600, "2d5h"),
        (8 * DAY - 1, "7d23h"),
        (8 * DAY, "8d"),
        (730 * DAY - 1, "729d"),
        (730 * DAY, "2y"),
        (730 * DAY + 300 * DAY, "2y300d"),
        (8 * 365 * DAY - 1, "7y364d"),
        (8 * 365 * DAY + 100 * DAY, "8y"),
    ],
)
def test_human_duration_formats_like_kubectl(seconds: float, text: str) -> None:
    assert format_human_duration(seconds) == text


def columns_of(*cells: object) -> Columns:
    return Columns(tuple(ColumnDefinition(f"C{i}") for i in range(len(cells))), lambda _: cells)  # type: ignore[arg-type, return-value]


def rendered(columns: Columns, obj: dict[str, object], now: float = NOW) -> list[object]:
    cells: list[object] = orjson.loads(render_row_prefix(build_row_template(columns, obj), now) + b"null}")["cells"]
    return cells


def test_age_is_computed_at_render_time() -> None:
    template = build_row_template(columns_of("a", Age("2025-12-31T23:59:00Z"), 3), {})
    assert orjson.loads(render_row_prefix(template, NOW) + b"1}") == {"cells": ["a", "60s", 3], "object": 1}
    assert orjson.loads(render_row_prefix(template, NOW + 3600) + b"1}") == {"cells": ["a", "61m", 3], "object": 1}


def test_row_renders_all_cell_types() -> None:
    cells = (
        "",
        'quo"te\nü',
        0,
        True,
        None,
        Age("2026-01-01T00:00:00.123456Z"),
        Age("2025-12-30T00:00:00Z", '2 ("', " ago)"),
    )
    assert rendered(columns_of(*cells), {}, NOW + 10) == ["", 'quo"te\nü', 0, True, None, "9s", '2 ("2d ago)']


@pytest.mark.parametrize("since", ["", "never", "0001-01-01T00:00:00Z", "2026-13-01T00:00:00Z"])
def test_missing_or_invalid_timestamp_renders_as_unknown(since: str) -> None:
    assert rendered(columns_of(Age(since), Age(since, "1 (", ")")), {}) == ["<unknown>", "1 (<unknown>)"]


def test_future_timestamp_renders_as_invalid() -> None:
    assert rendered(columns_of(Age("2026-01-01T00:00:30Z")), {}) == ["<invalid>"]


def rows(count: int) -> list[tuple[tuple[object, ...], bytes]]:
    objects = [{"metadata": {"name": f"c{i}", "creationTimestamp": "2025-12-31T23:00:00Z"}} for i in range(count)]
    return [(build_row_template(COLUMNS, obj), orjson.dumps(obj["metadata"])) for obj in objects]


def test_table_list_includes_pagination_and_object_metadata() -> None:
    table = orjson.loads(encode_table(rows(2), COLUMNS, "17", "Metadata", NOW, continue_="next", remaining=4))
    assert table["kind"] == "Table"
    assert table["apiVersion"] == "meta.k8s.io/v1"
    assert table["metadata"] == {"resourceVersion": "17", "continue": "next", "remainingItemCount": 4}
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Data", "Age"]
    assert table["rows"][1] == {
        "cells": ["c1", 0, "60m"],
        "object": {
            "kind": "PartialObjectMetadata",
            "apiVersion": "meta.k8s.io/v1",
            "metadata": {"name": "c1", "creationTimestamp": "2025-12-31T23:00:00Z"},
        },
    }
    assert len(table["rows"]) == 2


def test_empty_table_list_has_no_rows() -> None:
    table = orjson.loads(encode_table([], get_columns("", "Pod"), "1", "Metadata", NOW))
    assert table["rows"] == []
    assert table["metadata"] == {"resourceVersion": "1"}


def test_table_rows_can_omit_or_embed_objects() -> None:
    none = orjson.loads(encode_table(rows(2), COLUMNS, "1", "None", NOW))
    assert [row["object"] for row in none["rows"]] == [None, None]
    template = rows(1)[0][0]
    embedded = orjson.loads(encode_table([(template, b'{"kind":"ConfigMap"}')] * 2, COLUMNS, "1", "Object", NOW))
    assert [row["object"] for row in embedded["rows"]] == [{"kind": "ConfigMap"}] * 2


def test_table_object_has_one_row_and_optional_columns() -> None:
    template, metadata = rows(1)[0]
    first = orjson.loads(encode_single_row_table(template, metadata, COLUMNS, "9", "Metadata", NOW))
    assert first["metadata"] == {"resourceVersion": "9"}
    assert first["rows"][0]["object"]["metadata"]["name"] == "c0"
    assert len(first["columnDefinitions"]) == 3
    later = orjson.loads(encode_single_row_table(template, metadata, None, "9", "None", NOW))
    assert orjson.loads(encode_single_row_table(template, metadata, None, "", "None", NOW))["metadata"] == {}
    assert later["columnDefinitions"] is None
    assert later["rows"] == [{"cells": ["c0", 0, "60m"], "object": None}]


def test_table_supports_v1beta1() -> None:
    template, metadata = rows(1)[0]
    table = orjson.loads(encode_table([(template, metadata)], COLUMNS, "1", "Metadata", NOW, version="v1beta1"))
    assert table["apiVersion"] == "meta.k8s.io/v1beta1"
    assert table["rows"][0]["object"]["apiVersion"] == "meta.k8s.io/v1beta1"


def test_partial_object_and_list_wrap_metadata() -> None:
    expected = {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": {"name": "a"}}
    assert orjson.loads(encode_partial_object(b'{"name":"a"}')) == expected
    assert orjson.loads(encode_partial_list([b'{"name":"a"}'] * 2, "5", "c", 1)) == {
        "kind": "PartialObjectMetadataList",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {"resourceVersion": "5", "continue": "c", "remainingItemCount": 1},
        "items": [expected, expected],
    }
    assert orjson.loads(encode_partial_list([], "5"))["items"] is None


def test_parse_include_accepts_only_known_values() -> None:
    assert parse_include_policy("") == "Metadata"
    for value in ("Metadata", "None", "Object"):
        assert parse_include_policy(value) == value
    with pytest.raises(ApiError) as raised:
        parse_include_policy("Bogus")
    assert raised.value.code == 400
    assert raised.value.message == (
        'Unable to convert to Table as requested: includeObject: Invalid value: "Bogus": '
        "must be 'Metadata', 'Object', 'None', or empty"
    )
