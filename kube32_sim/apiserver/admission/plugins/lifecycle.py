"""NamespaceLifecycle admission: check the namespace of new objects, and protect system objects.

Objects cannot be created in a terminating namespace or, if so configured, in a missing one. System namespaces and
system PriorityClasses cannot be deleted.
"""

from kube32_sim.apimachinery.errors import not_found
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

_SYSTEM_NAMESPACES = ("default", "kube-system", "kube-public")
_SYSTEM_PRIORITY_CLASSES = ("system-cluster-critical", "system-node-critical")
_EXEMPT_KINDS = frozenset(("LocalSubjectAccessReview", "Binding"))


def check_namespace(verb: str, obj: JsonObject, context: WriteContext, *, required: bool = True) -> None:
    """Reject the creation of a namespaced object in a terminating or missing namespace.

    A terminating namespace raises a 403. A missing one raises a 404 only if `required` is true. The kinds in
    `_EXEMPT_KINDS` are not checked.
    """
    if verb != "create" or not context.resource_type.namespaced or context.resource_type.kind in _EXEMPT_KINDS:
        return
    namespace = context.cluster.get(NAMESPACES, "", context.namespace)
    if namespace is None:
        if required:
            raise not_found("", "namespaces", context.namespace)
        return
    if namespace.get("status", {}).get("phase") == "Terminating":
        name = context.namespace
        reason = f"unable to create new content in namespace {name} because it is being terminated"
        cause = {
            "reason": "NamespaceTerminating",
            "message": f"namespace {name} is being terminated",
            "field": "metadata.namespace",
        }
        raise build_forbidden_error(context, obj, reason, cause=cause)


def check_namespace_deletion(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    if context.name in _SYSTEM_NAMESPACES:
        raise build_forbidden_error(context, obj, "this namespace may not be deleted")


def check_priority_class_deletion(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    if context.name in _SYSTEM_PRIORITY_CLASSES:
        raise build_forbidden_error(context, obj, "this is a system priority class and cannot be deleted")
