"""Test token requests, connect subresources, legacy bindings and local access reviews."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service_account_tokens import verify_token
from kube32_sim.apiserver.registry import connections, subresources
from kube32_sim.client import ENDPOINTS, NODES, PODS, SECRETS, SERVICE_ACCOUNTS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import patch_pod_status
from tests.support.objects import node, pod
from tests.support.webhook import expect_api_error
from tests.support.wire import RawConnection


async def request_token(cluster: Engine, reference: JsonObject | None = None, **metadata: Any) -> JsonObject:
    spec = {} if reference is None else {"boundObjectRef": {"apiVersion": "v1", **reference}}
    body: JsonObject = {"metadata": metadata, "spec": spec}
    return await subresources.create(cluster.registry, write_request(cluster, SERVICE_ACCOUNTS, "sa", "token"), body)


async def create_objects(cluster: Engine) -> None:
    client = cluster.client
    await client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "sa"}})
    await client.create(SECRETS, "default", {"metadata": {"name": "s"}})
    await client.create(NODES, "", node("n"))
    await client.create(PODS, "default", pod("mine", spec={"serviceAccountName": "sa"}))


@pytest.mark.parametrize(("kind", "name"), [("Pod", "mine"), ("Secret", "s"), ("Node", "n")])
async def test_token_claims_include_bound_object(cluster: Engine, kind: str, name: str) -> None:
    await create_objects(cluster)
    resource, namespace = {"Pod": (PODS, "default"), "Secret": (SECRETS, "default"), "Node": (NODES, "")}[kind]
    uid = (await cluster.client.get(resource, namespace, name))["metadata"]["uid"]
    response = await request_token(cluster, {"kind": kind, "name": name, "uid": uid})
    claims = verify_token(response["status"]["token"], cluster.registry.signing_key)
    assert claims is not None
    assert claims["kubernetes.io"][kind.lower()] == {"name": name, "uid": uid}


@pytest.mark.parametrize(("kind", "plural"), [("Secret", "secrets"), ("Node", "nodes")])
async def test_token_cannot_be_bound_to_missing_object(cluster: Engine, kind: str, plural: str) -> None:
    await create_objects(cluster)
    error = await expect_api_error(request_token(cluster, {"kind": kind, "name": "none"}))
    assert (error.code, error.message) == (404, f'{plural} "none" not found')


async def test_token_cannot_be_bound_to_secret_with_other_uid(cluster: Engine) -> None:
    await create_objects(cluster)
    error = await expect_api_error(request_token(cluster, {"kind": "Secret", "name": "s", "uid": "x"}))
    assert error.code == 409
    assert 'on Secret "s": the UID in the bound object reference (x) does not match' in error.message


async def test_token_request_must_be_in_namespace_of_account(cluster: Engine) -> None:
    await create_objects(cluster)
    error = await expect_api_error(request_token(cluster, namespace="other"))
    assert error.code == 400
    assert "does not match the namespace sent on the request" in error.message


SPECS: dict[str, JsonObject] = {
    "one": {},
    "two": {"containers": [{"name": name, "image": "i"} for name in ("a", "b")]},
}


@pytest.mark.parametrize(
    ("name", "subresource", "message"),
    [
        ("one", "proxy", "address not allowed"),
        ("http:one:80", "proxy", "address not allowed"),
        ("ftp:one:80", "proxy", 'invalid pod request "ftp:one:80"'),
        ("a:b:c:d", "proxy", 'invalid pod request "a:b:c:d"'),
    ],
)
async def test_invalid_pod_connection_returns_400(cluster: Engine, name: str, subresource: str, message: str) -> None:
    for object_name, spec in SPECS.items():
        await cluster.client.create(PODS, "default", pod(object_name, spec=spec))
    with pytest.raises(ApiError) as caught:
        await connections.build_proxy_error(cluster.registry, write_request(cluster, PODS, name, subresource))
    assert (caught.value.code, caught.value.message) == (400, message)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("name", "code", "message"),
    [
        ("none", 404, 'endpoints "none" not found'),
        ("none:80", 404, 'services "none" not found'),
        ("alone", 404, 'endpoints "alone" not found'),
        ("alone:80", 404, 'endpoints "alone" not found'),
        ("ftp:s:80", 400, 'invalid service request "ftp:s:80"'),
        ("s:80", 501, "proxy is not supported: service s is simulated and has no network"),
        ("http:s:web", 501, "proxy is not supported: service s is simulated and has no network"),
    ],
)
async def test_service_proxy_resolves_target_before_returning_501(
    cluster: Engine, name: str, code: int, message: str
) -> None:
    client = cluster.client
    for object_name in ("s", "alone"):
        await client.create(SERVICES, "default", {"metadata": {"name": object_name}, "spec": {"ports": [{"port": 80}]}})
    await client.create(ENDPOINTS, "default", {"metadata": {"name": "s"}})
    try:
        error = await connections.build_proxy_error(cluster.registry, write_request(cluster, SERVICES, name, "proxy"))
    except ApiError as raised:
        error = raised
    assert (error.code, error.message) == (code, message)


async def test_valid_pod_connection_returns_501(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    await cluster.client.create(NODES, "", node("n"))
    await patch_pod_status(cluster, "p", podIP="10.0.0.1", podIPs=[{"ip": "10.0.0.1"}])
    error = await connections.build_proxy_error(cluster.registry, write_request(cluster, PODS, "p", "proxy"))
    assert (error.code, error.reason) == (501, "NotImplemented")


async def test_proxy_rejects_pod_with_special_address(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p"))
    for address in ("127.0.0.1", "169.254.0.1", "224.0.0.1", "0.0.0.0"):
        await patch_pod_status(cluster, "p", podIP=address, podIPs=[{"ip": address}])
        with pytest.raises(ApiError, match="address not allowed"):
            await connections.build_proxy_error(cluster.registry, write_request(cluster, PODS, "p", "proxy"))


async def test_legacy_bindings_resource_binds_pod(bare: Engine, wire: RawConnection) -> None:
    await bare.client.create(PODS, "default", pod("p"))
    path = "/api/v1/namespaces/default/bindings"
    body = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}
    assert (await wire("POST", path, body)).json()["code"] == 201
    assert (await bare.client.get(PODS, "default", "p"))["spec"]["nodeName"] == "n1"
    assert "already assigned" in (await wire("POST", path, body)).json()["message"]


async def test_local_access_review_uses_path_namespace(wire: RawConnection) -> None:
    path = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews"
    spec = {"user": "u", "resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "default"}}
    response = (await wire("POST", path, {"spec": spec})).json()
    assert response["metadata"] == {"namespace": "default"}
    assert not response["status"]["allowed"]
    body = {"metadata": {"namespace": "other"}, "spec": spec}
    assert "does not match the namespace sent on the request" in (await wire("POST", path, body)).json()["message"]
