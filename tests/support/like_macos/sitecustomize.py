"""Hide from the simulator what Linux has and macOS lacks. Python imports this file if its folder is on PYTHONPATH.

The simulator and its tests see "darwin" in `sys.platform`, and cannot open /proc or call `prctl`. Libraries still see
Linux, because they would otherwise load native code for macOS. The Linux-only functions of `os` are removed for all.
"""

import errno
import os
import runpy
import subprocess
import sys
from functools import wraps
from pathlib import Path
from typing import Any

_MISSING_FROM_OS = ("sched_getaffinity", "pidfd_open", "unshare", "setns", "memfd_create", "pipe2", "eventfd")
_CLONE = Path(__file__).absolute().parents[3]
_OWN_FOLDERS = tuple(f"{_CLONE}/{name}/" for name in ("kube32_sim", "controllers", "tests"))
# Under `kube32_in_cluster`, a library's calls of `open` pass through these files too.
_OPEN_WRAPPERS = ("/testing/patches.py", "/testing/isolation/in_cluster.py")


def _is_called_by_simulator() -> bool:
    """Return whether the caller of the calling function is in the simulator or its tests."""
    caller = sys._getframe(1).f_back
    while caller is not None and caller.f_code.co_filename.endswith(_OPEN_WRAPPERS):
        caller = caller.f_back
    return caller is not None and caller.f_code.co_filename.startswith(_OWN_FOLDERS)


def _get_missing_sys_attribute(name: str) -> str:
    """Compute `sys.platform` for each caller.

    A property on a subclass would affect every module, because the import system creates modules as `type(sys)`.
    """
    if name != "platform":
        raise AttributeError(f"module 'sys' has no attribute {name!r}")
    return "darwin" if _is_called_by_simulator() else "linux"


def _deny_linux_facilities(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir"):
        if str(arguments[0]).startswith("/proc") and _is_called_by_simulator():
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in ("prctl", "mount"):
        raise AttributeError(f"symbol not found: {arguments[1]}")


@wraps(subprocess.Popen.__init__)
def _start_process(self: subprocess.Popen[Any], args: Any, *rest: Any, **options: Any) -> None:
    """Run an isolated Python script, such as a local program's supervisor, through this file: it ignores PYTHONPATH."""
    if isinstance(args, list) and args[:3] == [sys.executable, "-I", "-S"] and args[3].endswith(".py"):
        args = [*args[:3], __file__, *args[3:]]
    _original_init(self, args, *rest, **options)


for _name in _MISSING_FROM_OS:
    vars(os).pop(_name, None)
os.process_cpu_count = os.cpu_count  # As without `sched_getaffinity`, which the original calls.
del sys.platform
vars(sys)["__getattr__"] = _get_missing_sys_attribute
sys.addaudithook(_deny_linux_facilities)
_original_init = subprocess.Popen.__init__
subprocess.Popen.__init__ = _start_process

if __name__ == "__main__":
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
