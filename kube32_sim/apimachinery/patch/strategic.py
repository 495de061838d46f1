"""Strategic merge patch, which merges lists by the keys declared in the schema.

Follows apimachinery's `strategicpatch`, including its list ordering rules and the directives `$patch`, `$retainKeys`,
`$setElementOrder/LIST` and `$deleteFromPrimitiveList/LIST`. Errors have upstream's messages, but the code 400 where
upstream responds with 500.
"""

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from operator import itemgetter, methodcaller
from typing import Any

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.managedfields.gotext import format_value, get_type_name
from kube32_sim.apimachinery.patch.json import PatchNotApplicableError
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject


def normalize_order(
    merged: Sequence[Any], patch_order: Sequence[Any], original: Sequence[Any], merge_key: str
) -> list[Any]:
    """Return the items of a merged list in the order that upstream gives them.

    Items in the patch follow `patch_order`, and the others keep their `original` order. The two groups are interleaved
    by original position, with new items first. Items are identified by `merge_key`, or by value if that is "".
    """
    patch_index = _find_first_positions(patch_order, merge_key)
    original_index = _find_first_positions(original, merge_key)
    # Compute each key only once, because a key can be as large as its item.
    keyed = [(get_item_key(item, merge_key), item) for item in merged]
    patched = [(patch_index[key], original_index.get(key), item) for key, item in keyed if key in patch_index]
    others = [(original_index.get(key, len(original)), item) for key, item in keyed if key not in patch_index]
    patched.sort(key=itemgetter(0))
    others.sort(key=itemgetter(0))
    return _interleave(others, [(position, item) for _, position, item in patched])


def get_item_key(item: Any, merge_key: str) -> Hashable:
    """Return a list item's identity: its merge key value, or the item itself if there is no merge key."""
    return to_hashable_key(item.get(merge_key) if merge_key and item.__class__ is dict else item)


def to_hashable_key(value: Any) -> Hashable:
    """Convert any JSON value to a dict key that distinguishes booleans from numbers."""
    return value if value.__class__ is str else (value.__class__, repr(value))


def _find_first_positions(items: Sequence[Any], merge_key: str) -> dict[Hashable, int]:
    positions: dict[Hashable, int] = {}
    for index, item in enumerate(items):
        positions.setdefault(get_item_key(item, merge_key), index)
    return positions


def _interleave(others: list[tuple[int, Any]], patched: list[tuple[int | None, Any]]) -> list[Any]:
    """Merge two lists of (original position, item). New items have the position None."""
    result: list[Any] = []
    index = 0
    for position, item in patched:
        while index < len(others) and position is not None and others[index][0] < position:
            result.append(others[index][1])
            index += 1
        result.append(item)
    result.extend(item for _, item in others[index:])
    return result


DIRECTIVE = "$patch"
RETAIN_KEYS = "$retainKeys"
DELETE_PREFIX = "$deleteFromPrimitiveList"
ORDER_PREFIX = "$setElementOrder"

_is_directive = methodcaller("startswith", "$")

BAD_DELETE_LIST_MSG = "invalid patch format of primitive list"
BAD_RETAIN_KEYS_MSG = "invalid patch format of retainKeys"
BAD_ORDER_LIST_MSG = "invalid patch format of setElementOrder list"


@dataclass(frozen=True, slots=True)
class PatchMeta:
    """The patch strategy of a field.

    Attributes:
        key: Name of the OpenAPI definition of the field or its items.
        merge: Merge lists, matching objects by `merge_key`, instead of replacing them.
        replace: Replace objects instead of merging them.
    """

    key: str = ""
    merge: bool = False
    replace: bool = False
    merge_key: str = ""


_UNKNOWN = PatchMeta()
_COLLECTIONS = (dict, list)


@cache
def lookup_patch_meta(key: str) -> Mapping[str, PatchMeta]:
    """Return the patch strategy of each field of an OpenAPI definition."""
    properties = schema.get_all_definitions().get(key, {}).get("properties", {})
    return {name: _parse_patch_meta(entry) for name, entry in properties.items()}


def _parse_patch_meta(field_schema: JsonObject) -> PatchMeta:
    strategies = schema.get_patch_strategies(field_schema)
    value_schema = field_schema.get("items") or field_schema.get("additionalProperties") or field_schema
    return PatchMeta(
        key=schema.get_ref_key(value_schema) or "",
        merge="merge" in strategies,
        replace="replace" in strategies,
        merge_key=schema.get_patch_merge_key(field_schema) or "",
    )


def apply_strategic_merge_patch(obj: JsonObject, patch: Any, schema_key: str) -> JsonObject:
    """Return the result of applying a strategic merge patch to `obj`, which is not modified.

    `schema_key` names the object's OpenAPI definition. Raise a 400 or 422 `ApiError` if the patch is invalid.
    """
    if patch is None:
        return obj
    if not isinstance(patch, dict):
        raise bad_request(
            f"json: cannot unmarshal {get_json_type_name(patch)} into Go value of type map[string]interface {{}}"
        )
    try:
        return _merge_map(obj, patch, schema_key)
    except RecursionError:
        raise bad_request("exceeded max depth") from None


def _merge_map(original: JsonObject, patch: JsonObject, key: str) -> JsonObject:
    if DIRECTIVE in patch:
        return _apply_map_directive(patch)
    result = original.copy()
    remaining = patch
    if any(map(_is_directive, patch)):
        remaining = patch.copy()
        if RETAIN_KEYS in remaining:
            _apply_retain_keys(result, remaining)
        _apply_element_order(result, remaining, key)
    metas = lookup_patch_meta(key)
    for name, value in remaining.items():
        if value is None:
            result.pop(_parse_directive_list_name(name, DELETE_PREFIX, BAD_DELETE_LIST_MSG) or name, None)
        elif name.startswith(DELETE_PREFIX):
            _apply_delete_from_list(result, name, value)
        elif isinstance(value, _COLLECTIONS):
            _merge_collection(result, name, value, metas.get(name, _UNKNOWN))
        else:
            result[name] = value
    return result


def _apply_map_directive(patch: JsonObject) -> JsonObject:
    directive = patch[DIRECTIVE]
    if directive == "replace":
        return {name: value for name, value in patch.items() if name != DIRECTIVE}
    if directive == "delete":
        return {}
    raise _build_invalid_directive_error(directive, patch)


def _build_invalid_directive_error(directive: Any, patch: JsonObject) -> ApiError:
    return bad_request(f"unknown patch type: {format_value(directive)} in map: {format_value(patch)}")


def _parse_directive_list_name(name: str, prefix: str, message: str) -> str:
    """Extract `LIST` from a `PREFIX/LIST` directive, or return "" if `name` lacks the prefix."""
    if not name.startswith(prefix):
        return ""
    head, _, rest = name.partition("/")
    if head != prefix or not rest:
        raise bad_request(message)
    return rest


def _apply_retain_keys(result: JsonObject, patch: JsonObject) -> None:
    retained = patch.pop(RETAIN_KEYS)
    if not isinstance(retained, list):
        raise bad_request(BAD_RETAIN_KEYS_MSG)
    names = {name for name in retained if isinstance(name, str)}
    for name, value in patch.items():
        if value is not None and not name.startswith((DELETE_PREFIX, ORDER_PREFIX)) and name not in names:
            raise bad_request(BAD_RETAIN_KEYS_MSG)
    for name in [name for name in result if name not in names]:
        del result[name]


def _apply_delete_from_list(result: JsonObject, name: str, value: Any) -> None:
    list_name = _parse_directive_list_name(name, DELETE_PREFIX, BAD_DELETE_LIST_MSG)
    current = result.get(list_name)
    if not current or type(current) is not type(value):
        return
    if not isinstance(current, list) or _infer_element_type(current, value) is dict:
        raise bad_request(BAD_DELETE_LIST_MSG)
    deleted = {to_hashable_key(item) for item in value}
    result[list_name] = normalize_order(
        [item for item in current if to_hashable_key(item) not in deleted], value, current, ""
    )


def _merge_collection(result: JsonObject, name: str, value: Any, meta: PatchMeta) -> None:
    current = result.get(name)
    if isinstance(current, dict) and isinstance(value, dict):
        result[name] = value if meta.replace else _merge_map(current, value, meta.key)
    elif isinstance(current, list) and isinstance(value, list):
        result[name] = merge_list(current, value, meta)
    else:
        keep, value = strip_directives(_strip_nulls(value))
        if keep:
            result[name] = value
        else:
            result.pop(name, None)


def _strip_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _strip_nulls(item) for name, item in value.items() if item is not None}
    return [_strip_nulls(item) for item in value] if isinstance(value, list) else value


def strip_directives(value: Any) -> tuple[bool, Any]:
    """Recursively remove the objects that have a `$patch` directive from a value that a patch adds.

    Return (True, the cleaned value), or (False, None) if the value itself has the directive.
    """
    if isinstance(value, dict):
        if DIRECTIVE in value:
            return False, None
        pairs = [(name, strip_directives(item)) for name, item in value.items()]
        return True, {name: item for name, (keep, item) in pairs if keep}
    if isinstance(value, list):
        return True, [item for keep, item in map(strip_directives, value) if keep]
    return True, value


def merge_list(current: list[Any], patch: list[Any], meta: PatchMeta) -> list[Any]:
    """Return the result of patching the list `current` with the list `patch`.

    If the field has the `merge` strategy, objects are matched by merge key and scalars are merged as a set. Otherwise,
    `patch` replaces the list.
    """
    if not meta.merge or not (current or patch):
        return patch if not meta.merge else current
    if _infer_element_type(current, patch) is not dict:
        merged = list(dict.fromkeys([*current, *patch]))
        return normalize_order(merged, patch, current, "")
    if not meta.merge_key:
        raise bad_request("cannot merge lists without merge key")
    current, patch = _apply_list_directives(current, patch, meta.merge_key)
    merged = _merge_items(current, patch, meta)
    return normalize_order(merged, patch, current, meta.merge_key)


def _infer_element_type(current: Sequence[Any], patch: Sequence[Any]) -> type:
    kinds = {type(item) for item in (*current, *patch)}
    if isinstance((current or patch)[0], list):
        raise PatchNotApplicableError
    if len(kinds) != 1 or type(None) in kinds:
        raise bad_request(f"list element types are not identical: {format_value([current, patch])}")
    return kinds.pop()


def get_merge_key_value(item: Any, merge_key: str) -> Any:
    """Return a list item's merge key value, raising a 400 if it is missing."""
    _require_type_of({}, item)
    if merge_key not in item:
        raise bad_request(f"map: {format_value(item)} does not contain declared merge key: {merge_key}")
    return item[merge_key]


def _require_type_of(example: Any, value: Any) -> None:
    if not isinstance(value, type(example)):
        received = "<nil>" if value is None else get_type_name(value)
        raise bad_request(f"expected a {get_type_name(example)}, but received a {received}")


def _apply_list_directives(current: list[Any], patch: list[Any], merge_key: str) -> tuple[list[Any], list[Any]]:
    """Apply the `$patch` directives in a list, and return the remaining (current, patch) items."""
    plain: list[Any] = []
    deleted: set[Hashable] = set()
    replace = False
    for item in patch:
        directive = item.get(DIRECTIVE, plain)
        if directive is plain:
            plain.append(item)
        elif directive == "delete":
            value = get_merge_key_value(item, merge_key)
            if not deleted:
                _require_merge_keys(current, merge_key)
            deleted.add(to_hashable_key(value))
        elif directive == "replace":
            replace = True
        elif directive == "merge":
            raise bad_request("merging lists cannot yet be specified in the patch")
        else:
            raise _build_invalid_directive_error(directive, item)
    if replace:
        _require_merge_keys(plain, merge_key)
        return plain, []
    return [item for item in current if to_hashable_key(item[merge_key]) not in deleted] if deleted else current, plain


def _require_merge_keys(items: list[Any], merge_key: str) -> None:
    for item in items:
        get_merge_key_value(item, merge_key)


def _merge_items(current: list[Any], patch: list[Any], meta: PatchMeta) -> list[Any]:
    """Return `current` with each patch item merged into the first item that has the same merge key.

    Patch items without a match are appended. Raise a 400 if a patch item has no merge key, or if the search for its
    match reaches an item that has none.
    """
    result = current[:]
    positions, keyless = _index_positions(result, meta.merge_key)
    for item in patch:
        key = to_hashable_key(get_merge_key_value(item, meta.merge_key))
        index = positions.get(key, len(result))
        if keyless is not None and keyless <= index:
            _require_merge_keys(result, meta.merge_key)
        if index == len(result):
            positions[key] = index
            result.append(item)
            continue
        result[index] = _merge_map(result[index], item, meta.key)
        if meta.merge_key not in result[index]:  # the patch sets it to null
            keyless = index
    return result


def _index_positions(items: list[Any], merge_key: str) -> tuple[dict[Hashable, int], int | None]:
    """Return the first index of each key, and the index of the first item without a key."""
    positions: dict[Hashable, int] = {}
    keyless: int | None = None
    for index, item in enumerate(items):
        if merge_key in item:
            positions.setdefault(to_hashable_key(item[merge_key]), index)
        elif keyless is None:
            keyless = index
    return positions, keyless


def _apply_element_order(result: JsonObject, patch: JsonObject, key: str) -> None:
    """Apply the `$setElementOrder` directives, and remove them and their lists from `patch`."""
    for name in [name for name in patch if name.startswith(ORDER_PREFIX)]:
        order = patch.pop(name)
        list_name = _parse_directive_list_name(name, ORDER_PREFIX, BAD_ORDER_LIST_MSG)
        current = result.get(list_name)
        patch_items = patch.get(list_name)
        for value in (order, [] if current is None else current, patch.get(list_name, [])):
            _require_type_of([], value)
        metas = lookup_patch_meta(key)
        if metas and list_name not in metas:
            struct = key.rpartition(".")[2]
            raise bad_request(f'unable to find api field in struct {struct} for the json field "{list_name}"')
        meta = metas.get(list_name, _UNKNOWN)
        if patch_items:
            _check_order(patch_items, order, meta.merge_key)
        if current is None and patch_items is None:
            continue
        if patch_items is None:
            merged = current or []
        else:
            merged = merge_list(current, patch_items, meta) if current is not None else strip_directives(patch_items)[1]
        if meta.merge_key:
            _require_merge_keys(order, meta.merge_key)
        result[list_name] = normalize_order(merged, order, current or [], meta.merge_key)
        patch.pop(list_name, None)


def _check_order(patch_items: list[Any], order: list[Any], merge_key: str) -> None:
    """Raise a 400 if the patch items are not a subsequence of the `$setElementOrder` list `order`.

    Items with a `$patch` directive are ignored, and an empty `order` accepts any items.
    """
    if not order:
        return
    items = [item for item in patch_items if not (isinstance(item, dict) and DIRECTIVE in item)]
    index = 0
    for item in order:
        if index < len(items) and _is_same_item(items[index], item, merge_key):
            index += 1
    if index < len(items):
        raise bad_request(
            f"The order in patch list:\n{format_value(patch_items)}\n"
            f" doesn't match {ORDER_PREFIX} list:\n{format_value(order)}\n"
        )


def _is_same_item(left: Any, right: Any, merge_key: str) -> bool:
    if not merge_key:
        return bool(left == right)
    return bool(get_merge_key_value(left, merge_key) == get_merge_key_value(right, merge_key))
