"""Drive the MicroPython kubelet one method at a time."""

from functools import partial
from types import SimpleNamespace

import pytest

from tests.support.servers import CLONE

SOURCE = (CLONE / "examples/micropython_kubelet.py").read_text(encoding="utf-8")
HEAP = "100K"  # about what an ESP32 without PSRAM has free, although objects are larger on a 64-bit host
CALL_METHODS = "while True:\n getattr(kubelet, sys.stdin.readline().strip())()\n print('done')"


def call(process, method):
    print(method, file=process.stdin, flush=True)
    if "done\n" not in process.stdout:
        pytest.fail(f"the script crashed in {method}()")


def build_proxy(process):
    """Return an object with the kubelet's methods, for a process that runs `CALL_METHODS`."""
    return SimpleNamespace(**{each: partial(call, process, each) for each in ("register", "heartbeat", "sync")})
