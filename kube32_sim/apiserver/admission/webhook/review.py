"""Build AdmissionReview requests and parse webhook responses, with upstream's error messages."""

import base64
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, format_go_value
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import jsontext, yamltext
from kube32_sim.apimachinery.serializer.decode import DecodeError, InexactNumberError, decode_value
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import webhook_reviews
from kube32_sim.apis.admissionregistration import REVIEW_VERSIONS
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
    review = decode_review(code, data, GROUP, version, KIND)
    response = review.get("response")
    if response is None:
        raise _build_invalid_response_error("webhook response was absent")
    if version == "v1":
        if problem := find_uid_mismatch(response, uid) or find_type_mismatch(review, GROUP, KIND):
            raise _build_invalid_response_error(problem)
        _check_patch_fields(response, mutating=mutating)
    allowed = response.get("allowed", False)
    # A denial stands even if its patch is broken. Otherwise, `failurePolicy: Ignore` would admit the request.
    patch = _decode_patch(response, version) if allowed and mutating else None
    warnings = [text for text in response.get("warnings", ()) if text]
    return AdmissionResponse(allowed, response.get("status", {}), patch, warnings)


def _build_failed_call_error(reason: str) -> InvalidResponseError:
    return InvalidResponseError(reason, context="failed to call webhook")


def _build_invalid_response_error(reason: str) -> InvalidResponseError:
    return InvalidResponseError(f"received invalid webhook response: {reason}")


def decode_review(code: int, data: bytes, group: str, version: str, kind: str) -> JsonObject:
    """Decode an HTTP response as a review of the given type, or raise InvalidResponseError.

    As in client-go, the body may leave out `apiVersion` and `kind`. `find_type_mismatch` requires them for v1.
    """
    if not 200 <= code <= 206:
        raise _build_failed_call_error(_format_http_error(code, data))
    if not data:
        raise _build_failed_call_error(f"0-length response with status code: {code} and content type: application/json")
    body = _parse_body(data)
    _check_declared_type(body, group, version, kind)
    key = webhook_reviews.get_definition_key(version, kind)
    try:
        try:
            return decode_value(body, key, exact=data.lstrip().startswith(b"{"))[0]
        except InexactNumberError:
            return decode_value(jsontext.loads_exact(data), key)[0]
    except (DecodeError, jsontext.JsonError) as error:
        raise _build_failed_call_error(str(error)) from None


def _parse_body(data: bytes) -> JsonObject:
    if not data.lstrip().startswith(b"{"):
        # Whatever the Content-Type, upstream also tries YAML, which is how it accepts JSON with a byte order mark.
        with suppress(yamltext.YamlError):
            if isinstance(document := yamltext.loads(data)[0], dict):
                return document
    try:
        body = jsontext.loads(data)
        jsontext.encode_within_limits(body)
    except jsontext.JsonError as error:
        raise _build_unknown_type_error(str(error)) from None
    if not isinstance(body, dict | None):
        raise _build_unknown_type_error(f"json: cannot unmarshal {get_json_type_name(body)} into Go value")
    return body or {}


def _build_unknown_type_error(reason: str) -> InvalidResponseError:
    return _build_failed_call_error(f"couldn't get version/kind; json parse error: {reason}")


def _check_declared_type(body: JsonObject, group: str, version: str, kind: str) -> None:
    for name in ("apiVersion", "kind"):
        if not isinstance(body.get(name), str | None):
            found = get_json_type_name(body[name])
            raise _build_unknown_type_error(
                f"json: cannot unmarshal {found} into Go struct field .{name} of type string"
            )
    declared_version = body.get("apiVersion") or f"{group}/{version}"
    declared_kind = body.get("kind") or kind
    if (declared_version, declared_kind) == (f"{group}/{version}", kind):
        return
    known_types = [("v1", "Status"), *((f"{group}/{name}", kind) for name in REVIEW_VERSIONS)]
    if (declared_version, declared_kind) not in known_types:
        raise _build_failed_call_error(f'no kind "{declared_kind}" is registered for version "{declared_version}"')
    source = f"{declared_version.rpartition('/')[2]}.{declared_kind}"
    raise _build_failed_call_error(f"converting ({source}) to ({version}.{kind}): unknown conversion")


def find_type_mismatch(review: JsonObject, group: str, kind: str) -> str | None:
    """Return upstream's message if a decoded v1 review does not state its type."""
    if "apiVersion" in review and "kind" in review:
        return None
    found = f"{review.get('apiVersion', '/')}, Kind={review.get('kind', '')}"
    return f"expected webhook response of {group}/v1, Kind={kind}, got {found}"


def find_uid_mismatch(response: JsonObject, uid: str) -> str | None:
    """Return upstream's message if a response does not repeat the UID of its request."""
    found = response.get("uid", "")
    return None if found == uid else f"expected response.uid={format_go_value(uid)}, got {format_go_value(found)}"


def _check_patch_fields(response: JsonObject, *, mutating: bool) -> None:
    has_patch = "patch" in response
    has_type = "patchType" in response
    if not mutating and (has_patch or has_type):
        field = "patch" if has_patch else "patchType"
        raise _build_invalid_response_error(f"validating webhook may not return response.{field}")
    if has_patch and not has_type:
        raise _build_invalid_response_error("webhook returned response.patch but not response.patchType")
    if has_type and not has_patch:
        raise _build_invalid_response_error("webhook returned response.patchType but not response.patch")
    if response.get("patchType") == "":
        raise _build_invalid_response_error('webhook returned invalid response.patchType of ""')


def _decode_patch(response: JsonObject, version: str) -> Any:
    if "patch" not in response:
        return None
    try:
        patch = orjson.loads(base64.b64decode(response["patch"]))
    except orjson.JSONDecodeError as error:
        raise InvalidResponseError(f"received undecodable patch in webhook response: {error}") from None
    if patch is not None and not (isinstance(patch, list) and all(isinstance(operation, dict) for operation in patch)):
        reason = f"json: cannot unmarshal {get_json_type_name(patch)} into Go value of type jsonpatch.Patch"
        raise InvalidResponseError(f"received undecodable patch in webhook response: {reason}")
    if patch and version == "v1" and response["patchType"] != "JSONPatch":
        raise InvalidResponseError(f"unsupported patch type {format_go_value(response['patchType'])}")
    return patch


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
    with suppress(InvalidResponseError):
        status = _parse_body(data)
        if (status.get("kind"), status.get("status")) == ("Status", "Failure"):
            return str(status.get("message", ""))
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


def build_denied_error(name: str, status: JsonObject) -> ApiError:
    """Convert a webhook's denial to an ApiError. As in upstream, the code defaults to 400."""
    code = status.get("code", 0)
    reason = status.get("reason", "")
    message = status.get("message") or reason
    text = f"admission webhook {format_go_value(name)} denied the request" + (
        f": {message}" if message else " without explanation"
    )
    error = ApiError(code if 400 <= code <= 599 else 400, reason, text, status.get("details"))
    error.denied_by = "webhook"
    return error
