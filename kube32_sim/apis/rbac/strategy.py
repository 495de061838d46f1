"""Write strategies for roles and role bindings."""

from collections.abc import Callable

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_path_segment
from kube32_sim.apis.rbac import GROUP, escalation, validation


class _RbacStrategy(Strategy):
    allow_create_on_update = True
    check_escalation: Callable[[JsonObject, JsonObject | None, WriteContext, str], None]
    validate_name = staticmethod(validate_path_segment)

    def __init__(self, *, namespaced: bool) -> None:
        self.namespaced = namespaced

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        self.check_escalation(obj, None, context, context.resource_type.plural)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        self.check_escalation(obj, old, context, context.resource_type.plural)


class RoleStrategy(_RbacStrategy):
    """Write strategy for Roles and ClusterRoles."""

    check_escalation = staticmethod(escalation.check_role)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_rules(obj, self.namespaced) + validation.validate_aggregation(obj)


class RoleBindingStrategy(_RbacStrategy):
    """Write strategy for RoleBindings and ClusterRoleBindings."""

    check_escalation = staticmethod(escalation.check_binding)

    def set_defaults(self, obj: JsonObject) -> None:
        reference = obj.setdefault("roleRef", {})
        if not reference.get("apiGroup"):
            reference["apiGroup"] = GROUP
        for subject in obj.get("subjects") or ():
            if not subject.get("apiGroup") and subject.get("kind") in ("User", "Group"):
                subject["apiGroup"] = GROUP

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_binding(obj, self.namespaced)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validation.validate_role_ref_update(obj, old)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (GROUP, "Role"): RoleStrategy(namespaced=True),
    (GROUP, "ClusterRole"): RoleStrategy(namespaced=False),
    (GROUP, "RoleBinding"): RoleBindingStrategy(namespaced=True),
    (GROUP, "ClusterRoleBinding"): RoleBindingStrategy(namespaced=False),
}
