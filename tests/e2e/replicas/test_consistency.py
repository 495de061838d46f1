"""Test that replicas sharing an etcd agree on types, policies, tokens and allocations."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.crds import ANY_OBJECT_SCHEMA, custom_object, definition, version
from tests.support.etcd import Etcd
from tests.support.http import Http
from tests.support.kubectl import Kubectl
from tests.support.replicas import STABLE, Replica, Replicas, running_replicas
from tests.support.waiting import until

pytestmark = pytest.mark.slow

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SERVICES = "/api/v1/namespaces/default/services"
MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def replicas(tmp_path_factory: pytest.TempPathFactory, etcd: Etcd) -> Iterator[Replicas]:
    directory = tmp_path_factory.mktemp("replicas")
    with running_replicas(directory, f"{etcd.url}/serving", 3, *STABLE, "--nodes", "2") as started:
        yield started


@pytest.fixture
def clients(replicas: Replicas) -> list[Http]:
    """Return a client for each replica, with the leader's last."""
    leader = replicas.leader()
    return [replica.http() for replica in (*replicas.others(leader), leader)]


def status(client: Http, path: str) -> int:
    code: int = client.request("GET", path)[0]
    return code


def wait_for_status(clients: list[Http], path: str, code: int) -> None:
    until(lambda: all(status(client, path) == code for client in clients), f"{path} returns {code} on all replicas")


def test_crd_changes_propagate_to_all_replicas(clients: list[Http]) -> None:
    first, second, leader = clients
    v1 = version("v1", schema=ANY_OBJECT_SCHEMA)
    v2 = version("v2", schema=ANY_OBJECT_SCHEMA, stored=False)
    first.post(DEFINITIONS, definition("lasers", "Laser", v1))
    lasers = "/apis/example.com/v1/namespaces/default/lasers"
    wait_for_status(clients, lasers, 200)
    second.post(lasers, custom_object("red", "Laser", power=3))
    assert until(lambda: leader.request("GET", f"{lasers}/red"), "the leader responds")[0] in (200, 404)
    until(lambda: status(leader, f"{lasers}/red") == 200, "the object is known")

    leader("PATCH", f"{DEFINITIONS}/lasers.example.com", {"spec": {"versions": [v1, v2]}})
    until(lambda: status(first, lasers.replace("v1", "v2", 1)) == 200, "the new version is served")
    until(lambda: status(second, f"{lasers.replace('v1', 'v2', 1)}/red") == 200, "the object is served in v2")
    api_services = "/apis/apiregistration.k8s.io/v1/apiservices"
    assert {status(first, f"{api_services}/{name}.example.com") for name in ("v1", "v2")} == {200}
    first("PATCH", f"{DEFINITIONS}/lasers.example.com", {"spec": {"versions": [v1]}})
    until(lambda: status(second, lasers.replace("v1", "v2", 1)) == 404, "v2 is no longer served")
    until(lambda: status(leader, f"{api_services}/v2.example.com") == 404, "the v2 APIService is deleted")

    second("DELETE", f"{DEFINITIONS}/lasers.example.com")
    wait_for_status(clients, lasers, 404)
    until(lambda: status(first, f"{api_services}/v1.example.com") == 404, "the v1 APIService is deleted")
    assert "lasers" not in json.dumps(
        first.get("/apis/example.com/v1") if status(first, "/apis/example.com/v1") == 200 else {}
    )


def test_replicas_generate_unique_pod_names_and_do_not_overcommit_nodes(clients: list[Http]) -> None:
    spec = {"containers": [{"name": "c", "image": "i", "resources": {"requests": {"esp32.io/gpio": "9"}}}]}
    pods = [
        client.post(PODS, {"metadata": {"generateName": "many-"}, "spec": spec}) for _ in range(4) for client in clients
    ]
    assert len({pod["metadata"]["uid"] for pod in pods}) == len({pod["metadata"]["name"] for pod in pods}) == 12
    bound = [pod["spec"].get("nodeName", "") for pod in pods]
    capacity = int(clients[0].get("/api/v1/nodes/esp32-node-01")["status"]["capacity"]["esp32.io/gpio"]) // 9
    assert bound[0]
    assert max(map(bound.count, set(bound) - {""})) <= capacity
    for pod in pods:
        clients[0]("DELETE", f"{PODS}/{pod['metadata']['name']}?gracePeriodSeconds=0")


def test_replicas_allocate_unique_cluster_ips_and_node_ports(clients: list[Http]) -> None:
    spec = {"type": "NodePort", "ports": [{"port": 80}], "selector": {"app": "x"}}
    created = [
        client.post(SERVICES, {"metadata": {"generateName": "s-"}, "spec": spec})
        for _ in range(4)
        for client in clients
    ]
    assert len({service["spec"]["clusterIP"] for service in created}) == len(created)
    assert len({service["spec"]["ports"][0]["nodePort"] for service in created}) == len(created)
    names = [service["metadata"]["name"] for service in created]
    wait_for_status(clients, f"{SERVICES}/{names[-1]}", 200)
    for client in clients:
        assert {status(client, f"/api/v1/namespaces/default/endpoints/{name}") for name in names} == {200}
    endpoints = [client.get(f"/api/v1/namespaces/default/endpoints/{names[0]}") for client in clients]
    assert len({item["metadata"]["uid"] for item in endpoints}) == 1
    for name in names:
        clients[0]("DELETE", f"{SERVICES}/{name}")


def test_only_one_concurrent_request_gets_a_specific_cluster_ip(clients: list[Http]) -> None:
    def create(client: Http, name: str, address: str) -> int:
        body = {"metadata": {"name": name}, "spec": {"clusterIP": address, "ports": [{"port": 80}]}}
        return int(client.request("POST", SERVICES, body)[0])

    with ThreadPoolExecutor(len(clients)) as pool:
        for number in range(1, 13):
            names = [f"same-{number}-{index}" for index in range(len(clients))]
            codes = list(pool.map(create, clients, names, [f"10.96.99.{number}"] * len(clients)))
            assert sorted(codes) == [201, 422, 422]


def test_concurrent_allocation_leaks_no_ip_addresses(clients: list[Http]) -> None:
    def create(client: Http) -> list[str]:
        body = {"metadata": {"generateName": "many-"}, "spec": {"ports": [{"port": 80}]}}
        return [client.post(SERVICES, body)["spec"]["clusterIP"] for _ in range(15)]

    with ThreadPoolExecutor(len(clients)) as pool:
        assigned = [address for batch in pool.map(create, clients) for address in batch]
    assert len(set(assigned)) == len(assigned) == 45

    def allocated() -> set[str]:
        listed = clients[0].get("/apis/networking.k8s.io/v1/ipaddresses")["items"]
        return {item["metadata"]["name"] for item in listed}

    def in_use() -> set[str]:
        return {item["spec"]["clusterIP"] for item in clients[0].get("/api/v1/services")["items"]}

    until(lambda: allocated() == in_use() >= set(assigned), "IPAddresses match the Services")


def test_concurrent_creates_do_not_exceed_quota(clients: list[Http], replicas: Replicas) -> None:
    clients[0].post("/api/v1/namespaces", {"metadata": {"name": "tight"}})
    secrets = "/api/v1/namespaces/tight/secrets"
    hard = {"metadata": {"name": "few"}, "spec": {"hard": {"secrets": "10"}}}
    clients[0].post("/api/v1/namespaces/tight/resourcequotas", hard)
    wait_for_status(clients, "/api/v1/namespaces/tight/resourcequotas/few", 200)

    def create(replica: Replica) -> list[int]:
        client = replica.http()
        return [client.request("POST", secrets, {"metadata": {"generateName": "s-"}})[0] for _ in range(8)]

    with ThreadPoolExecutor() as pool:
        codes = [code for batch in pool.map(create, [*replicas] * 3) for code in batch]
    assert Counter(codes) == {201: 10, 403: 62}
    until(lambda: len(clients[1].get(secrets)["items"]) == 10, "all Secrets are visible")


def test_admission_policy_applies_on_all_replicas(clients: list[Http]) -> None:
    first, second, _ = clients
    group = "/apis/admissionregistration.k8s.io/v1"
    rules = [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}]
    validations = [{"expression": "!object.metadata.name.startsWith('bad')", "message": "no bad ones"}]
    spec = {"matchConstraints": {"resourceRules": rules}, "validations": validations}
    first.post(f"{group}/validatingadmissionpolicies", {"metadata": {"name": "good"}, "spec": spec})
    binding = {"policyName": "good", "validationActions": ["Deny"]}
    first.post(f"{group}/validatingadmissionpolicybindings", {"metadata": {"name": "good"}, "spec": binding})

    def is_denied() -> bool:
        code, response = second.request("POST", MAPS, {"metadata": {"generateName": "bad-"}})
        return code == 422 and "no bad ones" in response["message"]

    until(is_denied, "the policy is enforced")
    second("DELETE", f"{group}/validatingadmissionpolicies/good")
    until(lambda: first.request("POST", MAPS, {"metadata": {"generateName": "bad-"}})[0] == 201, "the deletion applies")
    first("DELETE", f"{group}/validatingadmissionpolicybindings/good")


def test_tokens_and_role_bindings_apply_on_all_replicas(clients: list[Http]) -> None:
    first, second, _ = clients
    accounts = "/api/v1/namespaces/default/serviceaccounts"
    first.post(accounts, {"metadata": {"name": "reader"}})
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
    token = first.post(f"{accounts}/reader/token", request)["status"]["token"]
    headers = {"Authorization": f"Bearer {token}"}

    def read_status() -> int:
        code: int = second.request("GET", "/api/v1/namespaces/default/secrets", headers=headers)[0]
        return code

    until(lambda: read_status() == 403, "another replica authenticates the token")
    subject = {"kind": "ServiceAccount", "name": "reader", "namespace": "default"}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "admin"}
    bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
    first.post(bindings, {"metadata": {"name": "reader"}, "subjects": [subject], "roleRef": role})
    until(lambda: read_status() == 200, "the binding grants access")
    first("DELETE", f"{bindings}/reader")
    until(lambda: read_status() == 403, "the deletion applies")


def test_exactly_one_replica_reports_leadership(clients: list[Http]) -> None:
    matches = [
        re.search(r"^leader_election_master_status.* (\d)\.0$", client.get("/metrics"), re.M) for client in clients
    ]
    assert [match and match[1] for match in matches] == ["0", "0", "1"]


def test_kubectl_works_with_any_replica(replicas: Replicas, tmp_path: Path) -> None:
    tools = [Kubectl(replica.kubeconfig, tmp_path) for replica in replicas]
    tools[0]("create", "deployment", "web", "--image=i", "--replicas=3")
    tools[1]("rollout", "status", "deployment/web")
    assert tools[2]("get", "deployment", "web", "-o", "jsonpath={.status.availableReplicas}") == "3"
    tools[2]("delete", "deployment", "web")


def test_not_older_than_read_sees_write_from_another_replica(clients: list[Http]) -> None:
    for number in range(20):
        created = clients[number % 3].post(MAPS, {"metadata": {"name": f"m-{number}"}})
        revision = created["metadata"]["resourceVersion"]
        listed = clients[(number + 1) % 3].get(f"{MAPS}?resourceVersion={revision}&resourceVersionMatch=NotOlderThan")
        assert f"m-{number}" in {item["metadata"]["name"] for item in listed["items"]}
    for number in range(20):
        clients[0]("DELETE", f"{MAPS}/m-{number}")
