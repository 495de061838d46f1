"""The `kubernetes.authz` CEL library, as in `authorizer.path('/healthz').check('get').allowed()`.

Intermediate values are JSON strings, because an `OpaqueValue` holds only text. They refer to their
`AuthorizerValue` by an ID, which is valid for as long as that object is alive.
"""

import json
from itertools import count
from typing import Any
from weakref import WeakValueDictionary

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.users import User, build_service_account_user
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.cel.functions.declarations import Overload, declare_method
from kube32_sim.apis.cel.values import OpaqueValue

_PACKAGE = "kubernetes.authorization."
AUTHORIZER = f"{_PACKAGE}Authorizer"
PATH_CHECK = f"{_PACKAGE}PathCheck"
GROUP_CHECK = f"{_PACKAGE}GroupCheck"
RESOURCE_CHECK = f"{_PACKAGE}ResourceCheck"
DECISION = f"{_PACKAGE}Decision"

_authorizers_by_id: WeakValueDictionary[int, AuthorizerValue] = WeakValueDictionary()
_id_counter = count(1)


class AuthorizerValue:
    """The user and authorizer behind the CEL `authorizer` variable.

    CEL values refer to this object only weakly, so the caller must keep it alive during evaluation.
    """

    def __init__(self, user: User, authorizer: Authorizer) -> None:
        self.user = user
        self.authorizer = authorizer
        self._id = next(_id_counter)
        _authorizers_by_id[self._id] = self

    def as_opaque(self) -> OpaqueValue:
        """Return the value of the `authorizer` variable."""
        return _new_value(AUTHORIZER, {"authorizer": self._id})

    def build_request_resource_check(self, attributes: AuthorizationAttributes) -> OpaqueValue:
        """Return the value of `authorizer.requestResource`, a check for the resource of the current request."""
        fields = {name: getattr(attributes, name) for name in ("group", "resource", "subresource", "namespace", "name")}
        return _new_value(RESOURCE_CHECK, {"authorizer": self._id, **fields})


def _new_value(kind: str, fields: dict[str, Any]) -> OpaqueValue:
    return OpaqueValue(kind, json.dumps(fields))


def _with_fields(kind: str, value: OpaqueValue, **fields: Any) -> OpaqueValue:
    return _new_value(kind, {**json.loads(value.text), **fields})


def _build_path_check(value: OpaqueValue, path: str) -> OpaqueValue:
    if not path.strip():
        raise ValueError("path must not be empty")
    return _with_fields(PATH_CHECK, value, path=path)


def _build_resource_check(value: OpaqueValue, resource: str) -> OpaqueValue:
    if not resource.strip():
        raise ValueError("resource must not be empty")
    return _with_fields(RESOURCE_CHECK, value, resource=resource)


def _bind_service_account(value: OpaqueValue, namespace: str, name: str) -> OpaqueValue:
    if names.validate_dns1123_subdomain(name):
        raise ValueError("Invalid service account name")
    if names.validate_dns1123_label(namespace):
        raise ValueError("Invalid service account namespace")
    return _with_fields(AUTHORIZER, value, account=[namespace, name])


def _check_authorization(value: OpaqueValue, verb: str) -> OpaqueValue:
    fields = json.loads(value.text)
    source = _authorizers_by_id[fields.pop("authorizer")]
    account = fields.pop("account", None)
    user = source.user if account is None else build_service_account_user(*account)
    attributes = {name: text for name, text in fields.items() if name not in ("field_selector", "label_selector")}
    if "path" not in attributes:
        attributes["version"] = "*"
    decision = source.authorizer.decide(user, AuthorizationAttributes(verb, **attributes))
    return _new_value(DECISION, {"allowed": decision.allowed, "reason": decision.reason})


_CHECK_SETTERS = {
    "subresource": ("resourcecheck_subresource", "subresource"),
    "namespace": ("resourcecheck_namespace", "namespace"),
    "name": ("resourcecheck_name", "name"),
    "fieldSelector": ("authorizer_fieldselector", "field_selector"),
    "labelSelector": ("authorizer_labelselector", "label_selector"),
}


def _build_setter_overload(name: str, id: str, field: str) -> Overload:
    def set_field(value: OpaqueValue, text: str) -> OpaqueValue:
        return _with_fields(RESOURCE_CHECK, value, **{field: text})

    return declare_method(name, id, (RESOURCE_CHECK, "string"), RESOURCE_CHECK, set_field)


OVERLOADS: list[Overload] = [
    declare_method("path", "authorizer_path", (AUTHORIZER, "string"), PATH_CHECK, _build_path_check),
    declare_method("group", "authorizer_group", (AUTHORIZER, "string"), GROUP_CHECK,
           lambda value, group: _with_fields(GROUP_CHECK, value, group=group)),
    declare_method("serviceAccount", "authorizer_serviceaccount", (AUTHORIZER, "string", "string"), AUTHORIZER,
           _bind_service_account),
    declare_method("resource", "groupcheck_resource", (GROUP_CHECK, "string"), RESOURCE_CHECK, _build_resource_check),
    *(_build_setter_overload(name, id, field) for name, (id, field) in _CHECK_SETTERS.items()),
    declare_method("check", "pathcheck_check", (PATH_CHECK, "string"), DECISION, _check_authorization),
    declare_method("check", "resourcecheck_check", (RESOURCE_CHECK, "string"), DECISION, _check_authorization),
    declare_method("errored", "decision_errored", (DECISION,), "bool", lambda value: False),
    declare_method("error", "decision_error", (DECISION,), "string", lambda value: ""),
    declare_method("allowed", "decision_allowed", (DECISION,), "bool", lambda value: json.loads(value.text)["allowed"]),
    declare_method("reason", "decision_reason", (DECISION,), "string", lambda value: json.loads(value.text)["reason"]),
]  # fmt: skip
