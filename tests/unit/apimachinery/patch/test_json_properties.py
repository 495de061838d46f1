"""Property tests for JSON Patch (RFC 6902)."""

import copy
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.patch import apply_json_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.support.properties import documents, names, property_settings, values


def iter_pointers(value: Any, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield (JSON pointer, value) for everything below the root."""
    pairs = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for name, item in pairs:
        yield f"{prefix}/{name}", item
        yield from iter_pointers(item, f"{prefix}/{name}")


def resolve(value: Any, pointer: str) -> Any:
    for segment in pointer.split("/")[1:]:
        value = value[int(segment)] if isinstance(value, list) else value[segment]
    return value


def patched(document: JsonObject, *operations: JsonObject) -> JsonObject:
    before = copy.deepcopy(document)
    result = apply_json_patch(document, list(operations))
    assert document == before
    return result


non_empty_documents = documents.filter(bool)


@property_settings(80)
@given(non_empty_documents, values, st.data())
def test_replace_applies_only_if_test_operation_passes(document: JsonObject, new: Any, data: st.DataObject) -> None:
    pointer, old = data.draw(st.sampled_from(list(iter_pointers(document))))
    test = {"op": "test", "path": pointer, "value": old}
    replace = {"op": "replace", "path": pointer, "value": new}
    result = patched(document, test, replace)
    assert resolve(result, pointer) == new
    assert patched(result, {**replace, "value": old}) == document
    assume(new != old)
    with pytest.raises(ApiError) as raised:
        patched(document, {**test, "value": new}, replace)
    assert raised.value.code == 422


@property_settings(80)
@given(non_empty_documents, names, st.data())
def test_move_equals_copy_then_remove(document: JsonObject, name: str, data: st.DataObject) -> None:
    pointer, _ = data.draw(st.sampled_from(list(iter_pointers(document))))
    target = f"/{name}"
    assume(target != pointer and not pointer.startswith(f"{target}/"))
    result = patched(document, {"op": "move", "from": pointer, "path": target})
    copied = {"op": "copy", "from": pointer, "path": target}
    assert result == patched(document, copied, {"op": "remove", "path": pointer})
    assert result == patched(
        document, {"op": "remove", "path": pointer}, {"op": "add", "path": target, "value": resolve(document, pointer)}
    )


@property_settings(80)
@given(non_empty_documents, values, st.data())
def test_remove_undoes_add(document: JsonObject, new: Any, data: st.DataObject) -> None:
    containers = [
        ("", document),
        *((path, value) for path, value in iter_pointers(document) if isinstance(value, dict | list)),
    ]
    path, container = data.draw(st.sampled_from(containers))
    key = data.draw(st.integers(0, len(container))) if isinstance(container, list) else "new"
    result = patched(document, {"op": "add", "path": f"{path}/{key}", "value": new})
    assert resolve(result, f"{path}/{key}") == new
    assert patched(result, {"op": "remove", "path": f"{path}/{key}"}) == document


@property_settings(60)
@given(non_empty_documents, values)
def test_dash_appends_to_list(document: JsonObject, new: Any) -> None:
    for path, value in iter_pointers(document):
        if isinstance(value, list):
            result = patched(document, {"op": "add", "path": f"{path}/-", "value": new})
            assert resolve(result, path) == [*value, new]


@property_settings(60)
@given(non_empty_documents, values, st.data())
def test_one_failing_operation_fails_the_patch(document: JsonObject, new: Any, data: st.DataObject) -> None:
    pointer, _ = data.draw(st.sampled_from(list(iter_pointers(document))))
    with pytest.raises(ApiError):
        patched(document, {"op": "replace", "path": pointer, "value": new}, {"op": "remove", "path": "/not/there"})
