"""Parse and validate request options from query parameters or a DeleteOptions body.

Messages follow apimachinery's `pkg/apis/meta/v1/validation` and `pkg/apis/meta/internalversion/validation`, and Go's
strconv for malformed numbers.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    ApiError,
    FieldError,
    bad_request,
    forbidden_field,
    format_go_value,
    invalid,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.field_selectors import ALL_FIELDS, FieldRequirement, FieldSelector, compile_field_selector
from kube32_sim.apimachinery.gotime import TimeParseError, canonicalize
from kube32_sim.apimachinery.managedfields.entries import MAX_MANAGER_LENGTH
from kube32_sim.apimachinery.paths import Query, parse_bool_param
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector, parse_label_selector
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped

_INT = re.compile(r"[+-]?[0-9]+", re.ASCII).fullmatch
_UINT = re.compile(r"[0-9]+", re.ASCII).fullmatch
_EXACT = "Exact"
_NOT_OLDER = "NotOlderThan"
_VALIDATIONS = ("", "Ignore", "Strict", "Warn")
_POLICIES = ("Foreground", "Background", "Orphan")


@dataclass(frozen=True, slots=True)
class ListOptions:
    """Options for list, watch and deletecollection requests.

    Attributes:
        resource_version: None if absent or empty. 0 means any version.
        match: The resourceVersionMatch: `Exact`, `NotOlderThan` or "".
        limit: Page size, or 0 for no limit.
    """

    labels: LabelSelector
    fields: FieldSelector
    watch: bool = False
    limit: int = 0
    continue_: str = ""
    resource_version: int | None = None
    match: str = ""
    timeout_seconds: int | None = None
    allow_bookmarks: bool = False
    send_initial_events: bool | None = None


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """Options for create, update and patch requests. `force` is used only by server-side apply."""

    dry_run: bool = False
    field_manager: str = ""
    field_validation: str = "Warn"
    force: bool = False


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    """Options for delete and deletecollection requests.

    Attributes:
        grace_period_seconds: The requested gracePeriodSeconds, which may be negative.
        propagation_policy: The propagationPolicy, or the equivalent of the deprecated orphanDependents.
        orphan_dependents: The value of orphanDependents, if it was set.
    """

    dry_run: bool = False
    grace_period_seconds: int | None = None
    propagation_policy: str | None = None
    uid: str | None = None
    resource_version: str | None = None
    orphan_dependents: bool | None = None


@dataclass(frozen=True, slots=True)
class LogOptions:
    """Options for a pod log request. `since_time` is a Unix timestamp in seconds."""

    container: str = ""
    previous: bool = False
    follow: bool = False
    timestamps: bool = False
    tail_lines: int | None = None
    limit_bytes: int | None = None
    since_seconds: int | None = None
    since_time: float | None = None


DEFAULT_LIST_OPTIONS = ListOptions(EVERYTHING, ALL_FIELDS)
DEFAULT_WRITE_OPTIONS = WriteOptions()
DEFAULT_DELETE_OPTIONS = DeleteOptions()


def _get_first_param(query: Query, key: str) -> str:
    values = query.get(key)
    return values[0] if values else ""


def _parse_int_param(query: Query, key: str) -> int | None:
    """Parse an optional int64 parameter, raising a 400 with Go's ParseInt message if it is invalid."""
    values = query.get(key)
    if not values:
        return None
    text = values[0]
    if not _INT(text):
        raise bad_request(f"strconv.ParseInt: parsing {format_go_value(text)}: invalid syntax")
    value = parse_clamped(text)
    if not -(2**63) <= value < 2**63:
        raise bad_request(f"strconv.ParseInt: parsing {format_go_value(text)}: value out of range")
    return value


def _parse_bool_param(query: Query, key: str) -> bool | None:
    return parse_bool_param(query[key]) if key in query else None


def parse_resource_version(text: str) -> int | None:
    """Parse a resourceVersion parameter. Return None if it is empty, and raise a 400 if it is invalid."""
    if not text:
        return None
    if not _UINT(text):
        raise _build_invalid_version_error(text, "invalid syntax")
    value = parse_clamped(text)
    if value >= 2**64:
        raise _build_invalid_version_error(text, "value out of range")
    return value


def _build_invalid_version_error(text: str, reason: str) -> ApiError:
    quoted = format_go_value(text)
    detail = f"resourceVersion: Invalid value: {quoted}: strconv.ParseUint: parsing {quoted}: {reason}"
    return bad_request(f"invalid resource version: {detail}")


def _raise_if_invalid(kind: str, errors: Sequence[FieldError]) -> None:
    if errors:
        raise invalid("meta.k8s.io", kind, "", errors)


def parse_get_options(query: Query) -> int | None:
    """Return the minimum resourceVersion of a get request, or None if unset. 0 means any version."""
    if not query:
        return None
    if _parse_bool_param(query, "export"):
        raise bad_request("the export parameter, deprecated since v1.14, is no longer supported")
    return parse_resource_version(_get_first_param(query, "resourceVersion"))


def parse_list_options(
    query: Query, resource_type: ResourceType, *, watch: bool = False, name: str = ""
) -> ListOptions:
    """Parse and validate the options of a list or watch request, raising a 400 or 422 `ApiError` if they are invalid.

    If `name` is given, as in the legacy `/watch/` paths, the field selector is restricted to that object.
    """
    if not query and not name and not watch:
        return DEFAULT_LIST_OPTIONS
    limit = _parse_int_param(query, "limit")
    timeout = _parse_int_param(query, "timeoutSeconds")
    labels = parse_label_selector(_get_first_param(query, "labelSelector"))
    version, match, continue_ = (
        _get_first_param(query, key) for key in ("resourceVersion", "resourceVersionMatch", "continue")
    )
    initial = _parse_bool_param(query, "sendInitialEvents")
    errors = (_validate_watch_options if watch or _parse_bool_param(query, "watch") else _validate_list_options)(
        match, version, continue_, initial
    )
    _raise_if_invalid("ListOptions", errors)
    fields = compile_field_selector(_get_first_param(query, "fieldSelector"), resource_type)
    if name:
        fields = _restrict_to_name(fields, name)
    if continue_ and not watch and version not in ("", "0"):
        raise bad_request("specifying resource version is not allowed when using continue")
    return ListOptions(
        labels=labels,
        fields=fields,
        watch=watch,
        limit=max(limit or 0, 0),
        continue_=continue_,
        resource_version=parse_resource_version(version),
        match=match,
        timeout_seconds=timeout,
        allow_bookmarks=parse_bool_param(query.get("allowWatchBookmarks")),
        send_initial_events=initial,
    )


def _restrict_to_name(fields: FieldSelector, name: str) -> FieldSelector:
    """Return a field selector that is restricted to the object called `name`.

    Raise a 400 if `fields` is not empty and does not require that name.
    """
    if not fields.matches_all and fields.get_required_value("metadata.name") != name:
        raise bad_request("fieldSelector metadata.name doesn't match requested name")
    return fields if not fields.matches_all else FieldSelector([FieldRequirement("metadata.name", "=", name)])


def _validate_list_options(match: str, version: str, continue_: str, initial: bool | None) -> list[FieldError]:
    errors = []
    field = "resourceVersionMatch"
    if match:
        if not version:
            errors.append(forbidden_field(field, f"{field} is forbidden unless resourceVersion is provided"))
        if continue_:
            errors.append(forbidden_field(field, f"{field} is forbidden when continue is provided"))
        if match not in (_EXACT, _NOT_OLDER):
            errors.append(not_supported(field, match, (_EXACT, _NOT_OLDER, "")))
        if match == _EXACT and version == "0":
            errors.append(forbidden_field(field, f'{field} "exact" is forbidden for resourceVersion "0"'))
    if initial is not None:
        errors.append(forbidden_field("sendInitialEvents", "sendInitialEvents is forbidden for list"))
    return errors


def _validate_watch_options(match: str, version: str, continue_: str, initial: bool | None) -> list[FieldError]:
    if initial is None and not match and version in ("", "0"):
        initial, match = True, _NOT_OLDER  # Upstream applies these defaults before validation.
    errors = []
    field = "resourceVersionMatch"
    if initial is not None and match != _NOT_OLDER:
        errors.append(forbidden_field(field, f"sendInitialEvents requires setting {field} to {_NOT_OLDER}"))
    if match:
        if initial is None:
            errors.append(
                forbidden_field(field, f"{field} is forbidden for watch unless sendInitialEvents is provided")
            )
        if match != _NOT_OLDER:
            errors.append(not_supported(field, match, (_NOT_OLDER,)))
        if continue_:
            errors.append(forbidden_field(field, f"{field} is forbidden when continue is provided"))
    return errors


def parse_create_options(query: Query) -> WriteOptions:
    return _parse_write_options("CreateOptions", query, []) if query else DEFAULT_WRITE_OPTIONS


def parse_update_options(query: Query) -> WriteOptions:
    return _parse_write_options("UpdateOptions", query, []) if query else DEFAULT_WRITE_OPTIONS


def parse_patch_options(query: Query, *, apply: bool = False) -> WriteOptions:
    """Parse the options of a patch request, raising a 422 if they are invalid. Set `apply` for server-side apply."""
    if not query and not apply:
        return DEFAULT_WRITE_OPTIONS
    errors = []
    if apply and not _get_first_param(query, "fieldManager"):
        errors.append(required("fieldManager", "is required for apply patch"))
    if not apply and "force" in query:
        errors.append(forbidden_field("force", "may not be specified for non-apply patch"))
    return _parse_write_options("PatchOptions", query, errors)


def _parse_write_options(kind: str, query: Query, errors: list[FieldError]) -> WriteOptions:
    manager = _get_first_param(query, "fieldManager")
    if len(manager.encode("utf-8", "surrogatepass")) > MAX_MANAGER_LENGTH:
        errors.append(too_long("fieldManager", MAX_MANAGER_LENGTH))
    errors.extend(_validate_printable(manager))
    dry_run = query.get("dryRun", ())
    errors.extend(_validate_dry_run(dry_run))
    validation = _get_first_param(query, "fieldValidation")
    if validation not in _VALIDATIONS:
        errors.append(not_supported("fieldValidation", validation, _VALIDATIONS))
    _raise_if_invalid(kind, errors)
    return WriteOptions(bool(dry_run), manager, validation or "Warn", parse_bool_param(query.get("force")))


def _validate_printable(manager: str) -> list[FieldError]:
    """Report each character that Go's unicode.IsPrint rejects, with its byte offset."""
    if manager.isprintable():
        return []
    errors = []
    offset = 0
    for character in manager:
        if not character.isprintable():
            reason = f"invalid character U+{ord(character):04X} (at position {offset})"
            errors.append(invalid_value("fieldManager", manager, reason))
        offset += len(character.encode("utf-8", "surrogatepass"))
    return errors


def _validate_dry_run(values: Sequence[str]) -> list[FieldError]:
    if all(value == "All" for value in values):
        return []
    return [not_supported("dryRun", list(values), ("All",))]


def parse_delete_options(query: Query, body: JsonObject | None = None) -> DeleteOptions:
    """Parse delete options from the decoded body, or from the query if there is no body.

    Raises:
        ApiError: 400 if the body is not a DeleteOptions, or 422 if a value is invalid.
    """
    if body is not None:
        return _build_delete_options(*_parse_delete_body(body))
    if not query:
        return DEFAULT_DELETE_OPTIONS
    return _build_delete_options(
        list(query.get("dryRun", ())),
        _parse_int_param(query, "gracePeriodSeconds"),
        query["propagationPolicy"][0] if query.get("propagationPolicy") else None,
        _parse_bool_param(query, "orphanDependents"),
        {key: _get_first_param(query, key) for key in ("uid", "resourceVersion") if key in query},
    )


def parse_log_options(query: Query, name: str) -> LogOptions:
    """Parse and validate the options of a log request for the pod `name`."""
    tail, limit, since = (_parse_int_param(query, key) for key in ("tailLines", "limitBytes", "sinceSeconds"))
    since_time = _parse_time_param(_get_first_param(query, "sinceTime"))
    errors = []
    if tail is not None and tail < 0:
        errors.append(invalid_value("tailLines", tail, NON_NEGATIVE_MSG))
    if limit is not None and limit < 1:
        errors.append(invalid_value("limitBytes", limit, "must be greater than 0"))
    if since is not None and since_time is not None:
        errors.append(forbidden_field("[]", "at most one of `sinceTime` or `sinceSeconds` may be specified"))
    elif since is not None and since < 1:
        errors.append(invalid_value("sinceSeconds", since, "must be greater than 0"))
    if "stream" in query:
        errors.append(forbidden_field("stream", "may not be specified"))
    if errors:
        raise invalid("", "PodLogOptions", name, errors)
    previous, follow, timestamps = (parse_bool_param(query.get(key)) for key in ("previous", "follow", "timestamps"))
    return LogOptions(
        _get_first_param(query, "container"), previous, follow, timestamps, tail, limit, since, since_time
    )


def _parse_time_param(text: str) -> float | None:
    """Parse a time parameter as Unix seconds. Return None if it is empty or Go's zero time."""
    try:
        timestamp = canonicalize(text) if text not in ("", "null") else None
    except TimeParseError as error:
        raise bad_request(str(error)) from None
    return parse_time(timestamp) if timestamp is not None else None


def _parse_delete_body(body: JsonObject) -> tuple[list[str], int | None, str | None, bool | None, JsonObject]:
    _check_kind(body)
    try:
        options, _ = decode_value(body, "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions")
    except DecodeError as error:
        raise bad_request(str(error)) from None
    return (
        options.get("dryRun", []),
        options.get("gracePeriodSeconds"),
        options.get("propagationPolicy"),
        options.get("orphanDependents"),
        options.get("preconditions", {}),
    )


def _check_kind(body: JsonObject) -> None:
    kind = body.get("kind") or "DeleteOptions"
    version = body.get("apiVersion") or "v1"
    if not isinstance(kind, str) or not isinstance(version, str):
        raise bad_request("couldn't get version/kind; json parse error: kind and apiVersion must be strings")
    if kind != "DeleteOptions":
        raise bad_request(
            f"no kind {format_go_value(kind)} is registered for version {format_go_value(version)} "
            'in scheme "pkg/api/legacyscheme"'
        )


def _build_delete_options(
    dry_run: list[str], grace: int | None, policy: str | None, orphan: bool | None, preconditions: JsonObject
) -> DeleteOptions:
    errors = []
    if policy is not None and orphan is not None:
        detail = "orphanDependents and deletionPropagation cannot be both set"
        errors.append(invalid_value("propagationPolicy", policy, detail))
    if policy is not None and policy not in _POLICIES:
        errors.append(not_supported("propagationPolicy", policy, (*_POLICIES, "nil")))
    errors.extend(_validate_dry_run(dry_run))
    _raise_if_invalid("DeleteOptions", errors)
    if orphan is not None:
        policy = "Orphan" if orphan else "Background"
    uid = preconditions.get("uid")
    version = preconditions.get("resourceVersion")
    return DeleteOptions(bool(dry_run), grace, policy, uid, version, orphan)
