"""Fail to import, as the missing CEL library does, and record the attempt for tests/support/cel_skips.py."""

import os
from pathlib import Path

if record := os.environ.get("KUBE32_SIM_CEL_RECORD"):
    Path(record).touch()
raise ModuleNotFoundError(f"No module named {__name__!r}", name=__name__)
