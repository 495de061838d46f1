"""What kube32's own `tests/integration/` asserts about its API, and the requests of its quick start."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import CONTROL_PLANE, WORKER, wasm_pod
from tests.support.wire import connected

PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
NODES = "/api/v1/nodes"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
REASONS = {400: "BadRequest", 404: "NotFound", 405: "MethodNotAllowed"}
both_modes = pytest.mark.parametrize("cluster", [False, True], ids=["default", "strict"], indirect=True)

ERRORS = [
    (400, "POST", PODS, b""),
    (400, "POST", DEPLOYMENTS, b""),
    (400, "POST", NODES, b""),
    (400, "PUT", f"{PODS}/any", b""),
    (400, "POST", PODS, b"{}"),
    (400, "POST", PODS, {"metadata": {"name": "p"}, "spec": {}}),
    (400, "POST", PODS, {"metadata": {"name": "p"}, "spec": {"containers": "text"}}),
    (400, "POST", PODS, b'{"kind": "Pod", "metadata": {"na'),
    (400, "POST", PODS, b"{kind: Pod}"),
    (400, "POST", PODS, b"\0\xff\xfe"),
    (400, "PUT", f"{PODS}/any", b"text"),
    (400, "PATCH", f"{PODS}/any", b'{"metadata": {},}'),
    (404, "GET", f"{PODS}/missing", None),
    (404, "DELETE", f"{PODS}/missing", None),
    (404, "GET", f"{NODES}/missing", None),
    (404, "GET", f"{DEPLOYMENTS}/missing", None),
    (404, "GET", f"{DEPLOYMENTS}/missing/scale", None),
    (404, "GET", "/api/v1/namespaces/default/unknown", None),
    (405, "POST", "/version", {}),
    (405, "DELETE", "/api/v1", None),
    (405, "DELETE", "/apis", None),
    (405, "PUT", NODES, {"kind": "NodeList"}),
    (405, "PUT", DEPLOYMENTS, {"kind": "DeploymentList"}),
    (405, "POST", f"{NODES}/{CONTROL_PLANE}", {"metadata": {"name": "n"}}),
]


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", strict=getattr(request, "param", True)) as cluster:
        yield cluster


@pytest.fixture
async def api(cluster):
    async with connected(cluster.port) as connection:
        yield connection


async def test_errors_are_status_objects_with_kube32s_codes(api):
    differences = []
    for code, method, path, body in ERRORS:
        response = await api(method, path, body, Content_Type="application/json")
        if response.status != code or f'"reason":"{REASONS[code]}"'.encode() not in response.body:
            differences.append((method, path, body, response.status, response.body[:120]))
    assert not differences


@both_modes
async def test_deployment_status_has_zero_counts_and_stays_unchanged(cluster, api):
    await api("POST", DEPLOYMENTS, objects.deployment("d", 0))
    await cluster.advance(2)
    before = (await api("GET", f"{DEPLOYMENTS}/d")).json()
    counts = {name: value for name, value in before["status"].items() if name.lower().endswith("replicas")}
    assert counts == {"replicas": 0, "updatedReplicas": 0, "readyReplicas": 0, "availableReplicas": 0}
    await cluster.advance(30)
    assert (await api("PUT", f"{DEPLOYMENTS}/d", before)).json() == before
    assert (await api("DELETE", f"{DEPLOYMENTS}/d")).json()["kind"] == "Status"


@both_modes
async def test_status_put_needs_no_metadata_and_keeps_the_labels(api):
    await api("POST", PODS, wasm_pod(labels={"app": "a"}))
    updated = (await api("PUT", f"{PODS}/p/status", {"status": {"phase": "Succeeded"}})).json()
    assert (updated["status"]["phase"], updated["metadata"]["labels"]) == ("Succeeded", {"app": "a"})
    node = (await api("PUT", f"{NODES}/{WORKER}/status", {"status": {"capacity": {"memory": "1Ki"}}})).json()
    assert node["metadata"]["labels"]["kube32.io/board"] == "cardputer"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (NODES, {"NAME", "STATUS", "ROLES", "AGE", "VERSION", "INTERNAL-IP", "OS-IMAGE"}),
        (PODS, {"NAME", "READY", "STATUS", "RESTARTS", "AGE"}),
        (DEPLOYMENTS, {"NAME", "READY", "UP-TO-DATE", "AVAILABLE"}),
    ],
)
async def test_table_columns_are_in_upper_case(api, path, expected):
    table = (await api("GET", path, Accept=TABLE)).json()
    assert expected <= {column["name"] for column in table["columnDefinitions"]}


async def test_malformed_accept_headers_are_served(api):
    for accept in ("application/json;as=Table;v=v1, application/json", "as=Table", "invalid/mime;;"):
        assert (await api("GET", NODES, Accept=accept)).status == 200


@both_modes
async def test_pods_of_the_quick_start_fit_on_the_default_boards(cluster, api):
    assert (await api("PUT", f"{NODES}/{WORKER}/proxy/storage/volumes/tessera-db/log", b"data")).json()["bytes"] == 4
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "tessera-db"}}]
    for name, node, requests, extra in (
        ("tessera-db", WORKER, {"memory": "8Ki", "hardware.kube32.io/sd": "1"}, {"volumes": volumes}),
        ("tessera-hud", WORKER, {"memory": "1Ki", "hardware.kube32.io/tft-display": "1"}, {}),
        ("tessera-api", CONTROL_PLANE, {"memory": "16Ki", "esp32.io/psram": "1280Ki"}, {}),
        ("tessera-web", CONTROL_PLANE, {"memory": "4Ki"}, {}),
        ("echo", CONTROL_PLANE, {"memory": "64Ki"}, {}),
    ):
        spec = extra | {"nodeSelector": {"kubernetes.io/hostname": node}}
        pod = wasm_pod(name, requests=requests, container={"image": f"wasm://embedded/{name}:v1"}, spec=spec)
        created = await api("POST", PODS, pod)
        assert (created.status, created.header("Warning")) == (201, "")
    await cluster.advance(5)
    assert [pod["status"]["phase"] for pod in (await api("GET", PODS)).json()["items"]] == ["Running"] * 5
