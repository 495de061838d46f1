"""Run scripts in real BusyBox, dash and Bash, in a throwaway root directory without a network."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from kube32_sim.shell.programs import PROGRAMS

_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_DEVICES = ("null", "zero", "urandom")

_ENTER = f"""
for device in {" ".join(_DEVICES)}; do mount --bind /dev/$device "$1/dev/$device" || exit; done
mount -t proc proc "$1/proc" && exec chroot "$1" /driver/bash /driver/run
"""
_RUN = """
umask 022
for script in /scripts/*.sh; do
    cd / && /driver/busybox rm -rf /work && /driver/busybox mkdir -m 777 /work && cd /work || exit
    IFS= read -rd '' text <"$script"
    /driver/timeout -s KILL 20 /driver/busybox env -i PATH=/usr/bin:/bin HOME=/root $SH -c "$text" \\
        </dev/null 2>/dev/null | /driver/busybox cat >"$script.out"
    echo "${PIPESTATUS[0]}" >"$script.status"
done
"""


def _find(name: str) -> Path:
    path = shutil.which(name, path=_SYSTEM_PATH)
    assert path, f"{name} is missing; see CONTRIBUTING.md"
    return Path(path)


def create_root(root: Path, dialect: str) -> None:
    """Fill a directory with BusyBox for `ash`, and otherwise with that shell and GNU's utilities."""
    for directory in ("usr/bin", "driver", "dev", "proc", "tmp", "etc"):
        (root / directory).mkdir(parents=True)
    (root / "bin").symlink_to("usr/bin")
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    for device in _DEVICES:
        (root / "dev" / device).touch()
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        (root / "dev" / name).symlink_to(f"/proc/self/fd/{number}")
    (root / "dev/fd").symlink_to("/proc/self/fd")
    (root / "driver/run").write_text(f"SH={'bash' if dialect == 'bash' else 'sh'}{_RUN}")

    copies = {root / "driver" / name: _find(name) for name in ("bash", "busybox", "timeout")}
    for name in PROGRAMS:
        # Debian's BusyBox has no printenv, and kill, pgrep and which are not among GNU's core utilities.
        if name in ("bash", "dash", "printenv") or (dialect != "ash" and name not in ("ash", "kill", "pgrep", "which")):
            copies[root / "usr/bin" / name] = _find(dialect if name == "sh" else name)
        else:
            (root / "usr/bin" / name).symlink_to("/driver/busybox")
    copies[root / "usr/bin/gzip"] = _find("gzip")
    libraries = subprocess.run(["ldd", *copies.values()], capture_output=True, text=True, check=False).stdout.split()
    copies |= {root / word[1:]: Path(word) for word in libraries if word.startswith("/") and ".so" in word}
    for target, source in copies.items():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)


def run_scripts(root: Path, scripts: Sequence[str]) -> list[tuple[int, bytes]]:
    """Return the exit code and standard output of each script, which starts in the empty directory /work."""
    directory = root / "scripts"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    paths = [directory / f"{number:05}.sh" for number in range(len(scripts))]
    for path, script in zip(paths, scripts, strict=True):
        path.write_text(script, encoding="utf-8")
    namespaces = ["--mount", "--net", "--pid", "--fork", "--kill-child", *(["--map-root-user"] if os.getuid() else [])]
    if scripts:
        command = [_find("unshare"), *namespaces, "sh", "-c", _ENTER, "sh", root]
        subprocess.run(command, env={"PATH": _SYSTEM_PATH}, check=True, timeout=900)
    return [(int(Path(f"{path}.status").read_text()), Path(f"{path}.out").read_bytes()) for path in paths]
