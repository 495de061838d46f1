"""Test the warning about a deletion whose dependents would fare otherwise on kube32."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod

APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
ORPHAN = {"propagationPolicy": "Orphan"}


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", **getattr(request, "param", {"firmware": "0.2"})) as cluster:
        yield cluster


async def create_web(api, cluster, plural):
    web = objects.workload("web", template=wasm_pod(labels={"app": "web"}), replicas=1)
    created = await api("POST", f"{APPS}/{plural}", web)
    await cluster.advance(2)
    return created.json()


async def create_owned_config_map(api, *owners):
    references = [
        {
            "apiVersion": owner["apiVersion"],
            "kind": owner["kind"],
            **{key: owner["metadata"][key] for key in ("name", "uid")},
        }
        for owner in owners
    ]
    await api("POST", CONFIG_MAPS, {"metadata": {"name": "result", "ownerReferences": references}})


@pytest.mark.parametrize("cluster", [{}, {"firmware": "0.1"}, {"firmware": "0.2"}], indirect=True, ids=str)
async def test_orphaning_names_the_pods_that_a_board_would_delete(api, cluster):
    await create_web(api, cluster, "deployments")
    warning = (await api("DELETE", f"{APPS}/deployments/web", ORPHAN)).header("Warning")
    assert "kube32 ignores --cascade=orphan for a Deployment, so real boards would delete" in warning
    assert "pod/web-" in warning


@pytest.mark.parametrize(
    ("cluster", "plural", "options"),
    [
        pytest.param({"firmware": "0.2"}, "deployments", None, id="background"),
        pytest.param({"firmware": "0.2"}, "replicasets", ORPHAN, id="standalone ReplicaSet"),
        pytest.param({"firmware": "0.2", "strict": True}, "deployments", ORPHAN, id="strict"),
        pytest.param({"profile": "kubernetes"}, "deployments", ORPHAN, id="Kubernetes"),
    ],
    indirect=["cluster"],
)
async def test_deletion_with_the_real_outcome_gets_no_warning(api, cluster, plural, options):
    await create_web(api, cluster, plural)
    assert (await api("DELETE", f"{APPS}/{plural}/web", options)).header("Warning") == ""


@pytest.mark.parametrize("cluster", [{}, {"firmware": "0.2"}], indirect=True, ids=str)
async def test_deleting_a_node_gets_no_warning_about_its_lease(api, cluster):
    await cluster.advance(15)
    lease = await api("GET", f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{WORKER}")
    assert lease.json()["metadata"]["ownerReferences"][0]["kind"] == "Node"
    assert (await api("DELETE", f"/api/v1/nodes/{WORKER}")).header("Warning") == ""


async def test_deleting_a_job_names_the_config_map_that_a_board_would_keep(api):
    job = await api(
        "POST", f"{BATCH}/jobs", objects.job("task", {"spec": wasm_pod(spec={"restartPolicy": "Never"})["spec"]})
    )
    await create_owned_config_map(api, job.json())
    warning = (await api("DELETE", f"{BATCH}/jobs/task")).header("Warning")
    assert "real boards would keep what is deleted here with its owner: configmap/result" in warning


async def test_warning_covers_the_dependents_of_dependents(api, cluster):
    await create_web(api, cluster, "deployments")
    [pod] = (await api("GET", "/api/v1/namespaces/default/pods")).json()["items"]
    await create_owned_config_map(api, {"apiVersion": "v1", "kind": "Pod", **pod})
    assert "configmap/result" in (await api("DELETE", f"{APPS}/deployments/web")).header("Warning")


async def test_dependent_that_another_owner_keeps_gets_no_warning(api, cluster):
    owners = [await create_web(api, cluster, plural) for plural in ("deployments", "replicasets")]
    await create_owned_config_map(api, *owners)
    assert (await api("DELETE", f"{APPS}/deployments/web")).header("Warning") == ""


async def test_orphaning_a_dependent_that_a_board_keeps_too_gets_no_warning(api):
    owner = await api("POST", CONFIG_MAPS, {"metadata": {"name": "owner"}})
    await create_owned_config_map(api, owner.json())
    assert (await api("DELETE", f"{CONFIG_MAPS}/owner", ORPHAN)).header("Warning") == ""
