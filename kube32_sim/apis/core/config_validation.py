"""Validate ConfigMaps and Secrets, following upstream's `pkg/apis/core/validation`."""

import base64
import re

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, required, too_long
from kube32_sim.apimachinery.redaction import REDACTED
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import count_utf8_bytes, validate_config_map_key
from kube32_sim.apis.core.service_account_tokens import NAME_ANNOTATION
from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE
from kube32_sim.apis.validation import validate_format

MAX_DATA_BYTES = 1024 * 1024  # total size of the values in a ConfigMap or Secret

IMMUTABLE_DATA_MSG = "field is immutable when `immutable` is set"


def compute_decoded_size(value: str) -> int:
    """Return the decoded size in bytes of a valid base64 string."""
    return len(value) * 3 // 4 - value.count("=", -2)


def validate_config_map(obj: JsonObject) -> list[FieldError]:
    data = obj.get("data") or {}
    binary = obj.get("binaryData") or {}
    errors: list[FieldError] = []
    size = 0
    for key in sorted(data):
        errors += validate_format(key, validate_config_map_key, f"data[{key}]")
        if key in binary:
            errors.append(invalid_value(f"data[{key}]", key, "duplicate of key present in binaryData"))
        size += count_utf8_bytes(data[key])
    for key in sorted(binary):
        errors += validate_format(key, validate_config_map_key, f"binaryData[{key}]")
        size += compute_decoded_size(binary[key])
    return [*errors, too_long("[]", MAX_DATA_BYTES)] if size > MAX_DATA_BYTES else errors


def validate_immutable_fields(new: JsonObject, old: JsonObject, *fields: str) -> list[FieldError]:
    """Reject changes to `immutable` and to `fields` if the old object is marked as immutable."""
    if not old.get("immutable"):
        return []
    errors = [] if new.get("immutable") else [forbidden_field("immutable", IMMUTABLE_DATA_MSG)]
    return errors + [forbidden_field(f, IMMUTABLE_DATA_MSG) for f in fields if (new.get(f) or {}) != (old.get(f) or {})]


def validate_secret(obj: JsonObject) -> list[FieldError]:
    data = obj.get("data") or {}
    errors: list[FieldError] = []
    for key in sorted(data):
        errors += validate_format(key, validate_config_map_key, f"data[{key}]")
    if sum(compute_decoded_size(value) for value in data.values()) > MAX_DATA_BYTES:
        errors.append(too_long("data", MAX_DATA_BYTES))
    return errors + _validate_secret_type(obj, obj.get("type", ""), data)


_DOCKER_KEYS = {"kubernetes.io/dockerconfigjson": ".dockerconfigjson", "kubernetes.io/dockercfg": ".dockercfg"}


def _validate_secret_type(obj: JsonObject, kind: str, data: JsonObject) -> list[FieldError]:
    if kind == "kubernetes.io/service-account-token":
        name = (obj["metadata"].get("annotations") or {}).get(NAME_ANNOTATION)
        return [] if name else [required(f"metadata.annotations[{NAME_ANNOTATION}]")]
    if kind in _DOCKER_KEYS:
        return _validate_docker_config(data, _DOCKER_KEYS[kind])
    if kind == "kubernetes.io/basic-auth":
        keys = ("username", "password")
        return [] if any(key in data for key in keys) else [required(f"data[{key}]") for key in keys]
    if kind == "kubernetes.io/ssh-auth":
        return [] if data.get("ssh-privatekey") else [required("data[ssh-privatekey]")]
    if kind == "kubernetes.io/tls":
        return [required(f"data[{key}]") for key in ("tls.crt", "tls.key") if key not in data]
    return []


def _validate_docker_config(data: JsonObject, key: str) -> list[FieldError]:
    if key not in data:
        return [required(f"data[{key}]")]
    try:
        config = jsontext.loads(base64.b64decode(data[key]))
    except jsontext.JsonError as error:
        return [invalid_value(f"data[{key}]", REDACTED, str(error))]
    if config is None or isinstance(config, dict):
        return []
    reason = f"json: cannot unmarshal {get_json_type_name(config)} into Go value of type map[string]interface {{}}"
    return [invalid_value(f"data[{key}]", REDACTED, reason)]


_PEM_MARK = re.compile(r"-----(BEGIN(?= [^-\n]++-----\r?\n)|END) ([^-\n]++)-----")


def get_secret_warnings(secret: JsonObject) -> list[str]:
    """Return a warning if a TLS Secret lacks a PEM certificate or private key."""
    data = secret.get("data") or {}
    if secret.get("type") != "kubernetes.io/tls" or UNKNOWN_VALUE in data.values():
        return []
    certificate, key = (_list_pem_types(data.get(name, "")) for name in ("tls.crt", "tls.key"))
    if "CERTIFICATE" not in certificate:
        return [f"tls: {_format_no_certificate_message(certificate)}"]
    if not any(kind.endswith("PRIVATE KEY") for kind in key):
        return [f"tls: {_format_no_key_message(key)}"]
    return []


def _list_pem_types(encoded: str) -> list[str]:
    marks = list(_PEM_MARK.finditer(base64.b64decode(encoded).decode("latin-1")))
    ends = {mark[2]: mark.start() for mark in marks if mark[1] == "END"}
    block_types = []
    open_block = ""
    for mark in marks:
        if open_block:
            open_block = "" if (mark[1], mark[2]) == ("END", open_block) else open_block
        elif mark[1] == "BEGIN" and mark.start() < ends.get(mark[2], 0):
            open_block = mark[2]
            block_types.append(open_block)
    return block_types


def _format_no_certificate_message(block_types: list[str]) -> str:
    if not block_types:
        return "failed to find any PEM data in certificate input"
    if len(block_types) == 1 and block_types[0].endswith("PRIVATE KEY"):
        reason = "but did find a private key; PEM inputs may have been switched"
        return f"failed to find certificate PEM data in certificate input, {reason}"
    kinds = " ".join(block_types)
    after = f"after skipping PEM blocks of the following types: [{kinds}]"
    return f'failed to find "CERTIFICATE" PEM block in certificate input {after}'


def _format_no_key_message(block_types: list[str]) -> str:
    if not block_types:
        return "failed to find any PEM data in key input"
    if block_types == ["CERTIFICATE"]:
        return "found a certificate rather than a key in the PEM for the private key"
    kinds = " ".join(block_types)
    after = f"after skipping PEM blocks of the following types: [{kinds}]"
    return f'failed to find PEM block with type ending in "PRIVATE KEY" in key input {after}'
