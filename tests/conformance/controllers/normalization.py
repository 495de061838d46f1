"""Reduce objects to the text that must be equal in the simulator and in a real cluster."""

import base64
import re
from collections.abc import Iterable
from functools import lru_cache

import orjson
from cryptography import x509

from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject

_VOLATILE_FIELDS = {
    "resourceVersion",
    "managedFields",
    "lastProbeTime",
    "creationTimestamp",
    "clusterIP",
    "clusterIPs",
    "ca.crt",
    "token",
}
INTENDED_DIFFERENCES = {
    "terminatingReplicas": "Kubernetes 1.34 does not report it by default.",
    "^Pod/.*labels.topology": "Kubernetes 1.34 does not copy a node's topology labels to its pods by default.",
    "kubernetes.io/description": "The description of kube-root-ca.crt is in our own words.",
    "ExternalProvisioning": "Our message says how to simulate the provisioner.",
    "last-change-trigger-time": "It only serves kube-proxy's latency metric.",
    "combined from similar events": "We do not combine Events with different messages.",
    "^EndpointSlice/.*generateName": "Upstream drops it when it updates a mirrored slice.",
}
"""Patterns of the lines that are not compared, with the reason."""

_UNORDERED_FIELDS = {"endpoints", "subsets", "addresses", "notReadyAddresses", "ports", "taints"}
_HASH_LABELS = ("pod-template-hash", "controller.kubernetes.io/hash", "controller-revision-hash")
_MASKS = {
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UID",
    r"\d{4}-\d\d-\d\dT[\d:.]+": "TIME",
    r"-[bcdfghjklmnpqrstvwxz2456789]{5}\b": "-RANDOM",
    r"-\d{8}\b": "-MINUTE",
    r'Chose "\w+" arbitrarily': "Chose one arbitrarily",
    # A Deployment controller with a stale cache may not notice a rollout's first progress.
    r'"NewReplicaSetCreated"': '"ReplicaSetUpdated"',
    r'Created new replica set (.*)"': r'ReplicaSet \1 is progressing."',
}
_TIMING_DEPENDENT = (
    "^EndpointSlice/.*generation",
    "the object has been modified",
    "already exists",
    "FailedToUpdateEndpoint.*(not found|StorageError)",
)
_IGNORED = re.compile("|".join((*INTENDED_DIFFERENCES, *_TIMING_DEPENDENT)))


class Normalizer:
    """Formats one cluster's objects, replacing each template hash with the template's image."""

    def __init__(self) -> None:
        self._images: dict[str, str] = {}
        self._texts: dict[tuple[str, str, int], str] = {}

    def format_all(self, objects: Iterable[JsonObject]) -> list[str]:
        """Return the sorted texts of the objects. Equal Events appear once."""
        events, others = [], []
        for obj in objects:
            (events if obj["kind"] == "Event" else others).append(obj)
            self._record_hash(obj)
        messages = {_mask(self._replace_hashes(_describe_event(event))) for event in events}
        return sorted([*map(self.format, others), *filter(None, messages)])

    def format(self, obj: JsonObject) -> str:
        """Return a line for each compared field of the object."""
        key = obj["metadata"]["uid"], obj["metadata"]["resourceVersion"], len(self._images)
        if key not in self._texts:
            self._texts[key] = self._format(obj)
        return self._texts[key]

    def _format(self, obj: JsonObject) -> str:
        kind = obj["kind"]
        if kind == "Deployment":  # The order of the conditions depends on timing.
            conditions = {item["type"]: item for item in obj["status"].get("conditions", ())}
            obj = {**obj, "status": {**obj["status"], "conditions": conditions}}
        if kind == "CertificateSigningRequest" and "certificate" in obj["status"]:
            certificate = _describe_certificate(obj["status"]["certificate"])
            obj = {**obj, "status": {**obj["status"], "certificate": certificate}}
        text = self._replace_hashes("\n".join(_flatten(obj, f"{kind}/{get_name(obj)} ")))
        return "\n".join(filter(None, map(_mask, text.splitlines())))

    def _record_hash(self, obj: JsonObject) -> None:
        if obj["kind"] in ("ReplicaSet", "ControllerRevision"):
            image = get_nested(obj.get("data", obj), "spec.template.spec.containers")[0]["image"]
            labels = obj["metadata"].get("labels", {})
            self._images |= {labels[key]: image for key in _HASH_LABELS if key in labels}

    def _replace_hashes(self, text: str) -> str:
        for template_hash, image in self._images.items():
            text = text.replace(template_hash, image)
        return text


@lru_cache(maxsize=10_000)
def _mask(line: str) -> str:
    """Return a line with placeholders for the parts that vary, or "" if it is not compared."""
    for pattern, replacement in _MASKS.items():
        line = re.sub(pattern, replacement, line)
    return "" if _IGNORED.search(line) else line


def _describe_event(event: JsonObject) -> str:
    about, source = event["involvedObject"], event["source"].get("component")
    return f"Event {about['kind']}/{about['name']} {source} {event['type']} {event['reason']}: {event['message']}"


def _describe_certificate(encoded: str) -> JsonObject:
    """Return the parts of a certificate that do not depend on the CA's key or on the time."""
    certificate = x509.load_pem_x509_certificate(base64.b64decode(encoded))
    extensions = [item for item in certificate.extensions if not isinstance(item.value, x509.AuthorityKeyIdentifier)]
    return {
        "subject": certificate.subject.rfc4514_string(),
        "lifetime": str(certificate.not_valid_after_utc - certificate.not_valid_before_utc),
        "extensions": sorted(map(repr, extensions)),
    }


def _flatten(value: object, path: str) -> Iterable[str]:
    if isinstance(value, dict) and value:
        for key in sorted(value.keys() - _VOLATILE_FIELDS):
            yield from _flatten(value[key], f"{path}.{key}")
    elif isinstance(value, list) and value:
        if path.rpartition(".")[2] in _UNORDERED_FIELDS:
            value = sorted(value, key=lambda item: list(_flatten(item, "")))
        for index, item in enumerate(value):
            yield from _flatten(item, f"{path}[{index}]")
    else:
        yield f"{path} = {orjson.dumps(value).decode()}"
