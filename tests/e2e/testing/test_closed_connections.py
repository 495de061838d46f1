"""Test the warning about a write whose client has not waited for the response."""

import sys

import pytest

from tests.support.plugin import Suite

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux names the owner of a connection")

SCRIPT = """
import _socket, os, signal

def send(port):
    client = _socket.socket()  # Isolation would not let the cluster's own thread connect.
    client.connect(("127.0.0.1", port))
    client.sendall(b"DELETE /api/v1/namespaces/default/configmaps/a HTTP/1.0\\r\\n\\r\\n")
    return client

def send_and_wait(*_):
    client = send(int(os.environ["PORT"]))
    open("sent", "w").close()
    client.recv(1)

if __name__ == "__main__":
    open("pid", "w").write(str(os.getpid()))
    signal.signal(signal.SIGUSR1, send_and_wait)
    signal.pause()
"""
TESTS = """
import contextlib, os, pathlib, signal, threading, pytest, script
from kube32_sim.cluster.python_api.handle import get_running_cluster

@pytest.fixture(autouse=True)
def config_map(kube32):
    kube32.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})

def test_impatient_client(kube32):
    async def send_while_the_server_is_busy():
        script.send(kube32.port).close()

    get_running_cluster(kube32).run(send_while_the_server_is_busy())
    with contextlib.closing(script.send(kube32.port)) as patient:
        assert patient.recv(12) == b"HTTP/1.0 200"

def test_killed_script(kube32):
    program = kube32.start("script.py", env={"PORT": kube32.port})
    pid = int(pathlib.Path("pid").read_text())

    async def stay_busy_until_the_script_is_dead():
        os.kill(pid, signal.SIGUSR1)
        while os.path.exists(f"/proc/{pid}"):
            os.sched_yield()

    busy = threading.Thread(target=get_running_cluster(kube32).run, args=[stay_busy_until_the_script_is_dead()])
    busy.start()
    while not os.path.exists("sent"):
        os.sched_yield()
    program.kill()
    busy.join()
    kube32.get("configmap/a")
"""


def test_refused_write_gets_a_warning_unless_its_script_was_killed(suite: Suite) -> None:
    suite.write(script=SCRIPT, test_it=TESTS)
    result = suite.run("-okube32_clock=shared", timeout=120)
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*::test_impatient_client", "*DELETE */configmaps/a was refused: *read the response*"])
