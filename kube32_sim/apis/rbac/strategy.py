"""Write strategies for roles and role bindings."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import path_segment
from kube32_sim.apis.rbac import escalation
from kube32_sim.apis.rbac import validation as rbac


class _Rbac(Strategy):
    create_on_update = True

    def __init__(self, *, namespaced: bool) -> None:
        self.namespaced = namespaced

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return path_segment(name, prefix=prefix)


class Role(_Rbac):
    def prepare_create(self, obj: JsonObject, context: Context) -> None:
        super().prepare_create(obj, context)
        escalation.check_role(obj, None, context, context.row.plural)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: Context) -> None:
        super().prepare_update(obj, old, context)
        escalation.check_role(obj, old, context, context.row.plural)

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return rbac.validate_rules(obj, self.namespaced) + rbac.validate_aggregation(obj)


class RoleBinding(_Rbac):
    def prepare_create(self, obj: JsonObject, context: Context) -> None:
        super().prepare_create(obj, context)
        escalation.check_binding(obj, None, context, context.row.plural)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: Context) -> None:
        super().prepare_update(obj, old, context)
        escalation.check_binding(obj, old, context, context.row.plural)

    def default(self, obj: JsonObject) -> None:
        reference = obj.setdefault("roleRef", {})
        if not reference.get("apiGroup"):
            reference["apiGroup"] = rbac.GROUP
        for subject in obj.get("subjects") or ():
            if not subject.get("apiGroup") and subject.get("kind") in ("User", "Group"):
                subject["apiGroup"] = rbac.GROUP

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return rbac.validate_binding(obj, self.namespaced)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + rbac.role_fixed(obj, old)


_RBAC = "rbac.authorization.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_RBAC, "Role"): Role(namespaced=True),
    (_RBAC, "ClusterRole"): Role(namespaced=False),
    (_RBAC, "RoleBinding"): RoleBinding(namespaced=True),
    (_RBAC, "ClusterRoleBinding"): RoleBinding(namespaced=False),
}
