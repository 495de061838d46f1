"""API errors, field errors and their `Status` representation.

Raise `ApiError` through the constructors in this module, which choose the HTTP code and reason. The server converts it
to a response. Messages follow apimachinery's `pkg/api/errors` and `pkg/util/validation/field`.
"""

import dataclasses
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import format_float

TOO_MANY_REQUESTS_MESSAGE = "Too many requests, please try again later."
MAX_FIELD_ERRORS = 1000  # per object, so that a body full of invalid items cannot exhaust CPU and memory
MAX_ERROR_TEXT_LENGTH = 1 << 20  # total characters; a single error can quote an entire list
# Limits on a Status, in characters. Even with JSON escapes, they keep an error response below 1 MiB.
MAX_MESSAGE_LENGTH = 32 << 10
MAX_DETAIL_LENGTH = 8 << 10  # each string in the details
MAX_CAUSES_LENGTH = 96 << 10  # all causes together


@dataclass(frozen=True, slots=True)
class FieldError:
    """A validation error for one field.

    `reason` is one of the `FieldValue…` strings used in `Status.details.causes[].reason`. `invalid_value` also sets
    `detail`, which is the message without the type of error and the value.
    """

    reason: str
    field: str
    message: str
    detail: str = dataclasses.field(default="", compare=False, repr=False)

    def __post_init__(self) -> None:
        collector = _error_collector.get()
        if collector is not None:
            collector.add(self)

    def __str__(self) -> str:
        return f"{self.field}: {self.message}" if self.field else self.message


class _TooManyCausesError(Exception):
    """Raised to abort a validation that has reached an error limit."""


class _ErrorCollector:
    """Accumulator that enforces the limits on the number and size of field errors."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []
        self.text_length = 0

    def add(self, error: FieldError) -> None:
        self.errors.append(error)
        self.text_length += len(error.field) + len(error.message)
        if len(self.errors) >= MAX_FIELD_ERRORS or self.text_length >= MAX_ERROR_TEXT_LENGTH:
            raise _TooManyCausesError


_error_collector: ContextVar[_ErrorCollector | None] = ContextVar("error_collector", default=None)


def collect_field_errors(validate: Callable[[], list[FieldError]]) -> list[FieldError]:
    """Run `validate` and return its field errors.

    If the errors reach the limit on their number or total size, validation is aborted. The result is then the errors so
    far, followed by a "Too many errors" entry.
    """
    collector = _ErrorCollector()
    token = _error_collector.set(collector)
    try:
        return validate()
    except _TooManyCausesError:
        pass
    finally:
        _error_collector.reset(token)
    return [*collector.errors, FieldError("FieldValueTooMany", "", "Too many errors: validation stopped early")]


_HTML_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&"}  # as in Go's JSON encoder


def format_go_value(value: Any) -> str:
    """Format a value as Go's field errors do: strings quoted, floats like `%g`, other values as compact JSON."""
    if isinstance(value, float):
        return format_float(value)
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return text if isinstance(value, str) else text.translate(_HTML_ESCAPES)


def format_go_list(values: Iterable[str]) -> str:
    """Format strings as Go's `%q` formats a slice."""
    return f"[{' '.join(map(format_go_value, values))}]"


OMITTED_VALUE = object()
"""Pass this as the value of a field error to leave the value out of the message."""


def _format_message(kind: str, value: Any, detail: str) -> str:
    head = kind if value is OMITTED_VALUE else f"{kind}: {format_go_value(value)}"
    return f"{head}: {detail}" if detail else head


def required(field: str, detail: str = "") -> FieldError:
    return FieldError("FieldValueRequired", field, f"Required value: {detail}" if detail else "Required value")


def invalid_value(field: str, value: Any, detail: str) -> FieldError:
    return FieldError("FieldValueInvalid", field, _format_message("Invalid value", value, detail), detail)


def not_supported(field: str, value: Any, supported: Iterable[str]) -> FieldError:
    """Return an "Unsupported value" field error that lists the `supported` values in the given order.

    To match upstream's message, callers must sort the values.
    """
    values = ", ".join(json.dumps(item, ensure_ascii=False) for item in supported)
    message = _format_message("Unsupported value", value, f"supported values: {values}")
    return FieldError("FieldValueNotSupported", field, message)


def duplicate(field: str, value: Any) -> FieldError:
    return FieldError("FieldValueDuplicate", field, _format_message("Duplicate value", value, ""))


def forbidden_field(field: str, detail: str) -> FieldError:
    return FieldError("FieldValueForbidden", field, f"Forbidden: {detail}" if detail else "Forbidden")


def not_found_field(field: str, value: Any) -> FieldError:
    return FieldError("FieldValueNotFound", field, _format_message("Not found", value, ""))


def too_many(field: str, actual: int, maximum: int) -> FieldError:
    items = "item" if maximum == 1 else "items"
    return FieldError("FieldValueTooMany", field, f"Too many: {actual}: must have at most {maximum} {items}")


def too_long(field: str, maximum: int) -> FieldError:
    return FieldError("FieldValueTooLong", field, f"Too long: may not be more than {maximum} bytes")


class PlainError(NamedTuple):
    """An error response whose content type is text/plain."""

    code: int
    text: str


class ApiError(Exception):
    """A request that the API server has rejected. Over HTTP, the client gets it as a `Status` object.

    Attributes:
        code: HTTP status code.
        reason: Kubernetes StatusReason, or "".
        message: The explanation for a human reader.
        details: The `details` field of the Status, or None to leave that field out.
        headers: Additional response headers, such as Retry-After.
    """

    # These are for the server's own use, and are not part of the Python API.
    warnings: Sequence[str] = ()
    """Messages to send in Warning headers."""
    limit = ""
    """If the request exceeded a server limit, the name of that limit, which is usually a flag."""
    denied_by: Literal["quota", "webhook"] | None = None
    """Whether an exceeded ResourceQuota or an admission webhook denied the request. A Status lacks this."""
    plain: PlainError | None = None
    """What kube-apiserver sends instead of a Status, if this error arises outside a request's handler."""

    def __init__(
        self,
        code: int,
        reason: str,
        message: str,
        details: JsonObject | None = None,
        headers: Sequence[tuple[str, str]] = (),
        metadata: JsonObject | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details
        self.headers = tuple(headers)
        self.metadata = metadata or {}

    def __reduce__(self) -> tuple[object, ...]:
        """Let a process pool pickle the error. By default, that would call the constructor with only the message."""
        return ApiError, (self.code, self.reason, self.message), vars(self)

    def to_status(self) -> JsonObject:
        """Return the error as a Status object. Long texts are shortened, because they can quote the request."""
        body: JsonObject = {"kind": "Status", "apiVersion": "v1", "metadata": self.metadata, "status": "Failure"}
        body["message"] = shorten_message(self.message, MAX_MESSAGE_LENGTH)
        if self.reason:
            body["reason"] = shorten_message(self.reason, MAX_DETAIL_LENGTH)
        if self.details is not None:
            body["details"] = _shorten_details(self.details)
        body["code"] = self.code
        return body


def shorten_message(text: str, limit: int) -> str:
    """Remove the middle of a text that exceeds `limit`. The end is kept, because a reason follows the quoted value."""
    if len(text) <= limit:
        return text
    kept = limit // 2
    return f"{text[:kept]}...({len(text) - 2 * kept} characters omitted)...{text[-kept:]}"


def _shorten_strings(obj: JsonObject) -> JsonObject:
    return {
        key: shorten_message(value, MAX_DETAIL_LENGTH) if isinstance(value, str) else value
        for key, value in obj.items()
    }


def _shorten_details(details: JsonObject) -> JsonObject:
    shortened = _shorten_strings(details)
    causes = details.get("causes")
    if isinstance(causes, list):  # A webhook can return details of any shape.
        shortened["causes"] = list(_shorten_causes([cause for cause in causes if isinstance(cause, dict)]))
    return shortened


def _shorten_causes(causes: Sequence[JsonObject]) -> Iterator[JsonObject]:
    remaining = MAX_CAUSES_LENGTH
    for index, cause in enumerate(map(_shorten_strings, causes)):
        remaining -= sum(len(str(cause.get(key, ""))) for key in ("field", "message"))
        if remaining < 0 or index > MAX_FIELD_ERRORS:
            yield {"reason": "FieldValueTooMany", "message": f"Too many errors: {len(causes) - index} more omitted"}
            return
        yield cause


def qualify_resource(group: str, plural: str) -> str:
    """Qualify a resource or kind with its group, as in `pods` or `deployments.apps`."""
    return f"{plural}.{group}" if group else plural


def _build_status_details(group: str, kind: str, name: str) -> JsonObject:
    return {key: value for key, value in (("name", name), ("group", group), ("kind", kind)) if value}


def not_found(group: str, plural: str, name: str) -> ApiError:
    message = f'{qualify_resource(group, plural)} "{name}" not found'
    return ApiError(404, "NotFound", message, _build_status_details(group, plural, name))


def path_not_found() -> ApiError:
    return ApiError(404, "NotFound", "the server could not find the requested resource", {})


def already_exists(group: str, plural: str, name: str) -> ApiError:
    message = f'{qualify_resource(group, plural)} "{name}" already exists'
    return ApiError(409, "AlreadyExists", message, _build_status_details(group, plural, name))


def conflict(group: str, plural: str, name: str, reason: str) -> ApiError:
    message = f'Operation cannot be fulfilled on {qualify_resource(group, plural)} "{name}": {reason}'
    return ApiError(409, "Conflict", message, _build_status_details(group, plural, name))


OPTIMISTIC_LOCK_MSG = "the object has been modified; please apply your changes to the latest version and try again"

NON_NEGATIVE_MSG = "must be greater than or equal to 0"
NIL_PATH = "<nil>"  # upstream's path for the root object, and for errors that do not belong to one field


def format_aggregate(errors: Iterable[object]) -> str:
    """Join errors as Kubernetes does: deduplicated, and in brackets if there are several."""
    unique = list(dict.fromkeys(map(str, errors)))
    return unique[0] if len(unique) == 1 else f"[{', '.join(unique)}]" if unique else ""


def invalid(group: str, kind: str, name: str, errors: Sequence[FieldError]) -> ApiError:
    """Return a 422 for one or more field errors. `kind` is the object's kind, not its plural."""
    details = _build_status_details(group, kind, name)
    details["causes"] = [{"reason": e.reason, "message": e.message, "field": e.field} for e in errors]
    message = f'{qualify_resource(group, kind)} "{name}" is invalid: {format_aggregate(errors)}'
    return ApiError(422, "Invalid", message, details)


def bad_request(message: str) -> ApiError:
    return ApiError(400, "BadRequest", message)


def unauthorized() -> ApiError:
    return ApiError(401, "Unauthorized", "Unauthorized")


def forbidden(group: str, plural: str, name: str, message: str) -> ApiError:
    """Return a 403 with the text `PLURAL "NAME" is forbidden: MESSAGE`, or only `message` if `plural` is empty."""
    subject = f'{qualify_resource(group, plural)} "{name}"' if name else qualify_resource(group, plural)
    text = f"{subject} is forbidden: {message}" if plural else message
    return ApiError(403, "Forbidden", text, _build_status_details(group, plural, name))


def method_not_allowed() -> ApiError:
    return ApiError(405, "MethodNotAllowed", "the server does not allow this method on the requested resource", {})


def method_not_supported(group: str, plural: str, verb: str, reason: str = "") -> ApiError:
    """Return a 405 for a verb that a resource does not support, appending `reason` to upstream's message."""
    message = f'{verb} is not supported on resources of kind "{qualify_resource(group, plural)}"'
    message = f"{message}: {reason}" if reason else message
    return ApiError(405, "MethodNotAllowed", message, _build_status_details(group, plural, ""))


def build_scale_missing_error(group: str, plural: str, name: str, path: str) -> ApiError:
    """Return a 404 for the scale subresource of a custom resource that has no replicas field (a 500 upstream)."""
    message = f'the spec replicas field "{path}" does not exist'
    return ApiError(404, "NotFound", message, _build_status_details(group, plural, name))


def not_acceptable(message: str, details: JsonObject | None = None) -> ApiError:
    return ApiError(406, "NotAcceptable", message, details)


def unsupported_media_type(message: str) -> ApiError:
    return ApiError(415, "UnsupportedMediaType", message)


def resource_expired(message: str, continue_token: str = "") -> ApiError:
    """Return a 410 error for an expired resourceVersion or continue token.

    If `continue_token` is given, the client can use it to fetch the rest of the list from a newer snapshot.
    """
    return ApiError(410, "Expired", message, metadata={"continue": continue_token} if continue_token else None)


def resource_version_too_old(requested: int, oldest: int) -> ApiError:
    """Return a 410 for a watch that starts before the retained history."""
    return resource_expired(f"too old resource version: {requested} ({oldest})")


def request_entity_too_large(message: str, limit: str = "") -> ApiError:
    error = ApiError(413, "RequestEntityTooLarge", message)
    error.limit = limit
    return error


def is_server_failure(code: int) -> bool:
    """Return whether an HTTP status says that the server could not answer, rather than that the answer is no."""
    return code == 429 or code >= 500


def too_many_requests(message: str, retry_after: int = 1, limit: str = "") -> ApiError:
    """Return a 429 that asks the client to retry in `retry_after` seconds. `limit` names the limit, for the log."""
    headers = [("Retry-After", str(retry_after))]
    error = ApiError(429, "TooManyRequests", message, {"retryAfterSeconds": retry_after}, headers)
    error.limit = limit
    error.plain = PlainError(429, f"{TOO_MANY_REQUESTS_MESSAGE}\n")
    return error


def timeout() -> ApiError:
    """Return a 504 for a request that exceeded its timeout."""
    error = ApiError(504, "Timeout", "Timeout: request did not complete within the allotted timeout", {})
    # kube-apiserver's timeout filter bypasses the serializer, which would add the kind and the content type.
    status = {key: value for key, value in error.to_status().items() if key not in ("kind", "apiVersion")}
    error.plain = PlainError(504, json.dumps(status, separators=(",", ":")) + "\n")
    return error


def generate_name_conflict(group: str, plural: str, name: str) -> ApiError:
    """Return a 409 for a create request whose generated names were all taken."""
    error = already_exists(group, plural, name)
    error.message += ", the server was not able to generate a unique name for the object"
    error.details = {**(error.details or {}), "retryAfterSeconds": 1}
    error.headers = (("Retry-After", "1"),)
    return error


def not_implemented(message: str) -> ApiError:
    """Return a 501 for a Kubernetes feature that the simulator does not support."""
    return ApiError(501, "NotImplemented", message)


def internal_error(reason: str) -> ApiError:
    """Return a 500, as upstream does when a required webhook or policy fails (see `docs/reference/differences.md`)."""
    details: JsonObject = {"causes": [{"message": reason}]}
    return ApiError(500, "InternalError", f"Internal error occurred: {reason}", details)


def service_unavailable(message: str, retry_after: int | None = None) -> ApiError:
    headers = [("Retry-After", str(retry_after))] if retry_after is not None else []
    return ApiError(503, "ServiceUnavailable", message, None, headers)


def resource_version_too_large(requested: int, current: int) -> ApiError:
    """Return a 504 for a read at a resourceVersion that the server has not reached yet."""
    causes = [{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}]
    message = f"Timeout: Too large resource version: {requested}, current: {current}"
    return ApiError(504, "Timeout", message, {"causes": causes, "retryAfterSeconds": 1}, [("Retry-After", "1")])


@contextmanager
def ignore_api_error(reason: str) -> Iterator[None]:
    """Suppress an ApiError with a reason such as `NotFound`."""
    try:
        yield
    except ApiError as error:
        if error.reason != reason:
            raise
