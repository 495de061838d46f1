"""An executable of `kube32.start` fails its test as a script does, and does not outlive its owner."""

import socket
import sys

import pytest

from tests.support.plugin import Suite
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="The programs are shell commands")

TESTS = """
import pytest

FAIL = "echo the last words; exit 3"
CLOCKS = [pytest.param(each, marks=pytest.mark.kube32(clock=each)) for each in ("ticking", "real")]

@pytest.mark.parametrize("clock", CLOCKS)
def test_exit_ends_a_wait(kube32, clock):
    kube32.start("sh", "-c", FAIL)
    kube32.wait_for("node/desk", "create", timeout="1h")

def test_caught_failure(kube32):
    with pytest.raises(pytest.fail.Exception):
        kube32.start("sh", "-c", "kill -s ABRT $$").wait()

def test_other_failure(kube32):
    kube32.start("sleep", 600)
    assert False

@pytest.fixture(scope="module")
def programs(kube32_session):
    return {"fixture": kube32_session.start("sleep", 600)}

def test_start_in_a_shared_cluster(kube32_session, programs):
    programs["test"] = kube32_session.start("sleep", 600)

def test_only_the_program_of_the_fixture_is_left(programs):
    assert programs["test"].wait(timeout=0) == -15
    with pytest.raises(TimeoutError):
        programs["fixture"].wait(timeout=0)
"""


def test_failure_is_reported_once_with_the_output(suite: Suite) -> None:
    suite.write(test_programs=TESTS)
    result = suite.run()
    result.assert_outcomes(failed=4, passed=2)
    failure = ["the program sh failed:", "it exited with status 3", "*Captured stdout call*", "the last words"]
    result.stdout.fnmatch_lines(
        ["*test_exit_ends_a_wait?ticking?*", *failure, "*test_exit_ends_a_wait?real?*", *failure]
    )
    result.stdout.fnmatch_lines(["*test_caught_failure*", "the program sh failed:", "it was ended by signal 6 *"])


def test_program_does_not_outlive_a_killed_pytest(suite: Suite) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(WAIT_TIMEOUT)
        program = (
            f"import os, socket, time; peer = socket.create_connection({server.getsockname()}); "
            "os.kill(os.getppid(), 9); time.sleep(600)"
        )
        suite.write(test_killed=f"import sys\ndef test(kube32): kube32.start(sys.executable, '-c', {program!r}).wait()")
        assert suite.run().ret == -9
        with server.accept()[0] as connection:
            connection.settimeout(WAIT_TIMEOUT)
            assert connection.recv(1) == b""
