"""Validate pod updates, including the resize subresource."""

from collections.abc import Sequence

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, format_go_value, invalid_value, required
from kube32_sim.apimachinery.meta import omit_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apimachinery.validation.names import format_range_error
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.pod.resources import compute_qos_class
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.annotations import (
    APP_ARMOR,
    DELETION_COST,
    MIRROR_POD_ANNOTATION,
    is_valid_deletion_cost,
    validate_pod_annotations,
)
from kube32_sim.apis.core.pod.validation.containers import validate_image_whitespace
from kube32_sim.apis.core.pod.validation.scheduling import validate_tolerations
from kube32_sim.apis.core.pod.validation.spec import validate_pod_object
from kube32_sim.apis.validation import format_map

_UPDATABLE_FIELDS = ",".join(
    (
        "`spec.containers[*].image`",
        "`spec.initContainers[*].image`",
        "`spec.activeDeadlineSeconds`",
        "`spec.tolerations` (only additions to existing tolerations)",
        "`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)",
    )
)
_ONLY_ADDITIONS_MSG = "only additions are allowed (no mutations or deletions)"


def validate_pod_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate an updated pod and reject changes to the immutable fields of its spec."""
    errors = validate_annotation_changes(new, old)
    spec = new["spec"]
    old_spec = old["spec"]
    if spec == old_spec:  # Upstream validates annotations twice and reports their errors twice.
        annotations = new["metadata"].get("annotations") or {}
        if annotations == (old["metadata"].get("annotations") or {}):
            return errors
        return (
            validate_pod_annotations(annotations, spec, "metadata.annotations", find_ratcheted_annotations(old))
            + errors
        )
    errors = validate_pod_object(new, find_ratcheted_annotations(old)) + errors
    for field in ("containers", "initContainers"):
        new_errors = _validate_container_changes(spec.get(field) or (), old_spec.get(field) or (), f"spec.{field}")
        errors += new_errors
        if new_errors and len(spec.get(field) or ()) != len(old_spec.get(field) or ()):
            return errors
    new_errors = _validate_deadline_update(spec.get("activeDeadlineSeconds"), old_spec.get("activeDeadlineSeconds"))
    errors += new_errors
    if new_errors and spec.get("activeDeadlineSeconds") is not None:
        return errors
    errors += _validate_toleration_changes(spec.get("tolerations") or [], old_spec.get("tolerations") or [])
    errors += _validate_gate_changes(spec.get("schedulingGates") or (), old_spec.get("schedulingGates") or ())
    reverted, new_errors = _revert_updatable_fields(spec, old_spec)
    errors += new_errors
    changed = format_diff(reverted, old_spec)
    if changed:
        reason = f"pod updates may not change fields other than {_UPDATABLE_FIELDS}\n{changed}"
        errors.append(forbidden_field("spec", reason))
    return errors


def find_ratcheted_annotations(old: JsonObject) -> frozenset[str]:
    """Return the keys of the annotations that an update may leave invalid, because they are invalid in the `old` pod.

    Only the pod deletion cost annotation qualifies.
    """
    cost = (old["metadata"].get("annotations") or {}).get(DELETION_COST)
    return frozenset((DELETION_COST,)) if cost is not None and not is_valid_deletion_cost(cost) else frozenset()


def validate_annotation_changes(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a pod's well-known annotations if any annotation changed.

    The AppArmor and mirror pod annotations must not be added, changed or removed.
    """
    current = new["metadata"].get("annotations") or {}
    before = old["metadata"].get("annotations") or {}
    if current == before:
        return []
    immutable = {key: "AppArmor annotations" for key in sorted({*current, *before}) if key.startswith(APP_ARMOR)}
    immutable[MIRROR_POD_ANNOTATION] = "mirror pod annotation"
    errors = [
        forbidden_field(f"metadata.annotations[{key}]", f"may not {'remove or update' if existed else 'add'} {subject}")
        for existed in (True, False)
        for key, subject in immutable.items()
        if (key in before) is existed and current.get(key) != before.get(key)
    ]
    return errors + validate_pod_annotations(
        current, new["spec"], "metadata.annotations", find_ratcheted_annotations(old)
    )


def _validate_container_changes(new: Sequence[JsonObject], old: Sequence[JsonObject], path: str) -> list[FieldError]:
    if len(new) != len(old):
        return [forbidden_field(path, "pod updates may not add or remove containers")]
    errors: list[FieldError] = []
    for index, container in enumerate(new):
        if not container.get("image"):
            errors.append(required(f"{path}[{index}].image"))
        errors += validate_image_whitespace(container, f"{path}[{index}]")
    return errors


def _validate_deadline_update(new: int | None, old: int | None) -> list[FieldError]:
    path = "spec.activeDeadlineSeconds"
    if new is None:
        reason = "must not update from a positive integer to nil value"
        return [] if old is None else [invalid_value(path, None, reason)]
    if not 0 <= new <= MAX_INT32:
        return [invalid_value(path, new, format_range_error(0, MAX_INT32))]
    if old is not None and old < new:
        return [invalid_value(path, new, "must be less than or equal to previous value")]
    return []


def _validate_toleration_changes(new: list[JsonObject], old: list[JsonObject]) -> list[FieldError]:
    """Allow only new tolerations and changes to `tolerationSeconds`."""
    path = "spec.tolerations"
    comparable = [_strip_toleration_seconds(toleration) for toleration in new]
    if any(_strip_toleration_seconds(toleration) not in comparable for toleration in old):
        return [forbidden_field(path, "existing toleration can not be modified except its tolerationSeconds")]
    return validate_tolerations(new, path)


def _strip_toleration_seconds(toleration: JsonObject) -> JsonObject:
    return omit_fields(toleration, ["tolerationSeconds"])


def _validate_gate_changes(new: Sequence[JsonObject], old: Sequence[JsonObject]) -> list[FieldError]:
    existing = {gate.get("name") for gate in old}
    last_indexes = {gate.get("name", ""): index for index, gate in enumerate(new)}
    return [
        forbidden_field(
            f"spec.schedulingGates[{index}].name",
            f"only deletion is allowed, but found new scheduling gate '{name}'",
        )
        for name, index in last_indexes.items()
        if name not in existing
    ]


def _revert_updatable_fields(spec: JsonObject, old: JsonObject) -> tuple[JsonObject, list[FieldError]]:
    """Return `(reverted spec, errors)`, with the updatable fields of `spec` reset to their old values.

    Any remaining difference from `old` is a forbidden change. The errors describe invalid changes to the node selector
    or node affinity of a pod that has scheduling gates.
    """
    reverted = dict(spec)
    for field in ("containers", "initContainers"):
        if field in spec:
            reverted[field] = [
                {**current, "image": before.get("image", "")}
                for current, before in zip(spec[field], old.get(field) or (), strict=True)
            ]
    for field in ("activeDeadlineSeconds", "schedulingGates", "tolerations"):
        _restore_field(reverted, old, field)
    if old.get("terminationGracePeriodSeconds", 0) < 0 and spec.get("terminationGracePeriodSeconds") == 1:
        _restore_field(reverted, old, "terminationGracePeriodSeconds")
    errors = _revert_node_constraints(reverted, old) if old.get("schedulingGates") else []
    return reverted, errors


def _restore_field(reverted: JsonObject, old: JsonObject, field: str) -> None:
    reverted.pop(field, None)
    if field in old:
        reverted[field] = old[field]


def _revert_node_constraints(reverted: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reset the node selector and node affinity in the spec `reverted` to their values in `old`.

    Return field errors if the update did anything but narrow the node selector or the required node affinity.
    """
    errors: list[FieldError] = []
    selector = reverted.get("nodeSelector") or {}
    before = old.get("nodeSelector") or {}
    if any(selector.get(key) != value for key, value in before.items()):
        reason = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        errors.append(invalid_value("spec.nodeSelector", format_map(selector), reason))
    _restore_field(reverted, old, "nodeSelector")
    affinity = dict(reverted.get("affinity") or {})
    current = affinity.pop("nodeAffinity", None)
    previous = (old.get("affinity") or {}).get("nodeAffinity")
    if current != previous:
        errors += _validate_affinity_only_narrowed(current or {}, previous or {})
        if previous is not None:
            affinity["nodeAffinity"] = previous
        reverted.pop("affinity", None)
        if affinity:
            reverted["affinity"] = affinity
    return errors


def _validate_affinity_only_narrowed(new: JsonObject, old: JsonObject) -> list[FieldError]:
    path = f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"
    terms = (new.get(REQUIRED) or {}).get("nodeSelectorTerms") or []
    before = (old.get(REQUIRED) or {}).get("nodeSelectorTerms") or []
    if before and len(terms) != len(before):
        reason = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        return [invalid_value(path, [formatting.to_go_node_selector_term(term) for term in terms] or None, reason)]
    return [
        invalid_value(f"{path}[{index}]", formatting.to_go_node_selector_term(term), _ONLY_ADDITIONS_MSG)
        for index, (term, previous) in enumerate(zip(terms, before, strict=bool(before)) if before else ())
        if not _has_only_additions(term, previous)
    ]


def _has_only_additions(term: JsonObject, old: JsonObject) -> bool:
    fields = ("matchExpressions", "matchFields")
    if not any(old.get(field) for field in fields) and any(term.get(field) for field in fields):
        return False
    return all((term.get(field) or [])[: len(old.get(field) or [])] == (old.get(field) or []) for field in fields)


def format_diff(new: JsonObject, old: JsonObject) -> str:
    """Format the differing top-level fields as a diff. Upstream prints a diff of Go structs instead."""
    names = sorted(key for key in new.keys() | old.keys() if new.get(key) != old.get(key))
    return "\n".join(
        f"- {name}: {format_go_value(old.get(name))}\n+ {name}: {format_go_value(new.get(name))}" for name in names
    )


def validate_ephemeral_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a write to `/ephemeralcontainers`, which may only add containers."""
    errors = validate_pod_object(new, find_ratcheted_annotations(old))
    if MIRROR_POD_ANNOTATION in (old["metadata"].get("annotations") or {}):
        return [forbidden_field("[]", "static pods do not support ephemeral containers")]
    path = "spec.ephemeralContainers"
    current = {item.get("name"): item for item in new["spec"].get("ephemeralContainers") or ()}
    for before in old["spec"].get("ephemeralContainers") or ():
        name = before.get("name", "")
        if name not in current:
            errors.append(forbidden_field(path, f'existing ephemeral containers "{name}" may not be removed\n'))
        elif current[name] != before:
            changed = format_diff(current[name], before)
            errors.append(
                forbidden_field(path, f'existing ephemeral containers "{name}" may not be changed\n{changed}')
            )
    return errors


_RESIZABLE = ("cpu", "memory")


def validate_resize(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a write to a pod's `/resize` subresource.

    CPU and memory requests and limits may be changed but not removed, and the pod's QoS class must stay the same.
    """
    spec = new["spec"]
    old_spec = old["spec"]
    if MIRROR_POD_ANNOTATION in (old["metadata"].get("annotations") or {}):
        return [forbidden_field("[]", "static pods cannot be resized")]
    if (old_spec.get("os") or {}).get("name") == "windows":
        return [forbidden_field("[]", "windows pods cannot be resized")]
    errors = validate_pod_object(new, find_ratcheted_annotations(old))
    if old.get("status", {}).get("qosClass", compute_qos_class(old_spec)) != compute_qos_class(spec):
        reason = "Pod QOS Class may not change as a result of resizing"
        errors.append(invalid_value("spec", new.get("status", {}).get("qosClass", ""), reason))
    errors += _validate_pod_level_resize(spec, old_spec)
    list_errors = [
        error
        for field in ("containers", "initContainers")
        for error in _validate_same_containers(spec.get(field) or (), old_spec.get(field) or (), field)
    ]
    if list_errors:
        return errors + list_errors
    pairs = {
        field: list(zip(spec.get(field) or (), old_spec.get(field) or (), strict=True))
        for field in ("initContainers", "containers")
    }
    for field, field_pairs in pairs.items():
        for index, (current, previous) in enumerate(field_pairs):
            errors += _validate_resources_not_removed(current, previous, f"spec.{field}[{index}].resources")
    for current, previous in pairs["containers"]:
        errors += _validate_only_cpu_memory_changed(
            current, previous, "spec", "only cpu and memory resources are mutable"
        )
    reason = "only cpu and memory resources for init or sidecar containers are mutable"
    for index, (current, previous) in enumerate(pairs["initContainers"]):
        errors += _validate_only_cpu_memory_changed(current, previous, f"spec.initContainers[{index}]", reason)
    return errors


def _validate_same_containers(new: Sequence[JsonObject], old: Sequence[JsonObject], field: str) -> list[FieldError]:
    if len(new) != len(old):
        return [forbidden_field(f"spec.{field}", f"{field} may not be added or removed on resize")]
    return [
        forbidden_field(f"spec.{field}[{index}].name", f"{field} may not be renamed or reordered on resize")
        for index, (current, previous) in enumerate(zip(new, old, strict=True))
        if current.get("name") != previous.get("name")
    ]


def _validate_pod_level_resize(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a resize of pod-level resources."""
    resources = new.get("resources")
    before = old.get("resources")
    if before is not None and resources is None:
        return [forbidden_field("spec.resources", "pod-level resources cannot be removed")]
    errors = _validate_resources_not_removed(new, old, "spec.resources", "pod-level resource")
    immutable = {
        field: {key: value for key, value in _strip_resizable_resources(item)["resources"].items() if value}
        for field, item in (("new", new), ("old", old))
    }
    if immutable["new"] != immutable["old"]:
        errors.append(forbidden_field("spec", "only cpu and memory resources are mutable at pod-level"))
    return errors


def _validate_resources_not_removed(
    new: JsonObject, old: JsonObject, path: str, subject: str = "resource"
) -> list[FieldError]:
    resources = new.get("resources") or {}
    before = old.get("resources") or {}
    return [
        forbidden_field(f"{path}.{kind}", f"{subject} {kind} cannot be removed")
        for kind in ("requests", "limits")
        if (before.get(kind) or {}).keys() - (resources.get(kind) or {}).keys()
    ]


def _validate_only_cpu_memory_changed(new: JsonObject, old: JsonObject, path: str, reason: str) -> list[FieldError]:
    """Reject changes to a container other than to its CPU and memory requests and limits.

    As in upstream, an error is also returned whenever the old container has resource claims.
    """
    unchanged = _strip_resizable_resources(new) == _strip_resizable_resources(old)
    return [] if unchanged and "claims" not in old.get("resources", {}) else [forbidden_field(path, reason)]


def _strip_resizable_resources(container: JsonObject) -> JsonObject:
    """Return a copy of a container or pod spec whose `resources` field has no CPU, memory or claims."""
    resources = container.get("resources") or {}
    immutable = {
        kind: {name: amount for name, amount in (resources.get(kind) or {}).items() if name not in _RESIZABLE}
        for kind in ("requests", "limits")
    }
    return {**container, "resources": immutable}
