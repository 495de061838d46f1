"""Fixtures for the example kubelets."""

import subprocess
from contextlib import ExitStack

import pytest

from tests.e2e.examples.helpers import HEAP, SOURCE
from tests.support.programs import MICROPYTHON
from tests.support.waiting import WAIT_TIMEOUT


@pytest.fixture
def start_script(tmp_path):
    """Return a function that runs `code` in MicroPython, with the script's object as `kubelet`."""

    def start(server, code, source=SOURCE):
        # A loaded machine must not make a request time out.
        (tmp_path / "script.py").write_text(
            source.replace("TIMEOUT = 5", f"TIMEOUT = {WAIT_TIMEOUT}"), encoding="utf-8"
        )
        program = f"import script, sys\nkubelet = script.Kubelet({server!r}, 'desk')\n{code}"
        command = [MICROPYTHON.path(), "-X", f"heapsize={HEAP}", "-c", program]
        process = subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return process

    with ExitStack() as cleanup:
        yield start
