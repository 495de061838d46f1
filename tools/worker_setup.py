"""Prepare this process for a tool that records kube32's host simulator as a worker."""

import sys
from pathlib import Path

import pytest

from kube32_sim.options.serve import FirmwareName
from tests.support.real_worker import find_program, read_firmware
from tools.host_simulator import PrivateNetwork


def prepare_recording() -> tuple[Path, FirmwareName]:
    """Return the program that KUBE32_BIN names and its firmware, after entering a `PrivateNetwork`. Or else exit."""
    try:
        program = find_program()
    except (pytest.skip.Exception, pytest.fail.Exception) as error:
        sys.exit(error.msg)
    firmware = read_firmware(program)
    try:
        PrivateNetwork()
    except OSError as error:
        sys.exit(f"refusing to run kube32 without a private network, which needs user namespaces: {error}")
    return program, firmware
