"""Test that what a manifest calls a volume is never the user's own file."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod, list_messages, run, wait_for_exit
from tests.support.objects import manifest

MOUNT_PATH = "/scratch-volume"


@pytest.fixture
def canary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a file in the server's current directory. Request this before `cluster`."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    Path("canary").touch()
    return Path("canary").absolute()


@pytest.fixture(params=["as on this system", "without namespaces"])
def any_system(request: pytest.FixtureRequest) -> None:
    if request.param == "without namespaces":
        request.getfixturevalue("without_namespaces")


def mount_empty_dir(script: str, path: Path | str = MOUNT_PATH, **container: Any) -> JsonObject:
    container["volumeMounts"] = [{"name": "work", "mountPath": str(path)}]
    return build_local_pod(script, container=container, volumes=[{"name": "work", "emptyDir": {}}])


@pytest.mark.usefixtures("any_system")
@pytest.mark.parametrize("directory", [MOUNT_PATH, f"{MOUNT_PATH}/new/dir/"])
def test_working_dir_in_a_volume_is_not_the_servers_directory(canary: Path, cluster: Kube32, directory: str) -> None:
    script = f"rm -f ./canary; touch made; ls $KUBE32_SIM_ROOT{directory}/"
    assert run(cluster, mount_empty_dir(script, workingDir=directory)) == "made\n"
    assert list(canary.parent.iterdir()) == [canary]


@pytest.mark.usefixtures("any_system")
def test_relative_path_to_a_volume_below_the_working_dir_is_not_the_users_file(canary: Path, cluster: Kube32) -> None:
    pod = mount_empty_dir("rm -f ./canary", f"{MOUNT_PATH}/canary", workingDir=f"{MOUNT_PATH}/")
    cluster.create(pod)
    assert '"./canary" is the host\'s own and not the volume "work"' in wait_for_exit(cluster)["message"]
    canary.unlink()  # This fails if the program has run.
    run(cluster, pod | {"metadata": {"name": "second"}})


def test_working_dir_of_the_rule_overrides_one_in_a_volume(canary: Path, cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE, working_dir=".")
    assert run(cluster, mount_empty_dir("ls", workingDir=MOUNT_PATH)) == "canary\n"


@pytest.mark.usefixtures("any_system")
def test_relative_program_is_the_volumes_unless_the_rule_names_it(canary: Path, cluster: Kube32) -> None:
    canary.write_text("#!/bin/sh\necho host")
    canary.chmod(0o755)
    cluster.create(manifest("ConfigMap", "scripts", data={"run": "#!/bin/sh\necho volume"}))
    pod = mount_empty_dir("", workingDir=MOUNT_PATH, command=["./run"])
    pod["spec"]["volumes"] = [{"name": "work", "configMap": {"name": "scripts", "defaultMode": 0o755}}]
    assert run(cluster, pod) == "volume\n"
    cluster.run_locally(image=IMAGE, command=["./canary"])
    assert run(cluster, pod | {"metadata": {"name": "second"}}) == "host\n"


@pytest.mark.usefixtures("without_namespaces")
def test_writable_volume_on_a_path_of_the_host_needs_namespaces_or_consent(canary: Path, cluster: Kube32) -> None:
    pod = mount_empty_dir(f"rm {canary}", canary.parent)
    cluster.create(pod)
    assert f'would change the host\'s own "{canary.parent}"' in wait_for_exit(cluster)["message"]
    assert canary.exists()
    cluster.run_locally(image=IMAGE, volumes="ignore")
    run(cluster, pod | {"metadata": {"name": "second"}})
    assert not canary.exists()


@pytest.mark.usefixtures("without_namespaces")
@pytest.mark.parametrize(("path", "read_only"), [("/tmp/", False), ("/usr", True)])
def test_tmp_and_read_only_volumes_need_no_namespaces(cluster: Kube32, path: str, read_only: bool) -> None:
    pod = mount_empty_dir("true", path)
    pod["spec"]["containers"][0]["volumeMounts"][0]["readOnly"] = read_only
    run(cluster, pod)


def create_block_volume(cluster: Kube32) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "storageClassName": ""}
    size = {"storage": "1Mi"}
    cluster.create(manifest("PersistentVolume", "disk", spec=spec | {"capacity": size, "hostPath": {"path": "/disk"}}))
    cluster.create(manifest("PersistentVolumeClaim", "disk", spec=spec | {"resources": {"requests": size}}))


def attach_block_volume(script: str, path: Path | str) -> JsonObject:
    container = {"volumeDevices": [{"name": "disk", "devicePath": str(path)}]}
    volumes = [{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}]
    return build_local_pod(script, container=container, volumes=volumes)


@pytest.mark.usefixtures("any_system")
@pytest.mark.parametrize("suffix", ["", "/"])
def test_block_volume_on_a_path_of_the_host_is_a_start_error(canary: Path, cluster: Kube32, suffix: str) -> None:
    create_block_volume(cluster)
    cluster.create(attach_block_volume(f"echo formatted > {canary}", f"{canary}{suffix}"))
    terminated = wait_for_exit(cluster)
    assert canary.read_text() == ""
    assert terminated["reason"] == "StartError"
    assert f'the host\'s own "{canary}"; use volumeMounts instead' in terminated["message"]


def test_relative_device_path_to_a_file_in_the_rules_working_dir_is_a_start_error(tmp_path: Path) -> None:
    disk = tmp_path / "disk.img"
    disk.touch()
    # Use a board, because a Linux node rejects every relative devicePath.
    with Cluster(**OPTIONS | {"profile": "kube32", "nodes": "generic=1"}) as cluster:
        cluster.run_locally(image=IMAGE, working_dir=tmp_path)
        create_block_volume(cluster)
        cluster.create(attach_block_volume("echo formatted > disk.img", "disk.img"))
        terminated = wait_for_exit(cluster)
    assert disk.read_text() == ""
    assert terminated["reason"] == "StartError"
    assert f'the host\'s own "{disk}"' in terminated["message"]


def test_rule_can_accept_a_block_volume_on_a_path_of_the_host(canary: Path, cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE, volumes="ignore")
    create_block_volume(cluster)
    run(cluster, attach_block_volume(f"echo formatted > {canary}", canary))
    assert canary.read_text() == "formatted\n"


def test_block_volume_on_a_vacant_path_gets_a_warning(cluster: Kube32, tmp_path: Path) -> None:
    create_block_volume(cluster)
    run(cluster, attach_block_volume("true", tmp_path / "vacant"))
    [warning] = get_engine(cluster).history.log_requests().pop_warnings()
    assert f'it has no device at "{tmp_path}/vacant"' in warning


def test_read_only_root_filesystem_is_marked_as_not_simulated(cluster: Kube32) -> None:
    run(cluster, build_local_pod("true", container={"securityContext": {"readOnlyRootFilesystem": True}}))
    [message] = list_messages(cluster, "pod/p", "NotSimulated")
    assert "readOnlyRootFilesystem is not enforced" in message
