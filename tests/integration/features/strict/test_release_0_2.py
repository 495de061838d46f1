"""Test how 0.2's refusals reach each kind of client. The conformance suite compares the rules with the release."""

import pytest

from kube32_sim import ApiError, Cluster
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod

PODS = "/api/v1/namespaces/default/pods"
APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
TCP_PROBE = {"readinessProbe": {"tcpSocket": {"port": 80}}}
without_strict = pytest.mark.parametrize("cluster", [False], indirect=True)


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", firmware="0.2", strict=getattr(request, "param", True)) as cluster:
        yield cluster


def web(kind, container=(), **spec):
    template = wasm_pod(labels={"app": "web"}, container=container)
    return objects.with_kind(kind, objects.workload("web", template=template, replicas=1, **spec))


async def test_refusal_names_the_field_and_a_remedy_and_stores_nothing(api):
    response = await api("POST", PODS, wasm_pod(container=TCP_PROBE))
    assert response.status == 422
    assert response.json()["message"] == (
        'Pod "p" is invalid: spec.containers[0].readinessProbe.tcpSocket: Forbidden: '
        "kube32 runs only httpGet probes; use one, or remove the probe"
    )
    assert (await api("GET", f"{PODS}/p")).status == 404


@without_strict
async def test_refused_field_gets_one_warning_when_it_is_added(api):
    response = await api("POST", f"{APPS}/deployments", web("Deployment", TCP_PROBE))
    assert response.status == 201
    (warning,) = response.headers["warning"]
    assert "spec.template.spec.containers[0].readinessProbe.tcpSocket: real boards would reject this" in warning
    scaled = await api.merge_patch(f"{APPS}/deployments/web", {"spec": {"replicas": 2}})
    assert scaled.header("Warning") == ""


@pytest.mark.parametrize(("path", "code"), [("healthz", 422), ("/a b", 422), ("/a%20b?c=d", 201), ("", 201)])
async def test_path_of_a_probe_must_be_absolute_and_encoded(api, path, code):
    probe = {"readinessProbe": {"httpGet": {"port": 80, "path": path}}}
    assert (await api("POST", PODS, wasm_pod(container=probe))).status == code


@pytest.mark.parametrize("cluster", [False, True], indirect=True)
async def test_claim_without_a_class_counts_against_the_quota_of_the_default_class(api, cluster):
    core = "/api/v1/namespaces/default"
    hard = {"kube32-local.storageclass.storage.k8s.io/persistentvolumeclaims": "1"}
    await api("POST", f"{core}/resourcequotas", {"metadata": {"name": "flash"}, "spec": {"hard": hard}})
    await cluster.advance(1)
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Ki"}}}
    first = await api("POST", f"{core}/persistentvolumeclaims", {"metadata": {"name": "a"}, "spec": spec})
    assert first.json()["spec"]["storageClassName"] == "kube32-local"
    second = await api("POST", f"{core}/persistentvolumeclaims", {"metadata": {"name": "b"}, "spec": spec})
    assert second.status == 403


@pytest.mark.parametrize(
    ("image", "spec", "warning"),
    [
        ("wasm://embedded/absent", {}, "this pod stays Pending"),
        ("wasm://embedded/absent", {"nodeName": WORKER}, "a board fails this pod with ErrImagePull"),
        ("wasm://absent", {}, "a board fails this pod with ErrImagePull"),
    ],
)
async def test_warning_about_a_missing_module_says_whether_the_pod_reaches_a_board(api, image, spec, warning):
    response = await api("POST", PODS, wasm_pod(container={"image": image}, spec=spec))
    assert warning in response.header("Warning")


async def test_patch_that_adds_a_refused_field_is_refused(api):
    await api("POST", f"{APPS}/deployments", web("Deployment"))
    response = await api.merge_patch(f"{APPS}/deployments/web", web("Deployment", TCP_PROBE))
    assert response.status == 422


async def test_job_can_be_sent_back_with_the_defaults_of_the_server(api):
    job = objects.job("task", wasm_pod(spec={"restartPolicy": "Never"}))
    assert (await api("POST", f"{BATCH}/jobs", job)).status == 201
    stored = (await api("GET", f"{BATCH}/jobs/task")).json()
    del stored["metadata"]["resourceVersion"]
    assert (await api("PUT", f"{BATCH}/jobs/task", stored)).status == 200


@without_strict
async def test_what_the_release_honors_gets_no_warning(api):
    probe = {"readinessProbe": {"httpGet": {"port": 80}}}
    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    deployment = web("Deployment", probe, minReadySeconds=5, strategy=strategy)
    assert (await api("POST", f"{APPS}/deployments", deployment)).header("Warning") == ""
    assert (await api("POST", f"{APPS}/statefulsets", web("StatefulSet", serviceName="web"))).header("Warning") == ""


@without_strict
async def test_ignored_field_in_the_template_of_a_cron_job_gets_a_warning(api):
    template = wasm_pod(container={"args": ["fast"]}, spec={"restartPolicy": "Never", "priorityClassName": "high"})
    spec = {"schedule": "@daily", "jobTemplate": {"spec": {"template": template}}}
    response = await api("POST", f"{BATCH}/cronjobs", {"metadata": {"name": "daily"}, "spec": spec})
    warnings = " ".join(response.headers["warning"])
    assert "].args: a board starts a module without arguments" in warnings
    assert "real kube32 ignores spec.jobTemplate.spec.template.spec.priorityClassName" in warnings


@pytest.mark.parametrize(
    "spec",
    [
        None,
        {"template": {"spec": {"containers": [None], "volumes": [None]}}, "volumeClaimTemplates": [None]},
        {"template": {"spec": {"containers": [{"ports": [None], "volumeMounts": [None], "livenessProbe": {}}]}}},
        {"template": {"spec": {"containers": [{"resources": {"limits": {"cpu": "5KB", "esp32.io/gpio": None}}}]}}},
    ],
)
async def test_incomplete_object_gets_an_ordinary_error(api, spec):
    response = await api("POST", f"{APPS}/statefulsets", {"metadata": {"name": "db"}, "spec": spec})
    assert response.status in (400, 422)


def test_strict_handle_is_refused_as_a_client_is():
    with Cluster(clock="virtual", firmware="0.2", strict=True) as cluster:
        with pytest.raises(ApiError, match="kube32 runs only httpGet probes"):
            cluster.apply(web("Deployment", TCP_PROBE))
        cluster.apply(web("Deployment"))
        cluster.wait_for("deployment/web", "condition=Available")
        (replica_set,) = cluster.list("replicasets")
        with pytest.raises(ApiError, match="only a Deployment write its ReplicaSets"):
            cluster.delete(f"replicaset/{replica_set['metadata']['name']}")


def test_handle_is_warned_without_strict(caplog):
    with Cluster(clock="virtual", firmware="0.2") as cluster:
        cluster.apply(web("Deployment", TCP_PROBE))
    assert "real boards would reject this request, because kube32 runs only httpGet probes" in caplog.text
