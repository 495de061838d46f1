"""JSON Patch (RFC 6902), with the quirks of the library that upstream uses.

`replace` accepts a missing member, negative indexes count from the end, a missing value means null, and a path without
a leading slash loses its first segment.
"""

from collections.abc import Callable, Mapping
from typing import Any

import orjson

from kube32_sim.apimachinery.equality import is_deep_equal
from kube32_sim.apimachinery.errors import ApiError, bad_request, request_entity_too_large
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name

MAX_OPERATIONS = 10000
_MEMBERS = frozenset(("op", "path", "from", "value"))
# Total size of one patch's copy operations, which could otherwise grow an object exponentially.
MAX_COPY_BYTES = 3 * 2**20


class PatchNotApplicableError(ApiError):
    """A 422 for a patch that cannot be applied.

    As in upstream, the message is generic. The specific reason is in `detail`, which is not part of the Status.
    """

    def __init__(self, reason: str = "") -> None:
        super().__init__(422, "Invalid", "the server rejected our request due to an error in our request", {})
        self.detail = reason


class _OperationError(Exception):
    """A patch operation failed."""


class _PathNotFoundError(_OperationError):
    """An operation's path does not exist. The message is the path."""


class _MissingPathError(_OperationError):
    """An operation lacks `path` or `from`. The message is the name of the missing member."""


class _CopyOnWriteDocument:
    """A JSON document that copies each container on first write, leaving the original unchanged."""

    def __init__(self, root: Any) -> None:
        self.root = root
        self._owned: dict[int, Any] = {}  # by id(); holding a reference prevents ID reuse
        self.copied_bytes = 0

    def make_writable(self, container: Any) -> Any:
        if id(container) in self._owned:
            return container
        copied = container.copy()
        self._owned[id(copied)] = copied
        return copied

    def find_parent(self, path: str, *, write: bool) -> tuple[Any, str]:
        """Return the parent container and last segment of `path`. With `write`, the container is safe to modify."""
        segments = path.split("/")
        if len(segments) < 2:
            raise _PathNotFoundError(path)
        if write:
            self.root = self.make_writable(self.root)
        node = self.root
        try:
            for segment in segments[1:-1]:
                node = self._get_child(node, _unescape(segment), write)
        except _OperationError:
            raise _PathNotFoundError(path) from None
        if not isinstance(node, dict | list):
            raise _PathNotFoundError(path)
        return node, _unescape(segments[-1])

    def _get_child(self, node: Any, name: str, write: bool) -> Any:
        inner = get_member(node, name)
        if not isinstance(inner, dict | list):
            raise _OperationError
        if write:
            inner = self.make_writable(inner)
            node[name if isinstance(node, dict) else _parse_index(name, len(node))] = inner
        return inner


def _unescape(segment: str) -> str:
    return segment.replace("~1", "/").replace("~0", "~")


def _parse_index(name: str, length: int) -> int:
    syntax_error = f"strconv.Atoi: parsing {orjson.dumps(name).decode()}: invalid syntax"
    if not name.lstrip("-+").isdecimal() or not name.isascii() or len(name) > 9:
        raise _OperationError(syntax_error)
    try:
        index = int(name)
    except ValueError:
        raise _OperationError(syntax_error) from None
    if not -length <= index < length:
        raise _OperationError(f"Unable to access invalid index: {index}: invalid index referenced")
    return index


def get_member(container: Any, name: str) -> Any:
    """Return the list item or object member that a JSON Pointer segment names.

    A missing object member yields None. An invalid list index raises `_OperationError`.
    """
    if isinstance(container, dict):
        return container.get(name)
    return container[_parse_index(name, len(container))]


def _insert_at_path(draft: _CopyOnWriteDocument, operation: Mapping[str, Any], value: Any) -> None:
    container, name = draft.find_parent(_get_pointer(operation, "path"), write=True)
    if isinstance(container, dict):
        container[name] = value
    elif name == "-":
        container.append(value)
    else:
        length = len(container)
        index = _parse_index(name, length + 1)
        container.insert(index + length + 1 if index < 0 else index, value)


def _get_pointer(operation: Mapping[str, Any], name: str) -> str:
    path = operation.get(name)
    if not isinstance(path, str):
        raise _MissingPathError(name)
    return path


def _add(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    _insert_at_path(draft, operation, operation.get("value"))


def _pop(draft: _CopyOnWriteDocument, path: str) -> Any:
    container, name = draft.find_parent(path, write=True)
    if isinstance(container, dict):
        if name not in container:
            raise _OperationError(f"Unable to remove nonexistent key: {name}: missing value")
        return container.pop(name)
    return container.pop(_parse_index(name, len(container)))


def _remove(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    _pop(draft, _get_pointer(operation, "path"))


def _replace(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    path = _get_pointer(operation, "path")
    value = operation.get("value")
    if path == "":
        if not isinstance(value, dict | list):
            raise _OperationError("replace operation on the root requires an object or array")
        draft.root = value
        return
    container, name = draft.find_parent(path, write=True)
    container[name if isinstance(container, dict) else _parse_index(name, len(container))] = value


def _move(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    value = _pop(draft, _get_pointer(operation, "from"))
    _insert_at_path(draft, operation, value)


def _copy(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    source, key = draft.find_parent(_get_pointer(operation, "from"), write=False)
    # Make a deep copy, because a later operation may modify either value.
    try:
        encoded = orjson.dumps(get_member(source, key))
    except orjson.JSONEncodeError as error:
        raise _OperationError(str(error)) from None
    draft.copied_bytes += len(encoded)
    if draft.copied_bytes > MAX_COPY_BYTES:
        raise _OperationError(
            "Unable to complete the copy, the accumulated size increase of copy is "
            f"{draft.copied_bytes}, exceeding the limit {MAX_COPY_BYTES}"
        )
    value = orjson.loads(encoded)
    _insert_at_path(draft, operation, value)


def _test(draft: _CopyOnWriteDocument, operation: Mapping[str, Any]) -> None:
    path = _get_pointer(operation, "path")
    if path == "":
        actual = draft.root
    else:
        container, name = draft.find_parent(path, write=False)
        actual = get_member(container, name)
    if not is_deep_equal(actual, operation.get("value")):
        raise _OperationError("test failed")


_OPERATIONS: dict[str, Callable[[_CopyOnWriteDocument, Mapping[str, Any]], None]] = {
    "add": _add,
    "remove": _remove,
    "replace": _replace,
    "move": _move,
    "copy": _copy,
    "test": _test,
}


def apply_json_patch(obj: dict[str, Any], operations: Any) -> Any:
    """Return a copy of `obj` with the JSON Patch operations applied.

    Raises:
        ApiError: The patch is malformed (400), has too many operations (413) or cannot be applied (422).
    """
    check_operations(operations)
    draft = _CopyOnWriteDocument(obj)
    for operation in operations or ():
        name = operation.get("op") if operation is not None else None
        apply = _OPERATIONS.get(name) if isinstance(name, str) else None
        if apply is None:
            raise PatchNotApplicableError(f"Unexpected kind: {name if isinstance(name, str) else 'unknown'}")
        try:
            apply(draft, operation)
        except (_OperationError, RecursionError) as error:
            raise PatchNotApplicableError(_format_error(operation, error)) from None
    return draft.root


def _format_error(operation: Mapping[str, Any], error: Exception) -> str:
    """Describe a failed operation in the wording of upstream's JSON Patch library."""
    name = operation["op"]
    path = operation.get("path")
    if isinstance(error, _MissingPathError):
        return f"{name} operation failed to decode {error}: missing value"
    if not isinstance(error, _PathNotFoundError):
        if name == "test":
            return f"testing path {path} failed: {error}"
        return f"error in {name} for path: '{operation.get('from', path)}': {error}"
    if name == "test":
        return f"test operation does not apply: is missing path: {path}: missing value"
    if name in ("move", "copy"):
        end = "from" if str(error) == operation.get("from") else "destination"
        return f"{name} operation does not apply: doc is missing {end} path: {error}: missing value"
    formatted = path if name == "replace" else f'"{path}"'
    return f"{name} operation does not apply: doc is missing path: {formatted}: missing value"


def check_operations(operations: Any) -> None:
    """Raise a 400 if the patch is malformed, or a 413 if it is too long. Null is an empty patch."""
    if operations is None:
        return
    if not isinstance(operations, list):
        raise bad_request(
            f"error decoding patch: {_format_type_error(operations)} into Go value of type []handlers.jsonPatchOp"
        )
    if len(operations) > MAX_OPERATIONS:
        detail = f"The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {len(operations)}"
        raise request_entity_too_large(f"Request entity too large: {detail}")
    for operation in operations:
        if operation is not None and not isinstance(operation, dict):
            detail = f"{_format_type_error(operation)} into Go value of type handlers.jsonPatchOp"
            raise bad_request(f"error decoding patch: {detail}")


def has_copy_or_move(operations: Any) -> bool:
    """Return whether an unvalidated patch contains a `copy` or `move` operation."""
    items = operations if isinstance(operations, list) else ()
    return any(isinstance(item, dict) and item.get("op") in ("copy", "move") for item in items)


def find_unknown_members(operations: Any) -> list[str]:
    """Return the paths, such as `[0].foo`, of the keys in a patch's operations that JSON Patch does not define.

    Raise an `ApiError` if `check_operations` rejects the patch, or if `op`, `path` or `from` is not a string.
    """
    check_operations(operations)
    paths = []
    for index, operation in enumerate(operations or ()):
        for name, value in (operation or {}).items():
            if name not in _MEMBERS:
                paths.append(f"[{index}].{name}")
            elif name != "value" and value is not None and not isinstance(value, str):
                detail = f"{_format_type_error(value)} into Go struct field jsonPatchOp.{name} of type string"
                raise bad_request(f"error decoding patch: {detail}")
    return paths


def _format_type_error(value: Any) -> str:
    return f"json: cannot unmarshal {get_json_type_name(value)}"
