"""Test the commands that read a cluster on the objects of a real kube32, which have none of our defaults."""

import json

import pytest

from tests.support.real_kube32 import (
    DIGEST,
    HELD_MODULE,
    NAMED_MODULE,
    build_cluster,
    build_device_with_driver,
    build_manifest,
    build_workload,
    serve_objects,
)

WORKLOADS = [build_workload("Deployment", "web"), build_workload("DaemonSet", "agent"), build_workload("Job", "task")]


@pytest.fixture
def preview(run_cli, tmp_path):
    def run(objects, manifests, *options):
        (file := tmp_path / "manifests.json").write_text(
            json.dumps({"apiVersion": "v1", "kind": "List", "items": manifests})
        )
        with serve_objects(objects) as url:
            return run_cli("preview", "--server", url, "-f", file, *options)

    return run


def test_preview_of_unchanged_manifests_keeps_every_pod(preview):
    result = preview(build_cluster(WORKLOADS), WORKLOADS)
    assert result.exit_code == 0, result.stderr
    assert result.stdout.splitlines() == [
        "Deployment/web: 1 kept, 0 placed, 0 deleted",
        "DaemonSet/agent: 1 kept, 0 placed, 0 deleted",
        "Job/task: 1 kept, 0 placed, 0 deleted",
    ]


def test_preview_of_a_changed_template_replaces_its_pod(preview):
    changed = build_workload("Deployment", "web")
    changed["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "A", "value": "b"}]
    assert "Deployment/web: 0 kept, 1 placed, 1 deleted" in preview(build_cluster(WORKLOADS), [changed]).stdout


def test_preview_of_an_unchanged_device_keeps_its_driver(preview):
    device, pod = build_device_with_driver()
    result = preview([*build_cluster([]), device, pod], [build_manifest("Device", "t", device["spec"])])
    assert result.exit_code == 0, result.stderr
    assert "t-driver" not in result.stdout


def test_preview_leaves_out_a_workload_that_only_kube32_would_store(preview):
    objects = build_cluster([*WORKLOADS, build_workload("Deployment", "odd", replicas="two")])
    result = preview(objects, WORKLOADS)
    assert result.exit_code == 0
    assert "the object is ignored" in result.stderr


def test_preview_keeps_a_pod_whose_module_is_still_in_its_annotation(preview):
    manifests = [build_workload("Deployment", "web", HELD_MODULE)]
    assert preview(build_cluster(manifests), manifests).stdout == "Deployment/web: 1 kept, 0 placed, 0 deleted\n"


@pytest.mark.parametrize("annotations", [HELD_MODULE, NAMED_MODULE], ids=["held", "named"])
def test_strict_preview_can_start_another_pod_of_an_inline_module(preview, annotations):
    objects = build_cluster([build_workload("Deployment", "web", annotations)])
    result = preview(objects, [build_workload("Deployment", "web", NAMED_MODULE, replicas=2)], "--strict")
    assert result.exit_code == 0, result.stderr
    assert "Deployment/web: 1 kept, 1 placed, 0 deleted" in result.stdout


@pytest.mark.parametrize("annotations", [HELD_MODULE, NAMED_MODULE], ids=["held", "named"])
def test_snapshot_includes_inline_modules(run_cli, tmp_path, annotations):
    file = tmp_path / "cluster.jsonl"
    with serve_objects(build_cluster([build_workload("Deployment", "web", annotations)])) as url:
        assert run_cli("snapshot", "save", "--server", url, file).exit_code == 0
    saved = {obj["kind"]: obj for obj in map(json.loads, file.read_text().splitlines())}
    assert saved["Blob"]["metadata"]["name"] == DIGEST
    assert saved["Blob"]["data"] == HELD_MODULE["kube32.io/wasm-base64"]
    assert saved["Pod"]["metadata"]["annotations"] == NAMED_MODULE
