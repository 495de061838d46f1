"""Test that the command line previews a simulator, or its snapshot, with that simulator's own options."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import build_object, storage_object, updated, workload, write_export
from tests.integration.features.preview.helpers import (
    autoscaler,
    bin_packing_config,
    nodes_of,
    requesting,
    status_of,
    web,
)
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
    app = web(2, containers=requesting("1"))
    result = preview_server([app], profile="kubernetes", scheduler_config=bin_packing_config())
    assert nodes_of(status_of(result)) == ["linux-0", "linux-0"]


@pytest.mark.parametrize(("provisioners", "code"), [([], 1), (["ebs.csi.aws.com"], 0)])
def test_storage_provisioners_apply(preview_server, provisioners, code):
    storage_class = storage_object("StorageClass", "ebs", provisioner="ebs.csi.aws.com")
    claim = objects.claim_manifest("data", storageClassName="ebs")
    app = web(1, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    manifests = [storage_class, claim, app]
    assert preview_server(manifests, profile="kubernetes", storage_provisioners=provisioners).exit_code == code


@pytest.mark.parametrize(("disabled", "code"), [("", 1), ("NamespaceLifecycle", 0)])
def test_admission_plugins_apply(preview_server, disabled, code):
    pod = updated(named_pod("p"), "metadata", namespace="missing")
    plugins = f"ServiceAccount,{disabled}".rstrip(",")
    assert preview_server([pod], profile="kubernetes", disable_admission_plugins=plugins).exit_code == code


def test_strict_boards_cannot_pull_a_linux_image(preview_server):
    result = preview_server([objects.pod_manifest()], strict=True)
    assert result.exit_code == 1
    assert "ErrImagePull" in status_of(result)["placements"][0]["note"]


def test_disabled_controllers_are_reported_as_assumed_to_run(preview_server):
    assert "--controllers none, but the preview assumes" in preview_server([web(1)], controllers="none").stderr
    assert "--controllers" not in preview_server([web(1)]).stderr


def echo(memory):
    return [objects.container(image="wasm://embedded/echo", resources={"requests": {"memory": memory}})]


AGENT = workload("agent", kind="DaemonSet", containers=echo("32Ki"))
STRICT_PREVIEW_OR_SERVER = pytest.mark.parametrize(("flags", "strict"), [(["--strict"], False), ([], True)])


@STRICT_PREVIEW_OR_SERVER
def test_strict_count_includes_the_runtime_of_new_and_running_pods(preview_server, flags, strict):
    manifests = [web(1, containers=echo("64Ki"))]
    result = preview_server(manifests, "--how-many", "-o", "table", *flags, existing=[AGENT], strict=strict)
    assert "Deployment/web   17\n" in result.stdout
    assert " 1543Ki     115Ki " in result.stdout, "the free memory before and after"
    assert "Warning" not in result.stderr


@STRICT_PREVIEW_OR_SERVER
def test_strict_preview_rejects_what_kube32_does(preview_server, flags, strict):
    large = objects.config_map_manifest(text="x" * 40_000)  # kubectl's annotation doubles the size.
    manifests = [large, autoscaler(1, 2), build_object("example.com/v1", "Widget", "w")]
    result = preview_server(manifests, *flags, strict=strict)
    assert result.exit_code == 1
    assert "(ConfigMap c): kube32 limits an object" in result.stderr
    assert "(HorizontalPodAutoscaler web): kube32 before 0.2 does not serve" in result.stderr
    assert "(Widget w): kube32 does not serve" in result.stderr


@pytest.mark.parametrize(("flags", "like"), [([], "esp32-node-02"), (["--strict"], "esp32-node-01")])
def test_added_board_runs_an_existing_daemon_set(preview_server, flags, like):
    result = preview_server([web(25, containers=echo("64Ki"))], "--nodes-needed", *flags, existing=[AGENT])
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["nodes"] == [{"like": like, "count": 1, "daemonSetPods": 1}]


def test_strict_explanation_leaves_room_for_the_runtime(preview_server):
    result = preview_server([named_pod("p", containers=echo("1530Ki"))], "--strict", "--explain", "p")
    assert status_of(result)["changes"][0]["to"] == "1520Ki"
