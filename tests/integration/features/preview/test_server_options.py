"""Test that the command line previews a simulator, or its snapshot, with that simulator's own options."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import nodes_of, requesting, status_of, web
from tests.support import objects
from tests.support.objects import named_pod


@pytest.fixture(
    params=["", *(pytest.param(name, marks=pytest.mark.slow) for name in ("cluster.jsonl", "cluster.yaml"))]
)
def preview_server(request, tmp_path, run_cli):
    """Return a function that previews manifests on a new simulator or on its snapshot."""

    def run(manifests, *flags, existing=(), **options):
        with Cluster(clock="virtual", **options) as cluster:
            for obj in existing:
                cluster.apply(obj)
            cluster.advance(15)
            source = ["--server", cluster.url]
            if request.param:
                snapshot = tmp_path / request.param
                snapshot.unlink(missing_ok=True)
                assert run_cli("snapshot", "save", str(snapshot), *source).exit_code == 0
                source = ["--nodes", str(snapshot)]
            return run_cli(
                "preview", *source, "-f", write_export(tmp_path / "app.json", manifests), "-o", "json", *flags
            )

    return run


def test_scheduler_config_applies(preview_server):
    fit = {"name": "NodeResourcesFit", "args": {"scoringStrategy": {"type": "MostAllocated"}}}
    plugins = {"score": {"disabled": [{"name": "*"}], "enabled": [{"name": "NodeResourcesFit"}]}}
    config = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "profiles": [{"plugins": plugins, "pluginConfig": [fit]}],
    }
    app = web(2, containers=requesting("1"))
    result = preview_server([app], profile="kubernetes", scheduler_config=config)
    assert nodes_of(status_of(result)) == ["linux-0", "linux-0"]


@pytest.mark.parametrize(("provisioners", "code"), [([], 1), (["ebs.csi.aws.com"], 0)])
def test_storage_provisioners_apply(preview_server, provisioners, code):
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "ebs"}}
    storage_class["provisioner"] = "ebs.csi.aws.com"
    claim = objects.claim_manifest("data")
    claim["spec"]["storageClassName"] = "ebs"
    app = web(1, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    manifests = [storage_class, claim, app]
    assert preview_server(manifests, profile="kubernetes", storage_provisioners=provisioners).exit_code == code


@pytest.mark.parametrize(("disabled", "code"), [("", 1), ("NamespaceLifecycle", 0)])
def test_admission_plugins_apply(preview_server, disabled, code):
    pod = named_pod("p")
    pod["metadata"]["namespace"] = "missing"
    plugins = f"ServiceAccount,{disabled}".rstrip(",")
    assert preview_server([pod], profile="kubernetes", disable_admission_plugins=plugins).exit_code == code


def test_strict_boards_cannot_pull_a_linux_image(preview_server):
    result = preview_server([objects.pod_manifest()], strict=True)
    assert result.exit_code == 1
    assert "ErrImagePull" in status_of(result)["placements"][0]["note"]


def test_disabled_controllers_are_reported_as_assumed_to_run(preview_server):
    assert "--controllers none, but the preview assumes" in preview_server([web(1)], controllers="none").stderr
    assert "--controllers" not in preview_server([web(1)]).stderr
