"""Describe the files that a program sees if it has namespaces, and what it lacks if it has none."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from kube32_sim.apis.core.pod.token_volume import TOKEN_MOUNT_PATH
from kube32_sim.kubelet.runtime.local.helper.main import build_command
from kube32_sim.kubelet.runtime.local.helper.mounts import Mount, View, is_below
from kube32_sim.kubelet.runtime.local.rules import LocalRule

HOSTS_PATH = "/etc/hosts"
TERMINATION_LOG = "termination-log"
_MOVED_DIRECTORY = Path("/.kube32-sim")


@cache
def find_namespace_obstacle() -> str:
    """Return why programs cannot have namespaces, as a clause that can follow "because", or "".

    This tries to use them, because systems forbid them in many ways. Ubuntu, for example, lets a process create a user
    namespace but do nothing in it.
    """
    if sys.platform != "linux":
        return "only Linux has the namespaces for that"
    with tempfile.TemporaryDirectory() as directory:
        command = build_command("check", os.path.realpath(directory))
        result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return ""
    error = result.stderr.strip().rpartition("\n")[2] or f"exit code {result.returncode}"
    return f"this system forbids unprivileged user namespaces ({error}); see docs/how-to/kubernetes.md"


def format_missing_view(obstacle: str) -> str:
    return (
        "its local program lacks volumes at their mount paths (they are only below $KUBE32_SIM_ROOT), its pod's host "
        f"name, a termination log, the in-cluster configuration and Service names, because {obstacle}"
    )


def find_program(rule: LocalRule, name: str) -> str | None:
    """Return the absolute path of a program on the host, or None if it does not exist."""
    if "/" not in name:
        found = shutil.which(name, path=rule.env.get("PATH"))
        return found and os.path.abspath(found)
    path = os.path.abspath(os.path.join(rule.working_dir, name))
    return path if os.path.exists(path) else None


def locate_own_files(directory: Path, volumes: Sequence[Mount]) -> Path:
    """Return where a program sees its own directory, which moves if a volume, such as one at /tmp, would cover it."""
    is_covered = any(is_below(str(directory), os.path.realpath(mount["target"])) for mount in volumes)
    return _MOVED_DIRECTORY if is_covered else directory


def describe_view(
    rule: LocalRule, program: str, directory: Path, volumes: Sequence[Mount], log_path: str, *, runs_in_volume: bool
) -> View:
    """Return the view of a program whose own `directory` has `root`, `hosts`, `empty` and `TERMINATION_LOG`.

    `log_path` is the container's `terminationMessagePath`, as a normalized absolute path. With `runs_in_volume`, the
    program does not use the rule's working directory, so a volume may hide that.
    """
    mounts = list(volumes)
    targets = {mount["target"] for mount in mounts}
    if HOSTS_PATH not in targets:
        mounts.append(Mount(source=str(directory / "hosts"), target=HOSTS_PATH, read_only=False))
    # Some manifests name /dev/stdout or /dev/null as their termination log. Those must keep working, so cover only a
    # regular file of the host.
    if not os.path.islink(log_path) and (os.path.isfile(log_path) or not os.path.exists(log_path)):
        mounts.append(Mount(source=str(directory / TERMINATION_LOG), target=log_path, read_only=False))
    # If the server itself runs in a pod, a program must not find that pod's token for a real cluster.
    if TOKEN_MOUNT_PATH not in targets and os.path.isdir(TOKEN_MOUNT_PATH):
        mounts.append(Mount(source=str(directory / "empty"), target=TOKEN_MOUNT_PATH, read_only=True))
    working_dirs = [] if runs_in_volume else [rule.working_dir]
    required = {os.path.realpath(path): "the working directory" for path in working_dirs}
    executable = find_program(rule, program)
    # A rule's command always names a program of the host. The container's own command may name one in a volume, which
    # is then allowed to hide the host's.
    if executable and rule.command:
        required[os.path.realpath(executable)] = "the program"
    search_paths = os.pathsep.join({"PATH": os.environ.get("PATH", ""), **rule.env}.values()).split(os.pathsep)
    named = [path for path in (*working_dirs, executable or "", *rule.command, *search_paths) if os.path.isabs(path)]
    return View(
        directory=str(directory),
        own_files=str(locate_own_files(directory, volumes)),
        volumes=list(volumes),
        mounts=mounts,
        kept_paths=[*map(os.path.normpath, named), *map(os.path.realpath, named)],
        required_paths=required,
    )


def explain_hidden_file(command: Sequence[str], view: View, output: str) -> str:
    """Say which volume hides a file of the host that a failed program was given and has logged, or return ""."""
    for path in command:
        covering = [mount for mount in view["volumes"] if is_below(path, mount["target"])]
        if not covering or path not in output or not os.path.isfile(path):
            continue
        innermost = covering[-1]
        # Check only the path's first component below the mount. If a host file was kept visible, that component exists
        # in the volume as a mount point, so the file is not reported as hidden.
        entry = Path(path).relative_to(innermost["target"]).parts[:1]
        if not os.path.lexists(os.path.join(innermost["source"], *entry)):
            return (
                f'the volume at "{innermost["target"]}" hides the host\'s file "{path}"; '
                "if the program needs that file, name it in the rule's command"
            )
    return ""


def write_hosts_file(path: Path, entries: str) -> None:
    """Write a pod's entries, followed by the host's.

    The file is mounted, so it must be changed in place. It never shrinks, so that one write replaces all of it.
    """
    host_entries = Path(HOSTS_PATH).read_bytes() if os.path.exists(HOSTS_PATH) else b""
    # The first name of an address is also the answer to a reverse lookup, and programs expect `localhost`.
    data = b"127.0.0.1\tlocalhost\n" + entries.encode() + host_entries
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644), "wb", buffering=0) as file:
        file.write(data.ljust(os.fstat(file.fileno()).st_size, b"\n"))
