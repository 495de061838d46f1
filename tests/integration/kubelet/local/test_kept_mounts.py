"""Test that the host's mounts below a kept path are read-only inside a volume."""

import errno
import subprocess
import sys
from pathlib import Path

import pytest

from kube32_sim.kubelet.runtime.local.helper import mounts
from tests.support.servers import command_environment
from tests.support.waiting import WAIT_TIMEOUT

# The regular suite must pass where namespaces are forbidden, as they are on Ubuntu 24.04 and in Docker.
pytestmark = pytest.mark.slow

# This plays a host that has the directories `data/team/project` and `disk`. It runs a local program in the first, with
# a volume at `data`. Once the program has started, the host runs the script in its argument, and the program goes on.
HOST = """
import os, subprocess, sys
from kube32_sim import Cluster
from tests.support.local_programs import IMAGE, OPTIONS, build_local_pod, start, wait_for_exit

data, pipe = os.path.abspath("data"), os.path.abspath("pipe")
os.mkfifo(pipe)
script = f"echo started; cat {pipe}; rm -rf {data}/* 2>/dev/null; touch {data}/new; ls . {data}"
container = {"volumeMounts": [{"name": "data", "mountPath": data}]}
with Cluster(**OPTIONS) as cluster:
    cluster.run_locally(image=IMAGE, working_dir="data/team/project", network=sys.argv[2])
    start(cluster, build_local_pod(script, container=container, volumes=[{"name": "data", "emptyDir": {}}]))
    subprocess.run(["sh", "-ec", sys.argv[1]], check=True)
    open(pipe, "w").close()
    wait_for_exit(cluster)
    print(cluster.logs("p"))
"""


def empty_the_volume(directory: Path, *, before: str, meanwhile: str = "true", network: str = "host") -> list[str]:
    """Run `HOST` in a private mount namespace, after the script `before`. Return the words of the program's log."""
    (directory / "data/team/project").mkdir(parents=True)
    (directory / "disk").mkdir()
    (directory / "disk/canary").touch()
    unshare = ["unshare", "--user", "--map-root-user", "--mount", "--propagation=private"]
    script = f'mount --make-rshared /; {before}; exec "$@"'
    command = [*unshare, "sh", "-ec", script, "sh", sys.executable, "-c", HOST, meanwhile, network]
    log = subprocess.check_output(command, cwd=directory, env=command_environment(), text=True, timeout=WAIT_TIMEOUT)
    return log.split()


# An isolated program has a user namespace of its own, in which the kernel locks the options of the host's mounts.
@pytest.mark.parametrize("network", ["host", "isolated"])
def test_working_directory_on_a_separate_mount_is_read_only(tmp_path: Path, network: str) -> None:
    before = "mount --bind -o nosuid,nodev disk data/team/project"
    log = empty_the_volume(tmp_path, before=before, network=network)
    assert (tmp_path / "disk/canary").exists()
    assert "canary" in log
    assert "new" in log


def test_nested_mount_with_escaped_characters_is_read_only(tmp_path: Path) -> None:
    nested = "'data/team/project/my disk\\040\té'"
    before = f"mount -t tmpfs tmpfs data/team/project; mkdir {nested}; mount --bind disk {nested}"
    empty_the_volume(tmp_path, before=before)
    assert (tmp_path / "disk/canary").exists()


def test_mounts_that_another_one_hides_do_not_prevent_the_start(tmp_path: Path) -> None:
    hidden = "for name in canary gone; do mkdir data/team/project/$name; mount -t tmpfs t data/team/project/$name; done"
    assert "canary" in empty_the_volume(tmp_path, before=f"{hidden}; mount --bind disk data/team/project")


def test_mount_that_the_host_adds_later_is_out_of_reach(tmp_path: Path) -> None:
    empty_the_volume(tmp_path, before="mkdir data/team/usb", meanwhile="mount --bind disk data/team/usb")
    assert (tmp_path / "disk/canary").exists()


def test_mount_that_the_host_adds_later_below_a_nested_mount_is_out_of_reach(tmp_path: Path) -> None:
    before = "mount -t tmpfs tmpfs data/team/project; mkdir data/team/project/usb"
    empty_the_volume(tmp_path, before=before, meanwhile="mount --bind disk data/team/project/usb")
    assert (tmp_path / "disk/canary").exists()


def test_mount_that_cannot_be_protected_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse_inner_mount(source: str, target: str, flags: int) -> None:
        if target == str(tmp_path):
            raise OSError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(mounts, "_mount", refuse_inner_mount)
    monkeypatch.setattr(mounts, "_list_mount_points", lambda: [str(tmp_path)])
    with pytest.raises(OSError, match=r"cannot be made read-only .*; use another mountPath"):
        mounts._make_tree_read_only(str(tmp_path.parent))
