"""Build and evaluate admission policies, bindings and requests."""

from collections.abc import Mapping, Sequence
from typing import Any

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.policy import mutating, validating
from kube32_sim.apiserver.admission.policy.compiled import PolicyWithBindings, compile_binding
from kube32_sim.apiserver.admission.request import AdmissionRequest
from tests.support import objects

GroupResource = tuple[str, str]

TABLE = build_builtin_table()


class Cluster:
    """An in-memory object lookup, keyed by group-resource, namespace and name."""

    def __init__(self, *objects: tuple[GroupResource, JsonObject]) -> None:
        self._objects = {self._key(group_resource, obj["metadata"]): obj for group_resource, obj in objects}

    @staticmethod
    def _key(group_resource: GroupResource, metadata: JsonObject) -> tuple[GroupResource, str, str]:
        return (group_resource, metadata.get("namespace", ""), metadata["name"])

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        return self._objects.get((group_resource, namespace, name))

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        return [
            obj for key, obj in sorted(self._objects.items()) if key[0] == group_resource and namespace in ("", key[1])
        ]


def namespace(name: str = "default", **labels: str) -> tuple[GroupResource, JsonObject]:
    metadata = {"name": name, "labels": labels, "managedFields": []}
    return (("", "namespaces"), {"metadata": metadata, "spec": {"finalizers": ["kubernetes"]}, "status": {}})


def param_object(
    name: str, data: JsonObject, namespace: str = "default", **labels: str
) -> tuple[GroupResource, JsonObject]:
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    return (("", "configmaps"), {"metadata": metadata, "data": data})


DEFAULT = Cluster(namespace())


def stored_deployment(name: str = "web", replicas: int = 1, **metadata: Any) -> JsonObject:
    """Build a Deployment in its stored form."""
    containers = [{"name": "main", "image": "nginx"}]
    body = objects.deployment(name, replicas, template=objects.pod_template(name, containers=containers))
    body["metadata"] |= {"namespace": "default", **metadata}
    return body


def request(
    obj: JsonObject | None = None,
    old: JsonObject | None = None,
    *,
    path: str = "apps/v1/deployments",
    namespace: str = "default",
    cluster: Cluster = DEFAULT,
    user: User = ADMIN,
    table: ResourceTable = TABLE,
    **extra: Any,
) -> AdmissionRequest:
    """Build an admission request for `group/version/plural[/subresource]`, inferring the operation."""
    group, version, plural, *sub = path.split("/")
    resource_type = table.get_by_path(group, version, plural)
    assert resource_type is not None
    operation = extra.pop("operation", "DELETE" if obj is None else "CREATE" if old is None else "UPDATE")
    name = extra.pop("name", (obj or old or {}).get("metadata", {}).get("name", ""))
    return AdmissionRequest(
        resource_type, operation, namespace, name, table, cluster, "".join(sub), user, obj=obj, old=old, **extra
    )


def policy(
    *validations: str | JsonObject, name: str = "p", rules: Sequence[JsonObject] | None = None, **spec: Any
) -> JsonObject:
    """Build a defaulted ValidatingAdmissionPolicy that matches all resources."""
    match_all = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}
    match = {"matchPolicy": "Equivalent", "namespaceSelector": {}, "objectSelector": {}}
    entries = [{"expression": item} if isinstance(item, str) else item for item in validations]
    defaults = {
        "failurePolicy": "Fail",
        "matchConstraints": {**match, "resourceRules": [match_all] if rules is None else rules},
        "validations": entries,
    }
    return {"metadata": {"name": name}, "spec": {**defaults, **spec}}


def mutation(expression: str) -> JsonObject:
    if expression.startswith("["):
        return {"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}


def mutating_policy(*expressions: str, reinvocation_policy: str = "Never", **extra: Any) -> JsonObject:
    """Build a MutatingAdmissionPolicy. List expressions are JSON patches; others are apply configurations."""
    result = policy(**extra)
    del result["spec"]["validations"]
    result["spec"] |= {"mutations": list(map(mutation, expressions)), "reinvocationPolicy": reinvocation_policy}
    return result


def binding(policy_name: str = "p", name: str = "b", actions: Sequence[str] = ("Deny",), **spec: Any) -> JsonObject:
    result = {"policyName": policy_name, "validationActions": list(actions), **spec}
    return {"metadata": {"name": name}, "spec": result}


def params_of(name: str = "", **extra: Any) -> JsonObject:
    return {**({"name": name} if name else {}), "parameterNotFoundAction": "Deny", **extra}


def validate(
    admission: AdmissionRequest,
    policies: JsonObject | Sequence[JsonObject],
    bindings: Sequence[JsonObject] | None = None,
    authorizer: Authorizer = ALWAYS_ALLOW,
    warnings: list[str] | None = None,
) -> list[str]:
    """Evaluate validating policies and return the warnings, or raise `ApiError`. `warnings` receives them too."""
    bound = _bind_policies(policies, bindings, validating.compile_validating)
    warnings = [] if warnings is None else warnings
    admission.warn = warnings.extend
    validating.validate(bound, admission, EquivalentResourceMapper(admission.table), authorizer)
    return warnings


def mutate(
    admission: AdmissionRequest,
    policies: JsonObject | Sequence[JsonObject],
    bindings: Sequence[JsonObject] | None = None,
    *,
    reinvocation: bool = False,
) -> JsonObject:
    """Apply mutating policies and return the resulting object, or raise `ApiError`."""
    bound = _bind_policies(policies, bindings, mutating.compile_mutating)
    mutating.mutate(
        bound, admission, EquivalentResourceMapper(admission.table), ALWAYS_ALLOW, reinvocation=reinvocation
    )
    return admission.obj or {}


def _bind_policies(
    source: JsonObject | Sequence[JsonObject], bindings: Sequence[JsonObject] | None, compile_policy: Any
) -> list[PolicyWithBindings]:
    policies = [source] if isinstance(source, Mapping) else source
    result: list[PolicyWithBindings] = []
    for item in policies:
        name = item["metadata"]["name"]
        matching = (
            [binding(name)]
            if bindings is None
            else [entry for entry in bindings if entry["spec"]["policyName"] == name]
        )
        result.append((compile_policy(item), [compile_binding(entry) for entry in matching]))
    return result


def denial_reason(error: ApiError) -> str:
    """Return the message of a denial without its "... is forbidden: " prefix."""
    return error.message.partition(" is forbidden: ")[2] or error.message
