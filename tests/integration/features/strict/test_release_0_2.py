"""Test how 0.2's refusals reach each kind of client. The conformance suite compares the rules with the release."""

import pytest

from kube32_sim import ApiError, Cluster
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod

PODS = "/api/v1/namespaces/default/pods"
APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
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


def claim_with_null_class(name="data"):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Ki"}}, "storageClassName": None}
    return objects.manifest("PersistentVolumeClaim", name, spec=spec)


async def test_refusal_of_a_null_names_the_field_and_a_remedy(api):
    response = await api("POST", CLAIMS, claim_with_null_class())
    assert response.status == 422
    assert response.json()["message"] == (
        "kube32 allows no null in spec.storageClassName (remove the field, or give it a value)"
    )


@without_strict
async def test_refused_null_gets_a_warning(api):
    response = await api("POST", CLAIMS, claim_with_null_class())
    assert response.status == 201
    assert "no null in spec.storageClassName" in response.header("Warning")


@pytest.mark.parametrize("strict", [False, True])
def test_null_in_an_apply_removes_a_probe(strict):
    with Cluster(clock="virtual", firmware="0.2", strict=strict) as cluster:
        for probe in ({"httpGet": {"port": 80}}, None):
            template = wasm_pod(labels={"app": "web"}, container={"livenessProbe": probe})
            [applied] = cluster.apply(objects.with_kind("Deployment", objects.workload("web", template=template)))
    assert "livenessProbe" not in applied["spec"]["template"]["spec"]["containers"][0]


def test_handle_refuses_a_null_in_a_creation_but_not_in_an_apply():
    with Cluster(clock="virtual", firmware="0.2", strict=True) as cluster:
        with pytest.raises(ApiError, match=r"no null in spec\.storageClassName"):
            cluster.create(claim_with_null_class())
        assert cluster.apply(claim_with_null_class())[0]["spec"]["storageClassName"] == "kube32-local"


async def test_preview_warns_about_a_null_that_kubectl_apply_would_drop(api):
    response = await api("POST", PREVIEWS, {"spec": {"objects": [claim_with_null_class()]}})
    assert response.status == 201
    assert "would reject this object from Helm 3" in "\n".join(response.json()["status"]["warnings"])


@without_strict
async def test_strict_preview_rejects_on_delete_beside_rolling_update(api):
    strategy = {"type": "OnDelete", "rollingUpdate": {"maxUnavailable": 1}}
    template = wasm_pod(labels={"app": "web"})
    daemon_set = objects.with_kind("DaemonSet", objects.workload("web", template=template, updateStrategy=strategy))
    response = await api("POST", PREVIEWS, {"spec": {"strict": True, "objects": [daemon_set]}})
    assert response.status == 422
    assert "beside the type OnDelete" in response.json()["message"]


@without_strict
async def test_removing_a_finalizer_does_not_count_as_adding_the_next(api):
    metadata = {"name": "c", "finalizers": ["example.com/a", "orphan"]}
    config_maps = "/api/v1/namespaces/default/configmaps"
    assert "metadata.finalizers[orphan]" in (await api("POST", config_maps, {"metadata": metadata})).header("Warning")
    patched = await api.merge_patch(f"{config_maps}/c", {"metadata": {"finalizers": ["orphan"]}})
    assert patched.header("Warning") == ""


@pytest.mark.parametrize(
    "spec",
    [
        5,
        {"containers": 5, "volumes": [5, None], "affinity": []},
        {"containers": [5, {"ports": [5, {"protocol": "", "name": []}], "livenessProbe": {"httpGet": {"port": []}}}]},
        {"containers": [{"resources": {"requests": {}, "limits": {"esp32.io/gpio": [], "cpu": {}}}}]},
    ],
)
async def test_body_with_wrong_types_gets_a_client_error(api, spec):
    assert (await api("POST", PODS, {"metadata": {"name": "p"}, "spec": spec})).status in (400, 422)
