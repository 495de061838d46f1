"""RBAC over HTTP: request attributes, denials, escalation checks, impersonation, reviews and tokens."""

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.authorization import build_attributes
from kube32_sim.client import (
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    PODS,
    ROLE_BINDINGS,
    ROLES,
    SECRETS,
    SERVICE_ACCOUNTS,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import bare_cluster
from tests.support.certificates import WHOAMI
from tests.support.objects import pod
from tests.support.rbac import binding, rule
from tests.support.wire import RawResponse, request_once

GROUP = "rbac.authorization.k8s.io"
TOKENS = 'root,admin,1,"system:masters"\nann-token,ann,2,"devs"\nbob-token,bob,3\n'
SERVICE = "https://kubernetes.default.svc"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
ROLES_PATH = f"/apis/{GROUP}/v1/namespaces/default/roles"
CLUSTER_ROLES_PATH = f"/apis/{GROUP}/v1/clusterroles"


def new_rbac_cluster(folder: Path, controllers: str = "none") -> Engine:
    """Create a cluster with RBAC and the users admin, ann and bob."""
    path = folder / "tokens.csv"
    path.write_text(TOKENS)
    return Engine(
        nodes=0,
        controllers=controllers,
        profile="kubernetes",
        clock="virtual",
        authorization_mode="RBAC",
        token_file=path,
    )


@pytest_asyncio.fixture
async def rbac(tmp_path: Path) -> AsyncIterator[Engine]:
    """Start an RBAC cluster without controllers."""
    async with new_rbac_cluster(tmp_path) as cluster:
        yield cluster


@pytest_asyncio.fixture
async def reconciling(tmp_path: Path) -> AsyncIterator[Engine]:
    """Start an RBAC cluster with a running controller manager."""
    async with new_rbac_cluster(tmp_path, "job") as cluster:
        yield cluster


async def send(cluster: Engine, token: str, method: str, path: str, body: object = None, **headers: str) -> RawResponse:
    if token:
        headers["Authorization"] = f"Bearer {token}"
    return await request_once(cluster.port, method, path, body, **headers)


async def allow(cluster: Engine, name: str, subject: str, *rules: JsonObject, namespace: str = "") -> None:
    """Create a role with the rules and bind it to the subject."""
    roles, bindings = (ROLES, ROLE_BINDINGS) if namespace else (CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS)
    kind = "Role" if namespace else "ClusterRole"
    await cluster.client.create(roles, namespace, {"metadata": {"name": name}, "rules": list(rules)})
    await cluster.client.create(bindings, namespace, binding(name, name, subject, kind=kind))


@pytest.mark.parametrize(
    ("method", "path", "attrs"),
    [
        ("GET", "/api/v1/pods", AuthorizationAttributes("list", "", "v1", "pods")),
        ("HEAD", "/api/v1/pods", AuthorizationAttributes("list", "", "v1", "pods")),
        ("GET", "/api/v1/namespaces/a/pods/p", AuthorizationAttributes("get", "", "v1", "pods", "", "a", "p")),
        ("HEAD", "/api/v1/namespaces/a/pods/p", AuthorizationAttributes("get", "", "v1", "pods", "", "a", "p")),
        ("GET", "/api/v1/namespaces/a/pods/p/log", AuthorizationAttributes("get", "", "v1", "pods", "log", "a", "p")),
        ("GET", "/api/v1/pods?watch=1", AuthorizationAttributes("watch", "", "v1", "pods")),
        ("GET", "/api/v1/watch/namespaces/a/pods", AuthorizationAttributes("watch", "", "v1", "pods", "", "a")),
        ("GET", "/api/v1/pods?fieldSelector=metadata.name%3Dp",
         AuthorizationAttributes("list", "", "v1", "pods", name="p")),
        ("DELETE", "/api/v1/namespaces/a/pods", AuthorizationAttributes("deletecollection", "", "v1", "pods", "", "a")),
        ("POST", "/api/v1/namespaces/a/pods/p/binding",
         AuthorizationAttributes("create", "", "v1", "pods", "binding", "a", "p")),
        ("PUT", "/apis/apps/v1/namespaces/a/deployments/d/scale",
         AuthorizationAttributes("update", "apps", "v1", "deployments", "scale", "a", "d")),
        ("PATCH", "/api/v1/namespaces/a", AuthorizationAttributes("patch", "", "v1", "namespaces", "", "a", "a")),
        ("PUT", "/api/v1/namespaces/a/status",
         AuthorizationAttributes("update", "", "v1", "namespaces", "status", "a", "a")),
        ("OPTIONS", "/api/v1/pods", AuthorizationAttributes("", "", "v1", "pods")),
        ("GET", "/apis/apps/v1", AuthorizationAttributes("get", path="/apis/apps/v1")),
        ("POST", "/version", AuthorizationAttributes("post", path="/version")),
        ("GET", "/openapi/v3/api/v1", AuthorizationAttributes("get", path="/openapi/v3/api/v1")),
    ],
)  # fmt: skip
def test_request_is_converted_to_authorization_attributes(
    method: str, path: str, attrs: AuthorizationAttributes
) -> None:
    bare, _, query = path.partition("?")
    parameters = paths.parse_query(query)
    assert build_attributes(paths.parse(method, bare, parameters), parameters) == attrs


@pytest.mark.parametrize(
    ("method", "path", "message"),
    [
        ("GET", "/apis/apps/v1/deployments",
         'deployments.apps is forbidden: User "ann" cannot list resource "deployments" in API group "apps" '
         "at the cluster scope"),
        ("GET", "/apis/made.up/v1/namespaces/a/things/t",  # authorization precedes the 404
         'things.made.up "t" is forbidden: User "ann" cannot get resource "things" in API group "made.up" '
         'in the namespace "a"'),
        ("HEAD", "/metrics", ""),
    ],
)  # fmt: skip
async def test_denied_request_returns_403_with_upstream_message(
    rbac: Engine, method: str, path: str, message: str
) -> None:
    response = await send(rbac, "ann-token", method, path)
    assert response.status == 403
    if message:
        assert (response.json()["message"], response.json()["reason"]) == (message, "Forbidden")


async def test_default_roles_grant_health_and_discovery_access(rbac: Engine) -> None:
    for token, path, status in (
        ("", "/readyz", 200),
        ("", "/version", 200),
        ("", "/api", 403),
        ("ann-token", "/api", 200),
        ("ann-token", "/apis", 200),
        ("ann-token", "/openapi/v3", 200),
        ("root", "/metrics", 200),
        ("wrong", "/version", 401),
    ):
        assert (await send(rbac, token, "GET", path)).status == status, (token, path)


async def test_role_and_binding_changes_apply_immediately(rbac: Engine) -> None:
    path = "/api/v1/namespaces/default/pods"
    await allow(rbac, "reader", "Group:devs", rule("get,list", "pods"), namespace="default")
    assert (await send(rbac, "ann-token", "GET", path)).status == 200
    assert (await send(rbac, "bob-token", "GET", path)).status == 403
    assert (await send(rbac, "ann-token", "GET", "/api/v1/pods")).status == 403
    await rbac.client.delete(Resource(GROUP, "v1", "roles"), "default", "reader")
    message = (await send(rbac, "ann-token", "GET", path)).json()["message"]
    assert message.endswith(f'in the namespace "default": RBAC: role.{GROUP} "reader" not found')
    await rbac.client.delete(Resource(GROUP, "v1", "rolebindings"), "default", "reader")
    assert (await send(rbac, "ann-token", "GET", path)).json()["message"].endswith('in the namespace "default"')


async def test_forecasts_can_be_listed_by_whoever_can_list_all_their_sources(rbac: Engine) -> None:
    path = "/apis/sim.kube32.io/v1alpha1/nodeforecasts"
    await allow(rbac, "core", "User:ann", rule("list", "nodes,pods"))
    assert (await send(rbac, "ann-token", "GET", path)).status == 403
    await allow(rbac, "leases", "User:ann", rule("list", "leases", "coordination.k8s.io"), namespace="kube-node-lease")
    assert (await send(rbac, "ann-token", "GET", path)).status == 200
    assert (await send(rbac, "ann-token", "GET", CONFIG_MAPS)).status == 403


async def test_create_via_put_or_apply_requires_create_permission(rbac: Engine) -> None:
    await allow(rbac, "writer", "User:ann", rule("update,patch", "configmaps,roles", f",{GROUP}"), namespace="default")
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}
    path = f"{CONFIG_MAPS}/c?fieldManager=m"
    apply = partial(send, rbac, "ann-token", "PATCH", path, body, Content_Type="application/apply-patch+yaml")
    applied = await apply()
    assert (applied.status, applied.json()["message"]) == (403, 'configmaps "c" is forbidden: ')
    role = {"apiVersion": f"{GROUP}/v1", "kind": "Role", "metadata": {"name": "r"}, "rules": []}
    put = await send(rbac, "ann-token", "PUT", f"{ROLES_PATH}/r", role)
    assert (put.status, put.json()["message"]) == (403, f'roles.{GROUP} "r" is forbidden: ')
    assert (await send(rbac, "root", "POST", CONFIG_MAPS, body)).status == 201
    assert (await apply()).status == 200
    assert (await send(rbac, "root", "PUT", f"{ROLES_PATH}/r", role)).status == 201
    assert (await send(rbac, "ann-token", "PUT", f"{ROLES_PATH}/r", role)).status == 200


async def test_user_cannot_grant_permissions_they_do_not_hold(rbac: Engine) -> None:
    await allow(
        rbac, "roles", "User:ann", rule("create,update,patch", "roles,rolebindings", GROUP), rule("get", "pods")
    )
    role = {"metadata": {"name": "r"}, "rules": [rule("get,delete", "pods")]}
    denied = await send(rbac, "ann-token", "POST", ROLES_PATH, role)
    message = (
        f'roles.{GROUP} "r" is forbidden: user "ann" (groups=["devs" "system:authenticated"]) is attempting to grant '
        'RBAC permissions not currently held:\n{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}'
    )
    assert (denied.status, denied.json()["message"]) == (403, message)
    invalid = {**role, "rules": [{"resources": ["pods"]}, rule("delete", "pods")]}
    assert (await send(rbac, "ann-token", "POST", ROLES_PATH, invalid)).status == 403  # precedes validation
    assert (await send(rbac, "ann-token", "POST", ROLES_PATH, {**role, "rules": invalid["rules"][:1]})).status == 422
    role["rules"] = [rule("get", "pods")]
    assert (await send(rbac, "ann-token", "POST", ROLES_PATH, role)).status == 201
    bindings = f"/apis/{GROUP}/v1/namespaces/default/rolebindings"
    assert (await send(rbac, "ann-token", "POST", bindings, binding("b", "r", "User:bob", kind="Role"))).status == 201
    assert (await send(rbac, "ann-token", "POST", bindings, binding("c", "edit", "User:bob"))).status == 403
    unknown = await send(rbac, "ann-token", "POST", bindings, binding("c", "gone", "User:bob"))
    assert (unknown.status, unknown.json()["message"]) == (404, f'clusterroles.{GROUP} "gone" not found')
    patch = {"rules": [rule("get", "secrets")]}
    changed = await send(
        rbac, "ann-token", "PATCH", f"{ROLES_PATH}/r", patch, Content_Type="application/merge-patch+json"
    )
    assert changed.status == 403


async def test_aggregated_cluster_roles_track_matching_roles(reconciling: Engine) -> None:
    labels = {f"{GROUP}/aggregate-to-view": "true"}
    part = {"metadata": {"name": "things", "labels": labels}, "rules": [rule("get", "things", "made.up")]}
    assert (await send(reconciling, "root", "POST", CLUSTER_ROLES_PATH, part)).status == 201
    for name in ("view", "edit", "admin"):
        role = (await send(reconciling, "root", "GET", f"{CLUSTER_ROLES_PATH}/{name}")).json()
        assert part["rules"][0] in role["rules"], name
    assert (await send(reconciling, "root", "DELETE", f"{CLUSTER_ROLES_PATH}/things")).status == 200
    assert (
        part["rules"][0] not in (await send(reconciling, "root", "GET", f"{CLUSTER_ROLES_PATH}/admin")).json()["rules"]
    )
    own = {"metadata": {"name": "own"}, "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"x": "y"}}]}}
    await send(reconciling, "root", "POST", CLUSTER_ROLES_PATH, own)
    await send(
        reconciling, "root", "POST", CLUSTER_ROLES_PATH, {**part, "metadata": {"name": "things", "labels": {"x": "y"}}}
    )
    aggregated = (await send(reconciling, "root", "GET", f"{CLUSTER_ROLES_PATH}/own")).json()
    assert aggregated["rules"] == part["rules"]
    assert "clusterrole-aggregation-controller" in {
        entry["manager"] for entry in aggregated["metadata"]["managedFields"]
    }


@pytest.mark.parametrize(
    ("headers", "message"),
    [
        ({"Impersonate_User": "bob"}, 'users "bob" is forbidden: User "ann" cannot impersonate resource "users" '
         'in API group "" at the cluster scope'),
        ({"Impersonate_User": "eve", "Impersonate_Group": "ops"}, 'groups "ops" is forbidden: User "ann" cannot '
         'impersonate resource "groups" in API group "" at the cluster scope'),
        ({"Impersonate_User": "eve", "Impersonate_Extra-team": "x"}, 'userextras.authentication.k8s.io "x" is '
         'forbidden: User "ann" cannot impersonate resource "userextras/team" in API group "authentication.k8s.io" '
         "at the cluster scope"),
        ({"Impersonate_User": "eve", "Impersonate_Uid": "7"}, 'uids.authentication.k8s.io "7" is forbidden: User "ann" '
         'cannot impersonate resource "uids" in API group "authentication.k8s.io" at the cluster scope'),
        ({"Impersonate_User": "system:serviceaccount:default:sa"}, 'serviceaccounts "sa" is forbidden: User "ann" '
         'cannot impersonate resource "serviceaccounts" in API group "" in the namespace "default"'),
        ({"Impersonate_User": "system:serviceaccount:default:"}, 'users "system:serviceaccount:default:" is forbidden: '
         'User "ann" cannot impersonate resource "users" in API group "" at the cluster scope'),
    ],
)  # fmt: skip
async def test_impersonation_without_permission_is_forbidden(
    rbac: Engine, headers: dict[str, str], message: str
) -> None:
    await allow(rbac, "impersonator", "User:ann", rule("impersonate", "users", names="eve"))
    denied = await send(rbac, "ann-token", "GET", "/api", **headers)
    assert (denied.status, denied.json()["message"]) == (403, message)


async def test_impersonator_gets_permissions_of_impersonated_user(rbac: Engine) -> None:
    await allow(
        rbac, "impersonator", "User:ann", rule("impersonate", "users", names="eve"),
        rule("impersonate", "userextras/team,uids", "authentication.k8s.io"),
    )  # fmt: skip
    await allow(rbac, "eve", "User:eve", rule("list", "nodes"))
    headers = {"Impersonate_User": "eve", "Impersonate_Uid": "7", "Impersonate_Extra-team": "x"}
    assert (await send(rbac, "ann-token", "GET", "/api/v1/nodes", **headers)).status == 200
    denied = await send(rbac, "ann-token", "GET", "/api/v1/pods", **headers)
    assert denied.json()["message"].startswith('pods is forbidden: User "eve" cannot list')
    info = (await send(rbac, "ann-token", "POST", WHOAMI, {}, **headers)).json()["status"]["userInfo"]
    assert info == {"username": "eve", "uid": "7", "groups": ["system:authenticated"], "extra": {"team": ["x"]}}


@pytest.mark.parametrize(
    ("name", "group", "groups"),
    [
        ("eve", "ops", ["ops", "system:authenticated"]),
        ("eve", "system:unauthenticated", ["system:unauthenticated"]),
        ("system:anonymous", "ops", ["ops", "system:unauthenticated"]),
        ("system:anonymous", "system:unauthenticated", ["system:unauthenticated"]),
    ],
)
async def test_impersonated_user_gets_implicit_authentication_group(
    rbac: Engine, name: str, group: str, groups: list[str]
) -> None:
    await allow(rbac, "all", f"User:{name}", rule("*", "*", "*"))
    headers = {"Impersonate_User": name, "Impersonate_Group": group}
    response = await send(rbac, "root", "POST", WHOAMI, {}, **headers)
    assert response.json()["status"]["userInfo"]["groups"] == groups


CONSTRAINED: list[tuple[dict[str, str], JsonObject, list[str]]] = [
    ({"Impersonate_User": "eve", "Impersonate_Group": "ops", "Impersonate_Uid": "7"},
     rule("impersonate:user-info", "users,groups,uids", "authentication.k8s.io"), ["ops", "system:authenticated"]),
    ({"Impersonate_User": "system:serviceaccount:default:sa"},
     rule("impersonate:serviceaccount", "serviceaccounts", "authentication.k8s.io"),
     ["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"]),
    ({"Impersonate_User": "system:node:a"}, rule("impersonate:arbitrary-node", "nodes", "authentication.k8s.io"),
     ["system:nodes", "system:authenticated"]),
]  # fmt: skip


@pytest.mark.parametrize(("headers", "identity_rule", "groups"), CONSTRAINED)
async def test_constrained_impersonation_allows_only_granted_requests(
    rbac: Engine, headers: dict[str, str], identity_rule: JsonObject, groups: list[str]
) -> None:
    mode = identity_rule["verbs"][0].partition(":")[2]
    reviews = rule(f"impersonate-on:{mode}:create", "selfsubjectreviews", "authentication.k8s.io")
    await allow(rbac, "whom", "User:ann", identity_rule)
    assert (await send(rbac, "ann-token", "POST", WHOAMI, {}, **headers)).status == 403
    await allow(rbac, "what", "User:ann", reviews)
    response = await send(rbac, "ann-token", "POST", WHOAMI, {}, **headers)
    assert response.json()["status"]["userInfo"]["groups"] == groups
    assert (await send(rbac, "ann-token", "GET", "/api", **headers)).status == 403
    masters = {**headers, "Impersonate_Group": "system:masters"}
    assert (await send(rbac, "ann-token", "POST", WHOAMI, {}, **masters)).status == 403


async def test_access_reviews_reflect_rbac_rules(rbac: Engine) -> None:
    await allow(rbac, "reader", "User:ann", rule("get", "pods"))
    path = "/apis/authorization.k8s.io/v1"
    for verb, allowed in (("get", True), ("delete", False)):
        attrs = {"resourceAttributes": {"verb": verb, "resource": "pods", "namespace": "default"}}
        own = (await send(rbac, "ann-token", "POST", f"{path}/selfsubjectaccessreviews", {"spec": attrs})).json()
        other = await send(rbac, "root", "POST", f"{path}/subjectaccessreviews", {"spec": {**attrs, "user": "ann"}})
        local = f"{path}/namespaces/default/localsubjectaccessreviews"
        namespaced = await send(rbac, "root", "POST", local, {"spec": {**attrs, "user": "ann"}})
        reason = 'RBAC: allowed by ClusterRoleBinding "reader" of ClusterRole "reader" to User "ann"'
        expected = {"allowed": True, "reason": reason} if allowed else {"allowed": False}
        assert own["status"] == other.json()["status"] == namespaced.json()["status"] == expected
    attrs = {"nonResourceAttributes": {"verb": "get", "path": "/metrics"}}
    own = (await send(rbac, "ann-token", "POST", f"{path}/selfsubjectaccessreviews", {"spec": attrs})).json()
    assert own["status"] == {"allowed": False}
    assert (await send(rbac, "ann-token", "POST", f"{path}/subjectaccessreviews", {"spec": attrs})).status == 403
    rules = await send(rbac, "ann-token", "POST", f"{path}/selfsubjectrulesreviews", {"spec": {"namespace": "default"}})
    status = rules.json()["status"]
    assert rule("get", "pods") in status["resourceRules"]
    assert any("/api/*" in entry["nonResourceURLs"] for entry in status["nonResourceRules"])
    assert "evaluationError" not in status


async def account_token(cluster: Engine, **spec: Any) -> str:
    path = "/api/v1/namespaces/default/serviceaccounts/robot/token"
    token: str = (await send(cluster, "root", "POST", path, {"spec": spec})).json()["status"]["token"]
    return token


async def test_service_account_token_is_valid_only_for_its_audience(rbac: Engine) -> None:
    await rbac.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    await allow(rbac, "robot", "ServiceAccount:robot", rule("list", "pods"), namespace="default")
    token, other = await account_token(rbac), await account_token(rbac, audiences=["vault"])
    assert (await send(rbac, token, "GET", "/api/v1/namespaces/default/pods")).status == 200
    assert (await send(rbac, token, "GET", "/api/v1/namespaces/default/secrets")).status == 403
    assert (await send(rbac, token, "GET", "/openid/v1/jwks")).status == 200
    assert (await send(rbac, other, "GET", "/api")).status == 401
    reviews = "/apis/authentication.k8s.io/v1/tokenreviews"
    for candidate, audiences, status in (
        (token, [], {"audiences": [SERVICE]}),
        (other, ["x", "vault"], {"audiences": ["vault"]}),
        ("ann-token", [], {"audiences": [SERVICE, f"{SERVICE}.cluster.local"]}),
        (other, [], {"error": '[invalid bearer token, token audiences ["vault"] is invalid for the target audiences '
                              f'["{SERVICE}" "{SERVICE}.cluster.local"]]'}),
        ("ann-token", ["vault"], {}),
        ("nobody's", [], {"error": "invalid bearer token"}),
        (token[:-6] + "AAAAAA", [], {"error": "invalid bearer token"}),
    ):  # fmt: skip
        response = (
            await send(rbac, "root", "POST", reviews, {"spec": {"token": candidate, "audiences": audiences}})
        ).json()
        assert response["status"].get("authenticated", False) is ("audiences" in status)
        assert status.items() <= response["status"].items()


async def test_openid_discovery_publishes_signing_key(rbac: Engine) -> None:
    discovery = await send(rbac, "root", "GET", "/.well-known/openid-configuration")
    assert (discovery.status, discovery.header("content-type")) == (200, "application/json")
    assert discovery.header("cache-control") == "public, max-age=3600"
    assert discovery.json() == {
        "issuer": f"{SERVICE}.cluster.local",
        "jwks_uri": f"https://127.0.0.1:{rbac.port}/openid/v1/jwks",
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["RS256"],
    }
    keys = await send(rbac, "root", "GET", "/openid/v1/jwks")
    assert (keys.status, keys.header("content-type")) == (200, "application/jwk-set+json")
    assert [key["kty"] for key in keys.json()["keys"]] == ["RSA"]
    assert (await send(rbac, "root", "POST", "/openid/v1/jwks")).status == 405
    assert (await send(rbac, "ann-token", "GET", "/openid/v1/jwks")).status == 403
    assert "/openid/v1/jwks" in (await send(rbac, "root", "GET", "/")).json()["paths"]


async def test_deleting_bound_object_invalidates_token(rbac: Engine) -> None:
    client = rbac.client
    await client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    await client.create(PODS, "default", pod("p", spec={"serviceAccountName": "robot"}))
    await client.create(SECRETS, "default", {"metadata": {"name": "s"}})
    for resource, kind, name in ((PODS, "Pod", "p"), (SECRETS, "Secret", "s")):
        token = await account_token(rbac, boundObjectRef={"apiVersion": "v1", "kind": kind, "name": name})
        assert (await send(rbac, token, "GET", "/api")).status == 200
        await client.delete(resource, "default", name, options={"gracePeriodSeconds": 0})
        assert (await send(rbac, token, "GET", "/api")).status == 401, kind


async def test_invalid_service_account_token_does_not_fall_back_to_admin() -> None:
    async with bare_cluster(clock="virtual", authorization_mode="RBAC") as cluster:
        await cluster.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        token = await account_token(cluster, expirationSeconds=600)
        assert (await send(cluster, "", "GET", "/api/v1/nodes")).status == 200
        assert (await send(cluster, "whatever", "GET", "/api/v1/nodes")).status == 200
        assert (await send(cluster, token, "GET", "/api/v1/nodes")).status == 403
        assert (await send(cluster, f"{token}x", "GET", "/api/v1/nodes")).status == 401
        await cluster.advance(600)
        assert (await send(cluster, token, "GET", "/api/v1/nodes")).status == 401


async def test_always_deny_exempts_administrators() -> None:
    async with bare_cluster(clock="virtual", authorization_mode="AlwaysDeny") as cluster:
        assert (await send(cluster, "", "GET", "/api/v1/nodes")).status == 200
        denied = await send(cluster, "", "GET", "/api/v1/nodes", Impersonate_User="ann")
        assert denied.json()["message"].endswith("at the cluster scope: Everything is forbidden.")
        assert cluster.store.count((GROUP, "clusterroles")) == 0
