"""Build AdmissionReview requests and parse webhook responses, with upstream's error messages."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, format_go_value
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import (
    AdmissionRequest,
    build_request_fields,
)

GROUP = "admission.k8s.io"
KIND = "AdmissionReview"
MAX_RESPONSE_BYTES = 16 << 20  # enough for a base64-encoded patch that replaces an object of the maximum size
UNKNOWN_VERSIONS = (
    "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, v1beta1)"
)
_MAX_ERROR_BODY_BYTES = 2048


class WebhookError(Exception):
    """A call to a webhook failed.

    Attributes:
        reason: The message without `context`, which upstream puts before it only for admission webhooks.
    """

    def __init__(self, reason: str, *, context: str = "") -> None:
        super().__init__(f"{context}: {reason}" if context else reason)
        self.reason = reason


class InvalidResponseError(WebhookError):
    """A webhook returned an HTTP error or a malformed response."""


class AdmissionResponse(NamedTuple):
    """A webhook's decision. `status` explains a denial, and `patch` is a JSON Patch that has not been applied yet."""

    allowed: bool
    status: JsonObject
    patch: Any
    warnings: Sequence[str]


def build_review(uid: str, version: str, request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """Build the AdmissionReview for a request, with its objects in the version of `resource_type`."""
    body = {
        "uid": uid,
        **build_request_fields(request, resource_type),
        "object": request.get_versioned_object(resource_type),
        "oldObject": request.get_versioned_old_object(resource_type),
        "options": request.options,
    }
    return {"kind": KIND, "apiVersion": f"{GROUP}/{version}", "request": body}


def parse_response(code: int, data: bytes, uid: str, version: str, *, mutating: bool) -> AdmissionResponse:
    """Parse and validate a webhook's HTTP response, or raise InvalidResponseError."""
    review = decode_review(code, data, GROUP, KIND)
    response = review.get("response")
    if response is None:
        raise _build_invalid_response_error("webhook response was absent")
    if not isinstance(response, dict):
        raise _build_failed_call_error(_format_type_error(response, "response", "AdmissionResponse"))
    if version == "v1":
        _check_v1_response(review, response, uid)
    return _convert_response(response, version, mutating=mutating)


def _build_failed_call_error(reason: str) -> InvalidResponseError:
    return InvalidResponseError(reason, context="failed to call webhook")


def _build_invalid_response_error(reason: str) -> InvalidResponseError:
    return InvalidResponseError(f"received invalid webhook response: {reason}")


def decode_review(code: int, data: bytes, group: str, kind: str) -> JsonObject:
    """Decode an HTTP response as a review of the given kind, or raise InvalidResponseError."""
    if not 200 <= code <= 206:
        raise _build_failed_call_error(_format_http_error(code, data))
    if not data:
        raise _build_failed_call_error(f"0-length response with status code: {code} and content type: application/json")
    try:
        review = jsontext.loads(data)
        jsontext.encode_within_limits(review)
    except jsontext.JsonError as error:
        raise _build_failed_call_error(f"couldn't get version/kind; json parse error: {error}") from None
    if not isinstance(review, dict):
        raise _build_failed_call_error(
            "couldn't get version/kind; json parse error: json: cannot unmarshal a non-object"
        )
    for name, go_name in (("kind", "Kind"), ("apiVersion", "apiVersion")):
        if not isinstance(review.get(name), str) or not review[name]:
            raise _build_failed_call_error(
                f"Object '{go_name}' is missing in '{data[:_MAX_ERROR_BODY_BYTES].decode('utf-8', 'replace')}'"
            )
    if review["kind"] != kind or not review["apiVersion"].startswith(f"{group}/"):
        raise _build_failed_call_error(f'no kind "{review["kind"]}" is registered for version "{review["apiVersion"]}"')
    return review


def _check_v1_response(review: JsonObject, response: JsonObject, uid: str) -> None:
    actual = response.get("uid", "")
    if actual != uid:
        raise _build_invalid_response_error(
            f"expected response.uid={format_go_value(uid)}, got {format_go_value(actual)}"
        )
    if review["apiVersion"] != f"{GROUP}/v1":
        expected = f"{GROUP}/v1, Kind={KIND}"
        raise _build_invalid_response_error(
            f"expected webhook response of {expected}, got {review['apiVersion']}, Kind={review['kind']}"
        )


_RESPONSE_FIELD_TYPES: Mapping[str, tuple[type, str]] = {
    "allowed": (bool, "bool"),
    "status": (dict, "v1.Status"),
    "warnings": (list, "[]string"),
}
"""The Python type and Go type name of each response field."""


def _convert_response(response: JsonObject, version: str, *, mutating: bool) -> AdmissionResponse:
    for name, (kind, go_name) in _RESPONSE_FIELD_TYPES.items():
        value = response.get(name)
        if value is not None and not isinstance(value, kind):
            raise _build_failed_call_error(_format_type_error(value, f"response.{name}", go_name))
    patch = _extract_patch(response, version, mutating=mutating)
    warnings = [text for text in response.get("warnings") or () if isinstance(text, str)]
    return AdmissionResponse(bool(response.get("allowed")), response.get("status") or {}, patch, warnings)


def _extract_patch(response: JsonObject, version: str, *, mutating: bool) -> Any:
    encoded = response.get("patch") or ""
    kind = response.get("patchType")
    if not isinstance(encoded, str):
        raise _build_failed_call_error(_format_type_error(encoded, "response.patch", "[]uint8"))
    if version == "v1":
        _check_patch_type(encoded, kind, mutating=mutating)
    if not mutating or not encoded:
        return None
    try:
        data = base64.b64decode(encoded, validate=True)
    except binascii.Error:
        raise _build_failed_call_error("illegal base64 data in response.patch") from None
    return _decode_patch(data) if data else None


def _check_patch_type(encoded: str, kind: object, *, mutating: bool) -> None:
    if not mutating:
        if encoded:
            raise _build_invalid_response_error("validating webhook may not return response.patch")
        if kind is not None:
            raise _build_invalid_response_error("validating webhook may not return response.patchType")
        return
    if encoded and kind is None:
        raise _build_invalid_response_error("webhook returned response.patch but not response.patchType")
    if not encoded and kind is not None:
        raise _build_invalid_response_error("webhook returned response.patchType but not response.patch")
    if kind == "":
        raise _build_invalid_response_error('webhook returned invalid response.patchType of ""')
    if encoded and kind != "JSONPatch":
        raise InvalidResponseError(f"unsupported patch type {format_go_value(kind)}")


def _decode_patch(data: bytes) -> Any:
    try:
        patch = orjson.loads(data)
    except orjson.JSONDecodeError as error:
        raise InvalidResponseError(f"received undecodable patch in webhook response: {error}") from None
    if patch is not None and not (isinstance(patch, list) and all(isinstance(operation, dict) for operation in patch)):
        reason = "json: cannot unmarshal patch into Go value of type jsonpatch.Patch"
        raise InvalidResponseError(f"received undecodable patch in webhook response: {reason}")
    return patch


def _format_type_error(value: object, path: str, kind: str) -> str:
    return (
        f"json: cannot unmarshal {get_json_type_name(value)} into Go struct field AdmissionReview.{path} of type {kind}"
    )


_STATUS_MESSAGES: Mapping[int, str] = {
    400: "the server rejected our request for an unknown reason",
    401: "the server has asked for the client to provide credentials",
    404: "the server could not find the requested resource",
    405: "the server does not allow this method on the requested resource",
    409: "the server reported a conflict",
    422: "the server rejected our request due to an error in our request",
    429: "the server has received too many requests and has asked us to try again later",
    503: "the server is currently unable to handle the request",
    504: "the server was unable to return a response in the time allotted, but may still be processing the request",
}
"""The message that client-go uses for each HTTP status."""


def _format_http_error(code: int, data: bytes) -> str:
    message = _STATUS_MESSAGES.get(code)
    if message is not None:
        return message
    text = data[:_MAX_ERROR_BODY_BYTES].decode("utf-8", "replace").strip() or "unknown"
    if code in (403, 406, 415):
        return text
    if code >= 500:
        return f"an error on the server ({format_go_value(text)}) has prevented the request from succeeding"
    return f"the server responded with the status code {code} but did not return more information"


def build_webhook_failure_error(name: str, reason: str) -> ApiError:
    """Build the error for a failed call to a webhook whose failurePolicy is Fail."""
    return errors.internal_error(f"failed calling webhook {format_go_value(name)}: {reason}")


def build_dry_run_unsupported_error(name: str) -> ApiError:
    return errors.bad_request(f"admission webhook {format_go_value(name)} does not support dry run")


def build_patch_unsupported_error(name: str) -> ApiError:
    reason = "attempted to modify the object, which is not supported for this operation"
    return errors.internal_error(f"admission webhook {format_go_value(name)} {reason}")


def build_patch_failed_error(reason: str) -> ApiError:
    """Build the error for a patch that cannot be applied. As in upstream, it does not name the webhook."""
    return errors.internal_error(reason)


def build_denied_error(name: str, status: JsonObject) -> ApiError:
    """Convert a webhook's denial to an ApiError. As in upstream, the code defaults to 400."""
    code = status.get("code")
    reason = status.get("reason")
    details = status.get("details")
    reason = reason if isinstance(reason, str) else ""
    message = status.get("message") or reason
    text = f"admission webhook {format_go_value(name)} denied the request" + (
        f": {message}" if message else " without explanation"
    )
    status_code = code if isinstance(code, int) and 400 <= code <= 599 else 400
    error = ApiError(status_code, reason, text, details if isinstance(details, dict) else None)
    error.denied_by = "webhook"
    return error
