"""Call a CRD's conversion webhook and check its response, with upstream's error messages.

Objects of such a CRD are stored with an apiVersion, so that they stay readable when the storage version changes.
"""

import orjson

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import convert_whole_floats
from kube32_sim.apimachinery.validation.meta import validate_annotations, validate_labels
from kube32_sim.apis.admissionregistration import REVIEW_VERSIONS
from kube32_sim.apis.apiextensions.blocked_webhooks import is_webhook_blocked
from kube32_sim.apis.apiextensions.version import CrdState, CustomVersion
from kube32_sim.apis.conversion import ConversionFailedError
from kube32_sim.apis.sim.annotations import BLOCKED_WEBHOOK
from kube32_sim.apiserver.admission.webhook.review import (
    InvalidResponseError,
    WebhookError,
    decode_review,
    find_type_mismatch,
    find_uid_mismatch,
)
from kube32_sim.apiserver.registry.interfaces import merge_converted_metadata
from kube32_sim.apiserver.registry.registry import Registry

GROUP = "apiextensions.k8s.io"
KIND = "ConversionReview"
TIMEOUT = 30  # seconds


class _InvalidObjectError(Exception):
    """A webhook reported success, but its result is not a conversion of the object that was sent."""


class ConversionWebhook:
    """Converter that calls a CRD's webhook to convert custom resources between API versions.

    It implements `WebhookConverter`.
    """

    def __init__(self, registry: Registry, crd: JsonObject, custom_type: CrdState, resource_type: ResourceType) -> None:
        self._registry = registry
        self._config = crd["spec"]["conversion"]["webhook"]
        self.is_blocked = is_webhook_blocked(crd)
        self._kind = resource_type.kind
        self._versions = custom_type.versions
        self._first_stored = custom_type.first_stored_version
        self._version = self._versions[resource_type.api_version]
        self._calls = 0

    async def convert(self, obj: JsonObject, source: str = "") -> JsonObject:
        return await self._convert(obj, source or obj.get("apiVersion") or self._first_stored, self._version)

    async def to_storage(self, obj: JsonObject) -> JsonObject:
        storage = next(iter(self._versions.values()))
        return storage.migrate(
            storage.with_version_marker(await self._convert(obj, self._version.api_version, storage))
        )

    async def _convert(self, original: JsonObject, source: str, target: CustomVersion) -> JsonObject:
        obj: JsonObject = orjson.loads(orjson.dumps(original))
        obj.pop("apiVersion", None)
        if source == target.api_version or not any(obj.values()):  # The field manager also converts empty objects.
            return obj
        if source not in self._versions:
            raise ConversionFailedError(500, "", f"request to convert CR from an invalid group/version: {source}")
        sent = {"apiVersion": source, "kind": self._kind, "metadata": {}, **obj}
        try:
            converted = _check_object(sent, await self._call(sent, target.api_version), target.api_version)
            return convert_whole_floats(target.prune(converted)[0])
        except WebhookError as error:
            reason = f"failed: {error.reason}"
        except DecodeError as error:
            reason = f"returned invalid object: {error}"
        except _InvalidObjectError as error:
            reason = f"returned {error}"
        raise ConversionFailedError(500, "", f"conversion webhook for {source}, Kind={self._kind} {reason}")

    async def _call(self, obj: JsonObject, target: str) -> object:
        """Send one object to the webhook and return the unchecked result."""
        if self.is_blocked:
            raise WebhookError(
                "the webhook is outside this cluster, and is not called because its CRD was loaded from a snapshot; "
                f"use the version in which the objects were saved, or remove the CRD's annotation {BLOCKED_WEBHOOK}"
            )
        client = self._registry.webhook_client
        assert client is not None
        version = next((name for name in self._config["conversionReviewVersions"] if name in REVIEW_VERSIONS), "v1")
        self._calls += 1  # The UID comes from a counter, because reads must not advance the seeded ID generator.
        uid = f"00000000-0000-4000-8000-{self._calls:012x}"
        request = {"uid": uid, "desiredAPIVersion": target, "objects": [obj]}
        body = {"kind": KIND, "apiVersion": f"{GROUP}/{version}", "request": request}
        with self._registry.clock.track_external_wait():
            code, data = await client.call(self._config["clientConfig"], body, TIMEOUT)
        return _extract_object(decode_review(code, data, GROUP, version, KIND), version, uid)


def _extract_object(review: JsonObject, version: str, uid: str) -> object:
    if version == "v1" and (problem := find_type_mismatch(review, GROUP, KIND)):
        raise InvalidResponseError(problem)
    response = review.get("response")
    if response is None:
        raise InvalidResponseError("no response provided")
    if version == "v1" and (problem := find_uid_mismatch(response, uid)):
        raise InvalidResponseError(problem)
    result = response.get("result", {})
    if (status := result.get("status", "")) != "Success":
        raise InvalidResponseError(result.get("message") or f"response.result.status was '{status}', not 'Success'")
    objects = response.get("convertedObjects", [])
    if len(objects) != 1:
        raise _InvalidObjectError(f"{len(objects)} objects, expected 1")
    return objects[0]


def _check_object(sent: JsonObject, converted: object, target: str) -> JsonObject:
    """Validate the object returned by a conversion webhook, and return it without apiVersion and kind.

    Metadata other than labels and annotations is restored from the object that was sent.
    """
    if not isinstance(converted, dict):
        raise _InvalidObjectError("invalid object: not a JSON object")
    for name, label, expected in (("apiVersion", "groupVersion", target), ("kind", "kind", sent["kind"])):
        if (actual := converted.pop(name, "")) != expected:
            raise _InvalidObjectError(
                f"invalid object at index 0: invalid {label} (expected {expected}, received {actual})"
            )
    metadata = converted["metadata"] if isinstance(converted.get("metadata"), dict) else {}
    for label in ("name", "namespace", "UID"):
        expected, actual = (side.get(label.lower()) or "" for side in (sent["metadata"], metadata))
        if actual != expected:
            raise _InvalidObjectError(f"invalid object: must have the same {label}: {expected} != {actual}")
    for name, validate in (("labels", validate_labels), ("annotations", validate_annotations)):
        values = metadata.get(name)
        if values is None or values == sent["metadata"].get(name):
            continue
        if not isinstance(values, dict) or not all(isinstance(value, str) for value in values.values()):
            raise _InvalidObjectError(f"invalid metadata: metadata.{name} must be a map of strings")
        if field_errors := validate(values, f"metadata.{name}"):
            raise _InvalidObjectError(f"invalid metadata: {field_errors[0]}")
    return {**converted, "metadata": merge_converted_metadata(sent["metadata"], metadata)}
