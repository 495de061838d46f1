"""Validate a CustomResourceDefinition's spec, status and updates, in upstream's order."""

from __future__ import annotations

import unicodedata
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, go_value, invalid_value, not_supported, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.admissionregistration.webhook_validation import validate_client_config
from kube32_sim.apis.apiextensions.naming import APPROVAL_ANNOTATION, is_condition_true
from kube32_sim.apis.apiextensions.validation.formatting import format_version
from kube32_sim.apis.apiextensions.validation.nodes import iter_schemas, walk_schema
from kube32_sim.apis.apiextensions.validation.openapi import (
    TYPES,
    ValidationOptions,
    is_non_atomic_set,
    validate_list_keys,
)
from kube32_sim.apis.apiextensions.validation.schemas import validate_schema
from kube32_sim.apis.apiextensions.validation.selectable import validate_selectable_fields
from kube32_sim.apis.validation import validate_immutable

# A definition's spec the way upstream's internal type has it, which is the one that is validated. What all versions
# have in common stands there once, beside `versions` and not in them; paths in messages follow from it
# (`spec.validation.openAPIV3Schema` and not `spec.versions[0].schema.openAPIV3Schema`).

_HOISTABLE_FIELDS = ("schema", "subresources", "additionalPrinterColumns", "selectableFields")
_LISTS = ("additionalPrinterColumns", "selectableFields")


class InternalSpec(NamedTuple):
    """spec: as it was sent.  versions: without what stands beside them.  version: the name of the first."""

    spec: JsonObject
    versions: list[JsonObject]
    version: str
    validation: JsonObject | None
    subresources: JsonObject | None
    columns: list[JsonObject]
    selectable: list[JsonObject]

    def subresources_of(self, version: JsonObject) -> JsonObject | None:
        """The subresources that count for one of `versions`."""
        if any(each.get("subresources") is not None for each in self.versions):
            return version.get("subresources")
        return self.subresources


def to_internal(spec: JsonObject) -> InternalSpec:
    versions = spec.get("versions") or []
    common = _shared_fields(versions)
    return InternalSpec(
        spec,
        [{key: value for key, value in each.items() if key not in common} for each in versions],
        versions[0].get("name", "") if versions else "",
        common.get("schema"),
        common.get("subresources"),
        common.get("additionalPrinterColumns") or [],
        common.get("selectableFields") or [],
    )


def _shared_fields(versions: list[JsonObject]) -> JsonObject:
    """What is the same in all versions, by field; selectable fields move only along with the schema."""
    found: JsonObject = {}
    for field in _HOISTABLE_FIELDS if versions else ():
        value = _get_field(versions[0], field)
        if all(_get_field(each, field) == value for each in versions[1:]):
            found[field] = value
    if "schema" not in found:
        found.pop("selectableFields", None)
    return found


def _get_field(version: JsonObject, field: str) -> Any:
    """An empty list is as good as none."""
    return version.get(field) or None if field in _LISTS else version.get(field)


# Definitions in Kubernetes' own groups: they need an annotation that says where the API was approved, or why not. The
# condition KubernetesAPIApprovalPolicyConformant says the same of what is stored.

_DOCS_HINT = "see https://github.com/kubernetes/enhancements/pull/1111"
_APPROVAL_PATH = f"metadata.annotations[{APPROVAL_ANNOTATION}]"


class ApprovalState(Enum):
    INVALID = "Invalid"
    APPROVED = "Approved"
    BYPASSED = "Bypassed"
    MISSING = "Missing"


def is_protected(group: str) -> bool:
    """Whether a group is Kubernetes' own."""
    return group in ("k8s.io", "kubernetes.io") or group.endswith((".k8s.io", ".kubernetes.io"))


def get_approval_state(annotations: JsonObject | None) -> tuple[ApprovalState, str]:
    """What the annotation says, and the reason that upstream gives."""
    text = (annotations or {}).get(APPROVAL_ANNOTATION, "")
    if not text:
        return (
            ApprovalState.MISSING,
            f"protected groups must have approval annotation {go_value(APPROVAL_ANNOTATION)}, {_DOCS_HINT}",
        )
    if text.startswith("unapproved"):
        return ApprovalState.BYPASSED, f"not approved: {go_value(text)}"
    if _is_url(text):
        return ApprovalState.APPROVED, f"approved in {text}"
    either = 'with either a URL or a reason starting with "unapproved"'
    return (
        ApprovalState.INVALID,
        f"protected groups must have approval annotation {go_value(APPROVAL_ANNOTATION)} {either}, {_DOCS_HINT}",
    )


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
    except ValueError:
        return False
    return bool(parts.scheme and parts.netloc) and text.isprintable() and " " not in text


def validate_approval(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Who does not change what the annotation says is not asked to."""
    if not is_protected(obj["spec"].get("group", "")):
        return []
    annotations = obj["metadata"].get("annotations")
    state, reason = get_approval_state(annotations)
    if old is not None and get_approval_state(old["metadata"].get("annotations"))[0] is state:
        return []
    if state is ApprovalState.MISSING:
        return [required(_APPROVAL_PATH, reason)]
    return (
        [invalid_value(_APPROVAL_PATH, annotations[APPROVAL_ANNOTATION], reason)]
        if annotations and state is ApprovalState.INVALID
        else []
    )


_CONVERSION_PATH = "spec.conversion"
_STRATEGIES = ("None", "Webhook")
_REVIEW_VERSIONS = ("v1", "v1beta1")
_ONLY_WEBHOOKS_MSG = "should not be set when strategy is not set to Webhook"
_WEBHOOK_UNSUPPORTED_MSG = "kube32-sim converts with strategy None only and calls no conversion webhooks"


def validate_conversion(conversion: JsonObject | None, *, preserves: bool) -> list[FieldError]:
    """preserves: spec.preserveUnknownFields."""
    if conversion is None:
        return []
    strategy, webhook = conversion.get("strategy", ""), conversion.get("webhook") or {}
    found: list[FieldError] = []
    if preserves and strategy != "None":
        reason = "must be None if spec.preserveUnknownFields is true"
        found.append(invalid_value(f"{_CONVERSION_PATH}.strategy", strategy, reason))
    if not strategy:
        found.append(required(f"{_CONVERSION_PATH}.strategy"))
    elif strategy not in _STRATEGIES:
        found.append(not_supported(f"{_CONVERSION_PATH}.strategy", strategy, _STRATEGIES))
    if strategy == "Webhook":
        found += _validate_webhook(webhook)
        return found or [invalid_value(f"{_CONVERSION_PATH}.strategy", strategy, _WEBHOOK_UNSUPPORTED_MSG)]
    if webhook.get("clientConfig") is not None:
        found.append(forbidden_field(f"{_CONVERSION_PATH}.webhookClientConfig", _ONLY_WEBHOOKS_MSG))
    if webhook.get("conversionReviewVersions"):
        found.append(forbidden_field(f"{_CONVERSION_PATH}.conversionReviewVersions", _ONLY_WEBHOOKS_MSG))
    return found


def _validate_webhook(webhook: JsonObject) -> list[FieldError]:
    config, at = webhook.get("clientConfig"), f"{_CONVERSION_PATH}.webhookClientConfig"
    lacking = [required(at, "required when strategy is set to Webhook")]
    found = lacking if config is None else validate_client_config(config, at)
    return found + _validate_review_versions(webhook.get("conversionReviewVersions") or [])


def _validate_review_versions(versions: list[str]) -> list[FieldError]:
    path = f"{_CONVERSION_PATH}.conversionReviewVersions"
    if not versions:
        return [required(path)]
    found: list[FieldError] = []
    for index, version in enumerate(versions):
        reasons = ["duplicate version"] if version in versions[:index] else names.validate_dns1035_label(version)
        found += [invalid_value(f"{path}[{index}]", version, reason) for reason in reasons]
    if not any(version in _REVIEW_VERSIONS for version in versions):
        found.append(invalid_value(path, versions, f"must include at least one of {', '.join(_REVIEW_VERSIONS)}"))
    return found


_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
_MAX_WARNING_LENGTH = 256


def validate_deprecation(version: JsonObject, path: str) -> list[FieldError]:
    """Of `deprecationWarning`."""
    text = version.get("deprecationWarning")
    if text is None:
        return []
    misplaced = ["can only be set for deprecated versions"]
    reasons = _validate_warning(text) if version.get("deprecated") else misplaced
    return [invalid_value(f"{path}.deprecationWarning", text, reason) for reason in reasons]


def _validate_warning(text: str) -> list[str]:
    raw = text.encode("utf-8", "surrogatepass")
    reasons = ["must be <= 256 characters long"] if len(raw) > _MAX_WARNING_LENGTH else []
    if not text:
        reasons.append("must not be an empty string")
    bad = next((index for index, letter in enumerate(text) if not _is_print(letter)), None)
    if bad is not None:
        where = len(text[:bad].encode("utf-8", "surrogatepass"))
        what = f"non-printable character found at index {where}"
        reasons.append(f"must only contain printable UTF-8 characters; {what}")
    return reasons


def _is_print(letter: str) -> bool:
    """Go's unicode.IsPrint: letters, marks, numbers, punctuation, symbols, and the ASCII space."""
    return letter == " " or unicodedata.category(letter)[0] in "LMNPS"


def validate_columns(columns: list[JsonObject], path: str) -> list[FieldError]:
    """Of `additionalPrinterColumns`."""
    found: list[FieldError] = []
    for index, column in enumerate(columns):
        found += _validate_column(column, f"{path}[{index}]")
    return found


def _validate_column(column: JsonObject, path: str) -> list[FieldError]:
    found = [] if column.get("name") else [required(f"{path}.name")]
    kind, form, target = (column.get(each, "") for each in ("type", "format", "jsonPath"))
    reason = f"must be one of {','.join(_COLUMN_TYPES)}"
    if not kind:
        found.append(required(f"{path}.type", reason))
    elif kind not in _COLUMN_TYPES:
        found.append(invalid_value(f"{path}.type", kind, reason))
    if form and form not in _COLUMN_FORMATS:
        found.append(invalid_value(f"{path}.format", form, f"must be one of {','.join(_COLUMN_FORMATS)}"))
    if not target:
        return [*found, required(f"{path}.JSONPath")]
    return found + _validate_json_path(target, f"{path}.JSONPath")


def _validate_json_path(text: str, path: str) -> list[FieldError]:
    if text.startswith("."):
        return []
    return [invalid_value(path, text, "must be a simple json path starting with .")]


def validate_subresources(subresources: JsonObject | None, path: str) -> list[FieldError]:
    """Of `subresources`, where only scale has fields."""
    scale = (subresources or {}).get("scale")
    if scale is None:
        return []
    found = _validate_scale_path(scale, "specReplicasPath", path, ".spec.")
    found += _validate_scale_path(scale, "statusReplicasPath", path, ".status.")
    if scale.get("labelSelectorPath"):
        found += _validate_scale_path(scale, "labelSelectorPath", path, ".spec.", ".status.")
    return found


def _validate_scale_path(scale: JsonObject, field: str, path: str, *under: str) -> list[FieldError]:
    at, text = f"{path}.scale.{field}", scale.get(field, "")
    if not text:
        return [required(at)]
    found = _validate_json_path(text, at)
    if found or text.startswith(under):
        return found
    where = "either .spec or .status" if len(under) > 1 else under[0].rstrip(".")
    return [invalid_value(at, text, f"should be a json path under {where}")]


class RatchetOptions(NamedTuple):
    """schemas: every version must have one.  old: the schemas before, by version."""

    options: ValidationOptions = ValidationOptions()
    schemas: bool = True
    old: Mapping[str, JsonObject] = {}


def build_ratchet_options(spec: JsonObject) -> RatchetOptions:
    """What is asked of a change of a definition with this spec."""
    old = schemas_by_version(spec)
    return RatchetOptions(
        ValidationOptions(
            types=not _any_schema(spec, lambda node: bool(node.get("type")) and node["type"] not in TYPES),
            atomic_sets=not _any_schema(spec, is_non_atomic_set),
            map_keys=not _any_schema(spec, lambda node: bool(validate_list_keys(node, ""))),
        ),
        schemas=len(old) == len(spec.get("versions") or ()),
        old=old,
    )


def schemas_by_version(spec: JsonObject) -> dict[str, JsonObject]:
    versions = spec.get("versions") or ()
    found = {each.get("name", ""): (each.get("schema") or {}).get("openAPIV3Schema") for each in versions}
    return {name: schema for name, schema in found.items() if schema is not None}


def _any_schema(spec: JsonObject, is_so: Callable[[JsonObject], bool]) -> bool:
    return any(is_so(node) for schema in iter_schemas(spec) for node in walk_schema(schema))


_SCOPES = ("Cluster", "Namespaced")
_PRESERVE_UNKNOWN_MSG = (
    "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
)
_STORED_VERSION_MSG = (
    "missing from spec.versions; {0} was previously a storage version, and must remain in spec.versions until a storage"
    " migration ensures no data remains persisted in {0} and removes {0} from status.storedVersions"
)


def validate_crd(obj: JsonObject) -> list[FieldError]:
    """Failures of a new definition, apart from those of metadata that any object could have."""
    spec, name = obj["spec"], obj["metadata"].get("name", "")
    found: list[FieldError] = []
    if name != f"{(spec.get('names') or {}).get('plural', '')}.{spec.get('group', '')}":
        found.append(invalid_value("metadata.name", name, 'must be spec.names.plural+"."+spec.group'))
    return found + _validate_spec(spec, RatchetOptions()) + _validate_non_spec(obj, None)


def validate_crd_update(obj: JsonObject, old: JsonObject) -> list[FieldError]:
    """Failures of a change; a rule that the old definition breaks is not asked of the new one."""
    spec, before = obj["spec"], old["spec"]
    found = _validate_spec(spec, RatchetOptions(old=schemas_by_version(before)))
    if found:
        found = _validate_spec(spec, build_ratchet_options(before))
    return (
        found + _validate_immutable(spec, before, is_condition_true(old, "Established")) + _validate_non_spec(obj, old)
    )


def validate_crd_status(obj: JsonObject) -> list[FieldError]:
    """Failures of a write to the status subresource; upstream looks at the names that were accepted only."""
    return _validate_names((obj.get("status") or {}).get("acceptedNames") or {}, "status.acceptedNames")


def _validate_non_spec(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """What comes after the spec."""
    spec, found = obj["spec"], validate_crd_status(obj)
    found += _validate_stored_versions((obj.get("status") or {}).get("storedVersions"), spec.get("versions") or [])
    found += validate_approval(obj, old)
    if spec.get("preserveUnknownFields") and not (old and old["spec"].get("preserveUnknownFields")):
        found.append(invalid_value("spec.preserveUnknownFields", True, _PRESERVE_UNKNOWN_MSG))
    return found


def _validate_stored_versions(stored: list[str] | None, versions: list[JsonObject]) -> list[FieldError]:
    path = "status.storedVersions"
    if not stored:
        return [invalid_value(path, stored, "must have at least one stored version")]
    known = {version.get("name", "") for version in versions}
    found = [
        invalid_value(path, stored, f"must have the storage version {version.get('name', '')}")
        for version in versions
        if version.get("storage") and version.get("name", "") not in stored
    ]
    for index, name in enumerate(stored):
        if name not in known:
            found.append(invalid_value(f"{path}[{index}]", name, _STORED_VERSION_MSG.format(name)))
    return found


def _validate_immutable(spec: JsonObject, before: JsonObject, established: bool) -> list[FieldError]:
    own, old = spec.get("names") or {}, before.get("names") or {}
    found: list[FieldError] = []
    if established:
        found += validate_immutable(spec.get("scope"), before.get("scope"), "spec.scope")
        found += validate_immutable(own.get("kind"), old.get("kind"), "spec.names.kind")
    found += validate_immutable(spec.get("group"), before.get("group"), "spec.group")
    return found + validate_immutable(own.get("plural"), old.get("plural"), "spec.names.plural")


def _validate_spec(spec: JsonObject, ratchet: RatchetOptions) -> list[FieldError]:
    inner, preserves = to_internal(spec), bool(spec.get("preserveUnknownFields"))
    found = _validate_group(spec.get("group", "")) + _validate_scope(spec.get("scope", ""))
    found += _validate_schemas_present(inner, ratchet, preserves)
    if preserves and any(
        node.get("default") is not None for schema in iter_schemas(spec) for node in walk_schema(schema)
    ):
        reason = "must be false in order to use defaults in the schema"
        found.append(invalid_value("spec.preserveUnknownFields", True, reason))
    for index, version in enumerate(inner.versions):
        found += _validate_version(version, f"spec.versions[{index}]", inner, ratchet)
    found += _validate_version_list(inner)
    found += _validate_required_names(spec.get("names") or {}) + _validate_names(spec.get("names") or {}, "spec.names")
    found += _common(inner, ratchet)
    return found + validate_conversion(spec.get("conversion"), preserves=preserves)


def _validate_group(group: str) -> list[FieldError]:
    if not group:
        return [required("spec.group")]
    if reasons := names.validate_dns1123_subdomain(group):
        return [invalid_value("spec.group", group, ",".join(reasons))]
    if "." not in group:
        return [invalid_value("spec.group", group, "should be a domain with at least one dot")]
    return []


def _validate_scope(scope: str) -> list[FieldError]:
    if not scope:
        return [required("spec.scope")]
    return [] if scope in _SCOPES else [not_supported("spec.scope", scope, _SCOPES)]


def _validate_schemas_present(inner: InternalSpec, ratchet: RatchetOptions, preserves: bool) -> list[FieldError]:
    """Every version has a schema; of a definition that has none already, only the versions that are served."""
    if _get_openapi_schema(inner.validation) is not None:
        return []
    lacking = [
        (f"spec.versions[{index}].schema.openAPIV3Schema", version)
        for index, version in enumerate(inner.versions)
        if _get_openapi_schema(version.get("schema")) is None
    ]
    if ratchet.schemas:
        return [required(path) for path, _ in lacking]
    reason = "because otherwise all fields are pruned"
    return [required(path, reason) for path, version in lacking if version.get("served") and not preserves]


def _get_openapi_schema(validation: JsonObject | None) -> JsonObject | None:
    schema: JsonObject | None = (validation or {}).get("openAPIV3Schema")
    return schema


def _validate_version(version: JsonObject, path: str, inner: InternalSpec, ratchet: RatchetOptions) -> list[FieldError]:
    """A version, without what all have in common."""
    name, schema = version.get("name", ""), _get_openapi_schema(version.get("schema"))
    found: list[FieldError] = []
    if reasons := names.validate_dns1035_label(name):
        found.append(invalid_value(f"{path}.name", name, ",".join(reasons)))
    found += validate_deprecation(version, path)
    if schema is not None:
        found += validate_schema(
            schema,
            f"{path}.schema.openAPIV3Schema",
            status=_has_status(inner.subresources_of(version)),
            options=ratchet.options,
            old=ratchet.old.get(name),
        )
    found += validate_subresources(version.get("subresources"), f"{path}.subresources")
    found += validate_columns(version.get("additionalPrinterColumns") or [], f"{path}.additionalPrinterColumns")
    return found + _validate_selectable(version.get("selectableFields") or [], schema, path, _NO_VERSION_SCHEMA_MSG)


_NO_VERSION_SCHEMA_MSG = "selectableFields may only be set when version.schema.openAPIV3Schema is not included"
"""Upstream's words, which say the opposite of what is meant."""
_NO_COMMON_SCHEMA_MSG = "selectableFields may only be set when validations.schema is included"


def _validate_selectable(
    fields: list[JsonObject], schema: JsonObject | None, path: str, lacking: str
) -> list[FieldError]:
    if not fields:
        return []
    if schema is None:
        return [invalid_value(f"{path}.selectableFields", "", lacking)]
    return validate_selectable_fields(fields, schema, f"{path}.selectableFields")


def _has_status(subresources: JsonObject | None) -> bool:
    return (subresources or {}).get("status") is not None


def _validate_version_list(inner: InternalSpec) -> list[FieldError]:
    versions, listed = inner.versions, [each.get("name", "") for each in inner.versions]
    reasons = []
    if len(set(listed)) < len(listed):
        reasons.append("must contain unique version names")
    if sum(1 for version in versions if version.get("storage")) != 1:
        reasons.append("must have exactly one version marked as storage version")
    found = [invalid_value("spec.versions", [format_version(each) for each in versions], reason) for reason in reasons]
    if inner.version and (reasons := names.validate_dns1035_label(inner.version)):
        found.append(invalid_value("spec.version", inner.version, ",".join(reasons)))
    return found


def _validate_required_names(own: JsonObject) -> list[FieldError]:
    fields = ("plural", "singular", "kind", "listKind")
    return [required(f"spec.names.{field}") for field in fields if not own.get(field)]


def _validate_names(own: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for field in ("plural", "singular"):
        found += _validate_label(own.get(field), f"{path}.{field}")
    for field in ("kind", "listKind"):
        value = own.get(field)
        if value and (reasons := names.validate_dns1035_label(value.lower())):
            reason = f"may have mixed case, but should otherwise match: {','.join(reasons)}"
            found.append(invalid_value(f"{path}.{field}", value, reason))
    for index, short in enumerate(own.get("shortNames") or ()):
        found += _validate_label(short, f"{path}.shortNames[{index}]", empty=False)
    if own.get("kind") and own["kind"] == own.get("listKind"):
        found.append(invalid_value(f"{path}.listKind", own["listKind"], "kind and listKind may not be the same"))
    for index, category in enumerate(own.get("categories") or ()):
        found += _validate_label(category, f"{path}.categories[{index}]", empty=False)
    return found


def _validate_label(value: str | None, path: str, *, empty: bool = True) -> list[FieldError]:
    """empty: a missing value is no failure here."""
    if not value and empty:
        return []
    reasons = names.validate_dns1035_label(value or "")
    return [invalid_value(path, value or "", ",".join(reasons))] if reasons else []


def _common(inner: InternalSpec, ratchet: RatchetOptions) -> list[FieldError]:
    """What all versions have in common."""
    schema = _get_openapi_schema(inner.validation)
    found: list[FieldError] = []
    if schema is not None:
        subresources = [inner.subresources, *(each.get("subresources") for each in inner.versions)]
        found += validate_schema(
            schema,
            "spec.validation.openAPIV3Schema",
            status=any(map(_has_status, subresources)),
            options=ratchet.options,
            old=ratchet.old.get(inner.version),
        )
    found += validate_subresources(inner.subresources, "spec.subresources")
    found += validate_columns(inner.columns, "spec.additionalPrinterColumns")
    return found + _validate_selectable(inner.selectable, schema, "spec", _NO_COMMON_SCHEMA_MSG)
