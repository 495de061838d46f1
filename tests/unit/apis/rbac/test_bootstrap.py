"""Test the default roles and bindings of Kubernetes 1.36."""

import pytest

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.users import ADMIN, ANONYMOUS, User
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.rbac import validation
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from kube32_sim.apis.rbac.bootstrap import load_bootstrap_objects
from tests.support.rbac import binding

OBJECTS = {(item.plural, item.namespace, item.obj["metadata"]["name"]): item.obj for item in load_bootstrap_objects()}


@pytest.fixture(scope="module")
def policy() -> RbacAuthorizer:
    """The default policy, with ann bound to view, bob to edit and cat to admin in namespace ns."""
    authorizer = RbacAuthorizer()
    for (plural, namespace, name), obj in OBJECTS.items():
        if plural.endswith("roles"):
            authorizer.put_role(namespace, name, obj["rules"])
        else:
            authorizer.put_binding(namespace, name, obj)
    for user, role in (("ann", "view"), ("bob", "edit"), ("cat", "admin")):
        authorizer.put_binding("ns", role, binding(role, role, f"User:{user}"))
    return authorizer


def test_bootstrap_objects_are_labeled_and_valid() -> None:
    assert len(OBJECTS) > 130
    for (plural, namespace, name), obj in OBJECTS.items():
        metadata = obj["metadata"]
        assert metadata["labels"]["kubernetes.io/bootstrapping"] == "rbac-defaults", name
        assert metadata["annotations"] == {"rbac.authorization.kubernetes.io/autoupdate": "true"}
        if plural.endswith("roles"):
            assert validation.validate_rules(obj, bool(namespace)) == [], name
        else:
            assert validation.validate_binding(obj, bool(namespace)) == [], name
            kind = "roles" if obj["roleRef"]["kind"] == "Role" else "clusterroles"
            assert (kind, namespace if kind == "roles" else "", obj["roleRef"]["name"]) in OBJECTS, name


@pytest.mark.parametrize("group", ["apps", "batch", "discovery.k8s.io", "networking.k8s.io", "policy", ""])
def test_rules_refer_to_served_resources(group: str) -> None:
    table = build_builtin_table()
    exempt = {"bindings", "deployments/rollback"}
    for (plural, _, name), obj in OBJECTS.items():
        for rule in obj["rules"] if plural.endswith("roles") else ():
            for resource in rule.get("resources", ()) if group in rule.get("apiGroups", ()) else ():
                if "*" not in resource and resource not in exempt and len(rule["apiGroups"]) == 1:
                    resource_type = table.get_by_group_resource((group, resource.partition("/")[0]))
                    assert resource_type is not None, (name, resource)


@pytest.mark.parametrize(
    ("user", "attributes", "allowed"),
    [
        (ADMIN, AuthorizationAttributes("delete", resource="nodes"), True),
        (ANONYMOUS, AuthorizationAttributes("get", path="/version"), True),
        (ANONYMOUS, AuthorizationAttributes("get", path="/api"), False),
        (User("x", "", ("system:authenticated",)), AuthorizationAttributes("get", path="/apis/apps/v1"), True),
        (User("x", "", ("system:authenticated",)), AuthorizationAttributes("get", path="/metrics"), False),
        (
            User("x", "", ("system:authenticated",)),
            AuthorizationAttributes("create", "authorization.k8s.io", "v1", "selfsubjectaccessreviews"),
            True,
        ),
        (User("m", "", ("system:monitoring",)), AuthorizationAttributes("get", path="/metrics"), True),
        (User("s", "", ("system:serviceaccounts",)), AuthorizationAttributes("get", path="/openid/v1/jwks"), True),
        (
            User("system:node:a", "", ("system:nodes",)),
            AuthorizationAttributes("get", resource="nodes", name="a"),
            False,
        ),
        (
            User("system:kube-scheduler"),
            AuthorizationAttributes("create", resource="pods", subresource="binding"),
            True,
        ),
        (User("system:kube-controller-manager"), AuthorizationAttributes("list", "x", resource="anythings"), True),
        (
            User("system:serviceaccount:kube-system:job-controller"),
            AuthorizationAttributes("create", resource="pods", namespace="ns"),
            True,
        ),
        (
            User("system:serviceaccount:kube-system:token-cleaner"),
            AuthorizationAttributes("delete", resource="secrets", namespace="kube-system"),
            True,
        ),
        (User("ann"), AuthorizationAttributes("list", resource="pods", namespace="ns"), True),
        (User("ann"), AuthorizationAttributes("get", resource="secrets", namespace="ns"), False),
        (User("ann"), AuthorizationAttributes("create", resource="pods", namespace="ns"), False),
        (User("ann"), AuthorizationAttributes("list", resource="pods", namespace="other"), False),
        (User("bob"), AuthorizationAttributes("get", resource="secrets", namespace="ns"), True),
        (User("bob"), AuthorizationAttributes("patch", "apps", "v1", "deployments", "scale", "ns"), True),
        (User("bob"), AuthorizationAttributes("create", "rbac.authorization.k8s.io", "v1", "roles", "", "ns"), False),
        (User("bob"), AuthorizationAttributes("update", resource="resourcequotas", namespace="ns"), False),
        (User("cat"), AuthorizationAttributes("create", "rbac.authorization.k8s.io", "v1", "roles", "", "ns"), True),
        (User("cat"), AuthorizationAttributes("list", resource="pods", namespace="ns"), True),
        (User("cat"), AuthorizationAttributes("update", resource="pods", subresource="status", namespace="ns"), False),
    ],
)
def test_default_roles_grant_expected_permissions(
    policy: RbacAuthorizer, user: User, attributes: AuthorizationAttributes, allowed: bool
) -> None:
    assert policy.decide(user, attributes).allowed is allowed


def test_admin_includes_edit_and_edit_includes_view() -> None:
    view, edit, admin = (OBJECTS["clusterroles", "", name] for name in ("view", "edit", "admin"))
    assert all(rule in edit["rules"] for rule in view["rules"])
    assert all(rule in admin["rules"] for rule in edit["rules"])
    assert edit["metadata"]["labels"]["rbac.authorization.k8s.io/aggregate-to-admin"] == "true"
    assert view["aggregationRule"] == {
        "clusterRoleSelectors": [{"matchLabels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}}]
    }
