"""Run suites that use multiprocessing, while a second simulator plays the cluster in the user's `~/.kube/config`."""

import pytest

from kube32_sim.testing import Kube32
from tests.support.plugin import Suite

APP = """
import contextlib, multiprocessing, os, pathlib, subprocess, urllib.request, yaml

context = multiprocessing.get_context(os.environ["METHOD"])

def delete(path=None):
    kubeconfig = pathlib.Path(path or os.environ["KUBECONFIG"]).expanduser()
    server = yaml.safe_load(kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    request = urllib.request.Request(f"{server}/api/v1/namespaces/default/secrets", method="DELETE")
    urllib.request.urlopen(request).close()

def delete_at_home():
    with contextlib.suppress(Exception):
        delete("~/.kube/config")

def run_kubectl_at_home():
    with contextlib.suppress(Exception):
        subprocess.run("kubectl delete secrets --all --kubeconfig ~/.kube/config", shell=True)

def delete_with_client(loads):
    from kubernetes import client, config
    if loads == "kubeconfig":
        config.load_kube_config()
    elif loads == "pod":
        config.load_incluster_config()
    client.CoreV1Api().delete_collection_namespaced_secret("default")

def in_worker(function, *args):
    worker = context.Process(target=function, args=args)
    worker.start()
    worker.join()
    assert worker.exitcode == 0
"""
TESTS = """
import pytest
from app import *

@pytest.fixture(scope="module")
def pool():
    with context.Pool(1) as pool:
        yield pool

def test_session_cluster_comes_first(kube32_session, pool):
    pool.apply(delete)
    assert kube32_session.requests("deletecollection")

@pytest.mark.parametrize("attempt", [1, 2])
def test_new_and_old_workers_reach_this_tests_cluster(kube32, pool, attempt):
    in_worker(delete)
    pool.apply(delete)
    assert len(kube32.requests("deletecollection")) == 2

def test_caught_connection():
    in_worker(delete_at_home)

def test_program(pool):
    pool.apply(run_kubectl_at_home)

def test_worker_of_a_worker():
    in_worker(in_worker, delete_at_home)

def test_innocent(): ...
"""
with_each_method = pytest.mark.parametrize(
    "method", ["forkserver", *(pytest.param(each, marks=pytest.mark.slow) for each in ("spawn", "fork"))]
)


@pytest.fixture(autouse=True)
def write_app(suite: Suite, monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    monkeypatch.setenv("METHOD", method)
    suite.write(app=APP)


@with_each_method
def test_worker_follows_the_tests_and_cannot_reach_the_users_cluster(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=TESTS)
    result = suite.run("-rN", timeout=240)
    result.assert_outcomes(passed=4, failed=3)
    connection, program = f"*a client tried to reach {production.url}*", "*a subprocess was given the kubeconfig of*"
    result.stdout.fnmatch_lines([connection, "_* test_program *", program, "_* test_worker_of_a_worker *", connection])
    assert production.requests() == []


@pytest.mark.slow
@with_each_method
def test_worker_reaches_the_users_cluster_after_an_opt_out(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=TESTS)
    suite.run("-okube32_isolate=false", "-k", "caught_connection").assert_outcomes(passed=1)
    assert len(production.requests("deletecollection")) == 1


CLIENT_TESTS = """
from app import *

def test_it(kube32):
    with context.Pool(1) as pool:
        pool.map(delete_with_client, ["nothing", "kubeconfig", "pod"])
    assert len(kube32.requests("deletecollection")) == 3
"""


@pytest.mark.slow
@pytest.mark.parametrize(("method", "clock"), [("forkserver", "shared"), ("fork", "ticking")])
def test_official_client_is_configured_in_a_worker(suite: Suite, production: Kube32, clock: str) -> None:
    suite.write(test_it=CLIENT_TESTS)
    suite.run("-okube32_in_cluster=true", f"-okube32_clock={clock}", timeout=240).assert_outcomes(passed=1)
    assert production.requests() == []


FORKING_PLUGIN = """
import multiprocessing
from _pytest.runner import runtestprotocol

def pytest_runtest_protocol(item):
    receiver, sender = multiprocessing.Pipe()
    hook = item.config.hook

    def run():
        reports = runtestprotocol(item, log=False)
        sender.send([hook.pytest_report_to_serializable(config=item.config, report=each) for each in reports])

    process = multiprocessing.get_context("fork").Process(target=run)
    process.start()
    for data in receiver.recv():
        hook.pytest_runtest_logreport(report=hook.pytest_report_from_serializable(config=item.config, data=data))
    process.join()
    return True
"""
FORKED_TESTS = """
from app import *
import shutil

FROM_IMPORT = shutil.copy(os.environ["KUBECONFIG"], "copy")

def test_caught_connection():
    delete_at_home()

def test_client_from_import(kube32):
    delete(FROM_IMPORT)
    in_worker(delete)
    assert len(kube32.requests("deletecollection")) == 2
"""


@pytest.mark.slow
@pytest.mark.parametrize("method", ["spawn"])
def test_worker_that_runs_a_test_as_under_pytest_forked_is_isolated_like_pytest(
    suite: Suite, production: Kube32
) -> None:
    suite.write(conftest=FORKING_PLUGIN, test_it=FORKED_TESTS)
    result = suite.run(timeout=240)
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["_* test_caught_connection *", f"*a client tried to reach {production.url}*"])
