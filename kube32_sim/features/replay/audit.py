"""Convert write requests to and from Kubernetes audit events.

See https://kubernetes.io/docs/reference/config-api/apiserver-audit.v1/.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qs, urlsplit

from kube32_sim.apimachinery.paths import RequestInfo, parse, parse_query
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.util.integers import parse_clamped

API_VERSION = "audit.k8s.io/v1"
CONTENT_TYPE_ANNOTATION, REVISION_ANNOTATION, CREATED_NAME_ANNOTATION = (
    f"sim.kube32.io/{name}" for name in ("content-type", "revision", "name")
)
"""Annotations for the `AuditEntry` fields that an audit event lacks."""
WRITE_VERBS = frozenset(("create", "update", "patch", "delete", "deletecollection"))
_PATCH_CONTENT_TYPES = {
    "json": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
    "strategic": "application/strategic-merge-patch+json",
    "merge": "application/merge-patch+json",
}


_BUILTIN_PREFIXES = ("/api/", "/apis/apps/", "/apis/batch/", "/apis/policy/", "/apis/autoscaling/")


class InvalidAuditEntryError(ValueError):
    """An audit event is malformed. The message names the invalid field."""


@dataclass(frozen=True, slots=True)
class AuditEntry:
    """A completed write request.

    Attributes:
        time: Unix time on the cluster's clock.
        uri: The request path and query.
        created_name: The name of the created object, which may have been generated.
        revision: The store's revision after the request, or 0 if unknown.
    """

    time: float
    verb: str
    uri: str
    user: JsonObject = field(default_factory=dict)
    user_agent: str = ""
    body: Any = None
    content_type: str = ""
    code: int = 200
    created_name: str = ""
    revision: int = 0
    uid: str = ""

    @property
    def path(self) -> str:
        return self.uri.partition("?")[0]

    @property
    def request_info(self) -> RequestInfo:
        path, _, query = self.uri.partition("?")
        return parse(METHODS[self.verb], path, parse_query(query))

    @property
    def succeeded(self) -> bool:
        """Whether the server accepted the request, which may have been a dry run."""
        return self.code < 400


METHODS = {"create": "POST", "update": "PUT", "patch": "PATCH", "delete": "DELETE", "deletecollection": "DELETE"}


def to_json(entry: AuditEntry) -> JsonObject:
    """Convert an entry to an `audit.k8s.io/v1` Event."""
    info = entry.request_info
    timestamp = format_rfc3339_micro(entry.time)
    annotations = {
        CONTENT_TYPE_ANNOTATION: entry.content_type,
        REVISION_ANNOTATION: str(entry.revision or ""),
        CREATED_NAME_ANNOTATION: entry.created_name,
    }
    reference = {
        "resource": info.plural,
        "namespace": info.namespace,
        "name": info.name,
        "apiGroup": info.group,
        "apiVersion": info.version,
        "subresource": info.subresource,
    }
    event: JsonObject = {
        "kind": "Event",
        "apiVersion": API_VERSION,
        "level": "Request",
        "auditID": entry.uid,
        "stage": "ResponseComplete",
        "requestURI": entry.uri,
        "verb": entry.verb,
        "user": entry.user,
        "userAgent": entry.user_agent,
        "objectRef": {key: value for key, value in reference.items() if value},
        "responseStatus": {"metadata": {}, "code": entry.code},
        "requestReceivedTimestamp": timestamp,
        "stageTimestamp": timestamp,
        "annotations": {key: value for key, value in annotations.items() if value},
    }
    if entry.body is not None:
        event["requestObject"] = entry.body
    return event


def from_json(event: Mapping[str, Any]) -> AuditEntry | None:
    """Parse an audit event, or return None if it is not a completed write. Raises InvalidAuditEntryError."""
    verb = _get_str(event, "verb")
    uri = _get_str(event, "requestURI")
    if event.get("stage") != "ResponseComplete" or verb not in WRITE_VERBS:
        return None
    if not uri.startswith("/"):
        raise InvalidAuditEntryError(f"requestURI: {uri!r} is not an absolute path")
    timestamp = _get_str(event, "requestReceivedTimestamp") or _get_str(event, "stageTimestamp")
    try:
        time = parse_time(timestamp)
    except ValueError:
        raise InvalidAuditEntryError(f"requestReceivedTimestamp: {timestamp!r} is not a valid RFC 3339 time") from None
    annotations = _get_object(event, "annotations")
    status = _get_object(event, "responseStatus")
    body = event.get("requestObject")
    code = status.get("code", 200)
    revision = str(annotations.get(REVISION_ANNOTATION) or "0")
    return AuditEntry(
        time,
        verb,
        uri,
        user=dict(_get_object(event, "user")),
        user_agent=_get_str(event, "userAgent"),
        body=body,
        content_type=str(annotations.get(CONTENT_TYPE_ANNOTATION) or _guess_content_type(verb, uri, body)),
        code=code if isinstance(code, int) else 200,
        created_name=str(annotations.get(CREATED_NAME_ANNOTATION) or _get_created_name(event)),
        revision=parse_clamped(revision) if revision.isdecimal() else 0,
        uid=_get_str(event, "auditID"),
    )


def _get_str(event: Mapping[str, Any], name: str) -> str:
    value = event.get(name, "")
    if not isinstance(value, str):
        raise InvalidAuditEntryError(f"{name}: {value!r} is not a string")
    return value


def _get_object(event: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    value = event.get(name) or {}
    if not isinstance(value, dict):
        raise InvalidAuditEntryError(f"{name}: {value!r} is not an object")
    return value


def _get_created_name(event: Mapping[str, Any]) -> str:
    """Return the name of the object that an audit event created, or "" if the event does not include it.

    The name is logged only at the RequestResponse audit level.
    """
    metadata = _get_object(_get_object(event, "responseObject"), "metadata")
    return str(metadata.get("name") or "") if event.get("verb") == "create" else ""


def _guess_content_type(verb: str, uri: str, body: Any) -> str:
    """Infer a request's content type, which a real audit log omits.

    A patch whose body is a list is a JSON patch. A patch is a server-side apply if its body has `apiVersion` and
    `kind`, its URL sets `fieldManager`, and either `force` is set or the manager is kubectl. Other patches are taken
    to be strategic merge patches, or merge patches for custom resources.
    """
    if verb != "patch":
        return negotiation.JSON
    if isinstance(body, list):
        return _PATCH_CONTENT_TYPES["json"]
    query = parse_qs(urlsplit(uri).query)
    if isinstance(body, dict) and {"apiVersion", "kind"} <= body.keys() and "fieldManager" in query:
        return _PATCH_CONTENT_TYPES["apply" if "force" in query or "kubectl" in query["fieldManager"] else "strategic"]
    return _PATCH_CONTENT_TYPES["strategic" if uri.startswith(_BUILTIN_PREFIXES) or ".k8s.io/" in uri else "merge"]
