"""Reject the features that the host's operating system cannot provide."""

import sys

from kube32_sim.options import OptionError


def require_posix(feature: str) -> None:
    """Raise OptionError on Windows, which lacks the signals, process groups and shell scripts that a feature needs."""
    if sys.platform == "win32":
        raise OptionError(f"{feature} cannot run on Windows; use Linux, macOS or the Windows Subsystem for Linux")
