"""Detect name conflicts between the CRDs of a group, and compute their accepted names and conditions.

Rules and messages follow apiextensions-apiserver's naming, establishing and approval controllers.
"""

from collections import Counter
from collections.abc import Iterable

from kube32_sim.apimachinery.errors import format_aggregate
from kube32_sim.apimachinery.meta import get_conditions, is_condition_true, set_condition
from kube32_sim.apimachinery.types import JsonObject

FINALIZER = "customresourcecleanup.apiextensions.k8s.io"
APPROVAL_ANNOTATION = "api-approved.kubernetes.io"
_RESOURCE_NAMES = (("plural", "PluralConflict"), ("singular", "SingularConflict"))
_KIND_NAMES = (("kind", "KindConflict"), ("listKind", "ListKindConflict"))


class UsedNames:
    """Reference counts of the resource and kind names that the CRDs of one group use."""

    def __init__(self, accepted_names: Iterable[JsonObject] = ()) -> None:
        self.resources: Counter[str] = Counter()
        self.kinds: Counter[str] = Counter()
        for names in accepted_names:
            self.add(names)

    def __bool__(self) -> bool:
        return bool(self.resources or self.kinds)

    def add(self, names: JsonObject) -> None:
        self.resources.update(_list_resource_names(names))
        self.kinds.update(_list_kind_names(names))

    def remove(self, names: JsonObject) -> None:
        """Release the accepted names of one CRD."""
        for counter, released in ((self.resources, _list_resource_names(names)), (self.kinds, _list_kind_names(names))):
            for name in released:
                counter[name] -= 1
                if not counter[name]:
                    del counter[name]


def _list_resource_names(names: JsonObject) -> list[str]:
    result = [names[field] for field, _ in _RESOURCE_NAMES if names.get(field)]
    return result + (names.get("shortNames") or [])


def _list_kind_names(names: JsonObject) -> list[str]:
    return [names[field] for field, _ in _KIND_NAMES if names.get(field)]


def get_effective_names(crd: JsonObject) -> JsonObject:
    """Return a CRD's accepted names, or its requested names if the plural or kind is not yet accepted."""
    accepted = (crd.get("status") or {}).get("acceptedNames") or {}
    names: JsonObject = accepted if accepted.get("plural") and accepted.get("kind") else crd["spec"]["names"]
    return names


def compute_status(crd: JsonObject, taken: UsedNames, now: str) -> JsonObject:
    """Return a CRD's status with updated accepted names and conditions.

    `taken` holds the names used by the other CRDs in its group. `now` is the timestamp for conditions that change
    status.
    """
    status = crd.get("status") or {}
    accepted, conflict = _accept_names(crd["spec"]["names"], status.get("acceptedNames") or {}, taken)
    if conflict is None:
        names_condition = ("NamesAccepted", "True", "NoConflicts", "no conflicts found")
    else:
        names_condition = ("NamesAccepted", "False", *conflict)
    desired = [names_condition]
    if not is_condition_true(crd, "Established"):
        if conflict is None:
            desired.append(("Established", "True", "InitialNamesAccepted", "the initial names have been accepted"))
        else:
            desired.append(("Established", "False", "NotAccepted", "not all names are accepted"))
    desired += _build_approval_conditions(crd)
    conditions = get_conditions(crd)
    for condition in desired:
        conditions = _with_crd_condition(conditions, *condition, now)
    return {**status, "acceptedNames": accepted, "conditions": conditions}


def _accept_names(
    requested: JsonObject, accepted: JsonObject, taken: UsedNames
) -> tuple[JsonObject, tuple[str, str] | None]:
    """Return the new accepted names, and the (reason, message) of the last conflict, if any."""
    names = {**accepted, "categories": list(requested.get("categories") or [])}
    conflict = None
    for field, reason in (*_RESOURCE_NAMES, ("shortNames", "ShortNamesConflict"), *_KIND_NAMES):
        used = taken.kinds if (field, reason) in _KIND_NAMES else taken.resources
        clashes = [
            f'"{name}" is already in use' for name in _list_unaccepted_names(field, requested, accepted) if name in used
        ]
        if clashes:
            conflict = reason, format_aggregate(clashes)
        else:
            names[field] = requested.get(field, "")
    return {field: value for field, value in names.items() if value or field in ("plural", "kind")}, conflict


def _list_unaccepted_names(field: str, requested: JsonObject, accepted: JsonObject) -> list[str]:
    """Return the names in `field` that are requested but not yet accepted."""
    desired = requested.get(field) or ""
    current = accepted.get(field) or ""
    if isinstance(desired, str):
        return [str(desired)] if desired and desired != current else []
    return [name for name in desired if name not in current]


def _build_approval_conditions(crd: JsonObject) -> list[tuple[str, str, str, str]]:
    """Return the API approval condition as a list of at most one `(type, status, reason, message)` tuple.

    The list is empty unless the CRD is in a k8s.io or kubernetes.io group and has the approval annotation.
    """
    if not is_protected_group(crd["spec"]["group"]):
        return []
    kind = "KubernetesAPIApprovalPolicyConformant"
    value = (crd["metadata"].get("annotations") or {}).get(APPROVAL_ANNOTATION, "")
    if value.startswith("unapproved"):
        return [(kind, "False", "UnapprovedAnnotation", f'not approved: "{value}"')]
    return [(kind, "True", "ApprovedAnnotation", f"approved in {value}")] if value else []


def is_protected_group(group: str) -> bool:
    """Return whether an API group is reserved for the Kubernetes project."""
    return group in ("k8s.io", "kubernetes.io") or group.endswith((".k8s.io", ".kubernetes.io"))


def _with_crd_condition(
    conditions: list[JsonObject], kind: str, status: str, reason: str, message: str, now: str
) -> list[JsonObject]:
    """Return a copy of `conditions` in which the condition of type `kind` is added or replaced.

    Its lastTransitionTime is set to `now` if the condition is new or its status changes.
    """
    updated = {"type": kind, "status": status, "lastTransitionTime": now, "reason": reason, "message": message}
    result = {"conditions": conditions}
    set_condition(result, updated)
    return result["conditions"]


def build_terminating_status(crd: JsonObject, status: str, reason: str, message: str, now: str) -> JsonObject:
    """Return the CRD's status with the Terminating condition set."""
    conditions = _with_crd_condition(get_conditions(crd), "Terminating", status, reason, message, now)
    return {**(crd.get("status") or {}), "conditions": conditions}
