"""Test that a preview of released boards says no to a module only if the evidence rules it out."""

import json

import pytest

from kube32_sim.options.embedded_modules import RELEASE_0_2_MODULES
from tests.support import objects
from tests.support.kube32_api import wasm_pod

ECHO = f"embedded/echo@sha256:{RELEASE_0_2_MODULES['echo'].digest}"
OTHER_DIGEST = "sha256:" + "0" * 64
in_both_modes = pytest.mark.parametrize("options", [(), ("--strict",)], ids=["default", "strict"])


def board(*images, version="0.2.0", **amounts):
    """Build the export of a real board. One of release 0.1 lists no modules."""
    annotations = {"kube32.io/firmware-version": version, "kube32.io/memory-free": "1400Ki"}
    metadata = {"uid": "1", "annotations": annotations, "labels": {"kube32.io/board": "generic"}}
    amounts = {"cpu": "2", "memory": "1400Ki", "pods": "64", **amounts}
    node = objects.node("a", metadata=metadata, capacity=amounts, allocatable=dict(amounts))
    if version != "0.1.0":
        node["status"]["images"] = [{"names": [image]} for image in images]
    return objects.with_kind("Node", node)


def pod(image, name="p", memory="16Ki", **spec):
    return objects.with_kind("Pod", wasm_pod(name, requests={"memory": memory}, container={"image": image}, spec=spec))


def deployment(image, memory="16Ki"):
    template = wasm_pod(labels={"app": "web"}, requests={"memory": memory}, container={"image": image})
    return objects.with_kind("Deployment", objects.workload("web", template=template, replicas=1))


def read_no(preview_files, existing, manifest, *options):
    result = preview_files(existing, [manifest], *options, output="wide")
    assert result.exit_code == 1, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.mark.parametrize("node", [board(ECHO), board(version="0.1.0")], ids=["0.2", "0.1"])
@pytest.mark.parametrize("build", [pod, deployment])
def test_image_of_a_registry_is_a_no(preview_files, node, build):
    output = read_no(preview_files, [node], build("nginx"))
    assert "ErrImagePull" in output
    assert "boards cannot pull from a registry" in output
    assert "only strict mode" not in output


def test_image_of_a_registry_fits_no_number_of_times(preview_files):
    assert "ErrImagePull" in read_no(preview_files, [board(ECHO)], deployment("nginx"), "--how-many")


def test_explanation_does_not_deny_that_a_failing_pod_is_created(preview_files):
    output = read_no(preview_files, [board(ECHO)], deployment("nginx"), "--explain", "web-0")
    assert "ErrImagePull" in output
    assert "because the pod would fail, and be removed" in output


def test_image_of_a_registry_stays_a_yes_on_simulated_boards(tmp_path, run_cli):
    (tmp_path / "app.json").write_text(json.dumps(deployment("nginx")))
    assert run_cli("preview", "--nodes", "2", "--firmware", "0.2", "-f", tmp_path / "app.json").exit_code == 0


def test_image_of_a_registry_stays_a_yes_on_boards_of_the_baseline(passing_preview):
    node = board(ECHO)
    node["metadata"]["annotations"] = {}
    passing_preview([node], [deployment("nginx")])


@pytest.mark.parametrize("image", ["wasm://embedded/webhook", f"embedded/echo@{OTHER_DIGEST}"])
def test_bound_pod_whose_module_the_node_lacks_is_a_no(preview_files, image):
    assert "ErrImagePull" in read_no(preview_files, [board(ECHO)], pod(image, nodeName="a"))


def test_known_module_in_too_little_memory_is_a_no(preview_files, passing_preview):
    assert "does not fit in 1024 bytes" in read_no(preview_files, [board(ECHO)], deployment("embedded/echo", "1Ki"))
    passing_preview([board(ECHO)], [deployment("embedded/echo", "2Ki")])


@in_both_modes
def test_own_build_of_a_known_module_may_need_less_memory(passing_preview, options):
    passing_preview([board(f"embedded/echo@{OTHER_DIGEST}")], [deployment("embedded/echo", "1Ki")], *options)


@in_both_modes
def test_own_module_that_the_node_lists_loads(passing_preview, options):
    stderr = passing_preview([board(f"embedded/mine@{OTHER_DIGEST}")], [deployment("wasm://embedded/mine")], *options)
    assert "mine" not in stderr


@in_both_modes
def test_own_module_that_a_pod_already_runs_loads(passing_preview, options):
    running = pod("wasm://mine", "old", nodeName="a") | {"status": {"phase": "Running"}}
    stderr = passing_preview([board(version="0.1.0"), running], [deployment("wasm://mine")], *options)
    assert "mine" not in stderr


def test_unknown_module_on_a_node_without_a_list_is_a_no_only_in_strict_mode(passing_preview, failing_preview):
    arguments = [board(version="0.1.0")], [deployment("wasm://embedded/mine")]
    assert "the firmware has no module of that name" in passing_preview(*arguments)
    failing_preview(*arguments, "--strict")


@in_both_modes
@pytest.mark.parametrize("image", ["wasm://sd/app", "wasm://blob/app"])
def test_module_on_a_real_board_gets_a_warning(passing_preview, image, options):
    stderr = passing_preview([board(ECHO, **{"hardware.kube32.io/sd": "64"})], [deployment(image)], *options)
    assert f"assuming that the board has the module {image}, although a preview cannot see" in stderr
    assert "not to exist" not in stderr
    assert "ErrImagePull" not in stderr


def test_warning_about_a_module_on_a_card_says_that_the_node_has_none(passing_preview):
    assert "its Node reports no SD card" in passing_preview([board(ECHO)], [deployment("wasm://sd/app")])


def test_cron_job_with_the_image_of_a_registry_is_a_no(preview_files):
    template = {"spec": pod("nginx", restartPolicy="Never")["spec"]}
    spec = {"schedule": "@daily", "jobTemplate": {"spec": {"template": template}}}
    cron_job = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": spec}
    assert "ErrImagePull" in read_no(preview_files, [board(ECHO)], cron_job)
