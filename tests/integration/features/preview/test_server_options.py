"""Test that the command line previews a simulator, or its snapshot, with that simulator's own options."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.cli import main
from tests.integration.features.preview.helpers import nodes_of, requesting, web
from tests.support import objects
from tests.support.objects import named_pod


@pytest.fixture(
    params=["", *(pytest.param(name, marks=pytest.mark.slow) for name in ("cluster.jsonl", "cluster.yaml"))]
)
def preview_server(request, tmp_path, capsys):
    """Return a function that previews manifests on a new simulator or on its snapshot.

    The function returns the exit code, status and stderr.
    """

    def run(manifests, **options):
        (tmp_path / "app.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": manifests}))
        with Cluster(clock="virtual", **options) as cluster:
            cluster.advance(5)
            source = ["--server", cluster.url]
            if request.param:
                snapshot = tmp_path / request.param
                snapshot.unlink(missing_ok=True)
                assert main.run(["snapshot", "save", str(snapshot), *source]) == 0
                source = ["--nodes", str(snapshot)]
            code = main.run(["preview", *source, "-f", str(tmp_path / "app.json"), "-o", "json"])
        out, err = capsys.readouterr()
        return code, json.loads(out)["status"] if out else None, err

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
    assert nodes_of(preview_server([app], profile="kubernetes", scheduler_config=config)[1]) == ["linux-0", "linux-0"]


@pytest.mark.parametrize(("provisioners", "code"), [([], 1), (["ebs.csi.aws.com"], 0)])
def test_storage_provisioners_apply(preview_server, provisioners, code):
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "ebs"}}
    storage_class["provisioner"] = "ebs.csi.aws.com"
    claim = objects.claim_manifest("data")
    claim["spec"]["storageClassName"] = "ebs"
    app = web(1, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    manifests = [storage_class, claim, app]
    assert preview_server(manifests, profile="kubernetes", storage_provisioners=provisioners)[0] == code


@pytest.mark.parametrize(("disabled", "code"), [("", 1), ("NamespaceLifecycle", 0)])
def test_admission_plugins_apply(preview_server, disabled, code):
    pod = named_pod("p")
    pod["metadata"]["namespace"] = "missing"
    plugins = f"ServiceAccount,{disabled}".rstrip(",")
    assert preview_server([pod], profile="kubernetes", disable_admission_plugins=plugins)[0] == code


def test_strict_boards_cannot_pull_a_linux_image(preview_server):
    code, status, _ = preview_server([objects.pod_manifest()], strict=True)
    assert (code, "ErrImagePull" in status["placements"][0]["note"]) == (1, True)


def test_disabled_controllers_are_reported_as_assumed_to_run(preview_server):
    assert "--controllers none, but the preview assumes" in preview_server([web(1)], controllers="none")[2]
    assert "--controllers" not in preview_server([web(1)])[2]
