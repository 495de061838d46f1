"""Test the answers to a newcomer's guesses that depend on the process in which pytest runs."""

from tests.support.plugin import Suite

GUESSES = """
import asyncio, subprocess, threading
import pytest

def pod(**container):
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app:1", **container}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "task"}, "spec": spec}

@pytest.mark.kube32(profile="k8s")
def test_invalid_marker(kube32):
    pass

def test_pod_is_too_large(kube32):
    kube32.apply(pod(resources={"requests": {"memory": "128Mi"}}))
    kube32.wait_for("pod/task", "condition=Ready", timeout=0)

@pytest.mark.kube32(profile="kubernetes", clock="virtual")
@pytest.mark.asyncio
async def test_wait_continues_while_other_code_could_recreate_the_pod(kube32):
    async def is_futile():
        with pytest.raises(TimeoutError) as caught:
            await kube32.aio.wait_for("pod/task", "jsonpath={.status.phase}=Succeeded", timeout=5)
        return "can no longer be met" in str(caught.value)

    kube32.set_behavior(exit_code=1)
    kube32.apply(pod())
    assert await is_futile()
    task = asyncio.create_task(asyncio.Event().wait())
    assert not await is_futile()
    task.cancel()
    await asyncio.wait([task])
    thread = threading.Timer(600, print)
    thread.start()
    try:
        assert not await is_futile()
    finally:
        thread.cancel()
        thread.join()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE):
        assert not await is_futile()
    assert await is_futile()
"""


def test_hints_name_the_marker_and_waits_allow_for_concurrent_code(suite: Suite) -> None:
    suite.write(test_guesses=GUESSES)
    result = suite.run()
    result.assert_outcomes(passed=1, failed=1, errors=1)
    remedy = 'for Linux nodes, use @pytest.mark.kube32(profile="kubernetes")'
    invalid = 'invalid value "k8s" for profile: must be one of kube32, kestrel, kubernetes'
    result.stdout.fnmatch_lines([invalid, f"E *hint: *{remedy}", f"*ApiWarning: *{remedy}"])
    result.stdout.no_fnmatch_line(f"  hint: *{remedy}")
    assert "--profile" not in result.stdout.str()


WIDER_SCOPES = """
import pytest

@pytest.fixture(scope="module")
def app(kube32): ...

@pytest.fixture(scope="session")
def fleet(kube32_factory): ...

@pytest.fixture(scope="module")
def folder(tmp_path): ...

def test_app(app): ...
def test_fleet(fleet): ...
def test_folder(folder): ...
"""


def test_fixture_with_a_wider_scope_is_told_about_kube32_session(suite: Suite) -> None:
    suite.write(test_scopes=WIDER_SCOPES)
    result = suite.run()
    result.assert_outcomes(errors=3)
    assert [line.split()[1] for line in result.outlines if "use kube32_session" in line] == ["kube32", "kube32_factory"]


FORGOTTEN_AWAITS = """
import pytest

def test_own_cluster(kube32):
    kube32.aio.wait_for("pod/none", "condition=Ready")

@pytest.mark.asyncio
async def test_shared_cluster(kube32_session):
    assert kube32_session.aio.list("pods")

def test_failure_that_follows(kube32_session):
    assert kube32_session.aio.events() == []

@pytest.fixture
def cleanup(kube32_session):
    yield
    kube32_session.aio.clear_requests()

def test_teardown(cleanup):
    pass

@pytest.fixture
def listing(kube32_session):
    return kube32_session.aio.list("pods")

@pytest.mark.asyncio
async def test_call_from_a_fixture(listing):
    assert await listing == []
"""


def test_forgotten_await_fails_only_the_test_that_made_the_call(suite: Suite) -> None:
    suite.write(test_slips=FORGOTTEN_AWAITS)
    result = suite.run()
    result.assert_outcomes(failed=3, errors=1, passed=2, warnings=0)
    result.stdout.fnmatch_lines(
        [
            "*ERROR at teardown of test_teardown*",
            "*test_slips.py:16: clear_requests() was never awaited*",
            "*test_slips.py:4: wait_for() was never awaited*",
            "*test_slips.py:8: list() was never awaited*",
            "*test_slips.py:11: events() was never awaited*",
        ]
    )
