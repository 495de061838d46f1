"""Fail to import, as the missing CEL library does, and record the attempt for tests/support/cel_skips.py."""

import os
import traceback
from pathlib import Path

record = os.environ.get("KUBE32_SIM_CEL_RECORD")
# The fixtures try to load the library for every suite, which does not mean that a test needs it.
is_preload = any(frame.name == "preload_modules" for frame in traceback.extract_stack())
if record and not is_preload:
    Path(record).touch()
raise ModuleNotFoundError(f"No module named {__name__!r}", name=__name__)
