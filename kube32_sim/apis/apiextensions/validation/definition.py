"""Validate a CustomResourceDefinition's spec, status and updates, in upstream's order."""

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.errors import FieldError, forbidden_field, format_go_value, invalid_value, required
from kube32_sim.apimachinery.meta import is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.admissionregistration.webhook_validation import validate_client_config, validate_review_versions
from kube32_sim.apis.apiextensions.naming import APPROVAL_ANNOTATION, is_protected_group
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
from kube32_sim.apis.validation import (
    validate_each,
    validate_enum,
    validate_immutable,
    validate_kind,
    validate_optional,
)

_HOISTABLE_FIELDS = ("schema", "subresources", "additionalPrinterColumns", "selectableFields")
_LISTS = ("additionalPrinterColumns", "selectableFields")


class InternalSpec(NamedTuple):
    """A CRD spec in upstream's internal form, with the fields that all versions share moved to the top level.

    Upstream validates this form, which is why errors can refer to `spec.validation.openAPIV3Schema`. `spec` is the
    original, and `version` is the name of the first version.
    """

    spec: JsonObject
    versions: list[JsonObject]
    version: str
    validation: JsonObject | None
    subresources: JsonObject | None
    columns: list[JsonObject]
    selectable: list[JsonObject]

    def get_subresources(self, version: JsonObject) -> JsonObject | None:
        """Return the subresources that apply to one of `versions`."""
        if any(entry.get("subresources") is not None for entry in self.versions):
            return version.get("subresources")
        return self.subresources


def to_internal(spec: JsonObject) -> InternalSpec:
    versions = spec.get("versions") or []
    common = _find_shared_fields(versions)
    return InternalSpec(
        spec,
        [{key: value for key, value in entry.items() if key not in common} for entry in versions],
        versions[0].get("name", "") if versions else "",
        common.get("schema"),
        common.get("subresources"),
        common.get("additionalPrinterColumns") or [],
        common.get("selectableFields") or [],
    )


def _find_shared_fields(versions: list[JsonObject]) -> JsonObject:
    """Return the schema, subresources, printer columns and selectable fields that all versions have in common.

    Each is included only if it is identical in every version. selectableFields is omitted if the schemas differ.
    """
    shared: JsonObject = {}
    for field in _HOISTABLE_FIELDS if versions else ():
        value = _get_field(versions[0], field)
        if all(is_json_equal(_get_field(entry, field), value) for entry in versions[1:]):
            shared[field] = value
    if "schema" not in shared:
        shared.pop("selectableFields", None)
    return shared


def _get_field(version: JsonObject, field: str) -> Any:
    return version.get(field) or None if field in _LISTS else version.get(field)


_DOCS_HINT = "see https://github.com/kubernetes/enhancements/pull/1111"
_APPROVAL_PATH = f"metadata.annotations[{APPROVAL_ANNOTATION}]"


class ApprovalState(Enum):
    """The state of the `api-approved.kubernetes.io` annotation, which CRDs in protected groups require."""

    INVALID = "Invalid"
    APPROVED = "Approved"
    BYPASSED = "Bypassed"
    MISSING = "Missing"


def get_approval_state(annotations: JsonObject | None) -> tuple[ApprovalState, str]:
    """Return the state of the approval annotation and upstream's message for it."""
    text = (annotations or {}).get(APPROVAL_ANNOTATION, "")
    message = f"protected groups must have approval annotation {format_go_value(APPROVAL_ANNOTATION)}"
    if not text:
        return ApprovalState.MISSING, f"{message}, {_DOCS_HINT}"
    if text.startswith("unapproved"):
        return ApprovalState.BYPASSED, f"not approved: {format_go_value(text)}"
    if _is_url(text):
        return ApprovalState.APPROVED, f"approved in {text}"
    requirement = 'with either a URL or a reason starting with "unapproved"'
    return ApprovalState.INVALID, f"{message} {requirement}, {_DOCS_HINT}"


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
    except ValueError:
        return False
    return bool(parts.scheme and parts.netloc) and text.isprintable() and " " not in text


def validate_approval(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Require a valid approval annotation in protected groups, unless an update leaves its state unchanged."""
    if not is_protected_group(obj["spec"].get("group", "")):
        return []
    annotations = obj["metadata"].get("annotations")
    state, reason = get_approval_state(annotations)
    if old is not None and get_approval_state(old["metadata"].get("annotations"))[0] is state:
        return []
    if state is ApprovalState.MISSING:
        return [required(_APPROVAL_PATH, reason)]
    if annotations and state is ApprovalState.INVALID:
        return [invalid_value(_APPROVAL_PATH, annotations[APPROVAL_ANNOTATION], reason)]
    return []


_CONVERSION_PATH = "spec.conversion"
_STRATEGIES = ("None", "Webhook")
_ONLY_WEBHOOKS_MSG = "should not be set when strategy is not set to Webhook"


def validate_conversion(conversion: JsonObject, *, preserve_unknown: bool) -> list[FieldError]:
    """Validate `spec.conversion`."""
    strategy = conversion.get("strategy", "")
    webhook = conversion.get("webhook") or {}
    errors: list[FieldError] = []
    if preserve_unknown and strategy != "None":
        reason = "must be None if spec.preserveUnknownFields is true"
        errors.append(invalid_value(f"{_CONVERSION_PATH}.strategy", strategy, reason))
    errors += validate_enum(conversion.get("strategy"), _STRATEGIES, f"{_CONVERSION_PATH}.strategy")
    if strategy == "Webhook":
        return errors + _validate_webhook(webhook)
    if webhook.get("clientConfig") is not None:
        errors.append(forbidden_field(f"{_CONVERSION_PATH}.webhookClientConfig", _ONLY_WEBHOOKS_MSG))
    if webhook.get("conversionReviewVersions"):
        errors.append(forbidden_field(f"{_CONVERSION_PATH}.conversionReviewVersions", _ONLY_WEBHOOKS_MSG))
    return errors


def _validate_webhook(webhook: JsonObject) -> list[FieldError]:
    config = webhook.get("clientConfig")
    field_path = f"{_CONVERSION_PATH}.webhookClientConfig"
    missing = [required(field_path, "required when strategy is set to Webhook")]
    errors = missing if config is None else validate_client_config(config, field_path)
    versions = webhook.get("conversionReviewVersions")
    path = f"{_CONVERSION_PATH}.conversionReviewVersions"
    return errors + (validate_review_versions(versions, path) if versions else [required(path)])


_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
_MAX_WARNING_LENGTH = 256


def validate_deprecation(version: JsonObject, path: str) -> list[FieldError]:
    text = version.get("deprecationWarning")
    if text is None:
        return []
    misplaced = ["can only be set for deprecated versions"]
    reasons = _validate_warning_text(text) if version.get("deprecated") else misplaced
    return [invalid_value(f"{path}.deprecationWarning", text, reason) for reason in reasons]


def _validate_warning_text(text: str) -> list[str]:
    raw = text.encode("utf-8", "surrogatepass")
    reasons = ["must be <= 256 characters long"] if len(raw) > _MAX_WARNING_LENGTH else []
    if not text:
        reasons.append("must not be an empty string")
    bad = next((index for index, char in enumerate(text) if not char.isprintable()), None)
    if bad is not None:
        offset = len(text[:bad].encode("utf-8", "surrogatepass"))
        detail = f"non-printable character found at index {offset}"
        reasons.append(f"must only contain printable UTF-8 characters; {detail}")
    return reasons


def _validate_column(column: JsonObject, path: str) -> list[FieldError]:
    errors = [] if column.get("name") else [required(f"{path}.name")]
    kind, form, target = (column.get(key, "") for key in ("type", "format", "jsonPath"))
    reason = f"must be one of {','.join(_COLUMN_TYPES)}"
    if not kind:
        errors.append(required(f"{path}.type", reason))
    elif kind not in _COLUMN_TYPES:
        errors.append(invalid_value(f"{path}.type", kind, reason))
    if form and form not in _COLUMN_FORMATS:
        errors.append(invalid_value(f"{path}.format", form, f"must be one of {','.join(_COLUMN_FORMATS)}"))
    if not target:
        return [*errors, required(f"{path}.JSONPath")]
    return errors + _validate_json_path(target, f"{path}.JSONPath")


def _validate_json_path(text: str, path: str) -> list[FieldError]:
    if text.startswith("."):
        return []
    return [invalid_value(path, text, "must be a simple json path starting with .")]


def validate_subresources(subresources: JsonObject | None, path: str) -> list[FieldError]:
    """Validate the JSON paths of the scale subresource, if there is one."""
    scale = (subresources or {}).get("scale")
    if scale is None:
        return []
    errors = _validate_scale_path(scale, "specReplicasPath", path, ".spec.")
    errors += _validate_scale_path(scale, "statusReplicasPath", path, ".status.")
    if scale.get("labelSelectorPath"):
        errors += _validate_scale_path(scale, "labelSelectorPath", path, ".spec.", ".status.")
    return errors


def _validate_scale_path(scale: JsonObject, field: str, path: str, *prefixes: str) -> list[FieldError]:
    field_path = f"{path}.scale.{field}"
    text = scale.get(field, "")
    if not text:
        return [required(field_path)]
    errors = _validate_json_path(text, field_path)
    if errors or text.startswith(prefixes):
        return errors
    location = "either .spec or .status" if len(prefixes) > 1 else prefixes[0].rstrip(".")
    return [invalid_value(field_path, text, f"should be a json path under {location}")]


class RatchetOptions(NamedTuple):
    """The rules to enforce on a CRD spec, which an update may relax. `old` has the old schemas by version name."""

    options: ValidationOptions = ValidationOptions()
    require_schemas: bool = True
    old: Mapping[str, JsonObject] = {}


def build_ratchet_options(spec: JsonObject) -> RatchetOptions:
    """Return the validation options for a CRD update, disabling rules that the old `spec` already violates."""
    old = get_schemas_by_version(spec)
    return RatchetOptions(
        ValidationOptions(
            require_known_types=not _any_schema_matches(
                spec, lambda node: bool(node.get("type")) and node["type"] not in TYPES
            ),
            require_atomic_sets=not _any_schema_matches(spec, is_non_atomic_set),
            require_valid_map_keys=not _any_schema_matches(spec, lambda node: bool(validate_list_keys(node, ""))),
        ),
        require_schemas=len(old) == len(spec.get("versions") or ()),
        old=old,
    )


def get_schemas_by_version(spec: JsonObject) -> dict[str, JsonObject]:
    versions = spec.get("versions") or ()
    schemas = {entry.get("name", ""): (entry.get("schema") or {}).get("openAPIV3Schema") for entry in versions}
    return {name: schema for name, schema in schemas.items() if schema is not None}


def _any_schema_matches(spec: JsonObject, predicate: Callable[[JsonObject], bool]) -> bool:
    return any(predicate(node) for schema in iter_schemas(spec) for node in walk_schema(schema))


_SCOPES = ("Cluster", "Namespaced")
_PRESERVE_UNKNOWN_MSG = (
    "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
)
_STORED_VERSION_MSG = (
    "missing from spec.versions; {0} was previously a storage version, and must remain in spec.versions until a storage"
    " migration ensures no data remains persisted in {0} and removes {0} from status.storedVersions"
)


def validate_crd(obj: JsonObject) -> list[FieldError]:
    """Return the field errors of a new CRD, excluding generic metadata validation."""
    spec = obj["spec"]
    metadata = obj["metadata"]
    expected = f"{(spec.get('names') or {}).get('plural', '')}.{spec.get('group', '')}"
    errors = [
        invalid_value(f"metadata.{field}", metadata[field], 'must be spec.names.plural+"."+spec.group')
        for field in ("generateName", "name")
        if metadata.get(field, expected) != expected
    ]
    return errors + _validate_spec(spec, RatchetOptions()) + _validate_non_spec_fields(obj, None)


def validate_crd_update(obj: JsonObject, old: JsonObject) -> list[FieldError]:
    """Return the field errors of a CRD update, relaxing the rules that the old CRD already violates."""
    spec = obj["spec"]
    old_spec = old["spec"]
    errors = _validate_spec(spec, RatchetOptions(old=get_schemas_by_version(old_spec)))
    if errors:
        errors = _validate_spec(spec, build_ratchet_options(old_spec))
    errors += _validate_immutable(spec, old_spec, is_condition_true(old, "Established"))
    return errors + _validate_non_spec_fields(obj, old)


def validate_crd_status(obj: JsonObject) -> list[FieldError]:
    """Validate a status update. As in upstream, only `acceptedNames` is checked."""
    return _validate_names((obj.get("status") or {}).get("acceptedNames") or {}, "status.acceptedNames")


def _validate_non_spec_fields(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Validate a CRD's status and approval annotation, and reject newly enabling `spec.preserveUnknownFields`."""
    spec = obj["spec"]
    errors = validate_crd_status(obj)
    errors += _validate_stored_versions((obj.get("status") or {}).get("storedVersions"), spec.get("versions") or [])
    errors += validate_approval(obj, old)
    if spec.get("preserveUnknownFields") and not (old and old["spec"].get("preserveUnknownFields")):
        errors.append(invalid_value("spec.preserveUnknownFields", True, _PRESERVE_UNKNOWN_MSG))
    return errors


def _validate_stored_versions(stored: list[str] | None, versions: list[JsonObject]) -> list[FieldError]:
    path = "status.storedVersions"
    if not stored:
        return [invalid_value(path, stored, "must have at least one stored version")]
    unmatched = {name: index for index, name in enumerate(stored)}
    errors = []
    for version in versions:
        if unmatched.pop(version.get("name", ""), None) is None and version.get("storage"):
            errors.append(invalid_value(path, stored, f"must have the storage version {version.get('name', '')}"))
    for name, index in unmatched.items():
        errors.append(invalid_value(f"{path}[{index}]", name, _STORED_VERSION_MSG.format(name)))
    return errors


def _validate_immutable(spec: JsonObject, old_spec: JsonObject, established: bool) -> list[FieldError]:
    crd_names = spec.get("names") or {}
    old = old_spec.get("names") or {}
    errors: list[FieldError] = []
    if established:
        errors += validate_immutable(spec.get("scope"), old_spec.get("scope"), "spec.scope")
        errors += validate_immutable(crd_names.get("kind"), old.get("kind"), "spec.names.kind")
    errors += validate_immutable(spec.get("group"), old_spec.get("group"), "spec.group")
    return errors + validate_immutable(crd_names.get("plural"), old.get("plural"), "spec.names.plural")


def _validate_spec(spec: JsonObject, ratchet: RatchetOptions) -> list[FieldError]:
    internal = to_internal(spec)
    preserve_unknown = bool(spec.get("preserveUnknownFields"))
    errors = _validate_group(spec.get("group", "")) + validate_enum(spec.get("scope"), _SCOPES, "spec.scope")
    errors += _validate_schemas_present(internal, ratchet, preserve_unknown)
    if preserve_unknown and _any_schema_matches(spec, lambda node: node.get("default") is not None):
        reason = "must be false in order to use defaults in the schema"
        errors.append(invalid_value("spec.preserveUnknownFields", True, reason))
    for index, version in enumerate(internal.versions):
        errors += _validate_version(version, f"spec.versions[{index}]", internal, ratchet)
    errors += _validate_version_list(internal)
    errors += _validate_required_names(spec.get("names") or {}) + _validate_names(spec.get("names") or {}, "spec.names")
    errors += _validate_shared_fields(internal, ratchet)
    return errors + validate_conversion(spec["conversion"], preserve_unknown=preserve_unknown)


def _validate_group(group: str) -> list[FieldError]:
    if not group:
        return [required("spec.group")]
    if reasons := names.validate_dns1123_subdomain(group):
        return [invalid_value("spec.group", group, ",".join(reasons))]
    if "." not in group:
        return [invalid_value("spec.group", group, "should be a domain with at least one dot")]
    return []


def _validate_schemas_present(
    internal: InternalSpec, ratchet: RatchetOptions, preserve_unknown: bool
) -> list[FieldError]:
    """Report the CRD versions that have no schema.

    If the old CRD already had such a version, only served versions need a schema, and none do if `preserve_unknown` is
    true.
    """
    if _get_openapi_schema(internal.validation) is not None:
        return []
    missing = [
        (f"spec.versions[{index}].schema.openAPIV3Schema", version)
        for index, version in enumerate(internal.versions)
        if _get_openapi_schema(version.get("schema")) is None
    ]
    if ratchet.require_schemas:
        return [required(path) for path, _ in missing]
    reason = "because otherwise all fields are pruned"
    return [required(path, reason) for path, version in missing if version.get("served") and not preserve_unknown]


def _get_openapi_schema(validation: JsonObject | None) -> JsonObject | None:
    schema: JsonObject | None = (validation or {}).get("openAPIV3Schema")
    return schema


def _validate_version(
    version: JsonObject, path: str, internal: InternalSpec, ratchet: RatchetOptions
) -> list[FieldError]:
    """Validate the version-specific fields of one version."""
    name = version.get("name", "")
    schema = _get_openapi_schema(version.get("schema"))
    errors = _validate_label(name, f"{path}.name", allow_empty=False)
    errors += validate_deprecation(version, path)
    if schema is not None:
        errors += validate_schema(
            schema,
            f"{path}.schema.openAPIV3Schema",
            status=_has_status_subresource(internal.get_subresources(version)),
            options=ratchet.options,
            old=ratchet.old.get(name),
        )
    errors += validate_subresources(version.get("subresources"), f"{path}.subresources")
    errors += validate_each(
        version.get("additionalPrinterColumns"), _validate_column, f"{path}.additionalPrinterColumns"
    )
    return errors + _validate_selectable_fields(
        version.get("selectableFields") or [], schema, path, _NO_VERSION_SCHEMA_MSG
    )


_NO_VERSION_SCHEMA_MSG = "may only be set when `version.schema.openAPIV3Schema` is not included"
"""Copied from upstream, including the erroneous "not"."""
_NO_COMMON_SCHEMA_MSG = "may only be set when validations.schema is included"


def _validate_selectable_fields(
    fields: list[JsonObject], schema: JsonObject | None, path: str, no_schema_message: str
) -> list[FieldError]:
    if not fields:
        return []
    if schema is None:
        return [invalid_value(f"{path}.selectableFields", "", no_schema_message)]
    return validate_selectable_fields(fields, schema, f"{path}.selectableFields")


def _has_status_subresource(subresources: JsonObject | None) -> bool:
    return (subresources or {}).get("status") is not None


def _validate_version_list(internal: InternalSpec) -> list[FieldError]:
    versions = internal.versions
    version_names = [entry.get("name", "") for entry in internal.versions]
    reasons = []
    if len(set(version_names)) < len(version_names):
        reasons.append("must contain unique version names")
    if sum(1 for version in versions if version.get("storage")) != 1:
        reasons.append("must have exactly one version marked as storage version")
    errors = [
        invalid_value("spec.versions", [format_version(entry) for entry in versions], reason) for reason in reasons
    ]
    return errors + _validate_label(internal.version, "spec.version")


def _validate_required_names(crd_names: JsonObject) -> list[FieldError]:
    fields = ("plural", "singular", "kind", "listKind")
    return [required(f"spec.names.{field}") for field in fields if not crd_names.get(field)]


def _validate_names(crd_names: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for field in ("plural", "singular"):
        errors += _validate_label(crd_names.get(field), f"{path}.{field}")
    for field in ("kind", "listKind"):
        errors += validate_optional(crd_names.get(field) or None, validate_kind, f"{path}.{field}")
    for index, short in enumerate(crd_names.get("shortNames") or ()):
        errors += _validate_label(short, f"{path}.shortNames[{index}]", allow_empty=False)
    if crd_names.get("kind") and crd_names["kind"] == crd_names.get("listKind"):
        errors.append(invalid_value(f"{path}.listKind", crd_names["listKind"], "kind and listKind may not be the same"))
    for index, category in enumerate(crd_names.get("categories") or ()):
        errors += _validate_label(category, f"{path}.categories[{index}]", allow_empty=False)
    return errors


def _validate_label(value: str | None, path: str, *, allow_empty: bool = True) -> list[FieldError]:
    if not value and allow_empty:
        return []
    reasons = names.validate_dns1035_label(value or "")
    return [invalid_value(path, value or "", ",".join(reasons))] if reasons else []


def _validate_shared_fields(internal: InternalSpec, ratchet: RatchetOptions) -> list[FieldError]:
    """Validate the fields that all versions share."""
    schema = _get_openapi_schema(internal.validation)
    errors: list[FieldError] = []
    if schema is not None:
        subresources = [internal.subresources, *(entry.get("subresources") for entry in internal.versions)]
        errors += validate_schema(
            schema,
            "spec.validation.openAPIV3Schema",
            status=any(map(_has_status_subresource, subresources)),
            options=ratchet.options,
            old=ratchet.old.get(internal.version),
        )
    errors += validate_subresources(internal.subresources, "spec.subresources")
    errors += validate_each(internal.columns, _validate_column, "spec.additionalPrinterColumns")
    return errors + _validate_selectable_fields(internal.selectable, schema, "spec", _NO_COMMON_SCHEMA_MSG)
