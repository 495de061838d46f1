"""Serve paginated lists, and build the selections that lists and watches share."""

import base64
import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

import orjson

from kube32_sim.apimachinery import errors, selectors
from kube32_sim.apimachinery.field_selectors import FieldSelector
from kube32_sim.apimachinery.meta import build_field_reader
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.storage.interface import CompactedError, Store
from kube32_sim.storage.objects import DecodeCache, StoredObject
from kube32_sim.storage.watch import Selection

_NOT_BASE64 = re.compile(r"[^A-Za-z0-9_-]")
LIST_TOO_OLD = "The resourceVersion for the provided list is too old."
CONTINUE_TOO_OLD = (
    "The provided continue parameter is too old to display a consistent list result. You can start a new list without "
    "the continue parameter, or use the continue token in this response to retrieve the remainder of the results. "
    "Continuing with the provided token results in an inconsistent list - objects that were created, modified, or "
    "deleted between the time the first chunk was returned and now may show up in the list."
)


def build_selection(
    resource_type: ResourceType,
    namespace: str,
    labels: selectors.LabelSelector | None = None,
    fields: FieldSelector | None = None,
) -> Selection:
    """Build the selection for a list, watch or deletecollection, separating out the indexed requirements."""
    name = ""
    exact = None
    if fields is not None:
        equalities = _find_exact_match_fields(fields)
        name = equalities.get("metadata.name", "")
        if name:
            fields = fields.without_requirement("metadata.name")
        for path in resource_type.indexed_fields:
            if path in equalities:
                exact = (path, equalities[path])
                fields = fields.without_requirement(path)
                break
    fields = None if fields is None or fields.matches_all else fields
    converts = resource_type.converter is not None
    return Selection(
        namespace,
        name,
        None if labels is None or labels.matches_all else labels,
        None if converts else fields,
        exact,
        fields if converts else None,
    )


def _find_exact_match_fields(fields: FieldSelector) -> dict[str, str]:
    """Return the required value of each field whose only requirement is an equality."""
    values: dict[str, str | None] = {}
    for path, op, value in fields.requirements:
        values[path] = value if op == "=" and path not in values else None
    return {path: value for path, value in values.items() if value is not None}


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a list.

    `remaining` is the number of objects after this page. It is None on the last page, and for lists with a label or
    field selector.
    """

    items: Sequence[StoredObject]
    revision: int
    continue_token: str = ""
    remaining: int | None = None


async def convert_stored(resource_type: ResourceType, stored: StoredObject) -> StoredObject:
    """Convert a stored object to the version of `resource_type` by calling the conversion webhook.

    If the type has no conversion webhook, return the object unchanged.
    """
    if resource_type.converter is None:
        return stored
    return build_unstored(resource_type, stored, await resource_type.converter.convert(stored.get_object()))


def build_unstored(resource_type: ResourceType, stored: StoredObject, obj: JsonObject) -> StoredObject:
    """Return `obj` under the key and revision of `stored`, to be sent in its place."""
    paths = resource_type.fields
    values = build_field_reader(resource_type)(obj)
    return StoredObject(stored.group_resource, stored.key, obj, stored.revision, paths, values, DecodeCache())


async def convert_page(resource_type: ResourceType, selection: Selection, page: Page) -> Page:
    """Convert the items of a page, and apply the field selector to the results."""
    items = [await convert_stored(resource_type, stored) for stored in page.items]
    if (fields := selection.converted_fields) is None:
        return replace(page, items=items)
    return replace(page, items=[stored for stored in items if fields.matches(stored.fields)], remaining=None)


class WatchConverter:
    """Converter for the events of one watch, which also applies the field selector to the converted objects.

    Args:
        since: The revision whose objects the client already knows, or None if the watch starts by sending them.
    """

    def __init__(self, store: Store, resource_type: ResourceType, selection: Selection, since: int | None) -> None:
        self._resource_type = resource_type
        self._fields = selection.converted_fields
        self._previous: dict[str, StoredObject] = {}
        if since and self._fields is not None:
            known = list_page(store, resource_type, selection, revision=since).items
            self._previous = {stored.key: stored for stored in known}

    async def convert(self, kind: str, stored: StoredObject) -> tuple[str, StoredObject] | None:
        """Convert a watch event and return its type and object, or None if the field selector excludes it.

        Raises:
            ApiError: The conversion webhook failed.
        """
        converted = await convert_stored(self._resource_type, stored)
        if self._fields is None:
            return kind, converted
        previous = self._previous.pop(stored.key, None)
        before = previous and await convert_stored(self._resource_type, previous)
        if before is not None and not self._fields.matches(before.fields):
            before = None
        if kind != "DELETED":
            self._previous[stored.key] = stored
            if self._fields.matches(converted.fields):
                return "ADDED" if before is None else "MODIFIED", converted
        return None if before is None else ("DELETED", before.with_revision(stored.revision))


def encode_continue_token(revision: int, key: str) -> str:
    text = orjson.dumps({"v": "meta.k8s.io/v1", "rv": revision, "start": key + "\0"})
    return base64.urlsafe_b64encode(text).decode().rstrip("=")


def decode_continue_token(token: str) -> tuple[int, str]:
    """Decode a continue token into a revision and the last key returned. A negative revision means the latest.

    Raises:
        ApiError: 400 with upstream's message if the token is invalid.
    """
    fields = _parse_token(token)
    version = fields.get("v") or ""
    revision = fields.get("rv") or 0
    start = fields.get("start") or ""
    for name, value, kind in (("v", version, str), ("rv", revision, int), ("start", start, str)):
        if type(value) is not kind:
            raise _build_invalid_token_error(f": json: cannot unmarshal into Go struct field continueToken.{name}")
    if version != "meta.k8s.io/v1":
        raise _build_invalid_token_error(f": server does not recognize this encoded version {version}")
    if not revision:
        raise _build_invalid_token_error(": incorrect encoded start resourceVersion (version meta.k8s.io/v1)")
    if not start:
        raise _build_invalid_token_error(": encoded start key empty (version meta.k8s.io/v1)")
    key = start.removeprefix("/") or "/"
    if key[0] == "/" or posixpath.normpath(f"/{key}") != f"/{key}" or key[-1] != "\0":
        raise _build_invalid_token_error(f": {start}")
    return revision, key[:-1]


def _parse_token(token: str) -> JsonObject:
    illegal = _NOT_BASE64.search(token)
    if illegal is not None or len(token) % 4 == 1:
        offset = illegal.start() if illegal is not None else len(token) - 1
        raise _build_invalid_token_error(f": illegal base64 data at input byte {len(token[:offset].encode())}")
    try:
        fields = jsontext.loads(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
    except jsontext.JsonError as error:
        raise _build_invalid_token_error(f": {error}") from None
    if not isinstance(fields, dict):
        raise _build_invalid_token_error(": json: cannot unmarshal into Go value of type storage.continueToken")
    return fields


def _build_invalid_token_error(reason: str) -> errors.ApiError:
    return errors.bad_request(f"invalid continue token: continue key is not valid{reason}")


def _find_candidates(
    store: Store, resource_type: ResourceType, selection: Selection, revision: int, after: str | None
) -> Iterator[StoredObject]:
    """Return a superset of the selected objects in key order, using an index if the revision is current."""
    is_current = revision >= store.revision
    if is_current and selection.indexed_match is not None:
        field, value = selection.indexed_match
        candidates = store.list_by_field(resource_type.group_resource, field, value)
        prefix = selection.namespace and f"{selection.namespace}/"
        return (
            stored for stored in candidates if stored.key.startswith(prefix) and (after is None or stored.key > after)
        )
    if is_current and selection.name and (selection.namespace or not resource_type.namespaced):
        key = f"{selection.namespace}/{selection.name}" if resource_type.namespaced else selection.name
        match = store.get(resource_type.group_resource, key)
        return iter([match] if match is not None and (after is None or key > after) else [])
    return store.iter_at_revision(resource_type.group_resource, selection.namespace, revision, after)


def _select_by_labels(store: Store, resource_type: ResourceType, selection: Selection) -> list[StoredObject] | None:
    """Return the selected objects in key order, or None if a label index would not help to find them."""
    labels = selection.labels
    if labels is None or not labels.list_required_labels() or selection.name or selection.indexed_match is not None:
        return None
    candidates = store.select(resource_type.group_resource, selection.namespace, labels)
    return [stored for stored in candidates if selection.matches(stored)]


def list_page(
    store: Store,
    resource_type: ResourceType,
    selection: Selection,
    *,
    revision: int | None = None,
    limit: int = 0,
    continue_token: str = "",
    check_revision: Callable[[GroupResource, int], None] = lambda *_: None,
) -> Page:
    """Return one page of a list at exactly `revision`, or at the latest revision if that is None.

    `check_revision` can raise CompactedError to expire a revision that the store still has.

    Raises:
        ApiError: 400 if the continue token is invalid, or 410 if the revision has been compacted.
    """
    after: str | None = None
    list_revision = store.revision if revision is None else revision
    if continue_token:
        list_revision, after = decode_continue_token(continue_token)
        if selection.namespace and not after.startswith(f"{selection.namespace}/"):
            raise _build_invalid_token_error(": it belongs to a list of a different namespace")
        if list_revision > store.revision:
            raise _build_invalid_token_error(": its resourceVersion is newer than the current one")
        if list_revision < 0:
            list_revision = store.revision
    try:
        check_revision(resource_type.group_resource, list_revision)
        if after is None and list_revision >= store.revision:
            matches = _select_by_labels(store, resource_type, selection)
            if matches is not None and not 0 < limit <= len(matches):  # A full page may need a continue token.
                return Page(matches, list_revision)
        candidates = _find_candidates(store, resource_type, selection, list_revision, after)
    except CompactedError as error:
        if after is None:
            raise errors.resource_expired(LIST_TOO_OLD) from error
        raise errors.resource_expired(CONTINUE_TOO_OLD, encode_continue_token(-1, after)) from error
    filtered = bool(selection.name or selection.labels or selection.fields or selection.indexed_match)
    matching = filter(selection.matches, candidates) if filtered else candidates
    if limit <= 0:
        return Page(list(matching), list_revision)
    items = list(islice(matching, limit))
    # As in upstream, return a continue token if any object remains, even one that does not match.
    next_item = next(candidates, None) if len(items) == limit else None
    if next_item is None:
        return Page(items, list_revision)
    last = items[-1].key
    remaining = (
        None if filtered else store.count_after(resource_type.group_resource, selection.namespace, last, list_revision)
    )
    return Page(items, list_revision, encode_continue_token(list_revision, last), remaining)
