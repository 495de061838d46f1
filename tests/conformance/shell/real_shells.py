"""Run scripts in real BusyBox, dash and Bash, in a throwaway root directory without a network."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from kube32_sim.shell.programs import PROGRAMS
from kube32_sim.shell.system.network import CLIENTS
from tests.conformance.shell import driver

RECORDINGS = Path(__file__).with_name("recordings")

_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_DEVICES = ("null", "zero", "urandom")

_ENTER = f"""
for device in {" ".join(_DEVICES)}; do mount --bind /dev/$device "$1/dev/$device" || exit; done
mount -t proc proc "$1/proc" && shift && exec "$@"
"""


def _find(name: str) -> Path:
    path = shutil.which(name, path=_SYSTEM_PATH)
    assert path, f"{name} is missing; see docs/contributing/maintenance.md"
    return Path(path)


def create_root(root: Path, dialect: str) -> None:
    """Fill a directory with BusyBox for `ash`, and otherwise with that shell and GNU's utilities."""
    for directory in ("usr/bin", "dev", "proc", "sys", "tmp", "etc", "work"):
        (root / directory).mkdir(parents=True)
    (root / "bin").symlink_to("usr/bin")
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    for device in _DEVICES:
        (root / "dev" / device).touch()
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        (root / "dev" / name).symlink_to(f"/proc/self/fd/{number}")
    (root / "dev/fd").symlink_to("/proc/self/fd")

    copies = {root / "usr/bin/busybox": _find("busybox")}
    for name in PROGRAMS.keys() - set(CLIENTS):
        # Debian's BusyBox has no printenv, and kill, pgrep and which are not among GNU's core utilities.
        if name in ("bash", "dash", "printenv") or (dialect != "ash" and name not in ("ash", "kill", "pgrep", "which")):
            copies[root / "usr/bin" / name] = _find(dialect if name == "sh" else name)
        else:
            (root / "usr/bin" / name).symlink_to("busybox")
    copies[root / "usr/bin/gzip"] = _find("gzip")
    libraries = subprocess.run(["ldd", *copies.values()], capture_output=True, text=True, check=False).stdout.split()
    copies |= {root / word[1:]: Path(word) for word in libraries if word.startswith("/") and ".so" in word}
    for target, source in copies.items():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)


def run_scripts(root: Path, dialect: str, scripts: Sequence[str]) -> list[tuple[int, bytes]]:
    """Return the exit code and standard output of each script, which starts in the empty directory /work."""
    namespaces = ["--mount", "--net", "--pid", "--fork", "--kill-child", *(["--map-root-user"] if os.getuid() else [])]
    run_driver = [sys.executable, "-I", "-S", driver.__file__, str(root), "bash" if dialect == "bash" else "sh"]
    output = subprocess.check_output(
        [_find("unshare"), *namespaces, "sh", "-c", _ENTER, "sh", root, *run_driver],
        input=json.dumps(scripts),
        env={"PATH": _SYSTEM_PATH},
        text=True,
    )
    results = (line.split(":") for line in output.splitlines())
    return [(int(status), bytes.fromhex(stdout)) for status, stdout in results]
