"""Fixtures for the example kubelets."""

import runpy
import subprocess
from contextlib import ExitStack
from http.client import HTTPConnection

import pytest

from tests.e2e.examples.helpers import CALL_METHODS, HEAP, SOURCE, build_proxy
from tests.support.programs import MICROPYTHON
from tests.support.servers import CLONE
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


@pytest.fixture(params=["cpython", pytest.param("micropython", marks=pytest.mark.slow)])
def connect_kubelet(request, start_script):
    """Return a function that creates one of the two example kubelets for a server. Its node is named desk."""

    def connect(server):
        if request.param == "micropython":
            return build_proxy(start_script(server, CALL_METHODS))
        kubelet = runpy.run_path(str(CLONE / "examples/esp32_kubelet.py"))["Kubelet"](server, "desk")
        # A loaded machine must not make a request time out.
        kubelet.send.__globals__["HTTPConnection"] = lambda host, timeout: HTTPConnection(host, timeout=WAIT_TIMEOUT)
        return kubelet

    return connect
