"""Run the example `wasm_pods` on kube32's host simulator, in a private network."""

import shutil
import sys

import pytest

from tests.support.plugin import DISABLED_PLUGINS, Suite
from tests.support.real_worker import find_program, in_private_network, read_firmware
from tests.support.servers import CLONE


def write_wasm_project(suite: Suite) -> None:
    """Copy the example. Skip the calling test if `KUBE32_BIN` is not set."""
    find_program()
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(CLONE / "examples/wasm_pods", suite.home, dirs_exist_ok=True, ignore=ignored)


def run_with_real_workers(pytester: pytest.Pytester, *arguments: str) -> pytest.RunResult:
    """Run pytest with the firmware that goes with the program."""
    firmware = read_firmware(find_program())
    options = [
        *DISABLED_PLUGINS,
        "-pno:asyncio",
        f"-okube32_firmware={firmware}",
        f"--basetemp={pytester.path / 'tmp'}",
    ]
    return pytester.run(*in_private_network([sys.executable, "-m", "pytest", *options, *arguments]))
