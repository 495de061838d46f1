"""Tests that writing a policy or binding requires read access to its parameters."""

import pytest

from kube32_sim.apimachinery.authorization import AlwaysAllowAuthorizer, AuthorizationAttributes, Decision
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from tests.support.crds import definition
from tests.support.policies import Cluster, binding, mutating_policy, params_of, policy
from tests.support.strategies import get_type

GROUP = "admissionregistration.k8s.io"
EVE = User("eve", "7", ("dev", "system:authenticated"), {"k": ["v"]})
MAPS = {"apiVersion": "v1", "kind": "ConfigMap"}
WIDGETS = {"apiVersion": "example.com/v1", "kind": "Widget"}
STORED = Cluster(
    ((GROUP, "validatingadmissionpolicies"), policy("true", paramKind=MAPS)),
    (("apiextensions.k8s.io", "customresourcedefinitions"), definition()),
)


class RecordingAuthorizer(AlwaysAllowAuthorizer):
    """Authorizer that records requests and returns a fixed decision."""

    def __init__(self, *, allowed: bool = False) -> None:
        self.allowed = allowed
        self.requests: list[AuthorizationAttributes] = []

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        self.requests.append(attributes)
        return Decision(self.allowed)


def validate(
    obj: JsonObject, plural: str, authorizer: RecordingAuthorizer, *, user: User = EVE, old: JsonObject | None = None
) -> list[str]:
    resource_type = get_type(GROUP, plural)
    context = WriteContext(resource_type, "", "p", "2030-01-01T00:00:00Z", STORED, user=user, authorizer=authorizer)
    strategy = resource_type.strategy
    errors = strategy.validate(obj, context) if old is None else strategy.validate_update(obj, old, context)
    return [str(error) for error in errors]


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        (MAPS, AuthorizationAttributes("get", "", "v1", "configmaps", "", "*", "*")),
        (WIDGETS, AuthorizationAttributes("get", "example.com", "v1", "widgets", "", "*", "*")),
        (
            {"apiVersion": "none.com/v1", "kind": "None"},
            AuthorizationAttributes("get", "none.com", "v1", "*", "", "*", "*"),
        ),
    ],
)
@pytest.mark.parametrize("mutating", [False, True])
def test_policy_requires_get_on_all_objects_of_param_kind(
    kind: JsonObject, expected: AuthorizationAttributes, mutating: bool
) -> None:
    obj = mutating_policy("Object{}", paramKind=kind) if mutating else policy("true", paramKind=kind)
    plural = "mutatingadmissionpolicies" if mutating else "validatingadmissionpolicies"
    denying = RecordingAuthorizer()
    assert validate(obj, plural, denying) == [
        'spec.paramKind: Forbidden: user &{eve 7 [dev system:authenticated] map[k:[v]]} must have "get" permission on '
        f"all objects of the referenced paramKind (kind={kind['kind']}, apiVersion={kind['apiVersion']})"
    ]
    assert denying.requests == [expected]
    assert validate(obj, plural, RecordingAuthorizer(allowed=True)) == []
    assert validate(obj, plural, RecordingAuthorizer(), user=ADMIN) == []
    assert validate(obj, plural, RecordingAuthorizer(), old=obj) == []
    assert len(validate(obj, plural, RecordingAuthorizer(), old=policy("true"))) == 1


def test_policy_without_params_skips_authorization() -> None:
    denying = RecordingAuthorizer()
    assert validate(policy("true"), "validatingadmissionpolicies", denying) == []
    assert validate(binding(), "validatingadmissionpolicybindings", denying) == []
    assert denying.requests == []


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (
            binding(paramRef=params_of("x", namespace="n")),
            AuthorizationAttributes("get", "", "v1", "configmaps", "", "n", "x"),
        ),
        (binding(paramRef=params_of(selector={})), AuthorizationAttributes("list", "", "v1", "configmaps")),
        (binding("none", paramRef=params_of("x")), AuthorizationAttributes("get", "*", "*", "*", "", "", "x")),
    ],
)
def test_binding_requires_read_access_to_param_ref(obj: JsonObject, expected: AuthorizationAttributes) -> None:
    denying = RecordingAuthorizer()
    assert validate(obj, "validatingadmissionpolicybindings", denying) == [
        f"spec.paramRef: Forbidden: user {expected.verb} does not have "
        f'"&{{eve 7 [dev system:authenticated] map[k:[v]]}}" '
        "permission on the object referenced by paramRef"
    ]
    assert denying.requests == [expected]
    assert len(validate(obj, "validatingadmissionpolicybindings", RecordingAuthorizer(), old=obj)) == 1
    assert validate(obj, "validatingadmissionpolicybindings", RecordingAuthorizer(allowed=True)) == []
